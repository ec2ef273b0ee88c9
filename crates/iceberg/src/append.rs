//! The writer. One turn brings one table up to the records that were committed when the turn began.

use std::collections::BTreeMap;
use std::time::Duration;

use kalda_client::admin::TopicRef;
use kalda_client::{Client, ClientBuilder};
use kalda_extensions::tables::Settings;
use kalda_inspect::schemas::Schemas;
use tokio::time::Instant;

use crate::catalog::directory;
use crate::commit::Change;
use crate::convert::{Converter, own_fields};
use crate::manifests::DataFile;
use crate::metadata::Update;
use crate::reading::{self, Logs, Reading};
use crate::schema::Schema;
use crate::state::{self, Offsets, Position, Positions};
use crate::upkeep::SNAPSHOTS_MAX;
use crate::warehouse::{Table, missing};
use crate::{Error, Listed, Result, Warehouse, compaction};

/// A turn commits after this time, so that a long backlog does not stop the other tables.
const TURN_MAX: Duration = Duration::from_secs(10);
/// The longest time between two looks for snapshots and files to remove.
const EXPIRY_MS_MAX: i64 = 3_600_000;

/// The settings of the writer's client.
const CLIENT: [(&str, &str); 7] = [
    ("isolation.level", "read_committed"),
    ("auto.offset.reset", "none"),
    ("allow.auto.create.topics", "false"),
    ("default.api.timeout.ms", "15000"),
    ("fetch.max.bytes", "4194304"),
    ("fetch.max.wait.ms", "20"),
    ("max.poll.records", "1000"),
];

/// A topic that is to be written to a table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Wish {
    /// The topic or view.
    pub topic: String,
    /// Its id.
    pub topic_id: String,
    /// The topic that has the records.
    pub source: String,
    /// Its id.
    pub source_id: String,
    /// The settings `iceberg.*` of the topic.
    pub settings: Settings,
    /// The value of `iceberg.locations` of the source.
    pub locations: Vec<String>,
}

/// The outcome of a turn.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Progress {
    /// The number of new rows.
    pub rows: u64,
    /// The offsets that the turn has left for the next one.
    pub lag: i64,
}

/// Writes any number of tables, one at a time. So its memory does not depend on their number.
#[derive(Debug)]
pub struct Writer {
    client: Client,
    registry: Schemas,
    /// When old snapshots were last removed, by topic id, for the tables whose last turn has succeeded.
    expired_ms: BTreeMap<String, i64>,
    /// By topic id.
    reached: BTreeMap<String, Reached>,
}

/// Where the last turn has left a table.
#[derive(Debug, Default)]
struct Reached {
    next: Offsets,
    /// The partitions that had records beyond their last stable offset.
    unstable: BTreeMap<i32, OpenTransaction>,
}

/// What a table waits behind.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OpenTransaction {
    /// The index of the partition.
    pub partition: i32,
    /// Its first offset there.
    pub offset: i64,
    /// The time of the first turn that has stopped there.
    pub first_ms: i64,
    /// The time of the last one.
    pub last_ms: i64,
}

/// What a turn has read.
#[derive(Default)]
struct Rows {
    count: u64,
    files: Vec<DataFile>,
    positions: Positions,
}

impl Writer {
    /// # Errors
    /// The settings of the client are invalid.
    pub fn new(client: ClientBuilder) -> Result<Self> {
        let client =
            CLIENT.iter().fold(client, |client, (name, value)| client.set(name, value)).build()?;
        Ok(Self {
            registry: Schemas::of_cluster(client.clone()),
            client,
            expired_ms: BTreeMap::new(),
            reached: BTreeMap::new(),
        })
    }

