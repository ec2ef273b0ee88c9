//! The bytes of a journal file. All numbers are big-endian.
//!
//! | Part | Fields |
//! |---|---|
//! | header, in the first block | magic (8), version (4), salt (8), CRC-32C of these (4) |
//! | group, at the start of a block | CRC-32C of the rest (4), salt (8), sequence (8), length of the entries (4), entries |
//! | `Cut` entry | kind (1), topic id (16), partition (4), offset (8) |
//! | `Records` entry | the same with the log's earlier end, its leader epoch (4), the new end (8), the position in the segment (4), length (4), batches |
//!
//! Each use of a file has a new random salt. So neither the groups of an earlier use nor bytes in a record
//! can pass for a group. A group never shares a block with an earlier one, which a torn write could harm.

use std::collections::BTreeSet;

use kalda_model::{LeaderEpoch, TopicId, Uuid};
use kalda_records::crc32c;

use super::Key;

pub(super) const BLOCK: usize = 4096;
pub(super) const GROUP_HEAD: usize = 24;
const MAGIC: [u8; 8] = *b"KaldaJnl";
const VERSION: u32 = 1;
const HEADER_LEN: usize = 24;
const RECORDS: u8 = 1;
const CUT: u8 = 2;

/// Batches that continue a log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Piece {
    pub(crate) key: Key,
    /// The log end offset before the batches.
    pub(crate) after: i64,
    /// The leader epoch of the record before them, if the log still knew it.
    pub(crate) after_epoch: Option<LeaderEpoch>,
    /// The log end offset behind the batches.
    pub(crate) end: i64,
    /// Their position in their segment.
    pub(crate) position: u32,
    /// Their size in bytes.
    pub(crate) len: u32,
}

/// An entry of a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Entry {
    /// Batches, and their position in the journal file.
    Records(Piece, usize),
    /// The batches of earlier entries that have this offset or later ones are void.
    Cut(Key, i64),
}

/// An intact group.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) sequence: u64,
    pub(super) entries: Vec<Entry>,
    /// The position of the next group in the file.
    pub(super) next: usize,
}

/// What the beginning of a file says.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Header {
    /// The file was being created or removed.
    Blank,
    Salt(u64),
    /// A later release wrote the file.
    Version(u32),
    Damaged,
}

/// The first block of a file.
pub(super) fn header(salt: u64) -> Vec<u8> {
    let mut block = [&MAGIC[..], &VERSION.to_be_bytes(), &salt.to_be_bytes()].concat();
    block.extend_from_slice(&crc32c(&block).to_be_bytes());
    block.resize(BLOCK, 0);
    block
}

pub(super) fn read_header(file: &[u8]) -> Header {
    let Some(header) = file.get(..HEADER_LEN).filter(|it| it.iter().any(|byte| *byte != 0)) else {
        return Header::Blank;
    };
    let mut rest = header;
    let mut read = || {
        let (magic, version) = (take(&mut rest)?, u32::from_be_bytes(take(&mut rest)?));
        let (salt, crc) = (u64::from_be_bytes(take(&mut rest)?), take(&mut rest)?);
        let is_intact = magic == MAGIC && crc32c(&header[..HEADER_LEN - 4]).to_be_bytes() == crc;
        is_intact.then_some(if version == VERSION {
            Header::Salt(salt)
        } else {
            Header::Version(version)
        })
    };
    read().unwrap_or(Header::Damaged)
}

/// Appends a `Records` entry. Returns the place of its batches.
pub(super) fn push_records<'a>(group: &'a mut Vec<u8>, piece: &Piece) -> &'a mut [u8] {
    push_start(group, RECORDS, piece.key, piece.after);
    group.extend_from_slice(&piece.after_epoch.map_or(-1, |epoch| epoch.0).to_be_bytes());
    group.extend_from_slice(&piece.end.to_be_bytes());
    group.extend_from_slice(&piece.position.to_be_bytes());
    group.extend_from_slice(&piece.len.to_be_bytes());
    let start = group.len();
    group.resize(start + piece.len as usize, 0);
    &mut group[start..]
}

pub(super) fn push_cut(group: &mut Vec<u8>, key: Key, from: i64) {
    push_start(group, CUT, key, from);
}

fn push_start(group: &mut Vec<u8>, kind: u8, (topic, partition): Key, offset: i64) {
    group.push(kind);
    group.extend_from_slice(&topic.0.to_be_bytes());
    group.extend_from_slice(&partition.to_be_bytes());
    group.extend_from_slice(&offset.to_be_bytes());
}

