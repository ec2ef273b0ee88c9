//! The command that a pause names.

use kalda_client::ConsumedRecord;
use kalda_extensions::tables::{Envelope, Errors, Rows};

use crate::{Result, Wish, pause};

impl Wish {
    /// The advice to change one of the settings `iceberg.*`.
    pub(crate) fn setting(&self, setting: &str, purpose: &str) -> String {
        format!("Run `kalda topic alter {} -c iceberg.{setting}` {purpose}", self.topic)
    }

    /// The advice for a table that lacks records. It can go on for this `purpose`, but a database can send them again.
    pub(crate) fn remedy(&self, purpose: &str) -> String {
        if self.is_of_database() {
            self.rebuild()
        } else {
            self.setting("errors=continue", purpose)
        }
    }

    /// The pause of a table that cannot continue with its rows.
    pub(crate) fn on_divergence<T>(&self, why: &str) -> Result<T> {
        if self.is_of_database() {
            pause(format!("{why}. {}", self.rebuild()))
        } else {
            self.begin_anew(why)
        }
    }

    /// The pause of a table that can never continue.
    pub(crate) fn begin_anew<T>(&self, why: &str) -> Result<T> {
        let setting = format!("table={}_2", self.settings.name);
        pause(format!("{why}. {}", self.setting(&setting, "to begin another table")))
    }

    /// The record has a row, but this or other rows may differ from the database.
    pub(crate) fn on_doubt(&self, record: &ConsumedRecord, why: &str) -> Result<()> {
        let advice = match (self.settings.errors, self.settings.rows) {
            (Errors::Continue, _) => return Ok(()),
            (_, Rows::Latest) => self.rebuild(),
            (_, Rows::All) => self.remedy("to take the events as they are"),
        };
        pause(format!("{}: {why}. {advice}", place(record)))
    }

    fn is_of_database(&self) -> bool {
        (self.settings.rows, self.settings.envelope) == (Rows::Latest, Envelope::Debezium)
    }

    fn rebuild(&self) -> String {
        format!(
            "Run `kalda table rebuild {}`, and then let the connector take a new snapshot",
            self.topic
        )
    }
}

pub(crate) fn place(record: &ConsumedRecord) -> String {
    format!("offset {} of partition {}", record.offset.0, record.partition.partition)
}
