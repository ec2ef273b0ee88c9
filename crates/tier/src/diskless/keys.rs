//! The keys of the objects.
//!
//! Each shelf is a folder, and has an empty object in `shelves/`. So no listing is longer than a shelf or
//! than the number of shelves.

use kalda_records::placeholder::ObjectId;
use kalda_storage::Shelf;

/// The keys of one cluster.
#[derive(Clone, Debug)]
pub struct Keys(String);

impl Keys {
    /// `prefix` is the plugin's `key.prefix`.
    #[must_use]
    pub fn new(prefix: &str, cluster_id: &str) -> Self {
        Self(format!("{prefix}diskless/{}", cluster_id.replace(|it: char| !is_plain(it), "_")))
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
        let mut parts = key.rsplit('/').next()?.split('_');
        let broker = parts.next()?.parse().ok()?;
        let mut next = || parts.next()?.parse().ok().filter(|number| *number >= 0);
        let shelf = Shelf::of(ObjectId { broker, epoch: next()?, number: next()? });
        (self.shelf(shelf) == key).then_some(shelf)
    }

    /// The object of `shelf` that has a key. `None` for a key that Kalda has not written.
    #[must_use]
    pub fn object_at(&self, shelf: Shelf, key: &str) -> Option<ObjectId> {
        let number = key.rsplit('/').next()?.strip_suffix(".batches")?.parse().ok()?;
        let id = ObjectId { number, ..shelf.0 };
        (number >= 0 && self.object(id) == key).then_some(id)
    }
}

fn is_plain(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '-'
}
