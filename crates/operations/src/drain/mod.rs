//! Implements `broker drain`, `broker undrain` and `broker decommission`.

mod plan;

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::Admin;
use kalda_client::admin::{
    AlterOp, BrokerEndpoint, ConfigChange, ConfigResource, ElectionType, FactorChange,
    QuorumReplica, ResourceType,
};
use kalda_extensions::settings::DECOMMISSIONED;
use kalda_inspect::polling::Polling;
use kalda_model::{BrokerId, CollectTree as _, TopicPartition};
use kalda_protocol::ErrorCode;

use crate::{Error, Result};
use plan::{Orders, Placed, Receiver, led_by, placed, without_replicas};

/// How long the reassignments and the replicas may contradict each other before a plan is made.
const CONTRADICTION_MAX: Duration = Duration::from_secs(2);
/// After this time without progress, a message says that the command is still waiting.
const REPORT_EVERY: Duration = Duration::from_secs(10);

/// The setting with the brokers that become leader only if no other replica can.
const DEPRIORITIZED: &str = "leader.deprioritized.list";

/// Work on one broker. Each method returns its result as a sentence.
#[allow(missing_debug_implementations, reason = "it has a closure")]
pub struct Work<'a> {
    /// The client of the operator.
    pub admin: Admin,
    /// The options that a printed command needs to reach the cluster.
    pub options: String,
    /// The broker.
    pub broker: BrokerId,
    /// The most partitions that move at a time.
    pub batch: usize,
    /// Whether it only says what it would do.
    pub is_dry: bool,
    /// Receives lines about the progress.
    pub say: &'a dyn Fn(&str),
}

