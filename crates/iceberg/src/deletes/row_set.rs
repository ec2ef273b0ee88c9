//! The numbers of some rows of one data file, in a bit for each row.

#[derive(Clone, Default, Debug)]
pub(crate) struct RowSet {
    words: Vec<u64>,
    len: u64,
}

impl RowSet {
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    pub(crate) fn contains(&self, row: usize) -> bool {
        self.words.get(row / 64).is_some_and(|word| word >> (row % 64) & 1 == 1)
    }
}

impl Extend<usize> for RowSet {
    fn extend<T: IntoIterator<Item = usize>>(&mut self, rows: T) {
        for row in rows {
            self.len += u64::from(!self.contains(row));
            self.words.resize(self.words.len().max(row / 64 + 1), 0);
            self.words[row / 64] |= 1 << (row % 64);
        }
    }
}
