//! What only the leader of the registry's topic does: it reads the log for all nodes, and appends.
//!
//! An append succeeds only in the leader's epoch and directly behind the records that its decision has
//! seen. So two schemas never get one id, whatever the nodes believe about the leader.

use std::sync::Arc;
use std::time::Duration;

use kalda_model::{LeaderEpoch, Offset, Uuid};
use kalda_partitions::hosted::{AppendCondition, Appending, HostedPartition, ProduceWaits};
use kalda_protocol::ErrorCode;
use kalda_records::{
    BatchBuilder, BatchIter, BatchOptions, MalformedBatch, RecordIter, ValidBatch,
};
use kalda_registry::{Code, Error, Record, Request, Response};
use kalda_replication::Acks;
use kalda_storage::ReadOptions;
use tokio::time::timeout;

use super::copy::{self, Position};
use super::{BODY_BYTES_MAX, Decided, batches, topic, work};
use crate::replicas::losses;
use crate::requests::broker::Broker;

/// The number of bytes in a read.
const PAGE_BYTES: usize = 256 * 1024;
/// How long a read waits for the commit of the log's end.
const COMMIT_WAIT: Duration = Duration::from_secs(1);

/// A record with its offset and its timestamp.
pub(super) type Entry = (i64, i64, Record);

/// Some committed records.
pub(super) struct Page {
    pub(super) entries: Vec<Entry>,
    /// Where the next page begins.
    pub(super) next: Offset,
    /// The high watermark.
    pub(super) end: Offset,
    /// Whether it covers all acknowledged records. That of a new leader can lag.
    pub(super) is_settled: bool,
}

pub(super) async fn read(broker: &Broker, at: Position) -> Result<Page, String> {
    let text = |error: ErrorCode| error.message().to_owned();
    let (partition, epoch, log_end) = lead(broker, at.topic).map_err(text)?;
    let waits = ProduceWaits::default();
    partition.await_committed(epoch, log_end, &waits).map_err(text)?;
    let _seen_below = timeout(COMMIT_WAIT, committed(waits)).await;
    let end = partition.with_leader_log(epoch, |_, state| state.high_watermark()).map_err(text)?;
    let page = Page { entries: Vec::new(), next: at.next, end, is_settled: end >= log_end };
    if page.next >= end {
        return Ok(page);
    }
    work::aside(broker, move || fill(&partition, page)).await.map_err(|error| error.message)?
}

fn fill(partition: &HostedPartition, mut page: Page) -> Result<Page, String> {
    let (from, options) =
        (page.next, ReadOptions { max_bytes: PAGE_BYTES, upper: page.end, min_one_batch: true });
    let slice = partition.with_log(|log, _| log.read(from.max(log.log_start_offset()), options));
    let Some(slice) =
        slice.map_err(|error| error.message().to_owned())?.map_err(|error| error.to_string())?
    else {
        return Ok(Page { next: page.end, ..page });
    };
    let mut size = 0;
    for batch in BatchIter::new(&slice.read_bytes().map_err(|error| error.to_string())?) {
        let batch = match batch {
            _ if size > PAGE_BYTES => break,
            Ok(batch) if batch.is_intact() => batch,
            Err(MalformedBatch::Incomplete { .. }) if page.next > from => break,
            _ => {
                partition.report_damage(page.next, &"the schema registry cannot read the batch");
                return Err(format!("the batch at offset {} is damaged", page.next));
            }
        };
        page.next = batch.next_offset();
        let payload = batches::payload(&batch, 4 * BODY_BYTES_MAX)?;
        size += payload.len();
        for record in RecordIter::new(&payload, &batch.header()).filter(|_| !batch.is_control()) {
            let record = record.map_err(|error| error.to_string())?;
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            let (key, value) = (text(record.key.unwrap_or_default()), record.value.map(text));
            page.entries.push((record.offset.0, record.timestamp, Record { key, value }));
        }
    }
    Ok(page)
}