    /// Creates the table if that is needed, adds the new records, and does the upkeep that is due.
    ///
    /// # Errors
    /// The table may lack records. It has each record before its positions once, whatever has failed.
    pub async fn turn(&mut self, warehouse: &Warehouse, wish: &Wish) -> Result<Progress> {
        let expired_ms = self.expired_ms.remove(&wish.topic_id);
        let logs = reading::logs(&self.client, &wish.topic, self.partitions(wish).await?).await?;
        let unstable = reading::unstable_ends(&self.client, &logs).await?;
        let mut table = open(warehouse, wish, &logs).await?;
        let worked = async {
            let positions = state::positions(&table, wish)?;
            warehouse.mend(&table.name, &table.version).await?;
            if expired_ms.is_none() {
                reading::check_is_same(&self.client, &logs, &positions).await?;
            }
            let (progress, stop) = self.append(&mut table, wish, &logs, positions).await?;
            if progress.rows > 0 || expired_ms.is_none() {
                table.merge().await?;
            }
            let (now_ms, retention_ms) = (warehouse.now_ms(), wish.settings.retention_ms);
            let has_room =
                table.version.metadata.snapshots.len() <= SNAPSHOTS_MAX + SNAPSHOTS_MAX / 10;
            let recent =
                expired_ms.filter(|it| has_room && now_ms - it < retention_ms.min(EXPIRY_MS_MAX));
            if recent.is_none() {
                table.expire(now_ms.saturating_sub(retention_ms)).await?;
            }
            stop.map_or(Ok((progress, recent.unwrap_or(now_ms))), Err)
        };
        match worked.await {
            Ok((progress, expired_ms)) => {
                self.expired_ms.insert(wish.topic_id.clone(), expired_ms);
                let reached = self.reached.entry(wish.topic_id.clone()).or_default();
                reached.on_turn(&state::positions(&table, wish)?, unstable, warehouse.now_ms());
                Ok(progress)
            }
            Err(Error::Diverged(why)) => {
                let properties = [(state::DIVERGED.to_owned(), why.clone())].into();
                // The offsets may have been those of a later topic of this name.
                self.partitions(wish).await?;
                table.commit(Change::default(), Update { properties, ..Update::default() }).await?;
                state::begin_anew(why)
            }
            Err(error) => Err(table.explain(error).await),
        }
    }

    /// Forgets a topic that has no table here anymore.
    pub fn forget(&mut self, wish: &Wish) {
        self.expired_ms.remove(&wish.topic_id);
        self.reached.remove(&wish.topic_id);
    }

    /// The first offset of each partition that the table lacked after its last good turn.
    #[must_use]
    pub fn next_offsets(&self, wish: &Wish) -> Option<&BTreeMap<i32, i64>> {
        Some(&self.reached.get(&wish.topic_id)?.next)
    }

    /// The oldest transaction that has stopped more than one turn.
    #[must_use]
    pub fn open_transaction(&self, wish: &Wish) -> Option<OpenTransaction> {
        let all = self.reached.get(&wish.topic_id)?.unstable.values().copied();
        all.filter(|open| open.first_ms < open.last_ms).min_by_key(|open| open.first_ms)
    }

    /// Fails if the name belongs to another topic now.
    async fn partitions(&self, wish: &Wish) -> Result<i32> {
        let found = self
            .client
            .admin()
            .describe_topic(&TopicRef::Name(wish.topic.clone()), i32::MAX)
            .await?;
        match found.id.to_string() == wish.topic_id {
            true => Ok(found.partitions.len() as i32),
            false => Err(Error::Unavailable("the topic has been replaced".to_owned())),
        }
    }

