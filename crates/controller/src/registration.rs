//! BrokerRegistration and UnregisterBroker (`ClusterControlManager`).

use std::collections::{BTreeMap, BTreeSet};

use kalda_metadata::{
    BrokerRegistration, Endpoint, PartitionRegistration, SupportedFeature, TopicImage,
    is_unsupported_release,
};
use kalda_model::{
    BrokerEpoch, BrokerId, CollectTree as _, DirectoryId, MonotonicMs, Offset, Tree as _,
};
use kalda_protocol::ErrorCode;
use kalda_protocol::messages::broker_registration::{
    BrokerRegistrationRequest, BrokerRegistrationResponse,
};
use kalda_protocol::messages::unregister_broker::{
    UnregisterBrokerRequest, UnregisterBrokerResponse,
};
use kalda_protocol::stored::metadata::{MetadataRecord, UnregisterBrokerRecord};

use crate::features::{METADATA_VERSION, METADATA_VERSION_DIRECTORIES};
use crate::partition_updates::{Bookmark, BrokerChange, is_only_replica};
use crate::settling::Goal;
use crate::{BrokerSessions, Controller, Decision, RECORDS_PER_BATCH_MAX, Refusal};

/// The records for the partitions of a restarted broker.
enum Restart {
    /// All of them.
    Complete(Vec<MetadataRecord>),
    /// The first ones.
    Begun(Vec<MetadataRecord>),
}

