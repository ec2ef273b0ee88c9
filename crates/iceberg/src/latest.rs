//! Keeps one row for each key. A commit deletes the rows that its records replace, and finds them in the [`Index`].

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::RangeInclusive;

use kalda_inspect::named::standard_name;
use kalda_schemas::Defaults;

use crate::Result;
use crate::commit::Change;
use crate::files::Row;
use crate::files::positions::RowsByFile;
use crate::index::{Hit, Index};
use crate::late::Forgotten;
use crate::manifests::DataFile;
use crate::unread::Unread;
use crate::warehouse::Table;

/// A turn ends when its keys take this much memory.
const KEYS_BYTES_MAX: usize = 64 << 20;
/// What a key takes beside its bytes.
const ENTRY_BYTES: usize = 128;
/// So many keys with several rows are compared in memory together.
const TWINS_AT_ONCE: usize = 100_000;

/// The newest record of each key that a turn has read.
///
/// Keys are equal if they share one of their [`names`]. No result depends on the order of the map.
#[derive(Default)]
pub(crate) struct Keys {
    pub(crate) defaults: Defaults,
    by_name: HashMap<Box<[u8]>, usize>,
    newest: Vec<Newest>,
    /// For keys with records in several partitions of this turn: the index in `newest`, and each partition.
    scattered: BTreeSet<(usize, i32)>,
    /// The same pair for each other partition whose last record of the key is a newer tombstone, unless the key has a row.
    deleted: BTreeSet<(usize, i32)>,
    bytes: usize,
}

/// What decides which of two records of a key is the newer one.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Age {
    /// The index has -1 for the offset, because the table has only records before those of a turn.
    pub(crate) place: (i32, i64),
    pub(crate) timestamp: Option<i64>,
    pub(crate) position: Option<i64>,
    pub(crate) is_tombstone: bool,
}

#[derive(Clone, Copy)]
struct Newest {
    /// `None` if the records of the turn leave the key as it was.
    age: Option<Age>,
    /// Whether the table has a newer row of the key, from another partition.
    is_outdated: bool,
}

impl Age {
    pub(crate) fn of(row: Row<'_>) -> Self {
        let Row { timestamp, position, is_tombstone, .. } = row;
        Self { place: row.place.unwrap_or((-1, -1)), timestamp, position, is_tombstone }
    }

    /// A key moves to another partition when the topic grows, or when the key gets another schema.
    fn follows(self, other: Option<Self>) -> bool {
        let Some(other) = other else { return true };
        match self.position.zip(other.position) {
            _ if self.place.0 == other.place.0 => self.place > other.place,
            Some((own, other)) if own != other => own > other,
            _ => (self.timestamp, self.place) > (other.timestamp, other.place),
        }
    }
}

/// The bytes of a key, and the name of what a user sees of it.
pub(crate) fn names<'a>(
    key: Option<&'a [u8]>,
    json: Option<&'a [u8]>,
    defaults: &Defaults,
) -> [Option<Cow<'a, [u8]>>; 2] {
    let shown = json.and_then(|json| standard_name(json, defaults));
    [key.map(Cow::from), shown.filter(|shown| key != Some(shown)).map(Cow::from)]
}

impl Keys {
    pub(crate) fn add(&mut self, row: Row<'_>) {
        if row.key.is_none() {
            return;
        }
        let names = names(row.key, row.key_json, &self.defaults);
        let known = names.iter().flatten().find_map(|name| self.by_name.get(&**name));
        let (new, at) = (Age::of(row), known.copied().unwrap_or(self.newest.len()));
        let known = self.newest.get(at).and_then(|known| known.age);
        if let Some(known) = known.filter(|known| known.place.0 != new.place.0) {
            self.scattered.extend([(at, known.place.0), (at, new.place.0)]);
        }
        if at == self.newest.len() {
            self.newest.push(Newest { age: Some(new), is_outdated: false });
        } else if new.follows(known) {
            self.newest[at].age = Some(new);
        }
        for name in names.into_iter().flatten() {
            if !self.by_name.contains_key(&*name) {
                self.bytes += name.len() + ENTRY_BYTES;
                self.by_name.insert(name.into(), at);
            }
        }
    }

    /// The newest record with this name of a key.
    pub(crate) fn newest(&self, name: &[u8]) -> Option<Age> {
        self.newest[*self.by_name.get(name)?].age
    }

    /// Forgets the records of a key that have followed the `earlier` one.
    pub(crate) fn put_back(&mut self, row: Row<'_>, earlier: Option<Age>) {
        let names = names(row.key, row.key_json, &self.defaults);
        for at in names.iter().flatten().filter_map(|name| self.by_name.get(&**name)) {
            self.newest[*at].age = earlier;
        }
    }

    /// An earlier turn has read the record of this row. The records of a partition come in their order.
    pub(crate) fn on_earlier(&mut self, row: Row<'_>) {
        let names = names(row.key, row.key_json, &self.defaults);
        for at in names.iter().flatten().filter_map(|name| self.by_name.get(&**name)) {
            let pair = (*at, row.partition());
            let deletes = row.is_tombstone && Age::of(row).follows(self.newest[*at].age);
            match deletes && !self.scattered.contains(&pair) {
                true => self.deleted.insert(pair),
                false => self.deleted.remove(&pair),
            };
        }
    }

    pub(crate) fn has(&self, row: Row<'_>) -> bool {
        let names = names(row.key, row.key_json, &self.defaults);
        names.iter().flatten().any(|name| self.by_name.contains_key(&**name))
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes >= KEYS_BYTES_MAX
    }

