//! The keys of the records that a table has not read yet, also behind open transactions.
//!
//! A key moves to another partition when its topic grows. If a table forgot a tombstone while an older value waits in the
//! former partition, the key would return.

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use kalda_client::Client;
use kalda_model::CollectTree as _;
use kalda_schemas::Defaults;
use tokio::time::timeout;

use crate::Result;
use crate::convert::Converter;
use crate::files::Row;
use crate::latest::names;
use crate::reading::{self, Logs, Reading};
use crate::state::Positions;

/// The limits of one search.
const OFFSETS_MAX: i64 = 500_000;
const TIME_MAX: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Unread {
    /// The partitions that were not searched, and so may have any key.
    unknown: BTreeSet<i32>,
    /// The hash of each key and of its JSON, with the partition.
    keys: BTreeSet<(u64, i32)>,
}

impl Unread {
    /// `client` reads uncommitted records. `logs` are those from before the turn, which has reached the `positions`.
    pub(crate) async fn find(
        client: &Client,
        logs: &Logs,
        positions: &Positions,
        converter: &mut Converter<'_>,
    ) -> Result<Self> {
        let Some(second) = logs.keys().nth(1) else { return Ok(Self::default()) };
        let backlogs = reading::lags(logs, positions);
        let mut tails = reading::logs(client, &second.topic, logs.len() as i32, positions).await?;
        let lags = reading::lags(&tails, positions);
        let mut unread = Self { unknown: lags.keys().copied().collect_tree(), ..Self::default() };
        tails.retain(|at, tail| {
            tail.start = tail.end - lags.get(&at.partition).unwrap_or(&0);
            !tail.is_empty() && !backlogs.contains_key(&at.partition)
        });
        if tails.values().map(|it| it.end - it.start).sum::<i64>() <= OFFSETS_MAX {
            let search = unread.search(Reading::new(client, tails)?, converter);
            // The next turn meets the same fault, and reports it.
            if timeout(TIME_MAX, search).await == Ok(Ok(())) {
                unread.unknown = backlogs.into_keys().collect_tree();
            }
        }
        Ok(unread)
    }

    /// Whether the keys of all other partitions are known. Otherwise [`Self::may_have`] each row of this one.
    pub(crate) fn knows_all_but(&self, partition: i32) -> bool {
        self.unknown.iter().all(|unknown| *unknown == partition)
    }

    /// Whether another partition than that of the row may have its key.
    pub(crate) fn may_have(&self, row: Row<'_>, defaults: &Defaults) -> bool {
        let known = hashes(row.key, row.key_json, defaults)
            .flat_map(|hash| self.keys.range((hash, 0)..=(hash, i32::MAX)).map(|it| &it.1));
        self.unknown.iter().chain(known).any(|it| Some(*it) != row.place.map(|place| place.0))
    }

    async fn search(&mut self, mut reading: Reading, converter: &mut Converter<'_>) -> Result<()> {
        while let Some(records) = reading.next().await? {
            for record in &records {
                let json = converter.key_json(record).await?;
                let (key, json) = (record.key.as_deref(), json.as_deref().map(str::as_bytes));
                let all = hashes(key, json, &converter.keys.defaults);
                self.keys.extend(all.map(|hash| (hash, record.partition.partition)));
            }
            reading.on_read(&mut Positions::new())?;
        }
        Ok(())
    }
}

/// One for each of the [`names`] of a key.
fn hashes<'a>(
    key: Option<&'a [u8]>,
    json: Option<&'a [u8]>,
    defaults: &Defaults,
) -> impl Iterator<Item = u64> + use<'a> {
    let all = names(key, json, defaults).into_iter().flatten();
    all.map(|name| BuildHasherDefault::<DefaultHasher>::new().hash_one(name))
}
