//! Copies of a whole disk, as a hypervisor makes them: they have what was synced.

use std::sync::Arc;

use parking_lot::Mutex;

use super::{Dir, Entries, MachineDisk, Node};

/// The contents of a disk at one time. The default is an empty disk.
#[derive(Debug, Default)]
pub(crate) struct Snapshot(Dir);

impl MachineDisk {
    pub(crate) fn snapshot(&self) -> Snapshot {
        Snapshot(self.shared.root.lock().synced())
    }

    /// Replaces the top directory `name` with that of `snapshot`, or removes it. The machine must be off.
    pub(crate) fn mount(&self, name: &str, snapshot: &Snapshot) {
        self.remove(&format!("/{name}"));
        if let Some(volume) = snapshot.0.synced().0.into_inner().durable.remove(name) {
            let root = self.shared.root.lock();
            let mut entries = root.0.lock();
            entries.now.insert(name.to_owned(), volume.clone());
            entries.durable.insert(name.to_owned(), volume);
        }
    }

    /// Replaces the disk. Its machine must be off.
    pub(crate) fn replace_with(&self, snapshot: &Snapshot) {
        self.wipe();
        *self.shared.root.lock() = Arc::new(snapshot.0.synced());
    }
}

impl Dir {
    fn synced(&self) -> Self {
        let copy = |node: &Node| match node {
            Node::Dir(dir) => Node::Dir(Arc::new(dir.synced())),
            Node::File(content) => Node::File(Arc::new(Mutex::new(content.lock().synced()))),
        };
        let mut entries = Entries::default();
        entries
            .durable
            .extend(self.0.lock().durable.iter().map(|(name, it)| (name.clone(), copy(it))));
        entries.now = entries.durable.clone();
        Self(Mutex::new(entries))
    }
}
