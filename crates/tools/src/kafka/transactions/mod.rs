//! `transactions`: lists and describes transactions, and aborts hanging ones, as
//! `kafka-transactions` does.
//!
//! In Kafka's tool, the server options must precede the command. Here they may also follow it.

mod hanging;

use kalda_client::Admin;
use kalda_client::admin::{AbortTransaction, TransactionFilter};
use kalda_env::{Clock as _, SystemClock};
use kalda_model::{BrokerId, TopicPartition};

use crate::call::Call;
use crate::connect::{admin_client, block_on};
use crate::failure::{Failure, Outcome};
use crate::options::{Arg, Chosen, Commands, Format, Grammar, Parsed, Show};
use crate::table::{cells, print_table};

const TOOL: Commands = Commands {
    grammar: Grammar {
        about: "usage: kafka-transactions --bootstrap-server HOST:PORT COMMAND, where COMMAND is list, describe, describe-producers, abort, find-hanging or forceTerminateTransaction.",
        options: &[
            (
                "bootstrap-server",
                Arg::Text("host:port"),
                "REQUIRED: The brokers to connect to.",
                Show::Yes,
            ),
            (
                "broker-id",
                Arg::Int("id"),
                "The replica to query, or the broker to search for hanging transactions.",
                Show::Yes,
            ),
            (
                "command-config",
                Arg::Text("file"),
                "A properties file with client settings.",
                Show::Yes,
            ),
            Format::OPTION,
            Format::JSON,
            ("coordinator-epoch", Arg::Int("epoch"), "For brokers before 3.0.", Show::Yes),
            (
                "duration-filter",
                Arg::Long("ms"),
                "Only transactions that are open for longer than this.",
                Show::Yes,
            ),
            (
                "max-transaction-timeout",
                Arg::Int("minutes"),
                "How long a transaction may be open before it counts as hanging. (default: 15)",
                Show::Yes,
            ),
            ("partition", Arg::Int("partition"), "The partition.", Show::Yes),
            ("producer-epoch", Arg::Int("epoch"), "For brokers before 3.0.", Show::Yes),
            ("producer-id", Arg::Long("id"), "For brokers before 3.0.", Show::Yes),
            (
                "start-offset",
                Arg::Long("offset"),
                "The start offset of the transaction to abort.",
                Show::Yes,
            ),
            ("topic", Arg::Text("topic"), "The topic.", Show::Yes),
            ("transactional-id", Arg::Text("id"), "The transactional id.", Show::Yes),
            (
                "transactional-id-pattern",
                Arg::Text("regex"),
                "Only matching transactional ids.",
                Show::Yes,
            ),
            ("transactionalId", Arg::Text("id"), "The id to terminate.", Show::Yes),
        ],
    },
    names: &[
        "list",
        "describe",
        "describe-producers",
        "abort",
        "find-hanging",
        "forceTerminateTransaction",
    ],
    shorts: &[],
};

/// Runs the tool.
pub fn run(call: &Call) -> Outcome {
    let Some(Chosen { command, parsed, .. }) = TOOL.parse(call)? else { return Ok(()) };
    TOOL.require(&call.name, &parsed, &["bootstrap-server"])?;
    let required: &[&str] = match command {
        "describe" => &["transactional-id"],
        "describe-producers" | "abort" => &["topic", "partition"],
        "forceTerminateTransaction" => &["transactionalId"],
        _ => &[],
    };
    TOOL.require(&call.name, &parsed, required)?;
    let admin = admin_client(&parsed, "adminclient-1")?.admin();
    block_on(async {
        match command {
            "list" => list(&admin, &parsed).await,
            "describe" => describe(&admin, &parsed).await,
            "describe-producers" => describe_producers(&admin, &parsed).await,
            "abort" => abort(&admin, &parsed).await,
            "find-hanging" => hanging::find(&admin, &parsed).await,
            _ => force_terminate(&admin, &parsed).await,
        }
    })
}

/// An error of a broker, with Kafka's text.
fn failed(what: &str, error: &kalda_client::Error) -> Failure {
    Failure::Message(format!("{what}: {error}. Enable debug logging for additional detail."))
}

fn now_ms() -> i64 {
    SystemClock::new().wall_ms().0
}

fn partition(parsed: &Parsed) -> Outcome<TopicPartition> {
    let topic = parsed.value("topic")?.unwrap_or_default();
    Ok(TopicPartition::new(topic, parsed.number("partition")?.unwrap_or_default()))
}

async fn list(admin: &Admin, parsed: &Parsed) -> Outcome {
    let filter = TransactionFilter {
        running_longer_than_ms: parsed.number("duration-filter")?.filter(|ms| *ms >= 0),
        id_pattern: parsed.value("transactional-id-pattern")?.map(str::to_owned),
        ..TransactionFilter::default()
    };
    let listed = admin.list_transactions(&filter).await;
    let listed = listed.map_err(|error| failed("Failed to list transactions", &error))?;
    let rows = listed.into_iter().map(|listed| {
        cells![listed.transactional_id, listed.coordinator.0, listed.producer_id, listed.state,]
    });
    let headers = ["TransactionalId", "Coordinator", "ProducerId", "TransactionState"];
    print_table(Format::of(parsed)?, &headers, &rows.collect::<Vec<_>>())
}

