//! The workers of `kalda queue work` and `deliver`: they take jobs, renew their locks, settle them, and stop cleanly.

use std::rc::Rc;
use std::slice;
use std::time::Duration;

use clap::Arg;
use kalda_client::{Client, ErrorCode, Job, Queues, Settlement};
use kalda_inspect::queue;
use kalda_inspect::schemas::Schemas;
use kalda_operations::units::duration_ms;
use tokio::sync::watch;
use tokio::task::{JoinSet, LocalSet};
use tokio::time::{Instant, sleep, sleep_until};

use super::lifecycle::require_unit;
use crate::commands::Request;
use crate::commands::args::option;
use crate::failure::{Failure, Outcome};
use crate::output::complain;
use crate::signals::{SIGNAL_CODE, Signals};

const CONCURRENCY_MAX: usize = 1_000;
/// How long a worker waits for a job before it reports a leader that does not respond.
const TAKE_WAIT: Duration = Duration::from_secs(30);
/// The pause after the registry has not returned a schema.
const REGISTRY_PAUSE: Duration = Duration::from_secs(5);

/// Runs one job.
pub(super) trait Handler: 'static {
    async fn handle(&self, job: &Job) -> Handled;
}

/// What has become of a job, and what follows for all workers.
pub(super) struct Handled {
    pub(super) settlement: Settlement,
    /// They take no job for this time.
    pub(super) pause: Duration,
    /// They stop, and the command fails with this text.
    pub(super) end: Option<String>,
}

impl From<Settlement> for Handled {
    fn from(settlement: Settlement) -> Self {
        Self { settlement, pause: Duration::ZERO, end: None }
    }
}

impl Handled {
    pub(super) fn failed(reason: String) -> Self {
        Settlement::Release { delay: None, reason }.into()
    }

    /// The handler cannot run any job.
    pub(super) fn end(why: String) -> Self {
        Self { end: Some(why), ..Settlement::GiveBack.into() }
    }
}

/// Whether the workers may take jobs.
#[derive(Clone, Copy)]
enum Gate {
    OpensAt(Instant),
    Closed,
}

struct Workers<H> {
    client: Client,
    queues: Queues,
    schemas: Schemas,
    handler: H,
    gate: watch::Sender<Gate>,
}

pub(super) fn sources() -> [Arg; 2] {
    [
        option(
            "then",
            "QUEUE",
            "A queue of lower priority, for when the earlier ones have no job. Can be repeated.",
        ),
        option(
            "topic",
            "TOPIC",
            "A topic with the jobs. Can be repeated. (default: the topics that the queue has read)",
        )
        .short('t'),
    ]
}

pub(super) fn timeout(request: &Request, default: &str) -> Outcome<Duration> {
    let text = request.parsed.value("timeout")?.unwrap_or(default);
    let ms = duration_ms(text)
        .filter(|ms| *ms > 0)
        .ok_or_else(|| Failure::usage("--timeout takes a duration such as 10s"))?;
    require_unit("timeout", text).map(|()| Duration::from_millis(ms.unsigned_abs()))
}

/// Runs until a signal or an error. The jobs that have begun are finished first, unless a second signal comes.
pub(super) fn run(request: &Request, default_count: usize, handler: impl Handler) -> Outcome {
    let parsed = &request.parsed;
    let count = Some(parsed.number("concurrency")?.unwrap_or(default_count))
        .filter(|count| (1..=CONCURRENCY_MAX).contains(count));
    let count = count
        .ok_or_else(|| Failure::usage(format!("--concurrency takes 1 to {CONCURRENCY_MAX}")))?;
    let (names, topics) = (
        Vec::from_iter([request.name()].into_iter().chain(parsed.values("then"))),
        Vec::from_iter(parsed.values("topic")),
    );
    if names.len() > 1 && !topics.is_empty() {
        return Err(Failure::usage("--topic is for a single queue"));
    }
    request.connected(async |client| {
        if !topics.is_empty() && client.admin().find_group(names[0]).await.is_ok_and(|group| group.is_none()) {
            complain!("The group {} is new. Unless it has the settings of a queue, it skips the existing jobs, and has no pauses.", names[0]);
        }
        let (queues, schemas) =
            (client.queues(&names, &topics), Schemas::of_cluster(client.clone()));
        let gate = watch::Sender::new(Gate::OpensAt(Instant::now()));
        let workers = Rc::new(Workers { client: client.clone(), queues, schemas, handler, gate });
        LocalSet::new().run_until(workers.run(count)).await
    })
}

