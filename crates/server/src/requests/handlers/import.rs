//! Imports, which are a tagged field of WriteTxnMarkers: batches that keep the offsets, producers
//! and markers of another log. See `docs/decisions/0039-backups-are-clients.md`.

use std::sync::Arc;
use std::time::Duration;

use kalda_model::{LeaderEpoch, Offset};
use kalda_partitions::hosted::{HostedPartition, Imported, ProduceWaits, Registered};
use kalda_partitions::topic_settings::Writer;
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::write_txn_markers::{ImportPartition, ImportResult};
use kalda_records::ImportedBatches;
use kalda_security::Operation;

use crate::config::settings::InternalTopic;
use crate::replicas::space;
use crate::replicas::tier::diskless::Unsettled;
use crate::requests::broker::Broker;
use crate::requests::dispatch::RequestContext;

/// How long an import waits for the replicas: less than a client's `request.timeout.ms`.
const WAIT: Duration = Duration::from_secs(10);

type Outcome = Result<(Arc<HostedPartition>, Imported), Refusal>;

struct Refusal(ErrorCode, Option<String>);

impl From<ErrorCode> for Refusal {
    fn from(error: ErrorCode) -> Self {
        Self(error, None)
    }
}

/// Who imports.
pub(crate) trait Sender {
    /// Whether this broker has fetched the batches from a leader, which has validated their records.
    const HAS_FETCHED: bool;

    fn may(&self, operation: Operation, topic: &str) -> Result<(), ErrorCode>;
}

/// The mirror of this broker. A leader accepts its imports only in topics that follow the source.
pub(crate) struct OwnMirror;

impl Sender for OwnMirror {
    const HAS_FETCHED: bool = true;

    fn may(&self, _: Operation, _: &str) -> Result<(), ErrorCode> {
        Ok(())
    }
}

impl Sender for RequestContext {
    const HAS_FETCHED: bool = false;

    fn may(&self, operation: Operation, topic: &str) -> Result<(), ErrorCode> {
        self.access().topic(operation, topic)
    }
}

/// Returns a result for each partition, in their order, when its end offset is committed.
pub(crate) async fn import(
    broker: &Broker,
    sender: &impl Sender,
    wanted: &[ImportPartition],
) -> Vec<ImportResult> {
    let mut prepared = Vec::new();
    for wanted in wanted {
        prepared
            .push(async { prepare(broker, check(broker, sender, wanted)?, wanted).await }.await);
    }
    let waits = ProduceWaits::default();
    let mut outcomes: Vec<Outcome> = Vec::new();
    for (slot, (prepared, wanted)) in prepared.into_iter().zip(wanted).enumerate() {
        let writer = if wanted.is_mirrored { Writer::Mirror } else { Writer::Clients };
        outcomes.push(prepared.and_then(|Prepared { hosted, batches, _upload }| {
            let imported =
                hosted.import(writer, batches, broker.node.clock.wall_ms(), &waits, slot)?;
            Ok((hosted, imported))
        }));
    }
    await_replicas(waits, &mut outcomes).await;
    if wanted.iter().any(|it| it.log_start_offset > 0) {
        move_log_starts(broker, sender, wanted, &mut outcomes).await;
    }
    let results = outcomes.into_iter().map(|outcome| match outcome {
        Ok((_, Imported { is_appended, end })) => {
            ImportResult { is_appended, log_end_offset: end.0, ..ImportResult::default() }
        }
        Err(Refusal(error, error_message)) => {
            ImportResult { error_code: error.code(), error_message, ..ImportResult::default() }
        }
    });
    results.collect()
}

