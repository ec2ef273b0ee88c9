//! Finds out which partitions the stray directories belong to.

use std::path::PathBuf;

use kalda_model::TopicId;

use super::{LogDirectory, STRAY_SUFFIX};
use crate::checkpoint::read_partition_metadata;
use crate::error::StorageError;
use crate::names;

/// A directory that [`LogDirectory::rename_stray`] or Apache Kafka has set aside.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Stray {
    /// Where it is.
    pub path: PathBuf,
    /// Its topic. The name in the path may be shortened.
    pub topic_id: TopicId,
    /// The index of its partition.
    pub index: i32,
    /// The size of its segments.
    pub bytes: u64,
}

impl LogDirectory {
    /// The stray directories that can be read and have a topic id, the largest first.
    ///
    /// # Errors
    /// The disk failed.
    pub fn strays(&self) -> Result<Vec<Stray>, StorageError> {
        let paths = self.partitions()?.set_aside.into_iter();
        let mut strays: Vec<_> = paths.filter_map(|path| self.stray(path)).collect();
        strays.sort_by_key(|stray| std::cmp::Reverse(stray.bytes));
        Ok(strays)
    }

    fn stray(&self, path: PathBuf) -> Option<Stray> {
        let name = path.file_name()?.to_str()?.strip_suffix(STRAY_SUFFIX)?;
        let index = name.rsplit_once('.')?.0.rsplit_once('-')?.1.parse().ok()?;
        let metadata = self.disk.read(&path.join(names::PARTITION_METADATA)).ok()?;
        let topic_id = read_partition_metadata(str::from_utf8(&metadata).ok()?).ok()?;
        let files = self.disk.list(&path).ok()?;
        let segments = files.iter().filter(|file| names::parse(&file.name, names::LOG).is_some());
        let bytes = segments.filter_map(|file| self.disk.len(&path.join(&file.name)).ok()).sum();
        Some(Stray { path, topic_id, index, bytes })
    }
}