async fn describe(admin: &Admin, parsed: &Parsed) -> Outcome {
    let id = parsed.value("transactional-id")?.unwrap_or_default();
    let what = format!("Failed to describe transaction state of transactional-id `{id}`");
    let described = admin.describe_transaction(id).await;
    let described = described.map_err(|error| failed(&what, &error))?.ok_or_else(|| {
        Failure::Message(format!(
            "{what}: DescribeTransactions request for transactionalId `{id}` failed because the ID could not be found. Enable debug logging for additional detail."
        ))
    })?;
    let format = Format::of(parsed)?;
    let row = cells![
        described.coordinator.0,
        id,
        described.producer_id,
        described.producer_epoch,
        described.state,
        described.timeout_ms,
        or_none(format, described.start_time_ms),
        or_none(format, described.start_time_ms.map(|start_ms| now_ms() - start_ms)),
        described.partitions.iter().map(ToString::to_string).collect::<Vec<_>>().join(","),
    ];
    let headers = [
        "CoordinatorId",
        "TransactionalId",
        "ProducerId",
        "ProducerEpoch",
        "TransactionState",
        "TransactionTimeoutMs",
        "CurrentTransactionStartTimeMs",
        "TransactionDurationMs",
        "TopicPartitions",
    ];
    print_table(format, &headers, &[row])
}

async fn describe_producers(admin: &Admin, parsed: &Parsed) -> Outcome {
    let partition = partition(parsed)?;
    let broker = parsed.number("broker-id")?.map(BrokerId);
    let states = admin.describe_producers(&partition, broker).await.map_err(|error| {
        let place = broker.map_or("leader".to_owned(), |id| format!("broker {id}"));
        let what = format!("Failed to describe producers for partition {partition} on {place}");
        failed(&what, &error)
    })?;
    let format = Format::of(parsed)?;
    let rows = states.iter().map(|state| {
        let start = state.current_txn_start_offset;
        cells![
            state.producer_id,
            state.producer_epoch,
            state.coordinator_epoch,
            state.last_sequence,
            state.last_timestamp,
            or_none(format, Some(start).filter(|it| *it >= 0)),
        ]
    });
    let headers = [
        "ProducerId",
        "ProducerEpoch",
        "LatestCoordinatorEpoch",
        "LastSequence",
        "LastTimestamp",
        "CurrentTransactionStartOffset",
    ];
    print_table(format, &headers, &rows.collect::<Vec<_>>())
}

/// The tables of this tool have `None` for a missing number.
fn or_none(format: Format, number: Option<i64>) -> serde_json::Value {
    if number.is_none() && format == Format::Text { "None".into() } else { number.into() }
}

async fn abort(admin: &Admin, parsed: &Parsed) -> Outcome {
    let partition = partition(parsed)?;
    let missing = |name: &str| Failure::Message(format!("Missing required argument --{name}"));
    let abort = match (parsed.number::<i64>("start-offset")?, parsed.number("producer-id")?) {
        (Some(start), _) => open_at(admin, &partition, start).await?,
        (None, Some(producer_id)) => {
            let producer_epoch = parsed.number("producer-epoch")?;
            let coordinator_epoch: Option<i32> = parsed.number("coordinator-epoch")?;
            AbortTransaction {
                producer_id,
                producer_epoch: producer_epoch.ok_or_else(|| missing("producer-epoch"))?,
                // Before the first marker, the producer state has -1. Then any coordinator epoch is
                // accepted.
                coordinator_epoch: coordinator_epoch
                    .ok_or_else(|| missing("coordinator-epoch"))?
                    .max(0),
                partition: partition.clone(),
            }
        }
        (None, None) => {
            return Err(Failure::Message(
                "The transaction to abort must be identified either with --start-offset (for brokers on 3.0 or above) or with --producer-id, --producer-epoch, and --coordinator-epoch (for older brokers)".to_owned(),
            ));
        }
    };
    admin.abort_transaction(&abort).await.map_err(|error| {
        let spec = format!(
            "AbortTransactionSpec(topicPartition={partition}, producerId={}, producerEpoch={}, coordinatorEpoch={})",
            abort.producer_id, abort.producer_epoch, abort.coordinator_epoch
        );
        failed(&format!("Failed to abort transaction {spec}"), &error)
    })
}

/// Finds the open transaction that starts at an offset of a partition.
async fn open_at(
    admin: &Admin,
    partition: &TopicPartition,
    start: i64,
) -> Outcome<AbortTransaction> {
    let states = admin.describe_producers(partition, None).await.map_err(|error| {
        failed(&format!("Failed to validate producer state for partition {partition}"), &error)
    })?;
    let state = states.into_iter().find(|state| state.current_txn_start_offset == start);
    let state = state.ok_or_else(|| {
        Failure::Message(format!(
            "Could not find any open transactions starting at offset {start} on partition {partition}"
        ))
    })?;
    Ok(AbortTransaction {
        partition: partition.clone(),
        producer_id: state.producer_id,
        producer_epoch: i16::try_from(state.producer_epoch).unwrap_or(i16::MAX),
        coordinator_epoch: state.coordinator_epoch.max(0),
    })
}

async fn force_terminate(admin: &Admin, parsed: &Parsed) -> Outcome {
    let id = parsed.value("transactionalId")?.unwrap_or_default().to_owned();
    let what = format!("Failed to force terminate transactionalId `{id}`");
    let fenced = admin.fence_producers(&[id]).await;
    fenced.map(|_| ()).map_err(|error| failed(&what, &error))
}