    /// Also returns what has stopped the reading. The rows before that are committed.
    async fn append(
        &self,
        table: &mut Table<'_>,
        wish: &Wish,
        logs: &Logs,
        before: Positions,
    ) -> Result<(Progress, Option<Error>)> {
        let schema = table.version.metadata.schema()?;
        let mut converter = Converter::new(wish, &self.registry, &schema)?;
        let mut rows = Rows { positions: before.clone(), ..Rows::default() };
        let reading = Reading::after(&self.client, wish, logs, &mut rows.positions)?;
        let mut owed = state::owed(table, logs, &before);
        compaction::check(&self.client, wish, &owed).await?;
        let stop = rows.read(reading, &mut converter, table).await?;
        // Compaction may also pass during the reading. The first check only keeps a paused table from writing files.
        owed.retain(|index, _| rows.positions.get(index) != before.get(index));
        compaction::check(&self.client, wish, &owed).await?;
        converter.finish_file()?;
        rows.store(&mut converter, table).await?;
        if rows.files.iter().map(|it| it.record_count).sum::<u64>() != rows.count {
            return Err(stop.unwrap_or(Error::Paused("a data file lacks rows".to_owned())));
        }
        let progress = Progress { rows: rows.count, lag: reading::lag(logs, &rows.positions) };
        if rows.positions != before || converter.schema != schema {
            self.partitions(wish).await?;
            let (schema, properties) =
                (Some(converter.schema).filter(|it| *it != schema), state::with(&rows.positions));
            let change = Change { added: rows.files, ..Change::default() };
            table.commit(change, Update { schema, properties, ..Update::default() }).await?;
        }
        Ok((progress, stop))
    }
}

impl Reached {
    fn on_turn(&mut self, positions: &Positions, unstable: Offsets, now_ms: i64) {
        self.next = positions.iter().map(|(index, at)| (*index, at.next.unwrap_or(0))).collect();
        let open = |(partition, offset): (i32, i64)| {
            let known = self.unstable.get(&partition).filter(|known| known.offset == offset);
            let first_ms = known.map_or(now_ms, |known| known.first_ms);
            (partition, OpenTransaction { partition, offset, first_ms, last_ms: now_ms })
        };
        self.unstable = unstable.into_iter().map(open).collect();
    }
}

impl Rows {
    /// Returns what has stopped it before the end. After an error, the files may lack rows.
    async fn read(
        &mut self,
        mut reading: Reading,
        converter: &mut Converter<'_>,
        table: &Table<'_>,
    ) -> Result<Option<Error>> {
        let begun = Instant::now();
        while begun.elapsed() < TURN_MAX {
            let records = match reading.next().await {
                Ok(Some(records)) => records,
                ended => return Ok(ended.err()),
            };
            for record in &records {
                if let Err(stop) = converter.add(record).await {
                    return Ok(Some(stop));
                }
                self.count += 1;
                let (next, epoch) =
                    (Some(record.offset.0 + 1), Some(record.leader_epoch.0).filter(|it| *it >= 0));
                let position =
                    Position { next, epoch, last: Some((record.offset.0, record.timestamp)) };
                self.positions.insert(record.partition.partition, position);
                if converter.is_full() {
                    converter.finish_file()?;
                }
                if !converter.finished.is_empty() {
                    self.store(converter, table).await?;
                }
            }
            reading.on_read(&mut self.positions)?;
        }
        Ok(None)
    }

    async fn store(&mut self, converter: &mut Converter<'_>, table: &Table<'_>) -> Result<()> {
        for file in std::mem::take(&mut converter.finished) {
            self.files.push(table.store(file).await?);
        }
        Ok(())
    }
}

async fn open<'a>(warehouse: &'a Warehouse, wish: &Wish, logs: &Logs) -> Result<Table<'a>> {
    let name = wish.settings.name.clone();
    if let Some(table) = warehouse.open(&name).await? {
        return Ok(table);
    }
    let end = format!("/{}", directory(&name));
    if let Some(location) = wish.locations.iter().find(|it| it.ends_with(&end)) {
        return Err(missing(location, &wish.source));
    }
    tracing::info!(
        "there is no table {name}; it begins with the records that {} has now",
        wish.topic
    );
    warehouse
        .mark(&Listed {
            name: name.clone(),
            topic: wish.topic.clone(),
            source: wish.source.clone(),
        })
        .await?;
    let schema = Schema::default().with(&own_fields()).map_err(Error::Paused)?;
    let properties =
        state::of_new(wish, &logs.iter().map(|(at, log)| (at.partition, log.end)).collect());
    Ok(Table { version: warehouse.create(&name, &schema, properties).await?, warehouse, name })
}
