//! The defaults that a plan gives its own new topics. The controller checks a topic against the present defaults, so a rule
//! could otherwise refuse it in the middle of the plan.

use kalda_client::{Error, ErrorCode};
use kalda_metadata::config::topic_keys;

use super::current::{BATCH, Current};
use super::perform::new_topic;
use super::plan::{Action, Change, Edit, Plan};
use super::problems::PROBLEMS_MAX;
use super::state::{DEFAULT, Subject};
use super::views;

/// The new topics that would break a rule with the new defaults, each with the reason.
pub(super) async fn refused(current: &Current, plan: &Plan) -> Vec<(Subject, String)> {
    let mut refused = Vec::new();
    for batch in spelled_out(plan).chunks(BATCH) {
        for (name, error) in kalda_operations::topics::check_together(
            &current.admin,
            &Vec::from_iter(batch.iter().filter_map(new_topic)),
        )
        .await
        {
            if let Some(Error::Api { code: ErrorCode::PolicyViolation, message }) = error {
                refused.push((Subject::Topic(name), format!("with the new defaults, {message}")));
            }
        }
    }
    refused.truncate(PROBLEMS_MAX);
    refused
}

/// If a plan changes defaults: its new topics, with those defaults as settings of their own.
fn spelled_out(plan: &Plan) -> Vec<Change> {
    let all_brokers = Subject::Broker(DEFAULT.to_owned());
    let Some(defaults) = plan.changes.iter().find(|it| it.subject == all_brokers) else {
        return Vec::new();
    };
    let is_new_topic = |it: &&Change| {
        matches!((&it.subject, it.action), (Subject::Topic(_), Action::Create))
            && views::source_of_new(it).is_none()
    };
    let mut topics = Vec::from_iter(plan.changes.iter().filter(is_new_topic).cloned());
    for key in topic_keys() {
        // Only the first name of a default is dynamic, and it has the unit of the topic's setting.
        let edit = key.synonyms.first().and_then(|(name, _)| defaults.edits.get(*name));
        let Some(to) = edit.and_then(|it| it.to.as_ref()) else { continue };
        for topic in &mut topics {
            let inherited = Edit { from: None, to: Some(to.clone()) };
            topic.edits.entry(key.name.to_owned()).or_insert(inherited);
        }
    }
    topics
}
