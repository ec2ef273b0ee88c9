//! The user of the service, and its rights by the modes of files.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use super::under;

/// A user of this machine.
pub(super) struct User {
    pub(super) name: String,
    pub(super) id: u32,
    groups: Vec<u32>,
}

/// What the user wants to do with a file or directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Access {
    Read,
    Write,
}

impl User {
    /// Finds a user by name in the files of the system.
    pub(super) fn find(root: &Path, name: &str) -> Option<Self> {
        let users = fs::read_to_string(root.join("etc/passwd")).unwrap_or_default();
        let fields = users.lines().map(|line| line.split(':').collect::<Vec<_>>());
        let own = fields.into_iter().find(|fields| fields[0] == name && fields.len() > 3)?;
        let mut groups = vec![own[3].parse().ok()?];
        let all = fs::read_to_string(root.join("etc/group")).unwrap_or_default();
        for line in all.lines() {
            let fields: Vec<&str> = line.split(':').collect();
            let is_member =
                fields.get(3).is_some_and(|it| it.split(',').any(|member| member == name));
            groups
                .extend(fields.get(2).filter(|_| is_member).and_then(|id| id.parse::<u32>().ok()));
        }
        Some(Self { name: name.to_owned(), id: own[2].parse().ok()?, groups })
    }

    /// Whether the user has this access, and may pass the directories above. True if this cannot be
    /// seen.
    pub(super) fn may(&self, access: Access, root: &Path, path: &Path) -> bool {
        let (read, write, pass) = (4, 2, 1);
        let above = path.ancestors().skip(1);
        let mut above = above.map(|dir| fs::metadata(under(root, dir)));
        let can_pass = above.all(|dir| dir.map_or(true, |dir| self.has(&dir, pass)));
        let wanted = if access == Access::Read { read } else { write | pass };
        can_pass && fs::metadata(under(root, path)).map_or(true, |it| self.has(&it, wanted))
    }

    fn has(&self, file: &Metadata, bits: u32) -> bool {
        let mode = match () {
            () if self.id == 0 => return true,
            () if file.uid() == self.id => file.mode() >> 6,
            () if self.groups.contains(&file.gid()) => file.mode() >> 3,
            () => file.mode(),
        };
        mode & bits == bits
    }
}
