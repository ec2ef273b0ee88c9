//! `kalda-stamp`: the newest committed metadata that a directory was used with (decision 55).
//!
//! Each log directory has one for its partitions. The metadata log has its own, which travels with its copies. Apache
//! Kafka and earlier releases leave the file as it is, so it may be older than the directory, but never newer.

use std::io;
use std::path::{Path, PathBuf};

use kalda_env::Disk;
use kalda_extensions::state::life::Life;
use kalda_metadata::Image;
use kalda_model::CLUSTER_METADATA_TOPIC;
use serde::{Deserialize, Serialize};

const NAME: &str = "kalda-stamp";

/// The content of the file. Fields that protect records are required, so that a damaged name does not pass for `None`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct HistoryFile {
    pub(crate) cluster_id: String,
    /// The end of the committed metadata.
    pub(crate) offset: i64,
    /// The epoch of its last record.
    pub(crate) epoch: i32,
    /// The number of topics, by which an operator recognises the history.
    pub(crate) topics: usize,
    /// `None` if only controllers of Apache Kafka have led the cluster.
    #[serde(deserialize_with = "Option::deserialize")]
    pub(crate) life: Option<Life>,
    /// A start has found that records are missing, and the controller may not know yet.
    pub(crate) has_lost: bool,
    /// What the operator wants for the partitions if the cluster has another history.
    #[serde(deserialize_with = "Option::deserialize")]
    pub(crate) rejoin: Option<RejoinPartitions>,
    /// Why no node may start on this metadata log.
    #[serde(deserialize_with = "Option::deserialize")]
    pub(crate) refusal: Option<String>,
    /// The [`boot_id`] of the machine.
    pub(crate) boot_id: Option<String>,
}

/// What happens to the replicas of a log directory that has served another history of its cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RejoinPartitions {
    /// They stay, and lead only after an unclean election.
    Keep,
    /// They become stray directories, and are copied again. Those of partitions without another replica stay.
    SetAside,
}

/// The directory of the metadata log in `log_dir`.
pub(crate) fn metadata_dir(log_dir: &Path) -> PathBuf {
    log_dir.join(format!("{CLUSTER_METADATA_TOPIC}-0"))
}

/// Changes when the machine restarts, and so loses its page cache. Only Linux has one.
pub(crate) fn boot_id(disk: &dyn Disk) -> Option<String> {
    let bytes = disk.read(Path::new("/proc/sys/kernel/random/boot_id")).ok()?;
    Some(String::from_utf8_lossy(&bytes).trim().to_owned())
}

impl HistoryFile {
    pub(crate) fn of(cluster_id: &str, image: &Image) -> Self {
        Self {
            cluster_id: cluster_id.to_owned(),
            offset: image.end_offset.0,
            epoch: image.epoch.0,
            topics: image.topics.iter().count(),
            life: image.life(),
            ..Self::default()
        }
    }

    /// A missing file is that of a directory which has seen no metadata. A damaged one may have had a refusal.
    pub(crate) fn load(disk: &dyn Disk, dir: &Path) -> io::Result<Self> {
        let path = dir.join(NAME);
        let bytes = match disk.read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            read => read?,
        };
        let json = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes);
        serde_json::from_slice(json).map_err(|error| {
            let line = format!(
                "{NAME} is damaged ({error}). Remove that file if you are sure that this is the right volume"
            );
            io::Error::new(io::ErrorKind::InvalidData, line)
        })
    }

    /// Replaces the file durably.
    pub(crate) fn store(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        disk.replace(&dir.join(NAME), &serde_json::to_vec(self)?)
    }

    /// Whether metadata with the life `other` is known to be of another history.
    pub(crate) fn contradicts(&self, other: Option<&Life>) -> bool {
        self.life.as_ref().zip(other).is_some_and(|(own, other)| own.contradicts(other))
    }
}
