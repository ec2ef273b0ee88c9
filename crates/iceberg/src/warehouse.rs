//! The object store with the tables of a cluster.
//!
//! | Key | Content |
//! |---|---|
//! | `NAMESPACE/TABLE/data/`, `…/manifests/` | files whose names begin with the UUID of the table |
//! | `NAMESPACE/TABLE/metadata/` | the versions of the table |
//! | `topic-tables/of-SOURCE/of-TOPIC/NAMESPACE.TABLE` | nothing. It is written before the table, for listings and erasures |
//! | `table-folders/of-SOURCE/NAMESPACE.TABLE/UUID` | the folder of a table, if its catalog has chosen another one |

use std::sync::Arc;

use bytes::Bytes;
use kalda_bucket::{Bucket, BucketError};
use kalda_client::Environment;
use kalda_extensions::tables::{LOCATIONS, Name};
use serde::de::DeserializeOwned;

use crate::catalog::{RestCatalog, Version, directory};
use crate::deletes::Deletes;
use crate::files::{Finished, Stored};
use crate::manifests::{self, DataFile, Entry, Manifest};
use crate::metadata::Snapshot;
use crate::state::{SOURCE, TOPIC};
use crate::{Error, Result, damaged, pause};

/// No namespace has this name.
const MARKERS: &str = "topic-tables";
const FOLDERS: &str = "table-folders";

const CHECKSUM: &str = "_crc";
/// A file is in memory twice while it is copied. Spark writes files of 512 MiB.
const LOADED_BYTES_MAX: u64 = 1 << 30;

/// An object store with tables, and their catalog.
pub struct Warehouse {
    pub(crate) bucket: Arc<dyn Bucket>,
    pub(crate) url: String,
    /// The same as Java's readers spell it.
    pub(crate) hadoop_url: Option<String>,
    /// Whether other nodes write here too.
    is_shared: bool,
    /// Without one, the store has the versions of each table.
    pub(crate) catalog: Option<RestCatalog>,
    pub(crate) environment: Environment,
}

/// A table that a topic has asked for. The table itself says whose it is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Listed {
    /// The table.
    pub name: Name,
    /// The topic or view.
    pub topic: String,
    /// The topic that has the records.
    pub source: String,
}

/// A table as it was loaded.
#[derive(Debug)]
pub(crate) struct Table<'a> {
    pub(crate) warehouse: &'a Warehouse,
    pub(crate) name: Name,
    pub(crate) version: Version,
    /// Empty before [`Self::read_deletes`].
    pub(crate) deletes: Deletes,
}

impl Warehouse {
    /// `url` is the address at which readers find the `bucket`.
    #[must_use]
    pub fn new(
        bucket: Arc<dyn Bucket>,
        url: &str,
        catalog: Option<RestCatalog>,
        environment: Environment,
    ) -> Self {
        let (url, hadoop_url) = (url.trim_end_matches('/').to_owned(), bucket.hadoop_url());
        Self { bucket, url, hadoop_url, is_shared: true, catalog, environment }
    }

    /// For a node that is alone, and so has no rival for a commit.
    #[must_use]
    pub fn unshared(self) -> Self {
        Self { is_shared: false, ..self }
    }

    /// All tables, or those with records of one topic.
    ///
    /// # Errors
    /// The store does not respond.
    pub async fn list(&self, source: Option<&str>) -> Result<Vec<Listed>> {
        let prefix = source.map_or(MARKERS.to_owned(), |it| format!("{MARKERS}/of-{it}"));
        let listed = |key: &str| {
            let [_, source, topic, name] = Vec::from_iter(key.split('/'))[..] else { return None };
            let (source, topic) =
                (source.strip_prefix("of-")?.into(), topic.strip_prefix("of-")?.into());
            Some(Listed { name: Name::parse(name)?, topic, source })
        };
        Ok(self.bucket.list(&prefix).await?.iter().filter_map(|it| listed(&it.key)).collect())
    }

    /// The URL of a table, as an item of a list in a setting.
    #[must_use]
    pub fn location(&self, name: &Name) -> String {
        self.url_of(&directory(name)).replace(',', "%2C")
    }

    /// Whether the table exists, and has records of a topic with the name `source`.
    ///
    /// # Errors
    /// The table cannot be loaded.
    pub async fn has(&self, name: &Name, source: &str) -> Result<bool> {
        Ok(self.open(name).await?.is_some_and(|it| it.property(SOURCE) == Some(source)))
    }

    /// Returns whether any table has records of `source`. Lists a table of the `locations` again if the store has lost
    /// its marker, so that erasures find the table.
    ///
    /// # Errors
    /// One of the `locations` has no such table.
    pub async fn find_all(
        &self,
        source: &str,
        source_ids: &[String],
        locations: &[String],
    ) -> Result<bool> {
        let listed = self.list(Some(source)).await?;
        for location in locations {
            let mut parts = location.rsplit('/');
            let name =
                parts.next().zip(parts.next()).map(|(table, space)| format!("{space}.{table}"));
            let name =
                name.and_then(|it| Name::parse(&it)).filter(|it| self.location(it) == *location);
            let Some(name) = name else { return Err(missing(location, source)) };
            let table = self.open(&name).await?.filter(|it| it.is_of(source, source_ids));
            let topic = table.and_then(|it| it.property(TOPIC).map(str::to_owned));
            let topic = topic.ok_or_else(|| missing(location, source))?;
            if !listed.iter().any(|it| it.name == name) {
                self.mark(&Listed { name, topic, source: source.to_owned() }).await?;
            }
        }
        Ok(!listed.is_empty() || !locations.is_empty())
    }

