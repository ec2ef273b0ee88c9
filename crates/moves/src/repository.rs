//! The objects of all backups of one cluster. `docs/backup.md` describes their layout.
//!
//! A backup exists when its manifest does. The manifest is written last, and only if its number is
//! free. Only an erasure changes packs and manifests.

mod exclusive;
mod restoring;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kalda_bucket::{Bucket, BucketError, Buckets, Location, Object};
use kalda_client::Properties;
use kalda_env::{OsRng, Rng};
use kalda_model::CollectTree as _;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::refuse;
use crate::manifest::{Manifest, Piece};
use crate::retries::{RETRY_TIME, Retries};
use crate::seal::{self, Key};
use crate::{Error, Meter, Result, Summary};

const FORMAT: u32 = 1;
const DESCRIPTOR: &str = "kalda-backup.json";
/// Its content changes during every erasure.
const ERASURE: &str = "erasure";
/// A manifest begins with its summary, padded to this size, so that a listing reads little.
const HEAD_BYTES: usize = 512;

const NEEDS_KEY: &str = "these backups are encrypted: name the file with their key";
const NEEDS_NO_KEY: &str = "these backups are not encrypted: use no key, or another URL";
const NEEDS_OTHER_KEY: &str = "this is not the key of these backups";

/// A place with backups.
#[derive(Clone, Debug)]
pub struct Repository {
    bucket: Arc<dyn Bucket>,
    key: Option<Key>,
    retry_time: Duration,
    /// For the commands that messages name.
    pub(crate) url: String,
    /// False if the store is known not to refuse an overwrite on request.
    is_conditional: bool,
    meter: Arc<Meter>,
    /// For the names of new objects.
    pub(crate) rng: Arc<dyn Rng>,
}

#[derive(Serialize, Deserialize)]
struct Descriptor {
    format: u32,
    cluster_id: String,
    /// Something that only the right key opens, if the backups are encrypted.
    key_check: Option<String>,
}

impl Repository {
    /// Backups in a bucket, encrypted if there is a key.
    #[must_use]
    pub fn new(bucket: Arc<dyn Bucket>, key: Option<Key>) -> Self {
        let (url, meter, rng) = ("URL".to_owned(), Arc::default(), Arc::new(OsRng));
        Self { bucket, key, retry_time: RETRY_TIME, url, is_conditional: true, meter, rng }
    }

    /// Reads a URL, and the options of its store from a properties file.
    ///
    /// # Errors
    /// The file cannot be read, or the URL or an option is not valid.
    pub fn locate(url: &str, options_file: Option<&Path>) -> Result<Location> {
        let read = |path: &Path| {
            let failed =
                |error| Error::Refused(format!("{} cannot be read: {error}", path.display()));
            kalda_bucket::read_small_file(path)
                .map(|bytes| Properties::from_bytes(&bytes))
                .map_err(failed)
        };
        let options = options_file.map(read).transpose()?.unwrap_or_default();
        let options = options.iter().map(|(name, value)| (name.to_owned(), value.to_owned()));
        Location::parse(url, options).or_else(|error| refuse(error.to_string()))
    }

    /// Opens the store. Sends no request.
    ///
    /// # Errors
    /// The key or the credentials cannot be used.
    pub fn open(
        buckets: &dyn Buckets,
        location: &Location,
        key_file: Option<&Path>,
    ) -> Result<Self> {
        let key = key_file.map(Key::of_file).transpose()?;
        Ok(Self { url: location.to_string(), ..Self::new(buckets.open(location)?, key) })
    }

    /// Sets how long a request to the store is repeated. The default is two minutes.
    #[must_use]
    pub fn with_retry_time(self, retry_time: Duration) -> Self {
        Self { retry_time, ..self }
    }

    /// Sets the source of the random names of objects. The default is the system's.
    #[must_use]
    pub fn with_rng(self, rng: Arc<dyn Rng>) -> Self {
        Self { rng, ..self }
    }

    /// The progress of the work on these backups.
    #[must_use]
    pub fn meter(&self) -> &Meter {
        &self.meter
    }

