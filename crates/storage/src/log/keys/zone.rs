//! The format of a key index, `<base offset>.keys`: zones that follow each other, like the parts of the
//! segment that they describe. All numbers are big-endian.
//!
//! | Part of a zone | Content |
//! |---|---|
//! | head | see [`Head`], with a checksum |
//! | chunks | the end offset of each chunk, then a checksum |
//! | directory | for each bucket: its first entry, its end, and the checksum of its entries |
//! | entries | 20 bits of the hash of a key, and 12 bits for a chunk that has the key |
//!
//! The other 12 bits of the hash select the bucket. A lookup reads the head, one line of the directory
//! and one bucket.

use std::io;
use std::ops::Range;

use bytes::{Buf as _, BufMut as _};
use kalda_env::DiskFile;
use kalda_records::erase::KeyMark;
use kalda_records::{BATCH_OVERHEAD, BatchView, crc32c};

const MAGIC: &[u8] = b"KEY2";
/// Such zones stay valid, because the index of a tiered segment cannot be built again.
const MAGIC_WITHOUT_MARKS: &[u8] = b"KEY1";
const HEAD_BYTES: usize = 56;
const LINE_BYTES: u64 = 12;
const CHUNK_BITS: u32 = 12;
/// The size from which a chunk gets no more batches. A reader fetches whole chunks.
const CHUNK_BYTES: u64 = 256 << 10;
/// The number of entries from which a zone gets no more chunks. Each needs 8 bytes of memory.
const ENTRIES_MAX: usize = 1 << 20;
const ENTRIES_PER_BUCKET: u32 = 256;

/// What a zone describes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Head {
    /// Whether it has an entry for each [`KeyMark`] of a chunk.
    pub(super) has_marks: bool,
    entries: u32,
    chunks: u32,
    /// The first offset, and the offset after the last batch.
    pub(super) start: i64,
    pub(super) end: i64,
    /// The position of the last batch in the log file, and the position after it.
    pub(super) last_position: u64,
    pub(super) end_position: u64,
    /// The checksum of that batch's header, which has its offset, its leader epoch and its own checksum.
    pub(super) witness: u32,
    /// The leader epoch of that batch.
    pub(super) last_epoch: i32,
}

/// A zone in a file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Zone {
    pub(super) head: Head,
    position: u64,
}

/// A zone that is being built.
#[derive(Debug)]
pub(super) struct Draft {
    head: Head,
    /// The hash of a key in the upper half, and its chunk in the lower.
    entries: Vec<u64>,
    chunk_ends: Vec<i64>,
    /// The hashes and the size of the open chunk.
    hashes: Vec<u32>,
    chunk_bytes: u64,
}

impl Head {
    fn buckets(&self) -> u32 {
        (self.entries / ENTRIES_PER_BUCKET + 1).min(1 << CHUNK_BITS)
    }

    fn bucket_of(&self, hash: u32) -> u32 {
        (hash >> (32 - CHUNK_BITS)) % self.buckets()
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = if self.has_marks { MAGIC } else { MAGIC_WITHOUT_MARKS }.to_vec();
        [self.entries, self.chunks].into_iter().for_each(|it| out.put_u32(it));
        [self.start, self.end].into_iter().for_each(|it| out.put_i64(it));
        [self.last_position, self.end_position].into_iter().for_each(|it| out.put_u64(it));
        out.put_u32(self.witness);
        out.put_i32(self.last_epoch);
        out.put_u32(crc32c(&out));
        out
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut rest = &bytes[4..];
        let head = Self {
            has_marks: bytes.starts_with(MAGIC),
            entries: rest.get_u32(),
            chunks: rest.get_u32(),
            start: rest.get_i64(),
            end: rest.get_i64(),
            last_position: rest.get_u64(),
            end_position: rest.get_u64(),
            witness: rest.get_u32(),
            last_epoch: rest.get_i32(),
        };
        (head.encode() == bytes).then_some(head)
    }

    /// The checksum of a part. It fits no other zone and no other place.
    fn checksum(&self, place: u32, bytes: &[u8]) -> u32 {
        crc32c(&[&self.encode()[..HEAD_BYTES - 4], &place.to_be_bytes(), bytes].concat())
    }
}

impl Draft {
    pub(super) fn new(start: i64) -> Self {
        let head = Head { has_marks: true, start, end: start, ..Head::default() };
        Self { head, entries: vec![], chunk_ends: vec![], hashes: vec![], chunk_bytes: 0 }
    }

    /// Adds a key of the next batch.
    pub(super) fn add_key(&mut self, hash: u32) {
        self.hashes.push(hash);
    }

