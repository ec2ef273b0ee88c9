//! A layer of an image: files with owners, written as a tar archive. The same files give the same bytes.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use tar::{Builder, EntryType, Header};

use super::super::kit::at;

/// Who owns a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Owner {
    Root,
    /// The user of the images, in root's group: platforms that choose the user themselves keep that group.
    User,
}

#[derive(Clone, Debug)]
enum Content {
    Directory,
    File(Vec<u8>),
    Link(String),
}

#[derive(Clone, Debug)]
struct Entry {
    content: Content,
    mode: u32,
    owner: Owner,
}

/// Files by path, without a slash at the beginning.
#[derive(Clone, Debug, Default)]
pub(super) struct Layer(BTreeMap<String, Entry>);

impl Layer {
    /// Adds a directory, or changes one.
    pub(super) fn directory(&mut self, path: &str, mode: u32, owner: Owner) {
        self.add(path, Entry { content: Content::Directory, mode, owner });
    }

    /// Adds a file of root.
    pub(super) fn file(&mut self, path: &str, content: impl Into<Vec<u8>>, mode: u32) {
        self.add(path, Entry { content: Content::File(content.into()), mode, owner: Owner::Root });
    }

    /// Adds a file of the images' user.
    pub(super) fn own_file(&mut self, path: &str, content: impl Into<Vec<u8>>, mode: u32) {
        self.add(path, Entry { content: Content::File(content.into()), mode, owner: Owner::User });
    }

    /// Adds a symbolic link, unless the layer has something at this path.
    pub(super) fn link(&mut self, path: &str, target: &str) {
        if !self.0.contains_key(path) {
            let content = Content::Link(target.to_owned());
            self.add(path, Entry { content, mode: 0o777, owner: Owner::Root });
        }
    }

    /// Adds the files of a folder, owned by the images' user because programs edit them.
    pub(super) fn tree(&mut self, folder: &Path) -> Result<(), String> {
        self.subtree(folder, "")
    }

    fn subtree(&mut self, folder: &Path, prefix: &str) -> Result<(), String> {
        for entry in fs::read_dir(folder).map_err(|error| at(folder, &error))? {
            let entry = entry.map_err(|error| at(folder, &error))?;
            let path = entry.path();
            let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
            if path.is_dir() {
                self.subtree(&path, &format!("{name}/"))?;
                continue;
            }
            let read = || Ok((fs::read(&path)?, fs::metadata(&path)?.permissions().mode()));
            let (content, mode) = read().map_err(|error: std::io::Error| at(&path, &error))?;
            self.own_file(&name, content, if mode & 0o100 == 0 { 0o644 } else { 0o755 });
        }
        Ok(())
    }

    fn add(&mut self, path: &str, entry: Entry) {
        for (slash, _) in path.match_indices('/') {
            let parent = Entry { content: Content::Directory, mode: 0o755, owner: Owner::Root };
            self.0.entry(path[..slash].to_owned()).or_insert(parent);
        }
        self.0.insert(path.to_owned(), entry);
    }

    /// The archive. `time` is that of all files, in seconds since 1970.
    pub(super) fn tar(&self, time: u64) -> Result<Vec<u8>, String> {
        let mut tar = Builder::new(Vec::new());
        for (path, entry) in &self.0 {
            entry.append(&mut tar, path, time).map_err(|error| format!("{path}: {error}"))?;
        }
        tar.into_inner().map_err(|error| error.to_string())
    }
}

impl Entry {
    fn append(&self, tar: &mut Builder<Vec<u8>>, path: &str, time: u64) -> std::io::Result<()> {
        let (kind, data) = match &self.content {
            Content::File(content) => (EntryType::Regular, &content[..]),
            Content::Link(_) => (EntryType::Symlink, &[][..]),
            Content::Directory => (EntryType::Directory, &[][..]),
        };
        let mut header = Header::new_ustar();
        header.set_entry_type(kind);
        header.set_size(data.len() as u64);
        header.set_mode(self.mode);
        header.set_uid(if self.owner == Owner::Root { 0 } else { 1000 });
        header.set_gid(0);
        header.set_mtime(time);
        match &self.content {
            Content::Link(target) => tar.append_link(&mut header, path, target),
            _ => tar.append_data(&mut header, path, data),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn tar_reads_the_archive() {
        let mut layer = Layer::default();
        layer.own_file("a/b/run", "x".repeat(513), 0o755);
        layer.directory("a", 0o775, Owner::User);
        layer.link("c", "/a/b");
        layer.link("a/b/run", "never");
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("layer.tar");
        fs::write(&path, layer.tar(86_400).unwrap()).unwrap();
        let listed = Command::new("tar")
            .args(["--numeric-owner", "--utc", "-tvf"])
            .arg(&path)
            .output()
            .unwrap();
        let listed = String::from_utf8(listed.stdout).unwrap();
        let lines: Vec<String> = listed
            .lines()
            .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
            .collect();
        assert_eq!(
            lines,
            [
                "drwxrwxr-x 1000/0 0 1970-01-02 00:00 a",
                "drwxr-xr-x 0/0 0 1970-01-02 00:00 a/b",
                "-rwxr-xr-x 1000/0 513 1970-01-02 00:00 a/b/run",
                "lrwxrwxrwx 0/0 0 1970-01-02 00:00 c -> /a/b",
            ]
        );
    }
}
