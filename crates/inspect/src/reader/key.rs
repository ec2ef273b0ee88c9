//! How a reader finds a key as a user sees it.
//!
//! The indexes of the leaders know only bytes. They serve if the newest keys have no schema. Otherwise the reader decodes
//! every key, because no subject says for certain which ids a topic has: it may be a view or a copy, and a node of the
//! registry may lag.

use std::time::Duration;

use kalda_client::ConsumedRecord;

use super::{Gap, Keys, ReadError, Reader, Selection, Start, Step};
use crate::keys::{Key, Meaning};

/// So many records show how the keys of a topic are written.
const SAMPLED: usize = 20;
/// Markers, compaction and filters leave offsets without a record.
const SAMPLED_OFFSETS: i64 = 200;

impl Reader {
    /// Turns [`Keys::Shown`] into bytes, or prepares to decode the keys.
    pub(super) async fn spell_key(&mut self) -> Result<(), ReadError> {
        let Selection { topic, partition, keys: Keys::Shown(text), schemas, .. } = &self.selection
        else {
            return Ok(());
        };
        let mut meaning = match Meaning::of(schemas, topic, Key::Text(text)).await {
            Ok(meaning) => meaning,
            Err(error) => {
                self.gaps.push_back(Gap::NoKeySchemas { why: error.to_string() });
                self.selection.keys = Keys::Exactly(vec![text.clone().into()]);
                return Ok(());
            }
        };
        let (start, patience) = (Start::BeforeEnd(SAMPLED_OFFSETS), Duration::ZERO);
        let newest = Selection { partition: *partition, start, patience, ..Selection::of(topic) };
        let (mut newest, mut count) = (Box::pin(Self::open(&self.client, newest)).await?, 0);
        while count < SAMPLED && !meaning.has_schemas() {
            // The read itself names the gaps.
            let Step::Records(records) = newest.next(Duration::MAX).await? else { break };
            for record in records.iter().filter(|it| it.key.is_some()) {
                meaning.sample(schemas, record).await;
                count += 1;
            }
        }
        match meaning.has_schemas() || count < SAMPLED {
            true => self.meaning = Some(meaning),
            false => self.selection.keys = Keys::Exactly(meaning.spellings()),
        }
        Ok(())
    }

    /// Removes the records whose key decodes to another one.
    pub(super) async fn decode_keys(&mut self, records: &mut Vec<ConsumedRecord>) {
        let (Some(meaning), schemas) = (&mut self.meaning, &self.selection.schemas) else { return };
        for record in &*records {
            meaning.examine(schemas, record).await;
        }
        records.retain(|record| record.key.as_deref().is_some_and(|key| meaning.covers(key)));
        if let Some(why) = meaning.uncompared()
            && !std::mem::replace(&mut self.has_lacked_schema, true)
        {
            self.gaps.push_back(Gap::UndecodedKeys { why });
        }
    }
}
