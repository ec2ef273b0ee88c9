//! Values in transactions over several partitions. Some of the transactions are aborted on purpose.

use std::rc::Rc;
use std::time::Duration;

use kalda_client::{Error, Producer, Result};
use tokio::time::sleep;

use crate::chance::Chance;
use crate::lines::{producer_of, send};
use crate::oracle::{TransactionOutcome, Value};
use crate::workload::{Content, Phase, Topic, Workload};

/// Written in transactions, whose markers also take offsets.
pub(crate) const MOVES: Topic =
    Topic { name: "moves", partitions: 2, is_dense: false, content: Content::Values };

/// The prefix of their transactional ids.
pub(crate) const MOVERS: &str = "movers";

impl Workload {
    /// Runs one transaction after the other with one transactional id. After a failure a new
    /// producer takes over and fences the old one.
    pub(crate) async fn move_values(self: Rc<Self>, mover: u64) {
        let chance = Chance::of(self.seed, 5_000_000 + mover);
        let client = self.transactional_client(MOVERS, mover);
        let (mut generation, mut number) = (0, 0);
        while self.phase.get() == Phase::Faults {
            generation += 1;
            let producer = producer_of(&client);
            if let Err(error) = producer.init_transactions().await {
                self.trace.record("init", error.to_string().as_bytes());
                sleep(Duration::from_millis(chance.between(50, 500))).await;
                continue;
            }
            loop {
                let values: Vec<Value> = (0..chance.between(1, 6))
                    .map(|_| {
                        number += 1;
                        Value { writer: 50_000 + mover * 10_000 + generation, number }
                    })
                    .collect();
                let commits = chance.percent(70);
                let ended = self.transact(&producer, &values, commits, &chance).await;
                let outcome = match &ended {
                    Ok(()) if commits => TransactionOutcome::Committed,
                    Ok(()) => TransactionOutcome::Aborted,
                    Err(_) => TransactionOutcome::InDoubt,
                };
                self.oracle.borrow_mut().on_transaction(values, outcome);
                if let Err(error) = ended {
                    self.trace.record("move", error.to_string().as_bytes());
                    break;
                }
                if self.phase.get() != Phase::Faults {
                    return producer.close().await.expect("only a commit fails for a record");
                }
                sleep(Duration::from_millis(chance.between(5, 200))).await;
            }
        }
    }

    async fn transact(
        &self,
        producer: &Producer,
        values: &[Value],
        commits: bool,
        chance: &Chance,
    ) -> Result<()> {
        producer.begin_transaction()?;
        let mut in_flight = Vec::new();
        for value in values {
            let partition = chance.index(MOVES.partitions as usize) as i32;
            self.oracle.borrow_mut().on_sent(MOVES.name, partition, *value);
            in_flight.push(send(producer, MOVES, partition, *value).await?);
        }
        if commits || chance.percent(80) {
            for delivery in in_flight {
                delivery.await?;
            }
        }
        // Keep the transaction open for a while, so that readers could see its records too early.
        if chance.percent(50) {
            sleep(Duration::from_millis(chance.between(20, 600))).await;
        }
        if !commits {
            return producer.abort_transaction().await;
        }
        match producer.commit_transaction().await {
            // The outcome is unknown: commit again.
            Err(Error::Timeout(_)) => producer.commit_transaction().await,
            ended => ended,
        }
    }
}
