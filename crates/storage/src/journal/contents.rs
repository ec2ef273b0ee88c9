//! What the files of a journal say together: the batches of each log that no cut has voided.
//!
//! It works on bytes, and keeps only their positions.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::Key;
use super::format::{self, Entry, Group, Groups, Header, Piece};

/// The contents of all files.
#[derive(Debug, Default)]
pub struct Contents {
    pub(super) logs: BTreeMap<Key, Vec<Stored>>,
    pub(super) files: Vec<FileUse>,
    /// The sequence of the next group.
    pub(super) sequence: u64,
    /// Why some acknowledged records may be missing.
    pub(super) damage: Option<String>,
}

/// Batches of one log in a file.
#[derive(Clone, Debug)]
pub struct Stored {
    /// The index of the file.
    pub file: usize,
    /// The positions of the batches in the file.
    pub bytes: Range<usize>,
    /// Batches that end behind this offset are void.
    pub end: i64,
    pub(crate) piece: Piece,
}

/// What one file has.
#[derive(Clone, Copy, Debug)]
pub(super) struct FileUse {
    pub(super) header: Header,
    /// Whether it has groups, intact or not.
    pub(super) has_groups: bool,
    /// The sequence of its last intact group, and the position behind that group.
    pub(super) last: Option<(u64, usize)>,
}

impl Contents {
    /// Reads the files, which may come in any order.
    ///
    /// # Errors
    /// The first error of `files`.
    pub fn read<E>(files: impl IntoIterator<Item = Result<Vec<u8>, E>>) -> Result<Self, E> {
        let mut contents = Self::default();
        let mut groups: Vec<(usize, Group)> = Vec::new();
        let mut broken = BTreeSet::new();
        for (index, file) in files.into_iter().enumerate() {
            let file = file?;
            let header = format::read_header(&file);
            let found = match header {
                Header::Salt(salt) => format::groups(&file, salt),
                Header::Blank | Header::Version(_) | Header::Damaged => Groups::default(),
            };
            if header == Header::Damaged {
                contents.damage = Some("the header of a file is damaged".to_owned());
            }
            if found.has_hole {
                contents.damage = Some("a group before intact ones is damaged".to_owned());
            }
            broken.extend(found.broken);
            let last = found.intact.last().map(|group| (group.sequence, group.next));
            contents.files.push(FileUse { header, has_groups: format::has_group(&file), last });
            groups.extend(found.intact.into_iter().map(|group| (index, group)));
        }
        // A write that was repeated has the sequence of the failed one, and at least its entries.
        groups.sort_by_key(|(_, group)| (group.sequence, group.entries.len()));
        // Only one group is written at a time, so only the last one can be torn.
        let is_gap = |pair: &&[(usize, Group)]| pair[1].1.sequence - pair[0].1.sequence > 1;
        if let Some(pair) = groups.windows(2).find(is_gap) {
            let (before, after) = (pair[0].1.sequence, pair[1].1.sequence);
            contents.damage = Some(format!("it lacks the groups between {before} and {after}"));
        }
        broken.retain(|sequence| groups.last().is_none_or(|(_, last)| *sequence > last.sequence));
        if broken.len() > 1 {
            contents.damage = Some(format!("its last {} groups are damaged", broken.len()));
        }
        for (file, group) in groups {
            contents.sequence = group.sequence.wrapping_add(1);
            group.entries.into_iter().for_each(|entry| contents.apply(file, entry));
        }
        contents.logs.retain(|_, stored| !stored.is_empty());
        Ok(contents)
    }

    /// Whether no log has batches.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.logs.is_empty()
    }

    /// Why acknowledged records may be missing.
    #[must_use]
    pub fn damage(&self) -> Option<&str> {
        self.damage.as_deref()
    }

    /// The logs that have batches.
    pub fn logs(&self) -> impl Iterator<Item = Key> {
        self.logs.keys().copied()
    }

    /// The batches of a log, the oldest first.
    #[must_use]
    pub fn of(&self, key: Key) -> &[Stored] {
        self.logs.get(&key).map_or(&[], Vec::as_slice)
    }

    fn apply(&mut self, file: usize, entry: Entry) {
        match entry {
            Entry::Records(piece, at) => {
                let (bytes, end) = (at..at + piece.len as usize, piece.end);
                self.logs.entry(piece.key).or_default().push(Stored { file, bytes, end, piece });
            }
            Entry::Cut(key, from) => {
                let stored = self.logs.entry(key).or_default();
                stored.retain(|it| it.piece.after < from);
                stored.iter_mut().for_each(|it| it.end = it.end.min(from));
            }
        }
    }
}
