//! The share group: a queue with a pause, and in most scripts with order by key.
//!
//! A step ends when each record is accepted or listed as failed. The failed ones stay until the next step retries them,
//! so restores, mirrors and accidents must keep the list.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kalda_client::admin::{ConfigResource, ResourceType};
use kalda_client::{Acknowledge, ConsumedRecord, Error, ErrorCode};
use kalda_extensions::state::queue::{LOCK, ORDER_BY_KEY, PAUSES};
use kalda_inspect::queue::{self, Step as Call};
use tokio::time::{Instant, sleep, timeout};

use super::checks::seen;
use super::commands::PATIENCE;
use super::player::{Ended, Player};
use super::promises::{Id, Progress, QUEUE, Seen};
use super::readers::POLL;
use super::script::Step;
use super::topics::set;
use super::workers::Worker;
use super::{Checked, broken};

const PAUSE: Duration = Duration::from_millis(600);
/// What a slow worker needs for a fetch. Faults then meet its locks.
const SLOW: Duration = Duration::from_millis(150);
/// A new leader compares two clocks, which are not read at the same time.
const JITTER: Duration = Duration::from_millis(25);

/// What the worker has done in one step.
#[derive(Default)]
struct Worked {
    rejected: BTreeSet<Id>,
    /// The ends of the pauses of the records whose release is confirmed.
    paused: BTreeMap<Id, Instant>,
    /// A record that has come before that.
    early: Option<Seen>,
}

impl Player {
    /// Retries the failed records, and takes all records. Releases some of them once, and rejects others.
    pub(super) async fn share(&self, step: &Step) -> Checked<Ended> {
        let group = ConfigResource { kind: ResourceType::Group, name: QUEUE.to_owned() };
        let (pause, is_ordered) =
            (PAUSE.as_millis().to_string(), self.is_queue_ordered().to_string());
        let settings = [
            ("share.auto.offset.reset", Some("earliest")),
            ("share.isolation.level", Some("read_committed")),
            ("share.delivery.count.limit", Some("10")),
            (LOCK, Some("5000")),
            (PAUSES, Some(&*pause)),
            (ORDER_BY_KEY, Some(&*is_ordered)),
        ];
        self.insist("a setting of a group", async || set(&self.admin(), &group, &settings).await)
            .await?;
        sleep(POLL).await;
        let worked = RefCell::default();
        let session = async || self.work(&step.name, &worked).await;
        match self.troubled(step, timeout(PATIENCE, Box::pin(session()))).await? {
            Ok(Ok(checked)) => checked?,
            _ => {
                self.insist("a record that is neither accepted nor listed as failed", session)
                    .await??
            }
        }
        // A new leader takes the end of a pause from its wall clock.
        match worked.take().early.filter(|_| !self.world.has_wrong_times.get()) {
            Some(early) => {
                broken("a record before its time", format!("{} has {early:?}", step.name))
            }
            None => Ok(Ended::Done(())),
        }
    }

    fn is_queue_ordered(&self) -> bool {
        self.world.seed % 3 != 2
    }

    async fn work(&self, name: &str, worked: &RefCell<Worked>) -> Result<Checked, Error> {
        self.failed(name, &Call::Retry(vec![(0, i64::MAX)])).await?;
        let own = [("group.id", QUEUE), ("share.acknowledgement.mode", "explicit")];
        let turn = self.world.seed + self.steps.get() as u64;
        let mut worker = Worker::new(self.client(&own), name, turn.is_multiple_of(2))?;
        // Records that were accepted before would come by then.
        let quiet_until = Instant::now() + Duration::from_secs(1);
        loop {
            let polled = worker.take().await?;
            if polled.is_empty() && Instant::now() >= quiet_until {
                let (failed, unread) =
                    (self.failed(name, &Call::List).await?, self.unread_records(QUEUE, name));
                if unread
                    .iter()
                    .all(|(_, record)| record.place.is_some_and(|place| failed.contains(&place)))
                {
                    let _is_committed = timeout(POLL * 5, worker.close()).await;
                    return Ok(Ok(()));
                }
            }
            let out =
                Vec::from_iter(polled.iter().map(|(record, _): &(ConsumedRecord, _)| seen(record)));
            let (mut accepted, mut released, mut verdicts) = (Vec::new(), Vec::new(), Vec::new());
            if let Err(violation) = self.on_out(name, &out, &mut worked.borrow_mut()) {
                return Ok(Err(violation));
            }
            for ((record, attempt), one) in polled.into_iter().zip(out) {
                let verdict = if attempt == 1 && one.id.is_multiple_of(4) {
                    released.push(one.id);
                    Acknowledge::Release
                } else if (one.id + self.steps.get() as u64).is_multiple_of(5) {
                    worked.borrow_mut().rejected.insert(one.id);
                    Acknowledge::Reject
                } else {
                    accepted.push(one);
                    Acknowledge::Accept
                };
                verdicts.push((record, verdict));
            }
            if let Err(violation) = self.on_delivered((QUEUE, name), &accepted, Progress::Unsure) {
                return Ok(Err(violation));
            }
            if turn.is_multiple_of(3) && !verdicts.is_empty() {
                sleep(SLOW).await;
            }
            let due = Instant::now() + PAUSE - JITTER;
            worker.settle(&verdicts).await?;
            worked.borrow_mut().paused.extend(released.into_iter().map(|id| (id, due)));
            self.on_delivered((QUEUE, name), &accepted, Progress::Committed)
                .expect("they were checked");
        }
    }

    /// Checks the time and the order of records that the worker has together.
    fn on_out(&self, name: &str, out: &[Seen], worked: &mut Worked) -> Checked {
        let (unread, mut keys) = (self.unread_records(QUEUE, name), BTreeSet::new());
        for one in out {
            self.promises.borrow_mut().topic(name).admit(name, one)?;
            if worked.paused.remove(&one.id).is_some_and(|due| Instant::now() < due) {
                worked.early = Some(one.clone());
            }
            if !self.is_queue_ordered() {
                continue;
            }
            if !keys.insert((one.place.0, &one.key)) {
                return broken("a key that is out twice", format!("{name} has {one:?} in {out:?}"));
            }
            let is_before = |(partition, offset)| partition == one.place.0 && offset < one.place.1;
            let mut unfinished = unread.iter().filter(|(id, _)| !worked.rejected.contains(id));
            if let Some(earlier) = unfinished
                .find(|(_, record)| record.key == one.key && record.place.is_some_and(is_before))
            {
                return broken(
                    "a record overtakes its key",
                    format!("{name} has {one:?} before {earlier:?}"),
                );
            }
        }
        Ok(())
    }

    /// Sends a call to each partition that the group has begun. Returns the places of the failed records.
    async fn failed(&self, name: &str, call: &Call) -> Result<BTreeSet<(i32, i64)>, Error> {
        let (admin, mut places) = (self.admin(), BTreeSet::new());
        let starts = match admin.list_share_group_starts(QUEUE).await {
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Vec::new(),
            listed => listed?,
        };
        for start in starts
            .iter()
            .filter(|start| *start.partition.topic == *name && start.start_offset.is_some())
        {
            let marks = queue::ask(&admin, QUEUE, &start.partition, call.clone(), PATIENCE).await?;
            let offsets = marks.failed().flat_map(|mark| mark.first..=mark.last);
            places.extend(offsets.map(|offset| (start.partition.partition, offset)));
        }
        Ok(places)
    }
}
