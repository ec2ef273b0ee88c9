//! The memory that the node keeps for clients, also for departed ones.

use kalda_metrics::{Labels, Page};

use super::families::{
    FETCH_SESSION_BYTES, FETCH_SESSIONS, MEMORY_LIMIT, MEMORY_USED, PRODUCER_BYTES,
    PRODUCER_BYTES_MAX, PRODUCER_IDS, UNLOADED,
};
use crate::replicas::producer_state;
use crate::requests::broker::{Broker, Budgets};

pub(super) fn write(broker: &Broker, page: &mut Page) {
    page.single(&MEMORY_LIMIT, broker.node.config.settings.memory.bytes());
    page.family(&MEMORY_USED);
    let Budgets { requests, responses, readers } = &broker.clients.memory;
    for (share, budget) in [("requests", requests), ("responses", responses), ("readers", readers)]
    {
        page.value(&Labels::new([("share", share)]), budget.used());
    }
    page.single(&FETCH_SESSIONS, broker.clients.fetch_sessions.count());
    page.single(&FETCH_SESSION_BYTES, broker.clients.fetch_sessions.size_bytes());
    let producers = *broker.replicas.producer_state.lock();
    page.single(&PRODUCER_IDS, producers.ids);
    page.single(&PRODUCER_BYTES, producers.bytes);
    page.single(&PRODUCER_BYTES_MAX, producer_state::bytes_max(&broker.node));
    page.family(&UNLOADED);
    for (topic, count) in broker.replicas.unloaded.topics(&broker.node, &broker.node.image()) {
        page.value(&Labels::new([("topic", topic)]), count);
    }
}