/// Decides a request whose rights are checked, and commits its records. `decided` is used if it holds.
pub(super) async fn change(
    broker: &Arc<Broker>,
    request: &Arc<Request>,
    decided: Option<Decided>,
) -> Result<Response, Error> {
    let _turn = broker.registry.turn.lock().await;
    let refused = |error: ErrorCode| topic::unavailable(broker, &error.message());
    let snapshot = copy::update(broker).await?;
    let (partition, leader_epoch, _) = lead(broker, snapshot.at.topic).map_err(refused)?;
    let Decided { at, decision } = match decided.filter(|it| it.at == snapshot.at) {
        Some(decided) => {
            // An update during the commit would have to copy it.
            drop(snapshot);
            decided
        }
        None => work::decide(broker, snapshot, request, None).await?,
    };
    if decision.records.is_empty() {
        return Ok(decision.response);
    }
    let (now_ms, waits) = (broker.node.clock.wall_ms(), ProduceWaits::default());
    let mut batch = BatchBuilder::new(BatchOptions::default());
    for Record { key, value } in &decision.records {
        batch.append(now_ms.0, Some(key.as_bytes()), value.as_deref().map(str::as_bytes), &[]);
    }
    let batch = batch.build().ok().and_then(|bytes| ValidBatch::own(bytes).ok());
    let batch = batch.ok_or_else(|| Code::Store.with("The records do not fit into a batch."))?;
    check_topic(broker, &partition, batch.size())?;
    let appending = Appending {
        acks: Acks::All,
        now_ms,
        is_zstd_allowed: true,
        waits: &waits,
        slot: 0,
        guard: None,
    };
    let condition = AppendCondition { leader_epoch, base_offset: at.next };
    partition.append_if(Some(condition), batch, &appending).map_err(|it| refused(it.error))?;
    if committed(waits).await { Ok(decision.response) } else { Err(timed_out()) }
}

pub(super) fn timed_out() -> Error {
    Code::Timeout.with("The change was not confirmed in time. It may still take effect.")
}

/// Any client may have created the topic, with the defaults of the broker.
fn check_topic(
    broker: &Broker,
    partition: &HostedPartition,
    batch_bytes: usize,
) -> Result<(), Error> {
    let name = topic::name(broker);
    let settings = partition
        .with_log(|log, _| (log.config().cleanup_policy.delete, log.config().max_message_bytes));
    let (deletes, bytes_max) =
        settings.map_err(|error| topic::unavailable(broker, &error.message()))?;
    if deletes {
        return Err(Code::Store.with(format!(
            "The topic {name} would delete old schemas. Set its cleanup.policy to compact."
        )));
    }
    if losses::list(&broker.replicas).iter().any(|loss| loss.topic == *name) {
        return Err(Code::Store.with(format!(
            "The topic {name} has lost records, so a new schema could get the id of a lost one. Restore the topic, or run `kalda cluster accept-loss --topic {name}`."
        )));
    }
    if batch_bytes > bytes_max {
        return Err(Code::TooLarge.with(format!("The schema needs {batch_bytes} bytes, and max.message.bytes of the topic {name} is {bytes_max}.")));
    }
    if broker.replicas.space.refuses_appends(partition) {
        return Err(Code::Store.with(format!(
            "The disk of the leader of {name} has too little free space, or too few inodes."
        )));
    }
    Ok(())
}

/// The partition, the leader epoch and the end of the log, if this node leads the topic with this id.
fn lead(
    broker: &Broker,
    id: Uuid,
) -> Result<(Arc<HostedPartition>, LeaderEpoch, Offset), ErrorCode> {
    let partition =
        broker.replicas.partitions.find(id, 0).filter(|it| *it.topic == *topic::name(broker));
    let partition = partition.ok_or(ErrorCode::NotLeaderOrFollower)?;
    let (epoch, end) = partition.with_leader_log(LeaderEpoch(-1), |log, state| {
        (state.leader_epoch(), log.log_end_offset())
    })?;
    Ok((partition, epoch, end))
}

async fn committed(waits: ProduceWaits) -> bool {
    let Some(pending) = waits.into_pending() else { return true };
    pending.done().await;
    pending.failures().is_empty()
}
