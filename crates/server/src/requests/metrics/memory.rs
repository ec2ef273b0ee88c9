//! The memory that the node keeps for clients, also for departed ones.

use kalda_metrics::{Labels, Page};

use super::families::{
    COORDINATOR_BYTES, COORDINATOR_BYTES_MAX, COORDINATOR_LEFT_OUT, FETCH_SESSION_BYTES,
    FETCH_SESSIONS, MEMORY_LIMIT, MEMORY_USED, PRODUCER_BYTES, PRODUCER_BYTES_MAX, PRODUCER_IDS,
    UNLOADED,
};
use crate::node::heap::Resident;
use crate::replicas::producer_state;
use crate::requests::broker::{Broker, Budgets};

/// What an idle replica takes, with its metadata.
const REPLICA_BYTES: usize = 4 << 10;

pub(crate) fn write(broker: &Broker, page: &mut Page) {
    page.single(&MEMORY_LIMIT, broker.node.config.settings.memory.bytes());
    write_shares(broker, page);
    page.single(&FETCH_SESSIONS, broker.clients.fetch_sessions.count());
    page.single(&FETCH_SESSION_BYTES, broker.clients.fetch_sessions.size_bytes());
    let producers = *broker.replicas.producer_state.lock();
    page.single(&PRODUCER_IDS, producers.ids);
    page.single(&PRODUCER_BYTES, producers.bytes);
    page.single(&PRODUCER_BYTES_MAX, producer_state::bytes_max(&broker.node));
    let coordinators = &broker.coordinators;
    page.single(&COORDINATOR_BYTES, coordinators.memory.budget.used());
    page.single(&COORDINATOR_BYTES_MAX, coordinators.memory.budget.limit());
    page.single(&COORDINATOR_LEFT_OUT, coordinators.left_out());
    page.family(&UNLOADED);
    for (topic, count) in broker.replicas.unloaded.topics(&broker.node, &broker.node.image()) {
        page.value(&Labels::new([("topic", topic)]), count);
    }
}

fn write_shares(broker: &Broker, page: &mut Page) {
    let Budgets { requests, responses, readers } = &broker.clients.memory;
    let coordinators = &broker.coordinators;
    let shares = [
        ("requests", requests.used()),
        ("responses", responses.used()),
        ("readers", readers.used()),
        ("fetch_sessions", broker.clients.fetch_sessions.size_bytes()),
        ("replicas", broker.replicas.partitions.all().len() * REPLICA_BYTES),
        ("producers", broker.replicas.producer_state.lock().bytes),
        ("groups", coordinators.groups.size_bytes()),
        ("transactions", coordinators.transactions.size_bytes()),
        ("share_state", coordinators.shares.size_bytes()),
        ("queues", coordinators.share_groups.memory.used()),
    ];
    let named: usize = shares.iter().map(|(_, bytes)| bytes).sum();
    let other = Resident::now().map(|resident| ("other", resident.anonymous.saturating_sub(named)));
    page.family(&MEMORY_USED);
    for (share, bytes) in shares.into_iter().chain(other) {
        page.value(&Labels::new([("share", share)]), bytes);
    }
}
