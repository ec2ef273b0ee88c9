//! The database: the views of each post, and the offsets up to which they are counted.

use std::ops::Deref;
use std::time::Duration;

use kalda_client::{OffsetStore, StoreResult, TopicPartition};
use rusqlite::{Connection, OptionalExtension, Result, params};

const TABLES: &str = "
    CREATE TABLE IF NOT EXISTS views (post TEXT PRIMARY KEY, count INTEGER NOT NULL);
    CREATE TABLE IF NOT EXISTS offsets (
        group_id TEXT, topic TEXT, partition INTEGER, next INTEGER NOT NULL,
        PRIMARY KEY (group_id, topic, partition)
    );
";

/// Opens the database, and creates it if needed. Several processes can use it.
pub(crate) fn open() -> Result<Connection> {
    let path = std::env::var("PAGE_VIEWS_DB").unwrap_or_else(|_| "page_views.db".to_owned());
    let database = Connection::open(path)?;
    database.busy_timeout(Duration::from_secs(30))?;
    database.execute_batch(TABLES)?;
    Ok(database)
}

pub(crate) fn add_view(database: &Connection, post: &str) -> Result<()> {
    let sql = "INSERT INTO views VALUES (?1, 1) ON CONFLICT DO UPDATE SET count = count + 1";
    database.execute(sql, [post]).map(drop)
}

/// All posts with their views, the most viewed first.
pub(crate) fn views(database: &Connection) -> Result<Vec<(String, i64)>> {
    let mut query = database.prepare("SELECT post, count FROM views ORDER BY count DESC, post")?;
    let rows = query.query_map([], |row| Ok((row.get(0)?, row.get(1)?)))?;
    rows.collect()
}

/// The table `offsets`, through a connection or within a transaction.
pub(crate) struct Offsets<C>(pub(crate) C);

impl<C: Deref<Target = Connection>> OffsetStore for Offsets<C> {
    fn load(&mut self, group: &str, at: &TopicPartition) -> StoreResult<Option<i64>> {
        let sql = "SELECT next FROM offsets WHERE group_id = ?1 AND topic = ?2 AND partition = ?3";
        let key = params![group, &*at.topic, at.partition];
        Ok(self.0.query_row(sql, key, |row| row.get(0)).optional()?)
    }

    fn advance(
        &mut self,
        group: &str,
        at: &TopicPartition,
        from: Option<i64>,
        to: i64,
    ) -> StoreResult<bool> {
        let changed = match from {
            None => self.0.execute(
                "INSERT OR IGNORE INTO offsets VALUES (?1, ?2, ?3, ?4)",
                params![group, &*at.topic, at.partition, to],
            )?,
            Some(from) => self.0.execute(
                "UPDATE offsets SET next = ?4
                 WHERE group_id = ?1 AND topic = ?2 AND partition = ?3 AND next = ?5",
                params![group, &*at.topic, at.partition, to, from],
            )?,
        };
        Ok(changed == 1)
    }
}
