//! A broker for tests, with its directory and several kinds of restart.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use kalda_server::{BrokerConfig, Server};
use tempfile::TempDir;

use crate::client::Client;

/// A running broker. Dropping it stops it cleanly.
pub(crate) struct Rig {
    server: Option<Server>,
    home: Option<TempDir>,
    settings: Vec<(String, String)>,
}

impl Drop for Rig {
    fn drop(&mut self) {
        if let Some(server) = self.server.take() {
            server.stop();
            let stopped = server.wait();
            assert!(stopped.is_ok() || std::thread::panicking(), "{stopped:?}");
        }
    }
}

impl Rig {
    /// Starts a broker with an empty directory `a` and these settings.
    pub(crate) fn start(settings: &[(&str, &str)]) -> Self {
        let settings = settings.iter().map(|(key, value)| ((*key).into(), (*value).into()));
        Self::start_in(tempfile::tempdir().unwrap(), settings.collect())
    }

    /// Starts a broker with several directories.
    pub(crate) fn start_on(dirs: &[&str], settings: &[(&str, &str)]) -> Self {
        let dirs = dirs.join(",");
        let mut all = vec![("log.dirs", &*dirs)];
        all.extend(settings);
        Self::start(&all)
    }

    pub(crate) fn start_in(home: TempDir, settings: Vec<(String, String)>) -> Self {
        let mut all = vec![
            ("listeners".to_owned(), "PLAINTEXT://127.0.0.1:0".to_owned()),
            ("log.dirs".to_owned(), "a".to_owned()),
        ];
        all.extend(settings.iter().cloned());
        let dirs = all.iter_mut().filter(|(key, _)| key == "log.dirs");
        for (_, value) in dirs {
            let inside = value.split(',').map(|dir| home.path().join(dir).display().to_string());
            *value = inside.collect::<Vec<_>>().join(",");
        }
        let (config, warnings) = BrokerConfig::load(None, [], &all).unwrap();
        assert_eq!(warnings, []);
        crate::await_release(&config);
        let server = Server::start(config).unwrap();
        Self { server: Some(server), home: Some(home), settings }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.server().addresses()[0]
    }

    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        self.server().addresses()
    }

    pub(crate) fn client(&self) -> Client {
        Client::connect(self.address())
    }

    pub(crate) fn server(&self) -> &Server {
        self.server.as_ref().unwrap()
    }

    /// A path below the broker's temporary directory.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.home.as_ref().unwrap().path().join(name)
    }

    /// Stops the broker cleanly. Returns its directory and settings.
    pub(crate) fn stop(mut self) -> (TempDir, Vec<(String, String)>) {
        let server = self.server.take().unwrap();
        server.stop();
        server.wait().unwrap();
        (self.home.take().unwrap(), std::mem::take(&mut self.settings))
    }

    /// Stops the broker cleanly and starts it again.
    pub(crate) fn restart(self) -> Self {
        let (home, settings) = self.stop();
        Self::start_in(home, settings)
    }

    /// Starts the broker again from a copy of its current files, like after a kill. No client may
    /// be writing.
    pub(crate) fn restart_killed(self) -> Self {
        self.restart_damaged(|_| {})
    }

    /// Like [`Rig::restart_killed`], but changes the copied files with `damage` before the start.
    pub(crate) fn restart_damaged(self, damage: impl FnOnce(&Path)) -> Self {
        let copy = tempfile::tempdir().unwrap();
        copy_tree(&self.path(""), copy.path());
        damage(copy.path());
        let (_, settings) = self.stop();
        Self::start_in(copy, settings)
    }
}

/// Copies the directory of a partition again if its segments have changed meanwhile. No kill leaves a segment beside
/// the witness of the one that it has replaced.
fn copy_at_one_moment(from: &Path, to: &Path) {
    let witnesses = || {
        let names = std::fs::read_dir(from).into_iter().flatten().flatten();
        let names = names.map(|entry| entry.file_name().to_string_lossy().into_owned());
        BTreeSet::from_iter(names.filter(|name| name.starts_with("kalda-witness")))
    };
    loop {
        let before = witnesses();
        copy_tree(from, to);
        if witnesses() == before {
            return;
        }
        std::fs::remove_dir_all(to).unwrap();
        std::fs::create_dir(to).unwrap();
    }
}

/// Copies a directory. Files that the broker deletes in the meantime, such as those of a deleted
/// partition, are skipped.
fn copy_tree(from: &Path, to: &Path) {
    let is_gone = |error: &io::Error| error.kind() == io::ErrorKind::NotFound;
    let entries = match std::fs::read_dir(from) {
        Err(error) if is_gone(&error) => return,
        entries => entries.unwrap(),
    };
    for entry in entries {
        let entry = entry.unwrap();
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            std::fs::create_dir(&to).unwrap();
            copy_at_one_moment(&entry.path(), &to);
            continue;
        }
        match std::fs::copy(entry.path(), &to) {
            Err(error) if is_gone(&error) => {}
            copied => drop(copied.unwrap()),
        }
    }
}