    /// Adds a batch after its keys.
    pub(super) fn add_batch(&mut self, batch: &BatchView<'_>, position: u64) {
        self.head.end = batch.next_offset().0;
        self.head.last_position = position;
        self.head.end_position = position + batch.size() as u64;
        self.head.witness = crc32c(&batch.bytes()[..BATCH_OVERHEAD]);
        self.head.last_epoch = batch.leader_epoch().0;
        self.chunk_bytes += batch.size() as u64;
        if self.chunk_bytes >= CHUNK_BYTES {
            self.close_chunk();
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.entries.len() >= ENTRIES_MAX || self.chunk_ends.len() == 1 << CHUNK_BITS
    }

    /// Whether it has a whole chunk, and no key.
    pub(super) fn is_keyless(&self) -> bool {
        !self.chunk_ends.is_empty() && self.entries.is_empty()
    }

    fn close_chunk(&mut self) {
        self.hashes.sort_unstable();
        self.hashes.dedup();
        let chunk = self.chunk_ends.len() as u64;
        self.entries.extend(self.hashes.drain(..).map(|hash| u64::from(hash) << 32 | chunk));
        self.chunk_ends.push(self.head.end);
        self.chunk_bytes = 0;
    }

    /// The bytes of the zone.
    pub(super) fn finish(mut self) -> Vec<u8> {
        if self.chunk_bytes > 0 {
            self.close_chunk();
        }
        let (entries, chunks) = (self.entries.len() as u32, self.chunk_ends.len() as u32);
        let head = Head { entries, chunks, ..self.head };
        let mut buckets = vec![Vec::new(); head.buckets() as usize];
        for entry in self.entries {
            let hash = (entry >> 32) as u32;
            buckets[head.bucket_of(hash) as usize].put_u32(hash << CHUNK_BITS | entry as u32);
        }
        let mut out = head.encode();
        self.chunk_ends.iter().for_each(|end| out.put_i64(*end));
        out.put_u32(head.checksum(u32::MAX, &out[HEAD_BYTES..]));
        let mut first = 0;
        for (number, bucket) in (0..).zip(&buckets) {
            let end = first + bucket.len() as u32 / 4;
            [first, end, head.checksum(number, bucket)].into_iter().for_each(|it| out.put_u32(it));
            first = end;
        }
        buckets.iter().for_each(|bucket| out.extend_from_slice(bucket));
        out
    }
}

impl Zone {
    /// The zones of the segment at `base`, up to the first one that is incomplete or damaged.
    pub(super) fn all(file: &dyn DiskFile, base: i64) -> io::Result<Vec<Self>> {
        let (len, mut zones) = (file.len()?, Vec::new());
        let (mut position, mut start) = (0, base);
        while position + HEAD_BYTES as u64 <= len
            && let Some(head) = Head::decode(&read(file, position, HEAD_BYTES as u64)?)
        {
            let zone = Self { head, position };
            if head.start != start || zone.end() > len {
                break;
            }
            (position, start) = (zone.end(), head.end);
            zones.push(zone);
        }
        Ok(zones)
    }

    /// The position after it.
    pub(super) fn end(&self) -> u64 {
        self.entries_at() + 4 * u64::from(self.head.entries)
    }

    /// The offsets that have no key with this hash.
    ///
    /// # Errors
    /// The disk failed, or the zone is damaged (`InvalidData`).
    pub(super) fn without(&self, file: &dyn DiskFile, hash: u32) -> io::Result<Vec<Range<i64>>> {
        let (head, damaged) = (&self.head, || io::Error::from(io::ErrorKind::InvalidData));
        if !head.has_marks && KeyMark::ALL.iter().any(|mark| mark.hash() == hash) {
            return Ok(Vec::new());
        }
        let number = head.bucket_of(hash);
        let line = read(file, self.directory_at() + LINE_BYTES * u64::from(number), LINE_BYTES)?;
        let mut line = &line[..];
        let (first, end, checksum) = (line.get_u32(), line.get_u32(), line.get_u32());
        if first > end || end > head.entries {
            return Err(damaged());
        }
        let at = self.entries_at() + 4 * u64::from(first);
        let bucket = read(file, at, 4 * u64::from(end - first))?;
        if head.checksum(number, &bucket) != checksum {
            return Err(damaged());
        }
        let entries = bucket.as_chunks().0.iter().map(|entry| u32::from_be_bytes(*entry));
        let chunks = entries.map(|entry| entry ^ hash << CHUNK_BITS);
        let chunks: Vec<u32> = chunks.filter(|chunk| *chunk < head.chunks).collect();
        let (mut without, mut from) = (Vec::new(), head.start);
        if !chunks.is_empty() {
            let at = self.position + HEAD_BYTES as u64;
            let table = read(file, at, self.directory_at() - at)?;
            let (ends, mut checksum) = table.split_at(table.len() - 4);
            if head.checksum(u32::MAX, ends) != checksum.get_u32() {
                return Err(damaged());
            }
            let end_of = |chunk: u32| (&ends[8 * chunk as usize..]).get_i64();
            for chunk in chunks {
                without.push(from..chunk.checked_sub(1).map_or(head.start, end_of));
                from = end_of(chunk);
            }
        }
        without.push(from..head.end);
        Ok(without)
    }

    fn directory_at(&self) -> u64 {
        self.position + HEAD_BYTES as u64 + 8 * u64::from(self.head.chunks) + 4
    }

    fn entries_at(&self) -> u64 {
        self.directory_at() + LINE_BYTES * u64::from(self.head.buckets())
    }
}

pub(super) fn read(file: &dyn DiskFile, position: u64, len: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; len as usize];
    file.read_exact_at(&mut bytes, position).map(|()| bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_head_without_marks_keeps_its_format() {
        let old = Head { has_marks: false, end: 7, ..Head::default() };
        assert!(old.encode().starts_with(b"KEY1"));
        assert_eq!(Head::decode(&old.encode()), Some(old));
    }
}