    /// All backups, the oldest first.
    ///
    /// # Errors
    /// The store fails, the key is wrong, or a manifest is damaged.
    pub async fn list(&self) -> Result<Vec<Summary>> {
        self.cluster_id().await?;
        self.summaries(&self.numbers().await?).await
    }

    /// The newest backup, if there is one.
    ///
    /// # Errors
    /// As [`Repository::list`].
    pub async fn newest(&self) -> Result<Option<Summary>> {
        let Some(number) = self.numbers().await?.pop() else { return Ok(None) };
        self.cluster_id().await?;
        Ok(self.summaries(&[number]).await?.pop())
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.key.is_some()
    }

    /// The cluster whose backups are here; empty if no object tells. Checks the format and the key.
    pub(crate) async fn cluster_id(&self) -> Result<String> {
        self.described().await?.map_or_else(|| refuse("there are no backups at this URL"), Ok)
    }

    /// `None` if the place is unused.
    async fn described(&self) -> Result<Option<String>> {
        let Some(bytes) = self.find(DESCRIPTOR).await? else {
            return self.described_by_manifests().await;
        };
        let found: Descriptor = from_json(DESCRIPTOR, &bytes)?;
        if found.format != FORMAT {
            return refuse("these backups are from a later release of Kalda");
        }
        let opens = |check: &str| {
            STANDARD.decode(check).is_ok_and(|check| self.unseal(DESCRIPTOR, &check).is_ok())
        };
        match (&found.key_check, &self.key) {
            (Some(_), None) => refuse(NEEDS_KEY),
            (None, Some(_)) => refuse(NEEDS_NO_KEY),
            (Some(check), Some(_)) if !opens(check) => refuse(NEEDS_OTHER_KEY),
            _ => Ok(Some(found.cluster_id)),
        }
    }

    /// The descriptor is the oldest object, so a lifecycle rule of the store removes it first.
    async fn described_by_manifests(&self) -> Result<Option<String>> {
        let numbers = self.numbers().await?;
        let Some(&newest) = numbers.last() else { return Ok(None) };
        for number in numbers.into_iter().rev() {
            match async {
                self.summaries(&[number]).await?;
                self.manifest(number).await
            }
            .await
            {
                Err(Error::Damaged { .. } | Error::Store(BucketError::Short(_))) => {}
                read => return Ok(Some(read?.cluster_id)),
            }
        }
        let plain = Self { key: None, ..self.clone() };
        match self.key {
            None => refuse(NEEDS_KEY),
            Some(_) if plain.summaries(&[newest]).await.is_ok() => refuse(NEEDS_NO_KEY),
            Some(_) => refuse(NEEDS_OTHER_KEY),
        }
    }

    /// Refuses a wrong key, and a cluster with another id. Returns false if there are backups of an unknown one.
    pub(crate) async fn admit(&self, cluster_id: &str) -> Result<bool> {
        match self.described().await? {
            Some(owner) if owner.is_empty() => Ok(cluster_id.is_empty()),
            Some(owner) if owner != cluster_id => refuse(format!(
                "this URL has the backups of the cluster {owner}: use another one for {cluster_id}"
            )),
            _ => Ok(true),
        }
    }

    /// Makes this the place of a cluster id, unless it has backups of an unknown cluster. The module `owner`
    /// decides which life of the cluster may use it.
    pub(crate) async fn claim(&self, cluster_id: &str) -> Result<()> {
        if self.admit(cluster_id).await? { self.describe(cluster_id).await } else { Ok(()) }
    }

    /// Writes the descriptor if it is missing. The caller has checked the key with [`Self::admit`].
    pub(crate) async fn describe(&self, cluster_id: &str) -> Result<()> {
        if self.find(DESCRIPTOR).await?.is_none() {
            let check = self.key.is_some().then(|| self.seal(DESCRIPTOR, b"kalda")).transpose()?;
            let key_check = check.map(|check| STANDARD.encode(check));
            let own = Descriptor { format: FORMAT, cluster_id: cluster_id.to_owned(), key_check };
            self.create(DESCRIPTOR, to_json(&own).into()).await?;
        }
        self.admit(cluster_id).await.map(drop)
    }

