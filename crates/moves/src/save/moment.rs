//! Chooses the time of a backup: one up to which every decided transaction has all its markers.
//!
//! A marker has the time at which its coordinator decided. So the time must have passed on every
//! broker's clock, and the transactions that are being completed then must end.

use std::time::Duration;

use kalda_client::admin::TransactionDescription;
use kalda_client::{Admin, ErrorCode};
use kalda_inspect::calls;
use kalda_protocol::messages::describe_transactions::DescribeTransactionsRequest;

use super::readable::Readable;
use crate::error::{refuse, waiting_for};
use crate::query::{self, Facts};
use crate::retries::Retries;
use crate::{Error, Notes, Result};

/// The most that the clocks of brokers may differ. The backup waits as long.
const SKEW_MS_MAX: i64 = 60_000;

pub(super) async fn choose(readable: &mut Readable, notes: Notes<'_>) -> Result<i64> {
    let admin = &readable.leaders.admin.clone();
    let (clocks, is_complete) = Retries::default().repeat(|| clocks(admin)).await?;
    let (earliest, time_ms) = (clocks[0], clocks[clocks.len() - 1]);
    if time_ms - earliest > SKEW_MS_MAX {
        return refuse(format!(
            "the clocks of the brokers differ by {} s",
            (time_ms - earliest) / 1000
        ));
    }
    tokio::time::sleep(Duration::from_millis((time_ms - earliest + 2).unsigned_abs())).await;

    let listed = match readable.transactions().await {
        Err(Error::Cluster(kalda_client::Error::UnsupportedApi { .. })) => {
            notes("This cluster does not list its transactions. One that ends just now may be saved in part.".to_owned());
            return Ok(time_ms);
        }
        listed => listed?,
    };
    if !is_complete && (!listed.is_empty() || may_hide_ids(admin).await) {
        notes(
            "Not all brokers run this release of Kalda. A transaction that ends just now may be saved in part."
                .to_owned(),
        );
    }
    let is_whole = readable.given_up.is_empty();
    let mut retries = if is_whole { Retries::default() } else { Retries::new(readable.retry_time) };

    for ending in listed.iter().filter(|listed| listed.transaction_state.starts_with("Prepare")) {
        match await_end(admin, &ending.transactional_id, &mut retries).await {
            Ok(()) => retries.on_progress(),
            // Its last marker is for a partition without a leader, which the backup names as lacking.
            Err(error) if error.is_retriable() && !is_whole => {}
            Err(error) => return Err(error),
        }
    }
    Ok(time_ms)
}

/// The times of all brokers in order, and whether each broker has told its own.
async fn clocks(admin: &Admin) -> Result<(Vec<i64>, bool)> {
    let (mut clocks, mut is_complete) = (Vec::new(), true);
    for node in admin.nodes().await? {
        let facts: Option<Facts> = calls::ask(admin, node.id, &query::facts()).await?;
        if let Some(hidden) = facts.as_ref().map(|it| it.hidden_topics).filter(|count| *count > 0) {
            return refuse(format!("this user may not describe {hidden} of the topics"));
        }
        is_complete &= facts.is_some();
        clocks.push(facts.map_or_else(|| admin.environment().clock.wall_ms().0, |it| it.now_ms));
    }
    clocks.sort_unstable();
    if clocks.is_empty() { Err(waiting_for("a broker")) } else { Ok((clocks, is_complete)) }
}

/// Kalda lists all transactions to a user who may describe the cluster. Apache Kafka leaves out the ids that the user
/// may not describe (`KafkaApis.handleListTransactionsRequest`).
async fn may_hide_ids(admin: &Admin) -> bool {
    let transactional_ids = vec!["kalda-backup".to_owned()];
    let Ok(broker) = admin.random_connection().await else { return true };
    let Ok(response) = broker.call(&DescribeTransactionsRequest { transactional_ids }).await else {
        return true;
    };
    let refused = ErrorCode::TransactionalIdAuthorizationFailed.code();
    response.transaction_states.iter().any(|state| state.error_code == refused)
}

async fn await_end(admin: &Admin, id: &str, retries: &mut Retries) -> Result<()> {
    let ending = |it: TransactionDescription| {
        it.state.starts_with("Prepare").then_some((
            it.producer_id,
            it.producer_epoch,
            it.start_time_ms,
        ))
    };
    let mut first = None;
    while let Some(now) = admin.describe_transaction(id).await?.and_then(ending) {
        // A busy producer may already be ending its next transaction.
        if *first.get_or_insert(now) != now {
            break;
        }
        retries.after(waiting_for(format!("the markers of the transaction {id}"))).await?;
    }
    Ok(())
}
