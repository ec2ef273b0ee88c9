//! Checks that a topic may be written to a table.

use kalda_extensions::tables::{ENVELOPE, MODE, Mode, Name, REBUILD, ROWS, Rebuild, TABLE};
use kalda_filter::Filter;
use kalda_metadata::{ConfigMap, VIEW_FILTER};

use crate::tiered_topics::refuse;
use crate::{Controller, Refusal};

impl Controller<'_> {
    /// Checks the `new` settings of `topic`, which has the settings `old`.
    pub(crate) fn check_table(
        &self,
        topic: &str,
        old: Option<&ConfigMap>,
        new: &ConfigMap,
    ) -> Result<(), Refusal> {
        if new.get(TABLE).is_some_and(|it| Name::parse(it.trim()).is_none()) {
            return refuse(format!(
                "{TABLE} is like sales.orders: small letters, digits and underscores, with one dot."
            ));
        }
        if new.get(ENVELOPE).is_some_and(|it| it.trim() != "none")
            && new.get(MODE).and_then(|it| Mode::parse(it)).is_some_and(|it| it != Mode::Schema)
        {
            return refuse(format!("{ENVELOPE} needs {MODE}=schema."));
        }
        if new.get(REBUILD).is_some_and(|it| Rebuild::parse(it).is_none()) {
            return refuse(format!("Set {REBUILD} with `kalda table rebuild {topic}`."));
        }
        let filter = new.get(VIEW_FILTER).and_then(|it| Filter::parse(it).ok());
        if new.get(ROWS).is_some_and(|it| it.trim() == "latest")
            && filter.is_some_and(|it| it.hides_updates())
        {
            return refuse(format!(
                "With {ROWS}=latest, the table would keep a row whose new record does not match. Add else=tombstone to {VIEW_FILTER}."
            ));
        }
        let Some(name) = table_of(topic, new)
            .filter(|it| old.and_then(|old| table_of(topic, old)).as_ref() != Some(it))
        else {
            return Ok(());
        };
        if topic.starts_with("__") {
            return refuse("An internal topic cannot be written to a table.");
        }
        if let Some(broker) = self.image.brokers.values().find(|it| !it.can_write_tables()) {
            return refuse(format!(
                "{MODE} needs a store for tables on every broker, and broker {} has none. Run Kalda there, with iceberg.store.url.",
                broker.id
            ));
        }
        let mut others =
            self.image.topics_with(MODE).map(|it| &*it.0.name).filter(|it| *it != topic);
        match others.any(|it| table_of(it, &self.settings_of(it)).as_ref() == Some(&name)) {
            true => refuse(format!(
                "Another topic is written to the table {name}. Set {TABLE} to another name."
            )),
            false => Ok(()),
        }
    }
}

fn table_of(topic: &str, settings: &ConfigMap) -> Option<Name> {
    Mode::parse(settings.get(MODE)?)?;
    Name::of(topic, settings.get(TABLE).map(String::as_str))
}