impl<H: Handler> Workers<H> {
    async fn run(self: Rc<Self>, count: usize) -> Outcome {
        let (mut signals, mut tasks, mut outcome) = (Signals::new()?, JoinSet::new(), Ok(()));
        for _ in 0..count {
            tasks.spawn_local(Rc::clone(&self).work());
        }
        let mut has_signal = false;
        loop {
            tokio::select! {
                signal = signals.next() => if std::mem::replace(&mut has_signal, true) {
                    tasks.shutdown().await;
                    return Err(Failure::Code(SIGNAL_CODE + signal));
                },
                ended = tasks.join_next() => match ended {
                    Some(ended) => outcome = outcome.and(ended.expect("no worker is cancelled")),
                    None => return outcome,
                },
            }
            self.gate.send_replace(Gate::Closed);
        }
    }

    async fn work(self: Rc<Self>) -> Outcome {
        let mut gate = self.gate.subscribe();
        loop {
            let Gate::OpensAt(at) = *gate.borrow_and_update() else { return Ok(()) };
            let is_open = at <= Instant::now();
            let end = async {
                tokio::select! {
                    _ = gate.changed() => {}
                    () = sleep_until(if is_open { Instant::now() + TAKE_WAIT } else { at }) => {}
                }
            };
            if !is_open {
                end.await;
                continue;
            }
            match self.queues.take(1, end).await {
                Ok(jobs) => {
                    for job in jobs {
                        self.finish(job).await?;
                    }
                }
                Err(error) if Queues::may_pass(&error) => {
                    complain!("Jobs may be waiting at a broker that does not respond: {error}")
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    async fn finish(&self, job: Job) -> Outcome {
        let is_open = matches!(*self.gate.borrow(), Gate::OpensAt(at) if at <= Instant::now());
        let Handled { settlement, pause, end } = tokio::select! {
            biased;
            handled = self.handle(&job), if is_open => handled,
            () = self.renew(&job), if is_open => unreachable!("the renewals do not end"),
            else => Settlement::GiveBack.into(),
        };
        self.gate.send_if_modified(|gate| {
            match gate {
                Gate::OpensAt(_) if end.is_some() => *gate = Gate::Closed,
                Gate::OpensAt(at) if !pause.is_zero() => *at = (*at).max(Instant::now() + pause),
                _ => return false,
            }
            true
        });
        let (at, offset) = (&job.record.partition, job.record.offset);
        if let Settlement::Release { reason, .. } | Settlement::Reject(reason) = &settlement {
            complain!("Attempt {} for offset {offset} of {at} has failed: {reason}", job.attempt);
        }
        if let Err(error) = self.settle(&job, &settlement).await {
            complain!("Offset {offset} of {at} may be delivered again: {error}");
        }
        end.map_or(Ok(()), |why| Err(Failure::Message(why)))
    }

    async fn handle(&self, job: &Job) -> Handled {
        match queue::decoded(&job.record, &self.schemas).await {
            Ok(record) => self.handler.handle(&Job { record, ..job.clone() }).await,
            Err(error) if error.status() == 403 => {
                Handled::end(format!("The schema of a job cannot be read: {error}"))
            }
            Err(error) if error.status() >= 500 => {
                complain!("The jobs wait for the schema registry: {error}");
                Handled { pause: REGISTRY_PAUSE, ..Settlement::GiveBack.into() }
            }
            Err(error) => Handled::failed(error.to_string()),
        }
    }

    async fn renew(&self, job: &Job) {
        loop {
            sleep(job.lock / 3).await;
            if self
                .settle(job, &Settlement::Renew)
                .await
                .is_err_and(|error| error.code() == Some(ErrorCode::InvalidRecordState))
            {
                complain!(
                    "Offset {} of {} has lost its lock, and may run twice.",
                    job.record.offset,
                    job.record.partition
                );
                return std::future::pending().await;
            }
        }
    }

    async fn settle(&self, job: &Job, settlement: &Settlement) -> kalda_client::Result<()> {
        self.client.settle(slice::from_ref(&job.receipt), settlement).await.into_iter().collect()
    }
}