    pub(crate) async fn mark(&self, listed: &Listed) -> Result<()> {
        Ok(self.bucket.put(&listed.key(), Bytes::new()).await?)
    }

    /// Fails if two writers could both commit the same version. The marker of `listed` exists, and is empty.
    pub(crate) async fn check_is_exclusive(&self, listed: &Listed) -> Result<()> {
        if self.catalog.is_some() {
            return Ok(());
        }
        let advice = "Use a store with conditional writes, or set iceberg.catalog.uri";
        // A client takes equal bytes for those of its own earlier attempt.
        match self.bucket.create(&listed.key(), "probe".into()).await {
            Ok(()) if self.is_shared => pause(format!("the store ignores If-None-Match. {advice}")),
            Ok(()) | Err(BucketError::Exists(_)) => Ok(()),
            Err(BucketError::Refused(why) | BucketError::Unconditional(why)) => {
                pause(format!("the store refuses If-None-Match: {why}. {advice}"))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// The folders that tables of `source` with this name have had.
    pub(crate) async fn folders(&self, source: &str, name: &Name) -> Result<Vec<String>> {
        let mut all = vec![directory(name)];
        for object in self.bucket.list(&format!("{FOLDERS}/of-{source}/{name}")).await? {
            all.push(String::from_utf8_lossy(&self.bucket.read(&object.key).await?).into_owned());
        }
        Ok(all)
    }

    pub(crate) async fn open(&self, name: &Name) -> Result<Option<Table<'_>>> {
        Ok(self.load(name).await?.map(|version| self.table(name.clone(), version)))
    }

    pub(crate) fn table(&self, name: Name, version: Version) -> Table<'_> {
        Table { warehouse: self, name, version, deletes: Deletes::default() }
    }

    pub(crate) fn url_of(&self, key: &str) -> String {
        format!("{}/{key}", self.url)
    }

    /// The URL of a key, spelled as that of the table at `location`.
    pub(crate) fn url_like(&self, location: &str, key: &str) -> String {
        let base = self.hadoop_url.as_ref().filter(|it| location.starts_with(*it));
        format!("{}/{key}", base.unwrap_or(&self.url))
    }

    /// Other programs write `s3a://a` for `s3://a`, and `file:/a` or `/a` for `file:///a`.
    pub(crate) fn key_of<'a>(&self, url: &'a str) -> Result<&'a str> {
        fn plain(url: &str) -> &str {
            url.split_once(":/")
                .filter(|it| !it.0.contains('/'))
                .map_or(url, |it| it.1)
                .trim_start_matches('/')
        }
        let mut bases = [&self.url].into_iter().chain(&self.hadoop_url);
        let key = bases.find_map(|base| plain(url).strip_prefix(plain(base))?.strip_prefix('/'));
        key.map_or_else(|| pause(format!("{url} is outside of the store {}", self.url)), Ok)
    }

    pub(crate) async fn read(&self, url: &str) -> Result<Bytes> {
        Ok(self.bucket.read(self.key_of(url)?).await?)
    }

    pub(crate) async fn read_if_there(&self, key: &str) -> Result<Option<Bytes>> {
        match self.bucket.read(key).await {
            Err(BucketError::Missing(_)) => Ok(None),
            read => Ok(Some(read?)),
        }
    }

    pub(crate) fn now_ms(&self) -> i64 {
        self.environment.clock.wall_ms().0
    }

    /// A positive number that no other writer gets.
    pub(crate) fn random_id(&self) -> i64 {
        self.environment.rng.below(i64::MAX.unsigned_abs()) as i64 + 1
    }
}

impl Listed {
    fn key(&self) -> String {
        format!("{MARKERS}/of-{}/of-{}/{}", self.source, self.topic, self.name)
    }
}

/// The part of a data file's name that shows whether its bytes have changed.
fn checksum(content: &[u8]) -> String {
    let mut crc = flate2::Crc::new();
    crc.update(content);
    format!("{CHECKSUM}{:08x}-", crc.sum())
}

/// The error for one of the [`LOCATIONS`] of `topic` that has no table.
#[must_use]
pub fn missing(location: &str, topic: &str) -> Error {
    Error::Paused(format!(
        "the table at {location} is missing. Bring it back, or give it up with `kalda topic alter {topic} --unset {LOCATIONS}`"
    ))
}

impl std::fmt::Debug for Warehouse {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(&self.url)
    }
}