    /// The numbers of all backups, in order.
    pub(crate) async fn numbers(&self) -> Result<Vec<u64>> {
        let objects = self.retries().repeat(|| self.bucket.list("backups")).await?;
        let number = |object: &Object| {
            let number = object.key.strip_prefix("backups/")?.parse().ok()?;
            (object.key == manifest_key(number)).then_some(number)
        };
        Ok(objects.iter().filter_map(number).collect())
    }

    /// The packs, and the progress of interrupted backups, each with the number of its backup.
    pub(crate) async fn packs(&self) -> Result<Vec<(u64, Object)>> {
        let objects = self.retries().repeat(|| self.bucket.list("records")).await?;
        let numbered = |object: Object| {
            let (number, name) = object.key.strip_prefix("records/")?.split_once('/')?;
            let is_own = name == "progress" || u64::from_str_radix(name, 16).is_ok();
            let number = number.parse().ok().filter(|_| is_own && number.len() == 10)?;
            Some((number, object))
        };
        Ok(objects.into_iter().filter_map(numbered).collect())
    }

    /// The size of each pack, by key.
    pub(crate) async fn pack_sizes(&self) -> Result<BTreeMap<String, u64>> {
        Ok(self.packs().await?.into_iter().map(|(_, it)| (it.key, it.size)).collect_tree())
    }

