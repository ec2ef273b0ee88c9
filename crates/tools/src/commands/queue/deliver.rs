//! `kalda queue deliver`: posts each job to a URL.

use std::cell::Cell;
use std::time::Duration;

use kalda_client::{Environment, Job, Settlement};
use kalda_inspect::webhook::{Refusal, StatusCode, Webhook};
use tokio::time::Instant;

use super::workers::{self, Handled, Handler};
use crate::commands::args::{number, operand, option};
use crate::commands::{Command, Request};
use crate::failure::{Failure, Outcome};
use crate::input::unreadable;
use crate::output::complain;

/// The bounds of the pause for a receiver that wants fewer requests, and names no time.
const SLOWDOWN_MIN: Duration = Duration::from_secs(1);
const SLOWDOWN_MAX: Duration = Duration::from_secs(60);

pub(super) fn command() -> Command {
    Command::of_cluster("deliver", "Posts each job of a queue to a URL, until it is stopped.", run)
        .notes("A status of 2xx accepts the job, 429 slows the command down, and 410 stops it. After any other outcome, the job waits for the pauses of the queue. Requests are signed as Standard Webhooks. Several commands can share a queue.")
        .needs("Read on the group and its topics")
        .example("queue deliver billing https://partner.example/hook --secret-file hook.secret")
        .args([
            operand("QUEUE"),
            operand("URL"),
            option("secret-file", "FILE", "The secret for the signatures, as from `openssl rand -base64 32`.").required(true),
            number("concurrency", "COUNT", "The most requests at a time. (default: 8)"),
            option("timeout", "DURATION", "The longest request. Until then, the lock of its job is renewed. (default: 10s)"),
        ])
        .args(workers::sources())
}

struct Delivery {
    webhook: Webhook,
    /// The last pause for a 429 since a success, and when it began.
    slowdown: Cell<Option<(Duration, Instant)>>,
}

fn run(request: &Request) -> Outcome {
    let path = request.parsed.value("secret-file")?.unwrap_or_default();
    let secret = std::fs::read_to_string(path).map_err(|error| unreadable(path, &error))?;
    let webhook = Webhook::new(&request.words[1], &secret, workers::timeout(request, "10s")?)
        .map_err(Failure::usage)?;
    workers::run(request, 8, Delivery { webhook, slowdown: Cell::new(None) })
}

impl Delivery {
    /// Doubles the pause, but only once for the requests that were under way together.
    fn slow_down(&self, sent: Instant) -> Duration {
        let pause = match self.slowdown.get() {
            Some((pause, begun)) if sent <= begun => return pause,
            Some((pause, _)) => (pause * 2).min(SLOWDOWN_MAX),
            None => SLOWDOWN_MIN,
        };
        self.slowdown.set(Some((pause, Instant::now())));
        pause
    }
}

impl Handler for Delivery {
    async fn handle(&self, job: &Job) -> Handled {
        let (sent, now_s) = (Instant::now(), Environment::default().clock.wall_ms().0 / 1_000);
        let Err(Refusal { why, status, retry_after }) =
            self.webhook.post(&job.receipt.queue, (&job.record, job.attempt), now_s).await
        else {
            self.slowdown.set(None);
            return Settlement::Accept.into();
        };
        match status {
            Some(StatusCode::GONE) => {
                Handled::end(format!("Stopped, because {why}. The jobs stay in the queue."))
            }
            // The receiver has not judged this job.
            Some(StatusCode::TOO_MANY_REQUESTS) => {
                let pause = retry_after
                    .filter(|pause| !pause.is_zero())
                    .unwrap_or_else(|| self.slow_down(sent));
                complain!("Waiting for {pause:?}, because {why}.");
                Handled { pause, ..Settlement::GiveBack.into() }
            }
            _ => Handled { pause: retry_after.unwrap_or_default(), ..Handled::failed(why) },
        }
    }
}
