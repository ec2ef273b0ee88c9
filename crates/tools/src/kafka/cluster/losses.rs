//! `cluster losses` and `cluster accept-loss`: records that brokers had on disk and have lost.

use kalda_extensions::calls::losses::{Loss, Query};
use kalda_inspect::calls::from_each;
use kalda_inspect::health::losses::ask;
use kalda_model::BrokerId;
use serde_json::json;

use crate::connect::{admin_client, block_on};
use crate::failure::{Failure, Outcome};
use crate::options::{Format, Parsed};
use crate::output::complain;
use crate::report::{print, time};
use crate::table::render;

/// The losses of all brokers.
#[derive(Default)]
struct Replies {
    losses: Vec<(BrokerId, Loss)>,
    /// Why some brokers are missing.
    failures: Vec<String>,
}

/// Lists the losses. The exit code is 1 if there are any.
pub(super) fn list(parsed: &Parsed) -> Outcome {
    let (format, topic) = (Format::of(parsed)?, parsed.value("topic")?);
    let mut replies = ask_all(parsed, &Query::List)?;
    replies.losses.retain(|(_, loss)| topic.is_none_or(|it| it == loss.topic));
    let row = |(broker, loss): &(BrokerId, Loss)| {
        let state = if loss.is_final() { "lost" } else { "waits for other replicas" };
        vec![
            broker.to_string(),
            loss.to_string(),
            state.to_owned(),
            time(loss.time_ms),
            loss.cause.clone(),
        ]
    };
    let rows: Vec<_> = replies.losses.iter().map(row).collect();
    if rows.is_empty() {
        return replies.print(format, "No broker reports a loss.");
    }
    replies.print(format, &render(&["BROKER", "RECORDS", "STATE", "FOUND", "CAUSE"], &rows))?;
    Err(Failure::Code(1))
}

/// Makes the brokers forget losses. It changes no record and no other file.
pub(super) fn accept(parsed: &Parsed) -> Outcome {
    let (format, topic) = (Format::of(parsed)?, parsed.value("topic")?);
    if topic.is_some() == parsed.has("all") {
        return Err(Failure::usage("accept-loss needs either --topic or --all"));
    }
    let replies = ask_all(parsed, &Query::Accept(topic.map(str::to_owned)))?;
    let line = |(broker, loss): &(BrokerId, Loss)| {
        format!("Accepted the loss in {loss} on broker {broker}.")
    };
    let lines: Vec<_> = replies.losses.iter().map(line).collect();
    if lines.is_empty() {
        replies.print(format, "No loss was accepted. `kalda cluster losses` lists them; one that waits for other replicas cannot be accepted.")?;
        return Err(Failure::Code(1));
    }
    replies.print(format, &lines.join("\n"))
}

fn ask_all(parsed: &Parsed, query: &Query) -> Outcome<Replies> {
    if parsed.has("bootstrap-controller") {
        return Err(Failure::usage("only brokers know their losses: use --bootstrap-server"));
    }
    let admin = admin_client(parsed, "adminclient-1")?.admin();
    block_on(async {
        let brokers = admin.endpoints(true).await?.nodes;
        // The client learns the addresses from the metadata.
        admin.nodes().await?;
        let results = from_each(&brokers, |id| {
            let (admin, query) = (admin.clone(), query.clone());
            async move { ask(&admin, id, &query).await.unwrap_or_else(|it| Err(it.to_string())) }
        });
        let (mut results, mut replies) = (results.await, Replies::default());
        for id in brokers.iter().map(|it| it.node.id) {
            match results.remove(&id).unwrap_or_else(|| Err("it is fenced".to_owned())) {
                Ok(losses) => replies.losses.extend(losses.into_iter().map(|it| (id, it))),
                Err(why) => replies.failures.push(format!("Broker {id} is left out: {why}")),
            }
        }
        Ok(replies)
    })
}

impl Replies {
    fn print(&self, format: Format, text: &str) -> Outcome {
        let data = |(broker, loss): &(BrokerId, Loss)| {
            let mut data = json!(loss);
            (data["broker"], data["isFinal"]) = (broker.0.into(), loss.is_final().into());
            data
        };
        print(format, text, &self.losses.iter().map(data).collect())?;
        for failure in &self.failures {
            complain!("{failure}");
        }
        if self.failures.is_empty() { Ok(()) } else { Err(Failure::Code(1)) }
    }
}
