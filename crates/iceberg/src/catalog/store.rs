//! Versions as numbered objects. Only one writer can create the object with the next number.
//!
//! The names are those of <https://iceberg.apache.org/spec/#file-system-tables>, so that readers also find a table
//! without a catalog.

use kalda_bucket::BucketError;
use kalda_extensions::tables::Name;

use super::{Version, directory};
use crate::metadata::{Metadata, Properties, Update};
use crate::schema::Schema;
use crate::{Error, Result, Warehouse, damaged, pause};

/// A reader that has just read the hint finds its version among these.
const VERSIONS_KEPT: u64 = 10;

pub(super) async fn load(warehouse: &Warehouse, name: &Name) -> Result<Option<Version>> {
    let hint = warehouse.read_if_there(&hint_key(name)).await?;
    let hint = hint.and_then(|it| str::from_utf8(&it).ok()?.trim().parse::<u64>().ok());
    let newest = numbers(warehouse, name).await?.into_iter().max();
    if let Some(hint) = hint.filter(|it| Some(*it) > newest) {
        return pause(format!("the store has lost {}", key(name, hint)));
    }
    let Some(key) = newest.map(|it| key(name, it)) else { return Ok(None) };
    let file = warehouse.read_if_there(&key).await?.ok_or(Error::Conflict)?;
    let metadata: Metadata = serde_json::from_slice(&file).map_err(damaged(&key))?;
    Ok(Some(Version { url: warehouse.url_like(&metadata.location, &key), metadata }))
}

/// A writer can fail between a commit and its hint. Readers without a catalog would not see that commit.
pub(super) async fn mend_hint(warehouse: &Warehouse, name: &Name, version: &Version) -> Result<()> {
    let number = number_of(&version.url).unwrap_or_default().to_string();
    if warehouse.read_if_there(&hint_key(name)).await?.is_none_or(|it| it != number) {
        warehouse.bucket.put(&hint_key(name), number.into()).await?;
    }
    Ok(())
}

pub(super) async fn create(
    warehouse: &Warehouse,
    name: &Name,
    location: String,
    schema: &Schema,
    properties: Properties,
) -> Result<Version> {
    let hex = format!(
        "{:032x}",
        u128::from_be_bytes(kalda_env::random_uuid_bytes(&*warehouse.environment.rng))
    );
    let uuid = [0..8, 8..12, 12..16, 16..20, 20..32].map(|part| &hex[part]).join("-");
    let mut metadata = Metadata::new(uuid, location, schema, properties);
    metadata.last_updated_ms = warehouse.now_ms();
    put(warehouse, name, 1, metadata).await
}

pub(super) async fn commit(
    warehouse: &Warehouse,
    name: &Name,
    base: &Version,
    update: &Update,
) -> Result<Version> {
    let number = number_of(&base.url).expect("it was loaded by its number");
    put(warehouse, name, number + 1, base.metadata.with(update, warehouse.now_ms())).await
}

async fn put(
    warehouse: &Warehouse,
    name: &Name,
    number: u64,
    metadata: Metadata,
) -> Result<Version> {
    let (own, file) =
        (key(name, number), serde_json::to_vec(&metadata).expect("its keys are texts"));
    match warehouse.bucket.create(&own, file.into()).await {
        Err(BucketError::Exists(_)) => return Err(Error::Conflict),
        created => created?,
    }
    // A slow writer can create a version whose number was deleted. Readers load only the highest number.
    let all = numbers(warehouse, name).await?;
    if all.iter().max() != Some(&number) {
        return Err(Error::Conflict);
    }
    warehouse.bucket.put(&hint_key(name), number.to_string().into()).await?;
    for old in all.into_iter().filter(|it| number - it >= VERSIONS_KEPT) {
        warehouse.bucket.delete(&key(name, old)).await?;
    }
    Ok(Version { url: warehouse.url_like(&metadata.location, &own), metadata })
}

async fn numbers(warehouse: &Warehouse, name: &Name) -> Result<Vec<u64>> {
    let all = warehouse.bucket.list(&format!("{}/metadata", directory(name))).await?;
    Ok(all.iter().filter_map(|it| number_of(&it.key)).collect())
}

fn number_of(path: &str) -> Option<u64> {
    let number = path.rsplit('/').next()?.strip_prefix('v')?.strip_suffix(".metadata.json")?;
    number.parse().ok().filter(|it| *it < u64::MAX)
}

fn key(name: &Name, number: u64) -> String {
    format!("{}/metadata/v{number}.metadata.json", directory(name))
}

fn hint_key(name: &Name) -> String {
    format!("{}/metadata/version-hint.text", directory(name))
}