    /// The newest of these backups that has a topic.
    pub(crate) async fn last_with_topics(&self, numbers: &[u64]) -> Result<Option<Summary>> {
        for number in numbers.iter().rev() {
            match self.summaries(&[*number]).await {
                Ok(mut read) if read[0].topics > 0 => return Ok(read.pop()),
                Ok(_) | Err(Error::Damaged { .. } | Error::Store(BucketError::Short(_))) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    pub(crate) async fn summaries(&self, numbers: &[u64]) -> Result<Vec<Summary>> {
        let mut summaries = Vec::new();
        for &number in numbers {
            let key = manifest_key(number);
            let read = || self.bucket.read_range(&key, 0..HEAD_BYTES as u64);
            let head = self.retries().repeat(read).await?;
            let length = usize::from(u16::from_be_bytes([head[0], head[1]]));
            let sealed = head[2..].get(..length).unwrap_or_default();
            let summary = from_json(&key, &self.unseal(&format!("{key} at 0"), sealed)?)?;
            check_number(&key, &summary, number)?;
            summaries.push(summary);
        }
        Ok(summaries)
    }

    pub(crate) async fn manifest(&self, number: u64) -> Result<Manifest> {
        let found = self.find_manifest(number).await?;
        found.map_or_else(|| refuse(format!("there is no backup {number}")), Ok)
    }

    pub(crate) async fn find_manifest(&self, number: u64) -> Result<Option<Manifest>> {
        match self.read_manifest(&manifest_key(number), number).await {
            Err(Error::Store(BucketError::Missing(_))) => Ok(None),
            read => read.map(Some),
        }
    }

    /// What an interrupted backup with this number has saved.
    pub(crate) async fn progress(&self, number: u64) -> Result<Option<Manifest>> {
        match self.read_manifest(&progress_key(number), number).await {
            Err(Error::Store(BucketError::Missing(_)) | Error::Damaged { .. }) => Ok(None),
            read => read.map(Some),
        }
    }

    pub(crate) async fn save_progress(&self, manifest: &Manifest) -> Result<()> {
        let key = progress_key(manifest.summary.number);
        self.put(&key, self.encode(&key, manifest)?).await
    }

    /// Makes a backup exist.
    pub(crate) async fn commit(&self, manifest: &Manifest) -> Result<()> {
        let number = manifest.summary.number;
        let key = manifest_key(number);
        let content = self.encode(&key, manifest)?;
        let write = async {
            // The number may be free again because later backups have removed its manifest and packs.
            let is_overtaken = self.numbers().await?.last().is_some_and(|newest| *newest >= number);
            if is_overtaken || !self.create(&key, content).await? {
                return refuse(format!(
                    "another process has written backup {number} in the meantime"
                ));
            }
            Ok(())
        };
        self.alone(number, write).await
    }

    pub(crate) async fn replace_manifest(&self, manifest: &Manifest) -> Result<()> {
        let key = manifest_key(manifest.summary.number);
        self.put(&key, self.encode(&key, manifest)?).await
    }

    /// Tells running backups that the pieces of earlier ones may move.
    pub(crate) async fn note_erasure(&self) -> Result<()> {
        self.put(ERASURE, self.rng.below(u64::MAX).to_string().into()).await
    }

    /// Something that differs after each step of an erasure.
    pub(crate) async fn last_erasure(&self) -> Result<Bytes> {
        Ok(self.find(ERASURE).await?.unwrap_or_default())
    }

    pub(crate) async fn delete_progress(&self, number: u64) -> Result<()> {
        self.delete(&progress_key(number)).await
    }

    pub(crate) async fn put(&self, key: &str, content: Bytes) -> Result<()> {
        self.retries().repeat(|| self.bucket.put(key, content.clone())).await
    }

    /// The batches of a piece.
    pub(crate) async fn piece(&self, piece: &Piece) -> Result<Bytes> {
        let (key, range) = (piece.pack.key(), piece.at..piece.at.saturating_add(piece.len));
        let sealed = self.retries().repeat(|| self.bucket.read_range(&key, range.clone())).await?;
        Ok(self.unseal(&piece.place(), &sealed)?.into())
    }

    pub(crate) async fn read(&self, key: &str) -> Result<Bytes> {
        self.retries().repeat(|| self.bucket.read(key)).await
    }

    pub(crate) async fn delete_manifest(&self, number: u64) -> Result<()> {
        self.delete(&manifest_key(number)).await
    }

    pub(crate) async fn delete(&self, key: &str) -> Result<()> {
        self.retries().repeat(|| self.bucket.delete(key)).await
    }

    pub(crate) fn seal(&self, place: &str, plain: &[u8]) -> Result<Vec<u8>> {
        seal::seal(self.key.as_ref(), place, plain)
    }

    pub(crate) fn unseal(&self, place: &str, sealed: &[u8]) -> Result<Vec<u8>> {
        seal::open(self.key.as_ref(), place, sealed)
    }

    /// `None` if there is no such object.
    pub(crate) async fn find(&self, key: &str) -> Result<Option<Bytes>> {
        match self.read(key).await {
            Err(Error::Store(BucketError::Missing(_))) => Ok(None),
            read => read.map(Some),
        }
    }

    async fn read_manifest(&self, key: &str, number: u64) -> Result<Manifest> {
        let content = self.read(key).await?;
        let json = self.unseal(key, content.get(HEAD_BYTES..).unwrap_or_default())?;
        let manifest: Manifest = from_json(key, &json)?;
        check_number(key, &manifest.summary, number)?;
        if !manifest.pieces().all(Piece::is_possible) {
            return Err(Error::damaged(key, "a piece has an impossible offset or size"));
        }
        Ok(manifest)
    }

    fn encode(&self, key: &str, manifest: &Manifest) -> Result<Bytes> {
        let summary = self.seal(&format!("{key} at 0"), &to_json(&manifest.summary))?;
        let mut content = [&(summary.len() as u16).to_be_bytes()[..], &summary].concat();
        assert!(content.len() <= HEAD_BYTES, "a summary has only a few numbers");
        content.resize(HEAD_BYTES, 0);
        content.extend(self.seal(key, &to_json(manifest))?);
        Ok(content.into())
    }

    fn retries(&self) -> Retries {
        Retries::new(self.retry_time)
    }
}

/// An erasure writes a manifest back under the number in its summary.
fn check_number(key: &str, summary: &Summary, number: u64) -> Result<()> {
    if summary.number == number {
        return Ok(());
    }
    Err(Error::damaged(key, format!("it describes backup {}", summary.number)))
}

fn manifest_key(number: u64) -> String {
    format!("backups/{number:010}")
}

fn progress_key(number: u64) -> String {
    format!("records/{number:010}/progress")
}

pub(crate) fn to_json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("all maps have strings as keys")
}

pub(crate) fn from_json<T: DeserializeOwned>(key: &str, json: &[u8]) -> Result<T> {
    serde_json::from_slice(json).map_err(|error| Error::damaged(key, error))
}