    /// The rows of the table that must go. Where the table has the newer row, the new rows of its key go instead.
    ///
    /// The `older` twins, whose rows are sorted, go in any case. So they must not outdate a new row.
    fn replaced(
        &mut self,
        table: &Table<'_>,
        index: &Index,
        older: RowsByFile,
    ) -> Result<RowsByFile> {
        let (names, mut rows) = (self.by_name.iter(), older.clone());
        let visit = |at: &usize, Hit { path, row, age: old }: Hit<'_>| {
            if older.get(path).is_some_and(|older| older.binary_search(&row).is_ok()) {
                return;
            }
            self.deleted.extract_if(pairs_of(*at), |_| true).for_each(drop);
            match self.newest[*at].age.is_some_and(|new| new.follows(Some(old))) {
                true => rows.entry(path.to_owned()).or_default().push(row),
                false => self.newest[*at].is_outdated = true,
            }
        };
        index.of(table).find(names.map(|(name, at)| (&**name, *at)), visit)?;
        Ok(rows)
    }

    /// Whether a new row must go.
    fn drops(&self, row: Row<'_>) -> bool {
        row.key.and_then(|key| self.by_name.get(key)).is_some_and(|&at| {
            let (newest, mut tombstones) = (self.newest[at], self.deleted.range(pairs_of(at)));
            newest.is_outdated
                || newest.age.map(|age| age.place) != row.place
                || tombstones.next().is_some()
        })
    }
}

/// All pairs of a key and a partition.
fn pairs_of(at: usize) -> RangeInclusive<(usize, i32)> {
    (at, i32::MIN)..=(at, i32::MAX)
}

impl Table<'_> {
    /// The change that adds the newest rows of the `new` files, and deletes those that they replace. The `index` has
    /// all files of the table.
    ///
    /// A tombstone stays as a row while an older value of its key may be `unread` in another partition. Then it is
    /// `forgotten`.
    pub(crate) async fn replace(
        &self,
        index: &mut Index,
        mut keys: Keys,
        new: Vec<DataFile>,
        (unread, forgotten): (&Unread, &mut Forgotten),
    ) -> Result<Change> {
        let is_tombstone = |row: Row<'_>| row.is_tombstone && row.key.is_some();
        let defaults = std::mem::take(&mut keys.defaults);
        let mut is_spent = |row: Row<'_>| {
            let is_spent = is_tombstone(row) && !unread.may_have(row, &defaults);
            if is_spent {
                forgotten.add(row);
            }
            is_spent
        };
        let older = match index.may_have_twins {
            true => self.older_twins(index, &defaults).await?,
            false => RowsByFile::new(),
        };
        // If there are any, the next turn looks again, because this commit may fail.
        index.may_have_twins = !older.is_empty();
        let (mut rows, mut change) = (keys.replaced(self, index, older)?, Change::default());
        for (path, listed) in &mut index.files {
            if listed.tombstones.iter().any(|partition| unread.knows_all_but(*partition)) {
                let (old, mut left) = (self.load_rows(listed.file.clone()).await?, BTreeSet::new());
                let spent = old.search(self, |number, row| {
                    let is_there = is_tombstone(row) && !old.gone.contains(number);
                    left.extend(is_there.then(|| row.partition()));
                    is_there && is_spent(row)
                })?;
                // The spent ones count until a later turn finds them deleted, because this commit may fail.
                listed.tombstones = left;
                if !spent.is_empty() {
                    rows.entry(path.clone()).or_default().extend(spent);
                }
            }
        }
        self.hide(index, rows, &mut change).await?;
        for file in new {
            let mut new = self.load_rows(file).await?;
            let dropped = new.search(self, |_, row| keys.drops(row) || is_spent(row))?;
            if dropped.is_empty() {
                change.added.push(new.file);
            } else {
                new.gone.extend(dropped);
                change.added.extend(self.store_rest(&new).await?);
                // No snapshot has had it.
                self.warehouse.bucket.delete(self.warehouse.key_of(&new.file.file_path)?).await?;
            }
        }
        Ok(change)
    }

    /// The rows whose key has a newer row. A new default in the keys' schema can make two keys equal that were not.
    async fn older_twins(&self, index: &Index, defaults: &Defaults) -> Result<RowsByFile> {
        let mut older = RowsByFile::new();
        for groups in index.twins(&self.deletes).await?.chunks(TWINS_AT_ONCE) {
            let mut by_file = BTreeMap::<&str, BTreeSet<usize>>::new();
            for &(path, number) in groups.iter().flatten() {
                by_file.entry(path).or_default().insert(number);
            }
            let (mut keys, mut all) =
                (Keys { defaults: defaults.clone(), ..Keys::default() }, Vec::new());
            for (path, numbers) in by_file {
                self.load_rows(index.files[path].file.clone()).await?.search(
                    self,
                    |number, row| {
                        if let Some((key, place)) = row.key.zip(row.place)
                            && numbers.contains(&number)
                        {
                            keys.add(row);
                            all.push((keys.by_name[key], place, path, number));
                        }
                        false
                    },
                )?;
            }
            all.retain(|(at, place, ..)| keys.newest[*at].age.map(|age| age.place) != Some(*place));
            for (.., path, number) in all {
                older.entry(path.to_owned()).or_default().push(number);
            }
        }
        older.values_mut().for_each(|numbers| numbers.sort_unstable());
        Ok(older)
    }
}
