//! Checks new topics together against the totals in the rules for topics, before the first one is created.

use std::collections::BTreeMap;

use kalda_client::admin::NewTopic;
use kalda_client::{Admin, ErrorCode};
use kalda_protocol::messages::create_topics::CreateTopicsRequest;

use crate::Result;
use crate::error::refuse;

/// Each topic must have passed a check of its own.
///
/// # Errors
/// Their names collide, they would exceed `max-topics` or `max-partitions`, or the cluster fails.
pub async fn check(admin: &Admin, topics: &[&NewTopic]) -> Result<()> {
    if topics.len() < 2 {
        return Ok(());
    }
    let mut names = BTreeMap::new();
    for NewTopic { name, .. } in topics {
        if let Some(other) = names.insert(name.replace('.', "_"), name) {
            return refuse(format!(
                "nothing was changed. The names {other} and {name} collide, because metrics write . as _"
            ));
        }
    }
    let topics = topics.iter().copied().map(crate::topics::creatable);
    let request =
        CreateTopicsRequest { topics: topics.collect(), validate_only: true, ..Default::default() };
    let results = admin.random_connection().await?.call(&request).await?.topics.into_iter();
    // The same code refuses too many partitions in one request, which no total is about.
    let violations = results.filter(|it| it.error_code == ErrorCode::PolicyViolation.code());
    match violations.filter_map(|it| it.error_message).find(|it| it.contains(" has max-")) {
        Some(why) => refuse(format!("nothing was changed. {why}")),
        None => Ok(()),
    }
}
