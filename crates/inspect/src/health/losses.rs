//! The records that brokers had on disk and have lost.

use std::collections::BTreeMap;

use kalda_client::Admin;
use kalda_extensions::calls::losses::{ALERT, Query, Reply};
use kalda_model::BrokerId;
use serde_json::{Value, json};

use super::some_of;
use crate::calls::{self, questions};

/// The losses of a broker as alerts, one for each cause. Unlike the broker's own alert, they come at once.
pub(super) async fn alerts(admin: &Admin, broker: BrokerId) -> kalda_client::Result<Vec<Value>> {
    let mut losses = ask(admin, broker, &Query::List).await?.unwrap_or_default();
    losses.sort_by_key(|it| (it.last_offset.is_none(), it.topic.starts_with('_')));
    let mut by_cause = BTreeMap::<_, Vec<String>>::new();
    for loss in &losses {
        let what = match (loss.is_final(), loss.last_offset) {
            (false, _) => "must copy records from other replicas",
            (true, Some(_)) => "has lost records",
            // As after an unclean election, no node knows whether there were more.
            (true, None) => "may lack records",
        };
        by_cause.entry((loss.is_final(), what, &*loss.cause)).or_default().push(loss.to_string());
    }
    let alert = |((is_final, what, cause), names): ((bool, &str, &str), Vec<String>)| {
        json!({
            "rule": ALERT,
            "subject": broker.to_string(),
            "isCritical": is_final,
            "text": format!("broker {broker} {what}, because {cause}: {}", some_of(&names)),
            "command": "cluster losses",
        })
    };
    Ok(by_cause.into_iter().map(alert).collect())
}

/// Lists or accepts the losses of a broker.
///
/// # Errors
/// The cluster refuses, or does not respond.
pub async fn ask(admin: &Admin, broker: BrokerId, query: &Query) -> kalda_client::Result<Reply> {
    // Apache Kafka and earlier releases remember no losses.
    Ok(calls::ask(admin, broker, &questions::losses(query)).await?.unwrap_or(Ok(Vec::new())))
}
