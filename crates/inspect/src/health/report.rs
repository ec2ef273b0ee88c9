//! Judges the state of a cluster. Alerts about groups do not change the verdict. Neither does what was made without
//! a spare: one controller, or one replica.

use kalda_client::Error;
use kalda_client::admin::{QuorumDescription, QuorumReplica};

use super::voters::LAG_MS_MAX;
use super::{BrokerState, ClusterState, alerts, is_forbidden, some_of};
use crate::partitions::Troubles;

/// The health of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Health {
    /// The next node can be stopped.
    Healthy,
    /// Every partition is available, but that could end with the next node.
    Degraded,
    /// It is not known whether every partition is available.
    Unknown,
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
            Self::Unknown => "unknown",
            Self::Unavailable => "unavailable",
        }
    }

    /// The exit code of `kalda cluster health`.
    #[must_use]
    pub fn code(self) -> u8 {
        match self {
            Self::Healthy => 0,
            Self::Degraded => 1,
            Self::Unknown | Self::Unavailable => 2,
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
    /// The partitions that need attention.
    pub partitions: Troubles,
}

impl HealthReport {
    /// Judges a state.
    #[must_use]
    pub fn of(state: &ClusterState) -> Self {
        let silent =
            Vec::from_iter(state.brokers_that_are(BrokerState::Unreachable).map(|it| it.node.id));
        let partitions = Troubles::of(&state.topics, &state.moving, &state.min_insync, &silent);
        let mut report = Self { health: Health::Healthy, reasons: Vec::new(), partitions };
        report.add_reasons(state);
        report
    }

    /// The verdict if the state could not be requested.
    #[must_use]
    pub fn of_failure(error: &Error) -> Self {
        let (health, why) = match is_forbidden(error) {
            true => (Health::Unknown, "this user may not describe the cluster".to_owned()),
            false => (Health::Unavailable, format!("the state of the cluster is unknown: {error}")),
        };
        Self { health, reasons: vec![(health, why)], partitions: Troubles::default() }
    }

    fn add_reasons(&mut self, state: &ClusterState) {
        if let Err(error) = &state.quorum {
            self.add(Health::Unavailable, format!("no active controller: {error}"));
        }
        if !self.partitions.leaderless.is_empty() {
            let names = some_of(&self.partitions.leaderless);
            self.add(Health::Unavailable, format!("partitions without a leader: {names}"));
        }
        for why in &state.disagreements {
            self.add(Health::Unavailable, why.clone());
        }
        if !self.partitions.unknown.is_empty() {
            let names = some_of(&self.partitions.unknown);
            self.add(Health::Unknown, format!("partitions whose leader does not respond: {names}"));
        }
        if !self.partitions.under_min_isr.is_empty() {
            let names = some_of(&self.partitions.under_min_isr);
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
        for why in &state.blocked {
            self.add(Health::Degraded, why.clone());
        }
        if !self.partitions.under_replicated.is_empty() {
            let names = some_of(&self.partitions.under_replicated);
            self.add(Health::Degraded, format!("under-replicated partitions: {names}"));
        }
        if !self.partitions.at_min_isr.is_empty() {
            let names = some_of(&self.partitions.at_min_isr);
            self.add(Health::Degraded, format!(
                "partitions that need all their replicas for min.insync.replicas: {names}; lower it, or add a replica"
            ));
        }
    }

    fn add_reasons_of_quorum(&mut self, state: &ClusterState, quorum: &QuorumDescription) {
        for voter in &quorum.voters {
            if let Some(why) = voter_trouble(state, voter) {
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

    fn add(&mut self, health: Health, reason: String) {
        self.health = self.health.max(health);
        self.reasons.push((health, reason));
    }
}

/// Why a voter could not take over as the active controller, if so.
#[must_use]
pub fn voter_trouble(state: &ClusterState, voter: &QuorumReplica) -> Option<String> {
    let silent = || state.silent.contains(&voter.id).then(|| "has stopped fetching".to_owned());
    lag_reason(state.quorum.as_ref().ok()?, voter).or_else(silent)
}

/// How far a voter is behind, if that matters.
#[must_use]
pub fn lag_reason(quorum: &QuorumDescription, voter: &QuorumReplica) -> Option<String> {
    let now = quorum.leader_replica()?.last_caught_up_ms?;
    match voter.last_caught_up_ms {
        None => Some("has not caught up since the active controller was elected".to_owned()),
        Some(at) if now - at > LAG_MS_MAX => {
            Some(format!("lags: it last caught up {} s ago", (now - at) / 1000))
        }
        Some(_) => None,
    }
}
