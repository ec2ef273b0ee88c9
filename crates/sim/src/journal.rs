//! The records that a machine's journal would give back after a power cut.

use kalda_records::BatchIter;
use kalda_storage::journal::Key;
use kalda_storage::journal::contents::Contents;

use crate::disk::MachineDisk;
use crate::machine::DATA;

/// The durable files of a journal.
#[derive(Debug)]
pub(crate) struct Journaled {
    files: Vec<Vec<u8>>,
    contents: Contents,
}

impl Journaled {
    pub(crate) fn of(machine_disk: &MachineDisk) -> Self {
        let is_journal = |name: &str| {
            name.strip_prefix("kalda-journal-").is_some_and(|it| it.parse::<u32>().is_ok())
        };
        let files = machine_disk.durable_files(DATA, is_journal);
        let Ok(contents) =
            Contents::read(files.iter().cloned().map(Ok::<_, std::convert::Infallible>));
        Self { files, contents }
    }

    /// Whether it has no groups.
    pub(crate) fn is_empty(&self) -> bool {
        self.contents.is_empty()
    }

    /// The batches of a log from `offset` on.
    pub(crate) fn batches(&self, key: Key, offset: i64) -> Vec<u8> {
        let mut bytes = Vec::new();
        for stored in self.contents.of(key).iter().filter(|it| it.end > offset) {
            for batch in BatchIter::new(&self.files[stored.file][stored.bytes.clone()]) {
                let batch = batch.expect("a group has whole batches");
                if batch.base_offset().0 >= offset && batch.next_offset().0 <= stored.end {
                    bytes.extend_from_slice(batch.bytes());
                }
            }
        }
        bytes
    }
}
