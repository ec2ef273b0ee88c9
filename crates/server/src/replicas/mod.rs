//! The replicas on this broker, and the background tasks that work on them.

pub(crate) mod alter_partition;
pub(crate) mod assign_directories;
pub(crate) mod cleaner;
pub(crate) mod damage;
pub(crate) mod directory_move;
pub(crate) mod handovers;
pub(crate) mod hanging;
mod holds;
pub(crate) mod housekeeping;
pub(crate) mod kept;
pub(crate) mod keys;
pub(crate) mod load_report;
pub(crate) mod log_ends;
pub(crate) mod losses;
mod other_replica;
mod patch;
pub(crate) mod pending;
pub(crate) mod producer_state;
pub(crate) mod replica_fetcher;
pub(crate) mod replication_quotas;
mod scrub;
pub(crate) mod space;
mod stale_leader;
pub(crate) mod tier;
mod unloaded;
pub(crate) mod wished_directories;

use std::sync::Arc;

use kalda_metadata::PartitionRegistration;
use kalda_partitions::open_files::OpenFiles;
use kalda_partitions::{Damages, HostedPartition, IsrChanges, PartitionTable, ProducerBudget};

use crate::cluster::Cluster;
use crate::config::connections::event_loops;
use crate::node::Node;
use assign_directories::DirectoryAssignments;
use cleaner::Cleaner;
use directory_move::Moves;
use handovers::Handovers;
use housekeeping::Housekeeper;
use kept::KeptLogs;
use keys::Keys;
use losses::Losses;
use pending::PendingLogs;
use producer_state::ProducerState;
use replica_fetcher::Fetchers;
use replication_quotas::ReplicationQuotas;
use space::Space;
use tier::Tier;
use unloaded::Unloaded;
use wished_directories::WishedDirectories;

/// The replicas on this broker, and the tasks that work on them.
#[derive(Debug)]
pub(crate) struct Replicas {
    pub(crate) node: Arc<Node>,
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) partitions: PartitionTable,
    pub(crate) open_files: Arc<OpenFiles>,
    /// Partitions whose logs could not be created or deleted yet.
    pub(crate) pending_logs: PendingLogs,
    pub(crate) unloaded: Unloaded,
    pub(crate) kept: KeptLogs,
    pub(crate) fetchers: Fetchers,
    pub(crate) handovers: Handovers,
    pub(crate) replication_quotas: ReplicationQuotas,
    pub(crate) isr_changes: Arc<IsrChanges>,
    pub(crate) damages: Arc<Damages>,
    pub(crate) directory_assignments: DirectoryAssignments,
    pub(crate) wished_directories: WishedDirectories,
    pub(crate) moves: Moves,
    pub(crate) cleaner: Cleaner,
    pub(crate) keys: Keys,
    pub(crate) losses: Losses,
    pub(crate) producer_state: ProducerState,
    pub(crate) producer_budget: Arc<ProducerBudget>,
    pub(crate) housekeeper: Housekeeper,
    retention: holds::Retention,
    pub(crate) space: Space,
    /// `None` without `remote.log.storage.system.enable`.
    pub(crate) tier: Option<Arc<Tier>>,
}

impl Replicas {
    pub(crate) fn new(cluster: &Arc<Cluster>) -> Arc<Self> {
        let node = &cluster.node;
        let settings = &node.config.settings;
        Arc::new(Self {
            partitions: PartitionTable::default(),
            open_files: OpenFiles::new(Arc::clone(&node.disk)),
            pending_logs: PendingLogs::default(),
            unloaded: Unloaded::default(),
            kept: KeptLogs::default(),
            fetchers: Fetchers::new(event_loops(&node.config)),
            handovers: Handovers::default(),
            replication_quotas: ReplicationQuotas::new(&settings.quotas),
            isr_changes: Arc::default(),
            damages: Arc::default(),
            directory_assignments: DirectoryAssignments::default(),
            wished_directories: WishedDirectories::default(),
            moves: Moves::default(),
            cleaner: Cleaner::default(),
            keys: Keys::default(),
            losses: Losses::default(),
            producer_state: ProducerState::default(),
            producer_budget: ProducerBudget::new(producer_state::bytes_max(node)),
            housekeeper: Housekeeper::default(),
            retention: holds::Retention::default(),
            space: Space::default(),
            tier: Tier::new(cluster),
            node: Arc::clone(node),
            cluster: Arc::clone(cluster),
        })
    }

    /// The newest metadata of a partition, unless it was deleted.
    fn registration_of(&self, hosted: &HostedPartition) -> Option<Arc<PartitionRegistration>> {
        self.node.image().topics.by_id(hosted.topic_id)?.partitions.get(&hosted.index).cloned()
    }
}
