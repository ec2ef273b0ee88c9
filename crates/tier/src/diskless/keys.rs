//! The keys of the objects.
//!
//! Each shelf is a folder, and has an empty object in `shelves/`, by which earlier releases find it.

use kalda_records::placeholder::ObjectId;
use kalda_storage::Shelf;

/// The keys of one cluster.
#[derive(Clone, Debug)]
pub struct Keys(String, String);

impl Keys {
    /// `prefix` is the plugin's `key.prefix`.
    #[must_use]
    pub fn new(prefix: &str, cluster_id: &str) -> Self {
        let cluster = cluster_id.replace(|it: char| !is_plain(it), "_");
        Self(
            format!("{prefix}diskless/{cluster}"),
            format!("{prefix}kalda/diskless/{cluster}.json"),
        )
    }

    /// The folder with all objects.
    #[must_use]
    pub fn root(&self) -> &str {
        &self.0
    }

    /// The key of the inventory.
    #[must_use]
    pub fn inventory(&self) -> &str {
        &self.1
    }

    /// The key of an object.
    #[must_use]
    pub fn object(&self, id: ObjectId) -> String {
        format!("{}/{}.batches", self.folder(Shelf::of(id)), id.number)
    }

    /// The folder with the objects of a shelf.
    #[must_use]
    pub fn folder(&self, Shelf(first): Shelf) -> String {
        format!("{}/{}_{}_{}", self.0, first.broker, first.epoch, first.number)
    }

    /// The folder that names all shelves.
    #[must_use]
    pub fn shelves(&self) -> String {
        format!("{}/shelves", self.0)
    }

    /// The key that names a shelf.
    #[must_use]
    pub fn shelf(&self, Shelf(first): Shelf) -> String {
        format!("{}/{}_{}_{}", self.shelves(), first.broker, first.epoch, first.number)
    }

    /// The shelf that a key names. `None` for a key that Kalda has not written.
    #[must_use]
    pub fn shelf_at(&self, key: &str) -> Option<Shelf> {
        shelf_named(key.rsplit('/').next()?).filter(|shelf| self.shelf(*shelf) == key)
    }

    /// The object that has a key. `None` for a key that Kalda has not written.
    #[must_use]
    pub fn object_at(&self, key: &str) -> Option<ObjectId> {
        let mut parts = key.rsplit('/');
        let number = parts.next()?.strip_suffix(".batches")?.parse().ok()?;
        let id = ObjectId { number, ..shelf_named(parts.next()?)?.0 };
        (number >= 0 && self.object(id) == key).then_some(id)
    }
}

fn shelf_named(name: &str) -> Option<Shelf> {
    let mut parts = name.split('_');
    let broker = parts.next()?.parse().ok()?;
    let mut next = || parts.next()?.parse().ok().filter(|number| *number >= 0);
    Some(Shelf::of(ObjectId { broker, epoch: next()?, number: next()? }))
}

fn is_plain(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '-'
}
