//! The version that each node of a cluster runs.

use kalda_client::Admin;
use kalda_client::admin::BrokerEndpoint;
use kalda_extensions::builds::Builds;
use tokio::task::JoinSet;

use crate::calls::{ask, questions};

/// The first result of a broker that knows the call. Empty if none does.
pub async fn fetch(admin: &Admin, brokers: &[BrokerEndpoint]) -> Builds {
    let mut calls = JoinSet::new();
    for broker in brokers.iter().filter(|it| !it.is_fenced) {
        let (admin, id) = (admin.clone(), broker.node.id);
        calls.spawn(async move { ask(&admin, id, &questions::builds()).await.ok()? });
    }
    while let Some(result) = calls.join_next().await {
        if let Ok(Some(builds)) = result {
            return builds;
        }
    }
    Builds::new()
}
