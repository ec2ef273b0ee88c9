//! `kalda queue deliver`: share consumers that post each record to a URL.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kalda_client::{Acknowledge, Client, Environment, Properties, ShareConsumer, SharedRecord};
use kalda_inspect::schemas::Schemas;
use kalda_inspect::webhook::{Refusal, Webhook};
use kalda_model::Tree as _;
use kalda_operations::units::duration_ms;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::commands::args::{number, operand, option};
use crate::commands::with_schema::decoded;
use crate::commands::{Command, Request};
use crate::connect::{client, gather};
use crate::failure::{Failure, Outcome};
use crate::input::unreadable;
use crate::output::complain;
use crate::signals::Signals;

/// A share group has room for 200 members.
const CONCURRENCY_MAX: usize = 100;
/// How soon an idle worker notices that the webhook has asked for a pause.
const POLL: Duration = Duration::from_millis(500);

pub(super) fn command() -> Command {
    Command::of_cluster("deliver", "Posts the value of each record of a queue to a URL, until it is stopped.", run)
        .notes("A status of 2xx accepts the record. After any other outcome, the record waits for the pauses of the group. Requests are signed as Standard Webhooks. Several commands can share a queue.")
        .needs("Read on the group and its topics")
        .example("queue deliver billing https://partner.example/hook --secret-file hook.secret")
        .args([
            operand("GROUP"),
            operand("URL"),
            option("secret-file", "FILE", "The secret for the signatures, as from `openssl rand -base64 32`.").required(true),
            option("topic", "TOPIC", "A topic with the jobs. Can be repeated. (default: the topics that the group has read)").short('t'),
            number("concurrency", "COUNT", "The most requests at a time, up to 100. (default: 8)"),
            option("timeout", "DURATION", "The longest request. Keep it well below the group's share.record.lock.duration.ms. (default: 10s)"),
        ])
}

/// What the workers share.
struct Delivery {
    group: String,
    topics: BTreeSet<String>,
    webhook: Webhook,
    schemas: Schemas,
    /// The receiver wants no request before this time.
    resumes_at: Mutex<Instant>,
}

fn run(request: &Request) -> Outcome {
    let (parsed, group) = (&request.parsed, request.name());
    let count = Some(parsed.number("concurrency")?.unwrap_or(8))
        .filter(|count| (1..=CONCURRENCY_MAX).contains(count));
    let count = count
        .ok_or_else(|| Failure::usage(format!("--concurrency takes 1 to {CONCURRENCY_MAX}")))?;
    let timeout_ms = duration_ms(parsed.value("timeout")?.unwrap_or("10s"))
        .ok_or_else(|| Failure::usage("--timeout takes a duration such as 10s"))?;
    let path = parsed.value("secret-file")?.unwrap_or_default();
    let secret = std::fs::read_to_string(path).map_err(|error| unreadable(path, &error))?;
    let webhook =
        Webhook::new(&request.words[1], &secret, Duration::from_millis(timeout_ms.unsigned_abs()))
            .map_err(Failure::usage)?;
    let mut properties: Properties = gather(parsed, &["command-config"], &[])?;
    for (name, value) in [
        ("group.id", group),
        ("share.acknowledgement.mode", "explicit"),
        ("share.acquire.mode", "record_limit"),
        ("max.poll.records", "1"),
    ] {
        properties.set(name, value);
    }
    request.connected(async |first| {
        let mut topics = BTreeSet::of(parsed.values("topic").map(str::to_owned));
        if topics.is_empty() {
            let starts = match first.admin().list_share_group_starts(group).await {
                Err(error) if error.code() == Some(kalda_client::ErrorCode::GroupIdNotFound) => Vec::new(),
                starts => starts?,
            };
            topics.extend(starts.iter().map(|start| start.partition.topic.to_string()));
        }
        if topics.is_empty() {
            return Err(Failure::Message(format!("No share group {group} reads a topic that this user may describe. Name one with --topic, or run `kalda queue create`.")));
        }
        let (schemas, resumes_at) =
            (Schemas::of_cluster(first.clone()), Mutex::new(Instant::now()));
        let delivery =
            Arc::new(Delivery { group: group.to_owned(), topics, webhook, schemas, resumes_at });
        let (mut signals, (stop, stopped), mut workers) =
            (Signals::new()?, watch::channel(false), JoinSet::new());
        for _ in 0..count {
            let (delivery, own, stopped) = (
                Arc::clone(&delivery),
                client(parsed, properties.clone(), "queue-deliver")?,
                stopped.clone(),
            );
            workers.spawn(async move { delivery.work(&own, stopped).await });
        }
        let failed = tokio::select! {
            _ = signals.next() => None,
            ended = workers.join_next() => ended.and_then(Result::ok),
        };
        // The requests in flight still get their acknowledgements.
        stop.send_replace(true);
        Ok(failed.into_iter().chain(workers.join_all().await).collect::<Result<(), _>>()?)
    })
}

impl Delivery {
    /// One member with one record at a time, so that a slow request holds up no other.
    async fn work(
        &self,
        client: &Client,
        mut stopped: watch::Receiver<bool>,
    ) -> kalda_client::Result<()> {
        while !*stopped.borrow() {
            let mut consumer = client.share_consumer(&self.topics)?;
            while !*stopped.borrow() && *self.resumes_at.lock() <= Instant::now() {
                let polled = tokio::select! {
                    biased;
                    polled = consumer.poll(POLL) => polled?,
                    _ = stopped.wait_for(|is_stopped| *is_stopped) => break,
                };
                for shared in polled {
                    self.deliver(&mut consumer, shared).await?;
                }
            }
            // A member that waited would let the locks of its next records expire.
            if let Err(error) = consumer.close().await {
                complain!("Records may be delivered again: {error}");
            }
            let resumes_at = *self.resumes_at.lock();
            tokio::select! {
                () = sleep_until(resumes_at) => {}
                _ = stopped.wait_for(|is_stopped| *is_stopped) => {}
            }
        }
        Ok(())
    }

    async fn deliver(
        &self,
        consumer: &mut ShareConsumer,
        SharedRecord { record, delivery_count }: SharedRecord,
    ) -> kalda_client::Result<()> {
        let now_s = Environment::default().clock.wall_ms().0 / 1_000;
        let posted = match decoded(&self.schemas, &record).await {
            Ok(shown) => self.webhook.post(&self.group, &shown, now_s).await,
            Err(why) => Err(Refusal { why, retry_after: None }),
        };
        let (at, offset) = (&record.partition, record.offset);
        if let Err(Refusal { why, retry_after }) = &posted {
            complain!("Attempt {delivery_count} for offset {offset} of {at} has failed: {why}");
            let mut resumes_at = self.resumes_at.lock();
            *resumes_at = (*resumes_at).max(Instant::now() + retry_after.unwrap_or_default());
        }
        consumer.acknowledge(
            &record,
            if posted.is_ok() { Acknowledge::Accept } else { Acknowledge::Release },
        )?;
        if let Err(error) = consumer.commit().await {
            complain!("Offset {offset} of {at} may be delivered again: {error}");
        }
        Ok(())
    }
}
