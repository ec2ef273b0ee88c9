//! Notices that another program has rolled a table back. That takes rows away, but leaves the positions.

use kalda_extensions::tables::Errors;

use crate::commit::Change;
use crate::metadata::{Properties, Update};
use crate::warehouse::Table;
use crate::{Result, Wish, pause};

/// The sequence number of the last snapshot that has added records.
pub(crate) const LAST_APPEND: &str = "kalda.last-append";

impl Table<'_> {
    /// The property for a commit that adds records.
    pub(crate) fn as_last_append(&self) -> Properties {
        last_append(self.version.metadata.last_sequence_number.saturating_add(1))
    }

    /// The property for an erasure, which expires the snapshots that show a rollback.
    pub(crate) fn lasting_rollback(&self) -> Properties {
        // During a rebuild, the property is about its branch.
        let metadata = &self.version.metadata;
        let is_written = metadata.is_staged || !metadata.has_stage();
        if is_written && self.is_rolled_back() { last_append(i64::MAX) } else { Properties::new() }
    }

    pub(crate) async fn check_rollback(&mut self, wish: &Wish) -> Result<()> {
        if !self.is_rolled_back() {
            return Ok(());
        }
        let lack = "it was rolled back, and lacks the rows of the later snapshots";
        if wish.settings.errors != Errors::Continue {
            return pause(format!(
                "{lack}. That can be undone. {}",
                wish.remedy("to go on without them")
            ));
        }
        tracing::warn!("the table {}: {lack}", self.name);
        let update = Update { properties: self.as_last_append(), ..Update::default() };
        self.commit(Change::default(), update).await
    }

    fn is_rolled_back(&self) -> bool {
        let last = self.property(LAST_APPEND).and_then(|it| it.parse().ok()).unwrap_or(0);
        let mut numbers = self.version.metadata.ancestors().map(|it| it.sequence_number);
        numbers.find(|it| *it <= last).is_some_and(|it| it < last)
    }
}

fn last_append(number: i64) -> Properties {
    [(LAST_APPEND.to_owned(), number.to_string())].into()
}