fn check<S: Sender>(
    broker: &Broker,
    sender: &S,
    wanted: &ImportPartition,
) -> Result<(Arc<HostedPartition>, ImportedBatches), Refusal> {
    let (node, index) = (&broker.node, wanted.partition_index);
    let image = node.image();
    let topic = image.topics.by_id(wanted.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
    sender.may(Operation::Write, &topic.name)?;
    // A coordinator would not replay the records, and a view would not show them.
    if InternalTopic::named(&topic.name).is_some() || topic.view.is_some() {
        return Err(ErrorCode::InvalidTopicException.into());
    }
    let hosted = broker.replicas.partitions.find(topic.id, index);
    let hosted = hosted.ok_or_else(|| node.why_not_hosted(topic, index))?;
    let (records, after) = (&wanted.records, Offset(wanted.log_end_offset));
    let batches = match S::HAS_FETCHED {
        true => ImportedBatches::validate_fetched(records, after),
        false => hosted.validate_import(records, after),
    };
    let batches =
        batches.map_err(|error| Refusal(ErrorCode::InvalidRecord, Some(error.to_string())))?;
    // A later producer with this id could have its records dropped as duplicates.
    let producer_id = batches.producer_id_max();
    if producer_id.0 >= image.next_producer_id {
        let text = format!("the producer id {producer_id} is not reserved in this cluster");
        return Err(Refusal(ErrorCode::UnknownProducerId, Some(text)));
    }
    Ok((hosted, batches))
}

/// Batches that can be appended.
struct Prepared {
    hosted: Arc<HostedPartition>,
    batches: ImportedBatches,
    /// Until their placeholders are in the log, it keeps their object from being deleted.
    _upload: Option<Unsettled>,
}

async fn prepare(
    broker: &Broker,
    (hosted, mut batches): (Arc<HostedPartition>, ImportedBatches),
    wanted: &ImportPartition,
) -> Result<Prepared, Refusal> {
    let failed = |text: &str| Refusal(ErrorCode::KafkaStorageError, Some(text.to_owned()));
    space::announce(&broker.replicas, wanted.records.len());
    if broker.replicas.space.refuses_appends(&hosted) {
        return Err(failed("the disk is nearly full"));
    }
    let mut upload = None;
    if hosted.is_diskless() && !wanted.is_mirrored {
        let tier = broker.replicas.tier.as_ref();
        let tier = tier
            .ok_or_else(|| failed("the topic is diskless, and its leader has no object store"))?;
        // An import that will append nothing costs no upload.
        if hosted.try_leader_log(LeaderEpoch::UNKNOWN, |log, _| Ok(log.log_end_offset()))?
            == batches.after()
        {
            let uploaded = Box::pin(tier.upload_import(&hosted, &mut batches)).await;
            upload = uploaded.map_err(|text| failed(&text))?;
        }
    }
    Ok(Prepared { hosted, batches, _upload: upload })
}

async fn move_log_starts(
    broker: &Broker,
    sender: &impl Sender,
    wanted: &[ImportPartition],
    outcomes: &mut [Outcome],
) {
    let (node, waits) = (&broker.node, ProduceWaits::default());
    let image = node.image();
    for (slot, (wanted, outcome)) in wanted.iter().zip(outcomes.iter_mut()).enumerate() {
        let start = Offset(wanted.log_start_offset);
        let Ok((hosted, Imported { is_appended: true, .. })) = outcome else { continue };
        let moved = sender.may(Operation::Delete, &hosted.topic);
        let moved = moved
            .and_then(|()| hosted.import_log_start(start, node.clock.wall_ms()))
            .and_then(|()| hosted.await_log_start(start, &Registered(&image), &waits, slot));
        if let Err(error) = moved {
            *outcome = Err(error.into());
        }
    }
    let unwritten = broker.replicas.housekeeper.write_log_starts(node).await;
    for outcome in outcomes.iter_mut() {
        if let Ok(Err(error)) = outcome.as_ref().map(|(hosted, _)| unwritten.check(hosted)) {
            *outcome = Err(error.into());
        }
    }
    await_replicas(waits, outcomes).await;
}

async fn await_replicas(waits: ProduceWaits, outcomes: &mut [Outcome]) {
    let Some(pending) = waits.into_pending() else { return };
    if tokio::time::timeout(WAIT, pending.done()).await.is_err() {
        pending.give_up();
        // It is unknown which partitions are late. The client may repeat all of them.
        for outcome in outcomes.iter_mut().filter(|outcome| outcome.is_ok()) {
            *outcome = Err(ErrorCode::RequestTimedOut.into());
        }
    }
    for (slot, error) in pending.failures() {
        outcomes[slot] = Err(error.into());
    }
}