impl Controller<'_> {
    /// Registers a broker, which is fenced at first. After a restart it gets a new epoch: the
    /// offset of its RegisterBroker record, if the records of this decision are appended at
    /// `next_offset`. This record comes last, after the consequences of an unclean shutdown
    /// (KAFKA-18635). A decision with more than [`RECORDS_PER_BATCH_MAX`] records is a transaction,
    /// whose first record needs one more offset. If the broker has not restarted, the request only
    /// updates its registration.
    ///
    /// The response contains only the code of a refusal.
    /// [`registration_refusal`](Self::registration_refusal) returns the reason.
    #[must_use]
    pub fn register_broker(
        &self,
        request: &BrokerRegistrationRequest,
        sessions: &mut BrokerSessions,
        cluster_id: &str,
        next_offset: Offset,
        now_ms: MonotonicMs,
    ) -> Decision<BrokerRegistrationResponse> {
        if let Some(refusal) = self.refusal(request, sessions, cluster_id, now_ms) {
            let response = BrokerRegistrationResponse {
                error_code: refusal.code.code(),
                ..BrokerRegistrationResponse::default()
            };
            return Decision { records: Vec::new(), response };
        }
        let id = BrokerId(request.broker_id);
        let existing = self.image.brokers.get(&id);
        let same_run = existing.filter(|known| known.incarnation_id == request.incarnation_id);
        let mut records = match (same_run, existing) {
            (None, Some(existing)) => match self.restart(request, existing, sessions) {
                Restart::Complete(records) => records,
                Restart::Begun(records) => {
                    // Brokers repeat the request after this error.
                    let response = BrokerRegistrationResponse {
                        error_code: ErrorCode::DuplicateBrokerRegistration.code(),
                        ..BrokerRegistrationResponse::default()
                    };
                    return Decision { records, response };
                }
            },
            (Some(known), _) => self.dropped_directories(known, &request.log_dirs),
            (None, None) => Vec::new(),
        };
        let begin = i64::from(records.len() >= RECORDS_PER_BATCH_MAX);
        let before = i64::try_from(records.len()).unwrap_or(i64::MAX);
        let offset = next_offset.plus(before).plus(begin);
        let registered = BrokerRegistration {
            id,
            incarnation_id: request.incarnation_id,
            epoch: same_run.map_or(BrokerEpoch(offset.0), |known| known.epoch),
            endpoints: endpoints(request),
            features: features(request),
            rack: request.rack.clone(),
            fenced: same_run.is_none_or(|known| known.fenced),
            in_controlled_shutdown: same_run.is_some_and(|known| known.in_controlled_shutdown),
            log_dirs: request.log_dirs.clone(),
            cordoned_log_dirs: same_run.and_then(|known| known.cordoned_log_dirs.clone()),
        };
        records.push(MetadataRecord::RegisterBroker(registered.to_record()));
        sessions.on_registered(id, registered.epoch, offset, now_ms);
        let response = BrokerRegistrationResponse {
            broker_epoch: registered.epoch.0,
            ..BrokerRegistrationResponse::default()
        };
        Decision { records, response }
    }

    /// Why [`register_broker`](Self::register_broker) refuses the request, as one line for the logs
    /// of both nodes; `None` if it does not.
    #[must_use]
    pub fn registration_refusal(
        &self,
        request: &BrokerRegistrationRequest,
        sessions: &BrokerSessions,
        cluster_id: &str,
        now_ms: MonotonicMs,
    ) -> Option<String> {
        self.refusal(request, sessions, cluster_id, now_ms).map(|refusal| refusal.message)
    }

    /// The records for a restart of a registered broker. If it must leave very many ISRs, it first
    /// does so in steps.
    fn restart(
        &self,
        request: &BrokerRegistrationRequest,
        existing: &BrokerRegistration,
        sessions: &mut BrokerSessions,
    ) -> Restart {
        let id = existing.id;
        let unclean = BTreeSet::of(&request.kalda_unclean_topics);
        let only = request.kalda_unclean_partitions.iter();
        let only: BTreeMap<_, _> =
            only.map(|it| (it.topic_id, BTreeSet::of(&it.partitions))).collect_tree();
        let update = |topic: &TopicImage, index, partition: &PartitionRegistration, rules, ()| {
            let is_clean = request.previous_broker_epoch == existing.epoch.0
                || !unclean.is_empty() && !unclean.contains(&topic.id)
                || only.get(&topic.id).is_some_and(|only| !only.contains(&index));
            let change = match is_clean {
                true => BrokerChange::Returns(id, &request.log_dirs),
                false => BrokerChange::MayHaveLost(id, Some(&request.log_dirs)),
            };
            change
                .concerns(partition)
                .then(|| self.update(topic, index, partition, rules, change))?
        };
        let most = sessions.changes_per_decision;
        let bookmark = sessions.bookmarks.entry(id).or_default();
        let shared = |it: &PartitionRegistration| {
            (it.replicas.contains(&id) && !is_only_replica(it, id)).then_some(())
        };
        let mut records = self.change_some(bookmark, most, shared, update);
        if records.len() >= most {
            sessions.end(id);
            sessions.unsettled.insert(id, Goal::Fenced);
            return Restart::Begun(records);
        }
        let alone = |it: &PartitionRegistration| is_only_replica(it, id).then_some(());
        records.extend(self.change_some(&mut Bookmark::default(), usize::MAX, alone, update));
        Restart::Complete(records)
    }

    /// The records for log directories that a running broker does not list any more: their replicas
    /// leave the ISR.
    fn dropped_directories(
        &self,
        known: &BrokerRegistration,
        now: &[DirectoryId],
    ) -> Vec<MetadataRecord> {
        let is_dropped =
            |directory| known.log_dirs.contains(&directory) && !now.contains(&directory);
        self.update_partitions(BrokerChange::Leaves(known.id), &|partition| {
            is_dropped(partition.directory_of(known.id))
        })
    }

    fn refusal(
        &self,
        request: &BrokerRegistrationRequest,
        sessions: &BrokerSessions,
        cluster_id: &str,
        now_ms: MonotonicMs,
    ) -> Option<Refusal> {
        if request.cluster_id != cluster_id {
            let text = format!(
                "Broker {} belongs to cluster {}, not to this one, {cluster_id}.",
                request.broker_id, request.cluster_id
            );
            return Some(Refusal::new(ErrorCode::InconsistentClusterId, text));
        }
        let checks = [
            self.check_duplicate(request, sessions, now_ms),
            check_release(request),
            self.check_features(request),
            self.check_knows_placeholders(request),
            self.check_log_dirs(request),
        ];
        checks.into_iter().find_map(Result::err)
    }

    fn check_duplicate(
        &self,
        request: &BrokerRegistrationRequest,
        sessions: &BrokerSessions,
        now_ms: MonotonicMs,
    ) -> Result<(), Refusal> {
        let id = BrokerId(request.broker_id);
        if id.0 < 0 {
            let text = format!("{id} is not a valid broker id.");
            return Err(Refusal::new(ErrorCode::InvalidRegistration, text));
        }
        if self.image.is_decommissioned(id) {
            let text = format!(
                "Broker {id} was decommissioned. `kalda broker undrain {id}` takes it back."
            );
            return Err(Refusal::new(ErrorCode::InvalidRegistration, text));
        }
        if request.is_migrating_zk_broker {
            let text = "Brokers that migrate from ZooKeeper cannot register here.";
            return Err(Refusal::new(ErrorCode::BrokerIdNotRegistered, text));
        }
        let Some(existing) = self.image.brokers.get(&id) else { return Ok(()) };
        // The broker of this process: its last run ended before this process started, unless
        // another broker with this id has sent a request in the meantime.
        let is_own_restart = id == self.node && !sessions.has_contact(id);
        // A fenced broker serves no clients. If two brokers have the same id, the first one that is
        // unfenced keeps it.
        if existing.incarnation_id == request.incarnation_id
            || existing.fenced
            || existing.in_controlled_shutdown
            || is_own_restart
            || !sessions.is_valid(id, now_ms)
        {
            return Ok(());
        }
        let text = format!(
            "Another broker with id {id} is alive. If this broker was just restarted, it can register when its previous session has expired."
        );
        Err(Refusal::new(ErrorCode::DuplicateBrokerRegistration, text))
    }

    fn check_features(&self, request: &BrokerRegistrationRequest) -> Result<(), Refusal> {
        let range = |name: &str| {
            let feature = request.features.iter().find(|feature| feature.name == name);
            feature.map(|feature| (feature.min_supported_version, feature.max_supported_version))
        };
        if range(METADATA_VERSION).is_none() {
            let text = format!(
                "Broker {} sent no supported levels of {METADATA_VERSION}.",
                request.broker_id
            );
            return Err(Refusal::new(ErrorCode::UnsupportedVersion, text));
        }
        let offered = request.features.iter().map(|feature| feature.name.as_str());
        for name in offered.chain(self.image.features.keys().map(String::as_str)) {
            let finalized = self.image.feature(name);
            let (min, max) = range(name).unwrap_or((0, 0));
            // The first broker of a new cluster may register before the level is known.
            let is_unknown_level = name == METADATA_VERSION && finalized == 0;
            if !is_unknown_level && !(min..=max).contains(&finalized) {
                let text = format!(
                    "Broker {} supports {name} from {min} to {max}, but the cluster runs level {finalized}.",
                    request.broker_id
                );
                return Err(Refusal::new(ErrorCode::UnsupportedVersion, text));
            }
        }
        Ok(())
    }

    fn check_log_dirs(&self, request: &BrokerRegistrationRequest) -> Result<(), Refusal> {
        if self.image.metadata_version() < METADATA_VERSION_DIRECTORIES {
            return Ok(());
        }
        let refuse = |text: String| Err(Refusal::new(ErrorCode::InvalidRegistration, text));
        let id = request.broker_id;
        if request.log_dirs.is_empty() {
            return refuse(format!("Broker {id} sent no log directory."));
        }
        let mut sorted = request.log_dirs.clone();
        sorted.sort_unstable();
        if sorted.windows(2).any(|pair| pair[0] == pair[1]) {
            return refuse(format!("Broker {id} sent a log directory twice."));
        }
        if let Some(reserved) = sorted.iter().find(|dir| is_reserved(**dir)) {
            return refuse(format!("Broker {id} sent the reserved log directory {reserved}."));
        }
        for other in self.image.brokers.values().filter(|other| other.id.0 != id) {
            if let Some(shared) = other.log_dirs.iter().find(|dir| sorted.contains(dir)) {
                return refuse(format!(
                    "Log directory {shared} of broker {id} belongs to broker {}.",
                    other.id
                ));
            }
        }
        Ok(())
    }

    /// Removes a broker from the cluster. Its replicas count as lost.
    #[must_use]
    pub fn unregister_broker(
        &self,
        request: &UnregisterBrokerRequest,
    ) -> Decision<UnregisterBrokerResponse> {
        let id = BrokerId(request.broker_id);
        let Some(broker) = self.image.brokers.get(&id) else {
            let text = format!("Broker {id} is not registered.");
            let response = UnregisterBrokerResponse {
                error_code: ErrorCode::BrokerIdNotRegistered.code(),
                error_message: Some(text),
                ..UnregisterBrokerResponse::default()
            };
            return Decision { records: Vec::new(), response };
        };
        let mut records = self.update_partitions(BrokerChange::MayHaveLost(id, None), &|_| true);
        records.push(MetadataRecord::UnregisterBroker(UnregisterBrokerRecord {
            broker_id: id.0,
            broker_epoch: broker.epoch.0,
        }));
        let response =
            UnregisterBrokerResponse { error_message: None, ..UnregisterBrokerResponse::default() };
        Decision { records, response }
    }

    /// Checks that a request comes from the current registration of the broker.
    pub(crate) fn check_broker_epoch(&self, id: i32, epoch: i64) -> Result<(), ErrorCode> {
        match self.image.brokers.get(&BrokerId(id)) {
            Some(broker) if broker.epoch.0 == epoch => Ok(()),
            _ => Err(ErrorCode::StaleBrokerEpoch),
        }
    }
}

/// `DirectoryId.reserved`: the first hundred ids do not identify directories.
fn is_reserved(directory: DirectoryId) -> bool {
    directory.0 < 100
}

fn endpoints(request: &BrokerRegistrationRequest) -> Vec<Endpoint> {
    let endpoint = |listener: &kalda_protocol::messages::broker_registration::Listener| Endpoint {
        listener: listener.name.clone(),
        host: listener.host.clone(),
        port: listener.port,
        security_protocol: listener.security_protocol,
    };
    request.listeners.iter().map(endpoint).collect()
}

fn check_release(request: &BrokerRegistrationRequest) -> Result<(), Refusal> {
    if !is_unsupported_release(&features(request)) {
        return Ok(());
    }
    let text = format!(
        "Broker {} runs Kalda 0.1, which cannot join this cluster. Upgrade it.",
        request.broker_id
    );
    Err(Refusal::new(ErrorCode::UnsupportedVersion, text))
}

pub(crate) fn features(request: &BrokerRegistrationRequest) -> Vec<SupportedFeature> {
    let features = request.features.iter().map(|feature| SupportedFeature {
        name: feature.name.clone(),
        min: feature.min_supported_version,
        max: feature.max_supported_version,
    });
    features.collect()
}
