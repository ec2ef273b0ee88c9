//! Goes on removing old rows from the tables of deleted topics. The active broker with the lowest id does that.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kalda_extensions::tables::{MODE, Mode, Name, TABLE};
use kalda_iceberg::{Error, Owner, Retention, Warehouse};
use kalda_metadata::{ConfigResource, Image};
use kalda_model::{CollectTree as _, Tree as _};
use tokio::time::sleep;

use super::duty;
use crate::node::Node;
use crate::requests::broker::Broker;
use crate::requests::tables::settings_of;

/// The longest time between two looks at the tables.
const PAUSE_MS_MAX: i64 = 3_600_000;
const PAUSE_MS_MIN: i64 = 1_000;
const RETRY_MS: i64 = 60_000;

/// Runs until the node stops.
pub(crate) async fn run(broker: Arc<Broker>) {
    let work = async |written: &BTreeSet<Name>| {
        loop {
            let pause_ms = look(&broker, written).await.unwrap_or_else(|error| {
                tracing::warn!("the tables of deleted topics cannot be found: {error}");
                RETRY_MS
            });
            let pause_ms = pause_ms.clamp(PAUSE_MS_MIN, PAUSE_MS_MAX);
            sleep(Duration::from_millis(pause_ms.unsigned_abs())).await;
        }
    };
    duty::follow(&broker.node, written_tables, || {}, work).await;
}

/// The tables that have a writer. `None` unless this broker is in charge of the others.
fn written_tables(node: &Node) -> Option<BTreeSet<Name>> {
    let image = node.image();
    let able =
        image.brokers.values().filter(|broker| broker.is_active() && broker.can_write_tables());
    let is_in_charge = able.map(|broker| broker.id).min() == Some(node.id);
    // Each change of the metadata comes here, so this reads fewer settings than `wishes`.
    let written = image.topics_with(MODE).filter(|(_, mode)| Mode::parse(mode).is_some());
    let names = written.filter_map(|(topic, _)| {
        Name::of(&topic.name, image.configs.value(&ConfigResource::topic(&topic.name), TABLE))
    });
    is_in_charge.then(|| names.collect_tree())
}

/// Returns the time until the next look.
async fn look(broker: &Arc<Broker>, written: &BTreeSet<Name>) -> Result<i64, Error> {
    let Some(warehouse) = broker.tables.warehouse(&broker.node, false)? else {
        return Ok(PAUSE_MS_MAX);
    };
    let listed = BTreeSet::of(warehouse.list(None).await?.into_iter().map(|one| one.name));
    let (own, names) = (Arc::clone(broker), &listed - written);
    if names.is_empty() {
        return Ok(PAUSE_MS_MAX);
    }
    let work = async move || retain(&own.node, &warehouse, names).await;
    let pause_ms = broker.node.on_own_loop("kalda-old-rows", work).await;
    pause_ms.map_err(|error| Error::Unavailable(error.to_string()))
}

async fn retain(node: &Node, warehouse: &Warehouse, names: BTreeSet<Name>) -> i64 {
    node.loops.give_way();
    let mut pause_ms = PAUSE_MS_MAX;
    for name in names {
        let owner = |id: &str| owner(node, &node.image(), id, &name);
        let due_ms = warehouse.retain(&name, owner).await.unwrap_or_else(|error| {
            tracing::warn!("old rows cannot be removed from the table {name}: {error}");
            Some(RETRY_MS)
        });
        pause_ms = pause_ms.min(due_ms.unwrap_or(PAUSE_MS_MAX));
    }
    pause_ms
}

fn owner(node: &Node, image: &Image, topic_id: &str, table: &Name) -> Owner {
    let Ok(id) = topic_id.parse() else { return Owner::Unknown };
    if image.topics.by_id(id).is_some() {
        return Owner::Present;
    }
    let Some(head) = image.deletion(id) else { return Owner::Unknown };
    let settings = settings_of(node, image, &head.name, Some(&image.deleted_settings(id)));
    Owner::Deleted(settings.filter(|last| last.name == *table).as_ref().and_then(Retention::of))
}
