//! The last batches of a producer. Most short-lived producers have one, which needs no allocation.

use std::ops::Deref;

use super::{BATCHES_MAX, RememberedBatch};

/// Up to [`BATCHES_MAX`] batches, the oldest first.
#[derive(Clone, Debug, Default)]
pub struct Batches(Stored);

#[derive(Clone, Debug, Default)]
enum Stored {
    #[default]
    None,
    One(RememberedBatch),
    Many {
        all: Box<[RememberedBatch; BATCHES_MAX]>,
        len: usize,
    },
}

impl Batches {
    /// The oldest batch.
    #[must_use]
    pub fn front(&self) -> Option<&RememberedBatch> {
        self.first()
    }

    /// The newest batch.
    #[must_use]
    pub fn back(&self) -> Option<&RememberedBatch> {
        self.last()
    }

    /// Adds the newest batch, if necessary instead of the oldest.
    pub(crate) fn push_back(&mut self, batch: RememberedBatch) {
        match &mut self.0 {
            Stored::None => self.0 = Stored::One(batch),
            Stored::One(first) => {
                let mut all = Box::new([batch; BATCHES_MAX]);
                all[0] = *first;
                self.0 = Stored::Many { all, len: 2 };
            }
            Stored::Many { all, len } => {
                match *len {
                    BATCHES_MAX => all.copy_within(1.., 0),
                    _ => *len += 1,
                }
                all[*len - 1] = batch;
            }
        }
    }

    /// Adds an older batch, for which there must be room.
    pub(crate) fn push_front(&mut self, batch: RememberedBatch) {
        let newer = std::mem::replace(self, Self(Stored::One(batch)));
        newer.iter().for_each(|batch| self.push_back(*batch));
    }

    /// Keeps the allocation, because each transaction has its own epoch.
    pub(super) fn clear(&mut self) {
        match &mut self.0 {
            Stored::Many { len, .. } => *len = 0,
            stored => *stored = Stored::None,
        }
    }

    /// The size of the allocation, with the allocator's word.
    pub(super) fn heap_bytes(&self) -> usize {
        match &self.0 {
            Stored::Many { all, .. } => size_of_val(&**all) + size_of::<usize>(),
            _ => 0,
        }
    }
}

impl Deref for Batches {
    type Target = [RememberedBatch];

    fn deref(&self) -> &[RememberedBatch] {
        match &self.0 {
            Stored::None => &[],
            Stored::One(batch) => std::slice::from_ref(batch),
            Stored::Many { all, len } => &all[..*len],
        }
    }
}

impl PartialEq for Batches {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for Batches {}
