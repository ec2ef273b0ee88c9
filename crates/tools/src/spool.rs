//! Temporary files, and the records that `produce` has checked and not sent yet.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use bytes::{Buf as _, BufMut as _, Bytes};
use kalda_client::Record;
use kalda_env::{Disk as _, FsDisk};

use crate::random_id::random_uuid;

const BLOCK_BYTES: usize = 256 * 1024;
/// In place of a length.
const NULL: u64 = u64::MAX;

/// `/tmp` is often memory, so the default is the directory for large temporary files.
pub(crate) fn directory() -> PathBuf {
    std::env::var_os("TMPDIR").map_or_else(|| "/var/tmp".into(), PathBuf::from)
}

/// A file that only this user can read. It has no name, so it is gone when the tool ends.
pub(crate) fn nameless_file(directory: &Path) -> io::Result<File> {
    let path = directory.join(format!("kalda-{}", random_uuid()));
    let mut options = OpenOptions::new();
    let file = options.read(true).write(true).create_new(true).mode(0o600).open(&path)?;
    std::fs::remove_file(&path).map(|()| file)
}

/// Records with the numbers of their lines, and without their topic. The last block is in memory, and the others in a file.
pub(crate) struct Spool {
    directory: PathBuf,
    file: Option<File>,
    /// The sizes of the blocks in the file.
    sizes: Vec<usize>,
    /// How many more bytes the file may take.
    room: u64,
    block: Vec<u8>,
}

impl Spool {
    pub(crate) fn new() -> Self {
        Self::inside(directory())
    }

    fn inside(directory: PathBuf) -> Self {
        // A broker may use the same disk.
        let room = FsDisk.space(&directory).map_or(0, |space| space.usable / 4);
        Self { directory, file: None, sizes: Vec::new(), room, block: Vec::new() }
    }

    pub(crate) fn push(&mut self, line: u64, record: &Record) -> io::Result<()> {
        let block = &mut self.block;
        block.put_u64_le(line);
        put(block, record.partition.map(i32::to_be_bytes).as_ref().map(|bytes| &bytes[..]));
        put(block, record.timestamp.map(i64::to_be_bytes).as_ref().map(|bytes| &bytes[..]));
        put(block, record.key.as_deref());
        put(block, record.value.as_deref());
        block.put_u32_le(record.headers.len() as u32);
        for (name, value) in &record.headers {
            put(block, Some(name.as_bytes()));
            put(block, value.as_deref());
        }
        if block.len() < BLOCK_BYTES {
            return Ok(());
        }
        self.room = self.room.checked_sub(block.len() as u64).ok_or(io::ErrorKind::StorageFull)?;
        let file = match &mut self.file {
            Some(file) => file,
            none => none.insert(nameless_file(&self.directory)?),
        };
        file.write_all(block)?;
        self.sizes.push(block.len());
        block.clear();
        Ok(())
    }

    /// The records in their order, some at a time.
    pub(crate) fn blocks(self) -> io::Result<impl Iterator<Item = io::Result<Block>>> {
        let Self { mut file, sizes, block, .. } = self;
        file.as_mut().map(File::rewind).transpose()?;
        let read = move |size: usize| {
            let (file, mut bytes) =
                (file.as_ref().expect("a block was written"), Vec::with_capacity(size));
            match file.take(size as u64).read_to_end(&mut bytes)? == size {
                true => Ok(Block(bytes.into())),
                false => Err(io::ErrorKind::UnexpectedEof.into()),
            }
        };
        Ok(sizes.into_iter().map(read).chain([Ok(Block(block.into()))]))
    }
}

fn put(block: &mut Vec<u8>, bytes: Option<&[u8]>) {
    block.extend_from_slice(&bytes.map_or(NULL, |bytes| bytes.len() as u64).to_le_bytes());
    block.extend_from_slice(bytes.unwrap_or_default());
}

/// Records that share their memory.
pub(crate) struct Block(Bytes);

impl Block {
    fn bytes(&mut self) -> Option<Bytes> {
        let len = self.0.get_u64_le();
        (len != NULL).then(|| self.0.split_to(len as usize))
    }
}

impl Iterator for Block {
    type Item = (u64, Record);

    fn next(&mut self) -> Option<Self::Item> {
        let line = self.0.try_get_u64_le().ok()?;
        let mut record = Record {
            partition: self.bytes().map(|mut bytes| bytes.get_i32()),
            timestamp: self.bytes().map(|mut bytes| bytes.get_i64()),
            key: self.bytes(),
            value: self.bytes(),
            ..Record::default()
        };
        for _ in 0..self.0.get_u32_le() {
            let name = String::from_utf8_lossy(&self.bytes().unwrap_or_default()).into_owned();
            record.headers.push((name, self.bytes()));
        }
        Some((line, record))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn records() -> impl Iterator<Item = (u64, Record)> {
        let whole = Record::to("").partition(3).timestamp(-1).key("").value(vec![7; 100_000]);
        let kinds = [whole.header("h", None).header("h", Some("ü".into())), Record::default()];
        (1..20).zip(kinds.into_iter().cycle())
    }

    #[test]
    fn records_come_back_as_they_were_and_leave_no_file() {
        let directory = tempfile::tempdir().unwrap();
        let mut spool = Spool::inside(directory.path().into());
        records().for_each(|(line, record)| spool.push(line, &record).unwrap());
        assert_eq!((spool.sizes.len(), directory.path().read_dir().unwrap().count()), (3, 0));
        assert!(spool.blocks().unwrap().flat_map(Result::unwrap).eq(records()));
    }

    #[test]
    fn only_the_first_block_needs_no_directory() {
        let mut spool = Spool::inside(tempfile::tempdir().unwrap().path().join("missing"));
        assert_eq!(
            records().take_while(|(line, record)| spool.push(*line, record).is_ok()).count(),
            4
        );
    }
}
