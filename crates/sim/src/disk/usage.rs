//! How much a disk holds, and how much was read from it.

use std::sync::atomic::Ordering;

use super::{MachineDisk, Node};

impl MachineDisk {
    /// The files and directories below `path`, each with its path from there and its size in bytes.
    pub(crate) fn sizes_below(&self, path: &str) -> Vec<(String, u64)> {
        let mut sizes = Vec::new();
        let mut open = Vec::from_iter(self.find(path.as_ref()).map(|top| (String::new(), top)));
        while let Some((path, node)) = open.pop() {
            match node {
                Node::File(content) => sizes.push((path, content.lock().now.len() as u64)),
                Node::Dir(dir) => {
                    for (name, node) in &dir.0.lock().now {
                        open.push((format!("{path}/{name}"), node.clone()));
                    }
                    sizes.push((path, 0));
                }
            }
        }
        sizes
    }

    /// The bytes that all processes have read so far.
    pub(crate) fn bytes_read(&self) -> u64 {
        self.shared.bytes_read.load(Ordering::Relaxed)
    }
}
