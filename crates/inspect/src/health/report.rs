//! Judges the state of a cluster. Alerts about groups do not change the verdict. Neither does what was made without
//! a spare: one controller, or one replica.

use kalda_client::admin::{PartitionDescription, QuorumDescription, TopicDescription};
use kalda_model::TopicPartition;

use super::voters::LAG_MS_MAX;
use super::{ClusterState, alerts, some_of};

/// The health of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Health {
    /// The next node can be stopped.
    Healthy,
    /// Every partition is available, but that could end with the next node.
    Degraded,
    /// Something cannot be used.
    Unavailable,
}

impl Health {
    /// Its name in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Unavailable => "unavailable",
        }
    }

    /// The exit code of `kalda cluster health`.
    #[must_use]
    pub fn code(self) -> u8 {
        match self {
            Self::Healthy => 0,
            Self::Degraded => 1,
            Self::Unavailable => 2,
        }
    }
}

/// The health and its reasons.
#[derive(Debug)]
pub struct HealthReport {
    /// The verdict.
    pub health: Health,
    /// Why the cluster is not healthy.
    pub reasons: Vec<(Health, String)>,
    /// The number of partitions.
    pub partitions: usize,
    /// The partitions without a leader.
    pub leaderless: Vec<String>,
    /// Those that refuse writes with `acks=all`.
    pub under_min_isr: Vec<String>,
    /// Those with a replica that is not in sync.
    pub under_replicated: Vec<String>,
    /// Complete, but without a replica to spare for writes with `acks=all`.
    pub at_min_isr: Vec<String>,
}

impl HealthReport {
    /// Judges a state.
    #[must_use]
    pub fn of(state: &ClusterState) -> Self {
        let mut report = Self {
            health: Health::Healthy,
            reasons: Vec::new(),
            partitions: 0,
            leaderless: Vec::new(),
            under_min_isr: Vec::new(),
            under_replicated: Vec::new(),
            at_min_isr: Vec::new(),
        };
        for topic in &state.topics {
            for partition in &topic.partitions {
                report.count(state, topic, partition);
            }
        }
        report.add_reasons(state);
        report
    }

    fn count(
        &mut self,
        state: &ClusterState,
        topic: &TopicDescription,
        partition: &PartitionDescription,
    ) {
        let name = TopicPartition::new(topic.name.as_str(), partition.index);
        let adding = state.moving.get(&name).map_or(0, |moving| moving.adding.len());
        let min_insync = state.min_insync.get(&topic.name).copied().unwrap_or(1);
        // A topic may have fewer replicas than `min.insync.replicas`.
        let expected = min_insync.min(partition.replicas.len());
        self.partitions += 1;
        if partition.leader.is_none() {
            self.leaderless.push(name.to_string());
        }
        if partition.isr.len() < expected {
            self.under_min_isr.push(name.to_string());
        }
        let assigned = partition.replicas.len().saturating_sub(adding);
        if partition.isr.len() < assigned {
            self.under_replicated.push(name.to_string());
        } else if assigned > 1 && partition.isr.len() == expected {
            self.at_min_isr.push(name.to_string());
        }
    }

    fn add_reasons(&mut self, state: &ClusterState) {
        if let Err(error) = &state.quorum {
            self.add(Health::Unavailable, format!("no active controller: {error}"));
        }
        if !self.leaderless.is_empty() {
            let names = some_of(&self.leaderless);
            self.add(Health::Unavailable, format!("partitions without a leader: {names}"));
        }
        if !self.under_min_isr.is_empty() {
            let names = some_of(&self.under_min_isr);
            self.add(Health::Degraded, format!("partitions under min.insync.replicas: {names}"));
        }
        for broker in state.brokers.iter().filter(|broker| broker.is_fenced) {
            self.add(Health::Degraded, format!("broker {} is fenced", broker.node.id));
        }
        if let Ok(quorum) = &state.quorum {
            self.add_reasons_of_quorum(state, quorum);
        }
        for why in alerts::refused_clients(&state.alerts).chain(alerts::lost_records(&state.alerts))
        {
            self.add(Health::Degraded, why.to_owned());
        }
        if !self.under_replicated.is_empty() {
            let names = some_of(&self.under_replicated);
            self.add(Health::Degraded, format!("under-replicated partitions: {names}"));
        }
        if !self.at_min_isr.is_empty() {
            let names = some_of(&self.at_min_isr);
            self.add(Health::Degraded, format!(
                "partitions that need all their replicas for min.insync.replicas: {names}; lower it, or add a replica"
            ));
        }
    }

    fn add_reasons_of_quorum(&mut self, state: &ClusterState, quorum: &QuorumDescription) {
        for voter in &quorum.voters {
            let silent =
                || state.silent.contains(&voter.id).then(|| "has stopped fetching".to_owned());
            if let Some(why) = lag_reason(quorum, voter).or_else(silent) {
                self.add(Health::Degraded, format!("controller {} {why}", voter.id));
            }
        }
        for id in &state.outsiders {
            let why = format!(
                "controller {id} runs, but is not a voter; see kalda metadata-quorum add-controller"
            );
            self.add(Health::Degraded, why);
        }
        if quorum.voters.len() == 2 && state.outsiders.is_empty() {
            let why = "the quorum needs both of its two voters; add a third controller";
            self.add(Health::Degraded, why.to_owned());
        }
    }

    /// Adds a reason from another source.
    pub fn add(&mut self, health: Health, reason: String) {
        self.health = self.health.max(health);
        self.reasons.push((health, reason));
    }
}

/// Why a voter could not take over as the active controller, if so.
#[must_use]
pub fn lag_reason(
    quorum: &QuorumDescription,
    voter: &kalda_client::admin::QuorumReplica,
) -> Option<String> {
    let now = quorum.leader_replica()?.last_caught_up_ms?;
    match voter.last_caught_up_ms {
        None => Some("never caught up with the active controller".to_owned()),
        Some(at) if now - at > LAG_MS_MAX => {
            Some(format!("lags: it last caught up {} s ago", (now - at) / 1000))
        }
        Some(_) => None,
    }
}
