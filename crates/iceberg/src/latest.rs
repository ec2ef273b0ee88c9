//! Keeps one row for each key. A commit deletes the rows that its records replace, and finds them by reading the table.
//! So the table stays the only state.

use std::collections::HashMap;

use kalda_extensions::tables::ROWS;

use crate::commit::Change;
use crate::files::Row;
use crate::manifests::DataFile;
use crate::unread::Unread;
use crate::warehouse::Table;
use crate::{Result, state};

/// Each commit reads all data files.
const TABLE_BYTES_MAX: u64 = 2 << 30;
/// A turn ends when its keys take this much memory.
const KEYS_BYTES_MAX: usize = 64 << 20;
/// What a key takes beside its bytes.
const ENTRY_BYTES: usize = 128;

/// The newest record of each key that a turn has read.
///
/// Keys are equal if they share one of their [`names`]. Nothing iterates the map.
#[derive(Default)]
pub(crate) struct Keys {
    by_name: HashMap<Box<[u8]>, usize>,
    newest: Vec<Newest>,
    bytes: usize,
}

#[derive(Clone, Copy)]
struct Newest {
    place: (i32, i64),
    timestamp: Option<i64>,
}

impl Newest {
    fn of(row: Row<'_>) -> Self {
        Self { place: row.place.unwrap_or((-1, -1)), timestamp: row.timestamp }
    }

    /// A key moves to another partition when the topic grows, or when the key gets another schema.
    fn follows(self, other: Self) -> bool {
        match self.place.0 == other.place.0 {
            true => self.place > other.place,
            false => (self.timestamp, self.place) > (other.timestamp, other.place),
        }
    }
}

/// The bytes of a key, and what a user sees of it: its JSON, and a string without its quotation marks.
pub(crate) fn names<'a>(
    key: Option<&'a [u8]>,
    json: Option<&'a [u8]>,
    others: &'a [String],
) -> impl Iterator<Item = &'a [u8]> {
    let bare = |json: &'a [u8]| json.strip_circumfix(b"\"", b"\"").unwrap_or(json);
    key.into_iter().chain(json.into_iter().chain(others.iter().map(String::as_bytes)).map(bare))
}

impl Keys {
    /// `others` is the JSON of the key in other versions of its schema.
    pub(crate) fn add(&mut self, row: Row<'_>, others: &[String]) {
        if row.key.is_none() {
            return;
        }
        let known = names(row.key, row.key_json, others).find_map(|name| self.by_name.get(name));
        let (new, at) = (Newest::of(row), known.copied().unwrap_or(self.newest.len()));
        match self.newest.get_mut(at) {
            Some(known) if new.follows(*known) => *known = new,
            Some(_) => {}
            None => self.newest.push(new),
        }
        for name in names(row.key, row.key_json, others) {
            if !self.by_name.contains_key(name) {
                self.by_name.insert(name.into(), at);
                self.bytes += name.len() + ENTRY_BYTES;
            }
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= KEYS_BYTES_MAX
    }

    fn find(&self, row: Row<'_>) -> Option<usize> {
        names(row.key, row.key_json, &[]).find_map(|name| self.by_name.get(name)).copied()
    }

    /// Whether a row of the table must go. If it is the newer one, the new rows of its key go instead.
    fn replaces(&mut self, row: Row<'_>) -> bool {
        let Some(at) = self.find(row) else { return false };
        let old = Newest::of(row);
        let is_replaced = self.newest[at].follows(old);
        if !is_replaced {
            self.newest[at] = old;
        }
        is_replaced
    }

    /// Whether a new row must go.
    fn drops(&self, row: Row<'_>) -> bool {
        let newest = self.find(row).map(|at| self.newest[at]);
        newest.is_some_and(|it| Some(it.place) != row.place)
    }
}

impl Table<'_> {
    /// Pauses a table that [`Self::replace`] cannot change, before a turn writes files for it.
    pub(crate) async fn check_can_replace(&self) -> Result<()> {
        let (manifests, mut bytes) = (self.manifests().await?, 0);
        self.deletes(&manifests).await?.check_are_own()?;
        for manifest in manifests {
            let sizes = self
                .entries(&manifest)
                .await?
                .into_iter()
                .map(|it| it.data_file.file_size_in_bytes);
            bytes = sizes.fold(bytes, u64::saturating_add);
        }
        match bytes <= TABLE_BYTES_MAX {
            true => Ok(()),
            false => state::begin_anew(format!(
                "the table exceeds {} GiB, so the topic needs {ROWS}=all",
                TABLE_BYTES_MAX >> 30
            )),
        }
    }

    /// The change that adds the newest rows of the `new` files, and deletes those that they replace.
    ///
    /// A tombstone stays as a row while an older value of its key may be `unread` in another partition.
    pub(crate) async fn replace(
        &self,
        mut keys: Keys,
        new: Vec<DataFile>,
        unread: &Unread,
    ) -> Result<Change> {
        let is_spent =
            |row: Row<'_>| row.is_tombstone && row.key.is_some() && !unread.may_have(row);
        let (manifests, mut change) = (self.manifests().await?, Change::default());
        let deletes = self.deletes(&manifests).await?;
        for manifest in manifests.iter().filter(|it| it.content == 0) {
            for entry in self.entries(manifest).await? {
                let mut old = self.load_with(entry.data_file, &deletes).await?;
                let hits = old.search(self, |number, row| {
                    let is_touched = row.is_tombstone || keys.find(row).is_some();
                    is_touched
                        && !old.gone.contains(&number)
                        && (keys.replaces(row) || is_spent(row))
                })?;
                if !hits.is_empty() {
                    old.gone.extend(hits);
                    self.hide(&old, manifest, &deletes, &mut change).await?;
                }
            }
        }
        for file in new {
            let mut new = self.load_with(file, &deletes).await?;
            new.gone =
                new.search(self, |_, row| keys.drops(row) || is_spent(row))?.into_iter().collect();
            if new.gone.is_empty() {
                change.added.push(new.file);
            } else {
                change.added.extend(self.store_rest(&new).await?);
                // No snapshot has had it.
                self.warehouse.bucket.delete(self.warehouse.key_of(&new.file.file_path)?).await?;
            }
        }
        Ok(change)
    }
}
