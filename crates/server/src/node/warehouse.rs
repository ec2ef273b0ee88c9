//! Where this node keeps Iceberg tables.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use kalda_bucket::Location;
use kalda_iceberg::{Error, RestCatalog, Warehouse};

use super::Node;

/// The bits of a mode for the group and for all other users.
const OF_OTHERS: u32 = 0o077;

impl Node {
    pub(crate) fn can_write_tables(&self) -> bool {
        self.config.settings.tables.store.is_some() || self.config.is_alone()
    }

    /// Opens the store. `None` if this node has none. With `is_needed`, a single node creates its directory.
    pub(crate) fn open_warehouse(&self, is_needed: bool) -> Result<Option<Warehouse>, Error> {
        let settings = &self.config.settings.tables;
        let location = match (&settings.store, self.own_tables()) {
            (Some(location), _) => location.clone(),
            (None, Some(path)) if self.disk.exists(&path) => self.create_store(&path)?,
            (None, Some(path)) if self.disk.exists(&self.tables_marker()) => {
                let advice = "Bring it back, or create an empty directory to begin again";
                return Err(Error::Paused(format!("{} is missing. {advice}", path.display())));
            }
            (None, Some(path)) if is_needed => self.create_store(&path)?,
            (None, _) => return Ok(None),
        };
        let (bucket, environment) = (self.buckets.open(&location)?, self.client_environment());
        let catalog = settings
            .catalog
            .clone()
            .map(|it| RestCatalog::new(it, bucket.clone(), environment.clone()));
        let warehouse = Warehouse::new(bucket, &location.to_string(), catalog, environment);
        Ok(Some(if self.config.is_alone() { warehouse.unshared() } else { warehouse }))
    }

    /// It lies beside the log directory, because Apache Kafka does not start with other folders in one.
    fn own_tables(&self) -> Option<PathBuf> {
        let logs = self.config.log_dirs.first().filter(|_| self.config.is_alone())?;
        let mut path =
            PathBuf::from_iter(std::path::absolute(logs).ok()?.components()).into_os_string();
        path.push("-tables");
        Some(path.into())
    }

    /// This file says that the directory has existed. A volume that is not mounted must not look like one without tables.
    fn tables_marker(&self) -> PathBuf {
        self.config.log_dirs[0].join("kalda-has-tables")
    }

    /// Tables have the same records as the logs, so whoever may not enter the log directory may not enter theirs.
    fn hide_like_logs(&self, path: &Path) -> io::Result<()> {
        // A simulated disk has no modes.
        let [Ok(logs), Ok(tables)] = [&*self.config.log_dirs[0], path].map(fs::metadata) else {
            return Ok(());
        };
        let closed = !logs.mode() & OF_OTHERS;
        // Another user may own a directory that was mounted here, and has then chosen its mode.
        if tables.mode() & closed == 0 || tables.uid() != logs.uid() {
            return Ok(());
        }
        fs::set_permissions(path, Permissions::from_mode(tables.mode() & !closed))
    }

    fn create_store(&self, path: &Path) -> Result<Location, Error> {
        let failed = |why: String| {
            Error::Paused(format!("{}: {why}. Set iceberg.store.url", path.display()))
        };
        let created = self
            .disk
            .create_dir_all(path)
            .and_then(|()| self.hide_like_logs(path))
            .and_then(|()| self.disk.sync_dir(path.parent().unwrap_or(path)));
        created.map_err(|it| failed(it.to_string()))?;
        if !self.disk.exists(&self.tables_marker()) {
            self.disk.replace(&self.tables_marker(), b"").map_err(|it| failed(it.to_string()))?;
        }
        let url = format!("file://{}", path.display()).replace('%', "%25").replace('?', "%3F");
        Location::parse(&url, []).map_err(|it| failed(it.to_string()))
    }
}