impl Work<'_> {
    /// Moves all leaderships to other brokers, and prevents new ones.
    ///
    /// # Errors
    /// The cluster refuses, does not respond, or has no other broker for a partition.
    pub async fn drain(&self) -> Result<String> {
        let (id, options) = (self.broker, &self.options);
        self.registered().await?;
        if self.is_dry {
            let (led, stuck) = led_by(&self.look().await?, id);
            return Ok(format!(
                "{} partitions would get another leader; {} have no other replica in sync.",
                led.len(),
                stuck.len()
            ));
        }
        if !self.listed(DEPRIORITIZED).await?.contains(&id.0) {
            self.alter(DEPRIORITIZED, AlterOp::Append).await?;
        }
        self.move_leaders().await?;
        Ok(format!(
            "Broker {id} leads no partitions. It keeps its replicas, and other brokers are preferred as leaders until `kalda broker undrain {id} {options}`."
        ))
    }

    /// Allows the broker to lead again, and moves the partitions back for which it is the preferred
    /// leader. Allows a decommissioned broker to register again.
    ///
    /// # Errors
    /// The cluster refuses, does not respond, or has no other broker for a partition.
    pub async fn undrain(&self) -> Result<String> {
        let id = self.broker;
        if let Err(unknown) = self.registered().await {
            if !self.listed(DECOMMISSIONED).await?.contains(&id.0) {
                return Err(unknown);
            }
            if self.is_dry {
                return Ok(format!("Broker {id} would be allowed to join the cluster again."));
            }
            self.unlist(DECOMMISSIONED).await?;
            return Ok(format!("Broker {id} joins the cluster again at its next start."));
        }
        let all = self.look().await?;
        let preferred = all.into_iter().filter(|it| it.replicas.first() == Some(&id.0));
        let away = preferred.filter(|it| it.leader != Some(id.0));
        let away: Vec<TopicPartition> = away.map(|it| it.partition).collect();
        if self.is_dry {
            return Ok(format!("Broker {id} would lead {} more partitions.", away.len()));
        }
        self.unlist(DEPRIORITIZED).await?;
        self.unlist(DECOMMISSIONED).await?;
        for some in away.chunks(self.batch) {
            self.elect(some).await?;
        }
        Ok(format!(
            "Broker {id} may lead again. It is the preferred leader of {} partitions of other leaders, and will lead each of them once it is in sync.",
            away.len()
        ))
    }

    /// The brokers in a setting, in the order in which they were added.
    async fn listed(&self, setting: &str) -> Result<Vec<i32>> {
        let configs = self.admin.describe_configs(&all_brokers()).await?;
        let listed = configs.into_iter().find(|config| config.name == setting);
        let listed = listed.and_then(|config| config.value).unwrap_or_default();
        Ok(listed.split(',').filter_map(|id| id.trim().parse().ok()).collect())
    }

    async fn unlist(&self, setting: &str) -> Result<()> {
        let listed = self.listed(setting).await?;
        if listed == [self.broker.0] {
            self.alter(setting, AlterOp::Delete).await
        } else if listed.contains(&self.broker.0) {
            self.alter(setting, AlterOp::Subtract).await
        } else {
            Ok(())
        }
    }

    async fn alter(&self, setting: &str, op: AlterOp) -> Result<()> {
        let value = Some(self.broker.to_string());
        let change = ConfigChange { name: setting.to_owned(), value, op };
        Ok(self.admin.alter_configs(&all_brokers(), &[change]).await?)
    }

    /// Moves all replicas to other brokers, and removes the registration.
    ///
    /// # Errors
    /// The cluster refuses, does not respond, or has no other broker for a partition.
    pub async fn decommission(&self) -> Result<String> {
        let id = self.broker;
        let brokers = self.registered().await?;
        let targets: Vec<Receiver> = brokers
            .iter()
            .filter(|it| it.node.id != id && !it.is_fenced)
            .map(|it| Receiver { id: it.node.id.0, rack: it.node.rack.clone() })
            .collect();
        if targets.is_empty() {
            return Err(Error::Refused(format!(
                "Broker {id} cannot be removed: no other broker is up, so the cluster would end"
            )));
        }
        // Check that there are enough brokers before any replica moves.
        let orders = self.first_orders(&targets).await?;
        let voter = self.voter().await?;
        if self.is_dry {
            for (partition, replicas) in &orders {
                (self.say)(&format!("{partition}: would move to {}", join(replicas)));
            }
            return Ok(format!(
                "{} replicas would leave broker {id}, and its registration would be removed.",
                orders.len()
            ));
        }
        // The balancer gives a drained broker nothing. Apache Kafka has no such setting, and no balancer.
        if let Err(error) = self.alter(DEPRIORITIZED, AlterOp::Append).await {
            tracing::debug!("broker {id} is not drained first: {error:?}");
        }
        self.move_replicas(&targets).await?;
        // Apache Kafka has no such setting.
        match self.alter(DECOMMISSIONED, AlterOp::Append).await {
            Err(Error::Cluster(error)) if error.code().is_some_and(is_refusal) => {
                (self.say)(&format!(
                    "The controllers cannot keep broker {id} out ({error}). Make sure that nothing restarts it."
                ))
            }
            listed => listed?,
        }
        self.admin.unregister_broker(id).await?;
        self.unlist(DEPRIORITIZED).await?;
        let Some(voter) = voter else {
            return Ok(format!(
                "Broker {id} has no replicas left and is no longer registered; its process ends."
            ));
        };
        // The controller stays in the quorum, because only the operator knows whether another one
        // replaces it.
        let options = &self.options;
        let remove = match voter.directory.is_zero() {
            true => format!(
                "`kalda feature upgrade kraft.version=1 {options}`, because it is static, and then `kalda metadata-quorum {options} remove-controller` with the ids that `describe --status` shows"
            ),
            false => format!(
                "`kalda metadata-quorum {options} remove-controller -i {id} -d {}`, then stop it",
                voter.directory
            ),
        };
        Ok(format!(
            "Broker {id} has no replicas left and is no longer registered; its process continues as a controller. To remove that from the quorum, too: {remove}."
        ))
    }

    async fn registered(&self) -> Result<Vec<BrokerEndpoint>> {
        let brokers = self.admin.endpoints(true).await?.nodes;
        if brokers.iter().any(|it| it.node.id == self.broker) {
            return Ok(brokers);
        }
        let ids: Vec<String> = brokers.iter().map(|it| it.node.id.to_string()).collect();
        Err(Error::Refused(format!(
            "Broker {} is not registered; there are {}",
            self.broker,
            ids.join(", ")
        )))
    }

    /// The voter on the same node, if there is one.
    async fn voter(&self) -> Result<Option<QuorumReplica>> {
        let quorum = self.admin.describe_quorum().await?;
        Ok(quorum.voters.into_iter().find(|voter| voter.id == self.broker))
    }

    async fn look(&self) -> Result<Vec<Placed>> {
        Ok(placed(&self.admin.describe_all_topics().await?))
    }

    /// The orders for the replicas that the partitions have when their current moves are complete.
    async fn first_orders(&self, targets: &[Receiver]) -> Result<Orders> {
        let wait = Polling::start();
        loop {
            let (moving, mut all) = (self.admin.reassignments().await?, self.look().await?);
            for it in &mut all {
                let removing = moving.get(&it.partition).map_or(&[][..], |it| &it.removing);
                it.replicas.retain(|id| !removing.contains(id));
            }
            match self.away(&all, targets) {
                // A move that began between the two requests looks like one more replica.
                Err(_) if wait.waited() < CONTRADICTION_MAX => wait.pause().await,
                orders => return orders,
            }
        }
    }

    fn away(&self, all: &[Placed], targets: &[Receiver]) -> Result<Orders> {
        without_replicas(all, self.broker, targets).map_err(|needed| {
            Error::Refused(format!(
                "Broker {} cannot be removed: there are partitions with {needed} replicas, and only {} other brokers are up; add a broker or give topics fewer replicas",
                self.broker,
                targets.len()
            ))
        })
    }

    async fn move_leaders(&self) -> Result<()> {
        let id = self.broker;
        let mut before = None;
        let (mut wait, mut report_at) = (Polling::start(), REPORT_EVERY);
        loop {
            let (led, stuck) = led_by(&self.look().await?, id);
            if led.is_empty() {
                return self.report_stuck(&stuck);
            }
            if before != Some(led.len()) {
                (self.say)(&format!("Broker {id}: {} partitions left to move", led.len()));
                wait = Polling::start();
                report_at = REPORT_EVERY;
            }
            before = Some(led.len());
            if wait.waited() >= report_at {
                report_at += REPORT_EVERY;
                (self.say)(&format!("Broker {id}: waiting for {} partitions", led.len()));
            }
            self.elect(&led[..led.len().min(self.batch)]).await?;
            wait.pause().await;
        }
    }

    fn report_stuck(&self, stuck: &[TopicPartition]) -> Result<()> {
        match stuck {
            [] => Ok(()),
            [first, ..] => Err(Error::Refused(format!(
                "Broker {} still leads {} partitions that no other replica in sync could lead, such as {first}; give them more replicas, or wait until those are in sync and run this command again",
                self.broker,
                stuck.len()
            ))),
        }
    }

    /// Starts reassignments. Partitions that were deleted in the meantime are ignored.
    async fn reassign(&self, moves: Orders) -> Result<()> {
        let targets: BTreeMap<TopicPartition, Option<Vec<i32>>> = moves
            .into_iter()
            .map(|(partition, replicas)| (partition, Some(replicas)))
            .collect_tree();
        let outcomes = self.admin.alter_reassignments(&targets, FactorChange::Allowed).await?;
        for (partition, outcome) in outcomes {
            match outcome {
                Ok(()) => {}
                Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
                Err(error) => return Err(Error::Refused(format!("{partition}: {error}"))),
            }
        }
        Ok(())
    }

    async fn elect(&self, partitions: &[TopicPartition]) -> Result<()> {
        let elected = self.admin.elect_leaders(ElectionType::Preferred, Some(partitions)).await?;
        for (partition, outcome) in elected {
            let Err(error) = outcome else { continue };
            match error.code() {
                Some(
                    ErrorCode::ElectionNotNeeded
                    | ErrorCode::PreferredLeaderNotAvailable
                    | ErrorCode::UnknownTopicOrPartition,
                ) => {}
                _ => return Err(Error::Refused(format!("{partition}: {error}"))),
            }
        }
        Ok(())
    }

    async fn move_replicas(&self, targets: &[Receiver]) -> Result<()> {
        let id = self.broker;
        let mut before = None;
        let (mut wait, mut report_at) = (Polling::start(), REPORT_EVERY);
        loop {
            let moving = self.admin.reassignments().await?;
            let all = self.look().await?;
            let left = all.iter().filter(|it| it.replicas.contains(&id.0)).count();
            if left == 0 {
                return Ok(());
            }
            if before != Some(left) {
                (self.say)(&format!("Broker {id}: {left} replicas left to move"));
                wait = Polling::start();
                report_at = REPORT_EVERY;
            }
            before = Some(left);
            if wait.waited() >= report_at {
                report_at += REPORT_EVERY;
                (self.say)(&format!("Broker {id}: waiting for {left} replicas"));
            }
            let leaving = moving.values().filter(|moving| moving.removing.contains(&id.0)).count();
            let at_rest: Vec<Placed> =
                all.into_iter().filter(|it| !moving.contains_key(&it.partition)).collect();
            let orders = match self.away(&at_rest, targets) {
                // The reassignments and the replicas come from two requests. Between them a move
                // may have ended, so that the partition seems to have too many replicas.
                Err(_) if wait.waited() < REPORT_EVERY => Orders::new(),
                orders => orders?,
            };
            let room = self.batch.saturating_sub(leaving);
            let moves: Orders = orders.into_iter().take(room).collect_tree();
            if !moves.is_empty() {
                self.reassign(moves).await?;
            }
            wait.pause().await;
        }
    }
}

fn is_refusal(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::InvalidConfig
            | ErrorCode::InvalidRequest
            | ErrorCode::ClusterAuthorizationFailed
    )
}

fn join(ids: &[i32]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

/// The dynamic settings of all brokers.
fn all_brokers() -> ConfigResource {
    ConfigResource { kind: ResourceType::Broker, name: String::new() }
}
