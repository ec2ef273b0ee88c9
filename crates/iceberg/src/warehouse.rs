//! The object store with the tables of a cluster.
//!
//! | Key | Content |
//! |---|---|
//! | `NAMESPACE/TABLE/data/`, `…/manifests/` | files whose names begin with the UUID of the table |
//! | `NAMESPACE/TABLE/metadata/` | the versions of the table |
//! | `topic-tables/of-SOURCE/of-TOPIC/NAMESPACE.TABLE` | nothing. It is written before the table, for listings and erasures |

use std::sync::Arc;

use bytes::Bytes;
use kalda_bucket::{Bucket, BucketError};
use kalda_client::Environment;
use kalda_extensions::tables::{LOCATIONS, Name};

use crate::catalog::{RestCatalog, Version, directory};
use crate::manifests::{self, Entry, Manifest};
use crate::metadata::Snapshot;
use crate::state::{SOURCE, TOPIC};
use crate::{Error, Result, damaged, pause};

/// No namespace has this name.
const MARKERS: &str = "topic-tables";

/// An object store with tables, and their catalog.
pub struct Warehouse {
    pub(crate) bucket: Arc<dyn Bucket>,
    url: String,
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
        Self { bucket, url: url.trim_end_matches('/').to_owned(), catalog, environment }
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
    pub async fn find_all(&self, source: &str, locations: &[String]) -> Result<bool> {
        let listed = self.list(Some(source)).await?;
        for location in locations {
            let mut parts = location.rsplit('/');
            let name =
                parts.next().zip(parts.next()).map(|(table, space)| format!("{space}.{table}"));
            let name =
                name.and_then(|it| Name::parse(&it)).filter(|it| self.location(it) == *location);
            let Some(name) = name else { return Err(missing(location, source)) };
            let table = self.open(&name).await?.filter(|it| it.property(SOURCE) == Some(source));
            let topic = table.and_then(|it| it.property(TOPIC).map(str::to_owned));
            let topic = topic.ok_or_else(|| missing(location, source))?;
            if !listed.iter().any(|it| it.name == name) {
                self.mark(&Listed { name, topic, source: source.to_owned() }).await?;
            }
        }
        Ok(!listed.is_empty() || !locations.is_empty())
    }

    pub(crate) async fn mark(&self, Listed { name, topic, source }: &Listed) -> Result<()> {
        Ok(self
            .bucket
            .put(&format!("{MARKERS}/of-{source}/of-{topic}/{name}"), Bytes::new())
            .await?)
    }

    pub(crate) async fn open(&self, name: &Name) -> Result<Option<Table<'_>>> {
        Ok(self.load(name).await?.map(|version| Table {
            warehouse: self,
            name: name.clone(),
            version,
        }))
    }

    pub(crate) fn url_of(&self, key: &str) -> String {
        format!("{}/{key}", self.url)
    }

    /// Other programs write `s3a://a` for `s3://a`, and `file:/a` or `/a` for `file:///a`.
    pub(crate) fn key_of<'a>(&self, url: &'a str) -> Result<&'a str> {
        fn plain(url: &str) -> &str {
            url.split_once(":/")
                .filter(|it| !it.0.contains('/'))
                .map_or(url, |it| it.1)
                .trim_start_matches('/')
        }
        let key = plain(url).strip_prefix(plain(&self.url)).and_then(|it| it.strip_prefix('/'));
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

    /// The key below which its files are.
    pub(crate) fn directory(&self) -> Result<&str> {
        self.warehouse.key_of(self.version.metadata.location.trim_end_matches('/'))
    }

    /// A new key that ends with `end`.
    pub(crate) fn new_key(&self, folder: &str, end: &str) -> Result<String> {
        let (uuid, id) = (&self.version.metadata.table_uuid, self.warehouse.random_id());
        Ok(format!("{}/{folder}/{uuid}-{id:016x}-{end}", self.directory()?))
    }

    /// The `end` of a file that Kalda has written for this table.
    pub(crate) fn own_end<'a>(&self, path: &'a str) -> Option<&'a str> {
        let rest = path.rsplit('/').next()?.strip_prefix(&self.version.metadata.table_uuid)?;
        Some(rest.strip_prefix('-')?.split_once('-')?.1)
    }

    pub(crate) async fn manifests_of(&self, snapshot: &Snapshot) -> Result<Vec<Manifest>> {
        let url = &snapshot.manifest_list;
        let all = manifests::read_list(&self.warehouse.read(url).await?).map_err(damaged(url))?;
        let files = all
            .iter()
            .filter(|it| it.content == 0)
            .map(|it| it.live().0)
            .fold(0, u64::saturating_add);
        // A list that ends after a block looks whole, and the next commit would drop the other manifests.
        match snapshot.summary.get("total-data-files").and_then(|it| it.parse::<u64>().ok()) {
            Some(total) if files < total => {
                Err(damaged(url)(format!("it has {files} of {total} files")))
            }
            _ => Ok(all),
        }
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
