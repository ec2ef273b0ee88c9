//! `top`: shows the busiest topics, groups, consumers and clients of a cluster, again and again.
//!
//! It compares the offsets of two moments, so it also works with Apache Kafka. Only Kalda's brokers know
//! the bytes of topics and clients.

mod clients;
mod sample;
mod terminal;
mod view;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{IsTerminal as _, Write as _};
use std::time::Duration;

use kalda_client::Admin;

use super::args::{formats, number, option};
use super::{Command, Request};
use crate::connect::{admin_client, block_on};
use crate::failure::{Failure, Outcome};
use crate::options::{Encoding, Format, Parsed};
use crate::output::CLEAR;
use crate::output::stdout;
use crate::signals::{SIGNAL_CODE, Signals};
use sample::{GROUPS_OVER, sample, tables};
use terminal::Keys;
use view::{Choice, ORDERS, Table};

pub(super) fn command() -> Command {
    Command::of_cluster("top", "Shows the busiest topics, groups, consumers and clients until you press q.", run)
        .example("top --sort lag")
        .args([
            option("filter", "WORDS", "Only rows whose names have all these words. The key / changes them."),
            option("sort", "ORDER", "activity, name, records, bytes, lag, connections or throttled. The key s changes it. (default: activity)"),
            number("interval", "SECONDS", "The time between two views. (default: 2)"),
            number("rows", "COUNT", "The rows of each table. (default: what fits on the terminal, or 10)"),
            number("views", "COUNT", "End after this number of views."),
        ])
        .args(formats())
}

const INTERVAL_DEFAULT: u64 = 2;
/// How long a broker may take before its part is unknown.
const PATIENCE: Duration = Duration::from_secs(5);
const ROWS_DEFAULT: usize = 10;
/// The number of tables.
const TABLES: usize = 4;
/// The lines around their rows: headers, blank lines, and the keys.
const LINES_BETWEEN: usize = 2 * TABLES + 1;

/// The latest tables, and how they are shown.
struct Screen {
    format: Format,
    rows: Option<usize>,
    choice: Choice,
    tables: Vec<Table>,
    /// Why groups may be missing.
    gaps: Vec<String>,
}

fn run(request: &Request) -> Outcome {
    let parsed = &request.parsed;
    let screen = RefCell::new(Screen::new(parsed)?);
    let admin = admin_client(parsed, "top")?.admin().with_timeout(PATIENCE);
    block_on(async {
        let mut signals = Signals::new()
            .map_err(|error| Failure::Message(format!("cannot handle signals: {error}")))?;
        tokio::select! {
            outcome = watch(&admin, parsed, &screen) => outcome,
            outcome = follow_keys(&screen) => outcome,
            signal = signals.next() => Err(Failure::Code(SIGNAL_CODE + signal)),
        }
    })
}

async fn watch(admin: &Admin, parsed: &Parsed, screen: &RefCell<Screen>) -> Outcome {
    let interval = Duration::from_secs(parsed.number("interval")?.unwrap_or(INTERVAL_DEFAULT));
    let views: u64 = parsed.number("views")?.unwrap_or(u64::MAX);
    let mut samples = VecDeque::from([sample(admin).await?]);
    for _ in 0..views {
        tokio::time::sleep(interval).await;
        let now = sample(admin).await?;
        while samples.get(1).is_some_and(|old| now.at - old.at >= GROUPS_OVER) {
            samples.pop_front();
        }
        let (Some(first), Some(last)) = (samples.front(), samples.back()) else { break };
        screen.borrow_mut().tables = tables((first, last, &now));
        screen.borrow_mut().gaps.clone_from(&now.gaps);
        screen.borrow().draw()?;
        samples.push_back(now);
    }
    Ok(())
}

/// Returns when the user quits.
async fn follow_keys(screen: &RefCell<Screen>) -> Outcome {
    let mut keys = Keys::listen();
    loop {
        let key = keys.next().await;
        if screen.borrow_mut().choice.on_key(key) {
            return Ok(());
        }
        screen.borrow().draw()?;
    }
}

impl Screen {
    fn new(parsed: &Parsed) -> Outcome<Self> {
        let names = ORDERS.map(|(name, _)| name);
        let name = parsed.value("sort")?.unwrap_or(names[0]);
        let Some(order) = names.iter().position(|known| *known == name) else {
            return Err(Failure::usage(format!("--sort takes {}, not {name}", names.join(", "))));
        };
        let filter = parsed.value("filter")?.unwrap_or_default().to_owned();
        let choice = Choice { order, filter, is_typing: false };
        let (format, rows) = (Format::of(parsed)?, parsed.number("rows")?);
        Ok(Self { format, rows, choice, tables: Vec::new(), gaps: Vec::new() })
    }

    fn rows(&self) -> usize {
        let fitting = |height: usize| (height.saturating_sub(LINES_BETWEEN) / TABLES).max(1);
        self.rows.or(terminal::height().map(fitting)).unwrap_or(ROWS_DEFAULT)
    }

    fn draw(&self) -> Outcome {
        let Self { choice, tables, gaps, .. } = self;
        let start = match self.format {
            Format::Text if std::io::stdout().is_terminal() => {
                format!("{CLEAR}{}\n", choice.status())
            }
            Format::Data(Encoding::Yaml) => "---\n".to_owned(),
            _ => String::new(),
        };
        let text = match self.format {
            Format::Text if gaps.is_empty() => choice.text(tables, self.rows()),
            Format::Text => {
                format!(
                    "Groups may be missing: {}.\n{}",
                    gaps.join("; "),
                    choice.text(tables, self.rows())
                )
            }
            Format::Data(encoding) => {
                let mut data = choice.data(tables, self.rows());
                data["gaps"] = gaps.as_slice().into();
                encoding.text(&data)
            }
        };
        let mut output = stdout();
        write!(output, "{start}{text}")?;
        Ok(output.flush()?)
    }
}