/// Fills the first [`GROUP_HEAD`] bytes, which the entries follow, and pads the group to whole blocks.
pub(super) fn seal(group: &mut Vec<u8>, salt: u64, sequence: u64) {
    let len = u32::try_from(group.len() - GROUP_HEAD).expect("a group has about a mebibyte");
    group[4..12].copy_from_slice(&salt.to_be_bytes());
    group[12..20].copy_from_slice(&sequence.to_be_bytes());
    group[20..GROUP_HEAD].copy_from_slice(&len.to_be_bytes());
    let crc = crc32c(&group[4..]);
    group[..4].copy_from_slice(&crc.to_be_bytes());
    group.resize(group.len().next_multiple_of(BLOCK), 0);
}

/// Whether a group of the file's current use begins in these first bytes of it.
pub(super) fn has_group(start: &[u8]) -> bool {
    let Header::Salt(salt) = read_header(start) else { return false };
    start.chunks(BLOCK).skip(1).any(|block| block.get(4..12) == Some(&salt.to_be_bytes()))
}

/// The groups of a file's current use.
#[derive(Debug, Default)]
pub(super) struct Groups {
    /// Also those behind a damaged one.
    pub(super) intact: Vec<Group>,
    /// Whether an intact group follows a broken one.
    pub(super) has_hole: bool,
    /// The sequences that the broken groups claim.
    pub(super) broken: Vec<u64>,
}

pub(super) fn groups(file: &[u8], salt: u64) -> Groups {
    let (mut groups, mut position) = (Groups::default(), BLOCK);
    while position < file.len() {
        if let Some(group) = group_at(file, position, salt) {
            position = group.next;
            groups.has_hole |= !groups.broken.is_empty();
            groups.intact.push(group);
            continue;
        }
        let head = file.get(position + 4..).and_then(|it| it.strip_prefix(&salt.to_be_bytes()));
        groups.broken.extend(head.and_then(|mut rest| take(&mut rest)).map(u64::from_be_bytes));
        position += BLOCK;
    }
    groups
}

/// The topics that have batches in a file, even void batches or those of an earlier use. `None` if a block with
/// contents is in no intact group, and so may have batches of any topic.
pub(super) fn topics(file: &[u8]) -> Option<BTreeSet<TopicId>> {
    let (mut topics, mut position) = (BTreeSet::new(), BLOCK);
    while let Some(block) = file.get(position..).and_then(|rest| rest.chunks(BLOCK).next()) {
        if block.iter().all(|byte| *byte == 0) {
            position += BLOCK;
            continue;
        }
        let salt = u64::from_be_bytes(take(&mut block.get(4..)?)?);
        let group = group_at(file, position, salt)?;
        for entry in group.entries {
            if let Entry::Records(Piece { key: (topic, _), .. }, _) = entry {
                topics.insert(topic);
            }
        }
        position = group.next;
    }
    Some(topics)
}

fn group_at(file: &[u8], position: usize, salt: u64) -> Option<Group> {
    let mut rest = &file[position..];
    let crc = u32::from_be_bytes(take(&mut rest)?);
    if take(&mut rest)? != salt.to_be_bytes() {
        return None;
    }
    let sequence = u64::from_be_bytes(take(&mut rest)?);
    let len = u32::from_be_bytes(take(&mut rest)?) as usize;
    let mut rest = rest.get(..len)?;
    let end = position + GROUP_HEAD + len;
    if crc32c(&file[position + 4..end]) != crc {
        return None;
    }
    let mut entries = Vec::new();
    while !rest.is_empty() {
        entries.push(entry(&mut rest, end)?);
    }
    Some(Group { sequence, entries, next: end.next_multiple_of(BLOCK) })
}

/// Reads one entry. `rest` ends at the position `end` of the file.
fn entry(rest: &mut &[u8], end: usize) -> Option<Entry> {
    let [kind] = take(rest)?;
    let key = (Uuid(u128::from_be_bytes(take(rest)?)), i32::from_be_bytes(take(rest)?));
    let offset = i64::from_be_bytes(take(rest)?);
    if kind != RECORDS {
        return (kind == CUT).then_some(Entry::Cut(key, offset));
    }
    let epoch = i32::from_be_bytes(take(rest)?);
    let piece = Piece {
        key,
        after: offset,
        after_epoch: (epoch >= 0).then_some(LeaderEpoch(epoch)),
        end: i64::from_be_bytes(take(rest)?),
        position: u32::from_be_bytes(take(rest)?),
        len: u32::from_be_bytes(take(rest)?),
    };
    let at = end - rest.len();
    *rest = rest.get(piece.len as usize..)?;
    Some(Entry::Records(piece, at))
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, after) = rest.split_first_chunk::<N>()?;
    *rest = after;
    Some(*taken)
}
