//! How a reader finds a key as a user sees it.
//!
//! The indexes of the leaders know the bytes of keys, and where keys may have a schema. The reader decodes all of those,
//! because no subject says for certain which ids a topic has: it may be a view or a copy, and a node of the registry may lag.

use kalda_client::admin::TopicDescription;
use kalda_client::{ConsumedRecord, Error};
use kalda_records::erase::KeyMark;

use super::{Absence, Gap, Keys, Reader, Selection};
use crate::keys::{Key, Meaning};

impl Reader {
    /// What the records so far have shown about the key of [`Keys::Shown`].
    #[must_use]
    pub fn meaning(&self) -> Option<&Meaning> {
        self.meaning.as_ref()
    }

    /// The offsets that need not be read for the selected keys.
    pub(super) async fn look_up_key(&mut self, topic: &TopicDescription) -> Result<Absence, Error> {
        let Selection { keys, schemas, .. } = &mut self.selection;
        if let (Keys::Shown(text), None) = (&*keys, &self.meaning) {
            match Meaning::of(schemas, &topic.name, Key::Text(text)).await {
                Ok(meaning) => self.meaning = Some(meaning),
                Err(error) => {
                    self.gaps.push_back(Gap::NoKeySchemas { why: error.to_string() });
                    *keys = Keys::Exactly(vec![text.clone().into()]);
                }
            }
        }
        match (&self.meaning, &*keys) {
            (Some(meaning), _) if !meaning.needs_all_keys() => {
                let marks = match schemas.is_empty().await {
                    true => &[KeyMark::Schema][..],
                    false => &KeyMark::ALL,
                };
                Absence::of(&self.admin, topic, &meaning.spellings(), marks).await
            }
            (None, Keys::Exactly(keys)) => Absence::of(&self.admin, topic, keys, &[]).await,
            _ => Ok(Absence::default()),
        }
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
