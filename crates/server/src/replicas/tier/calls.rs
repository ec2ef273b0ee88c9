//! Responds to `kalda store`. Work that lists the store runs as a task, and the client asks for its findings.

use std::sync::Arc;

use kalda_extensions::calls::store::{BUSY, Finding, Query, Reply, Task};
use kalda_tier::{Access, Aim};
use parking_lot::Mutex;
use serde_json::json;

use super::work::Job;
use super::{Tier, TierError, check, recover, repair};
use crate::replicas::Replicas;

/// A result is a string of Kafka's protocol, which has at most 32 KiB.
const REPLY_BYTES_MAX: usize = 24 << 10;

/// A waiting command can begin its task before the client of the last one has fetched the findings.
const TASKS_KEPT: usize = 2;

/// The last tasks of this broker, the newest first. Only that one can be running.
#[derive(Debug, Default)]
pub(super) struct Tasks(Mutex<Vec<Begun>>);

#[derive(Debug)]
struct Begun {
    id: u32,
    task: Task,
    objects: u64,
    outcome: Option<Result<Vec<Finding>, TierError>>,
}

impl Tasks {
    /// The running task has seen more objects.
    pub(super) fn count(&self, objects: usize) {
        self.0.lock().iter_mut().take(1).for_each(|it| it.objects += objects as u64);
    }

    fn progress(&self, id: u32, from: usize) -> Reply {
        let last = self.0.lock();
        let Some(Begun { objects, outcome, .. }) = last.iter().find(|it| it.id == id) else {
            return Reply::Failed("the broker has restarted, or has begun another task".to_owned());
        };
        let left = match outcome {
            None => {
                return Reply::Progress { findings: Vec::new(), objects: *objects, is_done: false };
            }
            Some(Err(error)) => return Reply::Failed(error.to_string()),
            Some(Ok(findings)) => findings.get(from..).unwrap_or_default(),
        };
        let sizes = left.iter().scan(0, |sum, it| {
            *sum += json!(it).to_string().len() + 1;
            Some(*sum)
        });
        let count = sizes.take_while(|sum| *sum <= REPLY_BYTES_MAX).count();
        if count == 0 && !left.is_empty() {
            return Reply::Failed("a finding is too large for a response".to_owned());
        }
        Reply::Progress {
            findings: left[..count].to_vec(),
            objects: *objects,
            is_done: count == left.len(),
        }
    }
}

/// The result of a query, as JSON.
pub(crate) async fn serve(replicas: &Arc<Replicas>, query: Query) -> String {
    let reply = match (&replicas.tier, query) {
        (None, _) => Ok(Reply::Failed("it lacks remote.log.storage.system.enable".to_owned())),
        (Some(tier), Query::Status) => status(tier).await,
        (Some(tier), Query::Claim) => {
            async {
                tier.claim().await?;
                status(tier).await
            }
            .await
        }
        (Some(tier), Query::Begin(task)) => Ok(begin(replicas, tier, task)),
        (Some(tier), Query::Progress { id, from }) => Ok(tier.tasks.progress(id, from)),
    };
    json!(reply.unwrap_or_else(|error| Reply::Failed(error.to_string()))).to_string()
}

async fn status(tier: &Tier) -> Result<Reply, TierError> {
    let problem = match tier.look(Aim::Look).await? {
        Access::Refused(why) => Some(why),
        _ => None,
    };
    Ok(Reply::Status { place: tier.place(), problem })
}

fn begin(replicas: &Arc<Replicas>, tier: &Arc<Tier>, task: Task) -> Reply {
    let mut last = tier.tasks.0.lock();
    match last.first().filter(|it| it.outcome.is_none()) {
        Some(running) if running.task == task => return Reply::Begun(running.id),
        Some(_) => return Reply::Failed(BUSY.to_owned()),
        None => {}
    }
    let id = tier.random_id().0 as u32;
    last.insert(0, Begun { id, task: task.clone(), objects: 0, outcome: None });
    last.truncate(TASKS_KEPT);
    drop(last);
    let replicas = Arc::clone(replicas);
    tier.spawn(
        Job::Task(id),
        || "a command of `kalda store`".to_owned(),
        async move |tier| {
            let outcome = match task {
                Task::Check => check::run(&replicas, &tier, check::Orphans::Keep).await,
                Task::RemoveOrphans => check::run(&replicas, &tier, check::Orphans::Remove).await,
                Task::List => recover::list(&tier).await,
                Task::Inspect(topics) => recover::inspect(&tier, topics).await,
                Task::Repair => repair::repair(&tier).await,
            };
            if let Some(begun) = tier.tasks.0.lock().first_mut() {
                begun.outcome = Some(outcome);
            }
            Ok(())
        },
    );
    Reply::Begun(id)
}