impl Table<'_> {
    pub(crate) fn property(&self, name: &str) -> Option<&str> {
        self.version.metadata.properties.get(name).map(String::as_str)
    }

    /// The value of a property with JSON.
    pub(crate) fn json<T: DeserializeOwned + Default>(&self, name: &str) -> Result<T> {
        self.property(name)
            .map_or_else(|| Ok(T::default()), serde_json::from_str)
            .map_err(damaged(name))
    }

    /// The key below which its files are.
    pub(crate) fn directory(&self) -> Result<&str> {
        self.warehouse.key_of(self.version.metadata.location.trim_end_matches('/'))
    }

    /// A new key that ends with `end`.
    pub(crate) fn new_key(&self, folder: &str, end: &str) -> Result<String> {
        let (uuid, id) = (&self.version.metadata.table_uuid, self.warehouse.random_id());
        Ok(format!("{}/{folder}/{uuid}-{id:016x}-{end}", self.directory()?))
    }

    pub(crate) fn url_of(&self, key: &str) -> String {
        self.warehouse.url_like(&self.version.metadata.location, key)
    }

    /// Writes a Parquet file whose name has its checksum, and ends with `end`.
    pub(crate) async fn put(&self, file: Finished, end: &str) -> Result<DataFile> {
        let start = self.new_key("data", "")?;
        let key = format!("{}{}{end}", start.trim_end_matches('-'), checksum(&file.content));
        let described = DataFile::new(self.url_of(&key), &file);
        self.warehouse.bucket.put(&key, file.content).await?;
        Ok(described)
    }

    pub(crate) fn has_checksum(&self, url: &str) -> bool {
        self.own_end(url).and(url.rsplit('/').next()).is_some_and(|it| it.contains(CHECKSUM))
    }

    /// Reads a Parquet file.
    pub(crate) async fn load(&self, file: &DataFile) -> Result<Stored> {
        let url = &file.file_path;
        if file.file_size_in_bytes > LOADED_BYTES_MAX {
            return pause(format!(
                "{url} is larger than 1 GiB; let the program that wrote it split it"
            ));
        }
        let content = self.warehouse.read(url).await?;
        if self.has_checksum(url) && !url.contains(&checksum(&content)) {
            return pause(format!("{url} is damaged: its bytes have changed. Restore the file"));
        }
        Stored::open(content).map_err(damaged(url))
    }

    /// A catalog may choose the folder, and forgets it when it drops the table. An erasure must still name the files.
    pub(crate) async fn remember_folder(&self, source: &str) -> Result<()> {
        let (folder, uuid) = (self.directory()?, &self.version.metadata.table_uuid);
        if folder != directory(&self.name) {
            let key = format!("{FOLDERS}/of-{source}/{}/{uuid}", self.name);
            self.warehouse.bucket.put(&key, folder.to_owned().into()).await?;
        }
        Ok(())
    }

    /// The `end` of a file that Kalda has written for this table.
    pub(crate) fn own_end<'a>(&self, path: &'a str) -> Option<&'a str> {
        let rest = path.rsplit('/').next()?.strip_prefix(&self.version.metadata.table_uuid)?;
        Some(rest.strip_prefix('-')?.split_once('-')?.1)
    }

    pub(crate) async fn manifests_of(&self, snapshot: &Snapshot) -> Result<Vec<Manifest>> {
        let url = &snapshot.manifest_list;
        let all = manifests::read_list(&self.warehouse.read(url).await?).map_err(damaged(url))?;
        // A list that ends after a block looks whole, and the next commit would drop the other manifests.
        for (content, figure) in [(0, "total-data-files"), (1, "total-delete-files")] {
            let files = all.iter().filter(|it| it.content == content).map(|it| it.live().0);
            let files = files.fold(0, u64::saturating_add);
            let total = snapshot.summary.get(figure).and_then(|it| it.parse::<u64>().ok());
            if let Some(total) = total.filter(|total| files < *total) {
                return Err(damaged(url)(format!("it has {files} of {total} files")));
            }
        }
        Ok(all)
    }

    /// Those of the current snapshot.
    pub(crate) async fn manifests(&self) -> Result<Vec<Manifest>> {
        self.version.metadata.check_current()?;
        match self.version.metadata.current() {
            Some(snapshot) => self.manifests_of(snapshot).await,
            None => Ok(Vec::new()),
        }
    }

    pub(crate) async fn entries(&self, manifest: &Manifest) -> Result<Vec<Entry>> {
        let url = &manifest.manifest_path;
        manifest.entries(&self.warehouse.read(url).await?).map_err(damaged(url))
    }

    /// Another writer deletes the files of old versions. That is a conflict, and no damage.
    pub(crate) async fn explain(&self, error: Error) -> Error {
        match self.warehouse.load(&self.name).await {
            Ok(Some(now)) if matches!(error, Error::Paused(_)) && now.url != self.version.url => {
                Error::Conflict
            }
            _ => error,
        }
    }
}

impl Table<'_> {
    /// Whether it has records of the topic with this name or this id. A topic can come back under another name.
    pub(crate) fn is_of(&self, source: &str, source_ids: &[String]) -> bool {
        self.property(SOURCE) == Some(source)
            || source_ids.iter().any(|id| self.property(crate::state::SOURCE_ID) == Some(id))
    }
}
