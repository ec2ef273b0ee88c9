//! Checks a whole plan against `max-topics` and `max-partitions` in the rules for topics. The controller checks only
//! one request at a time, so it would refuse in the middle of the plan.

use std::collections::BTreeMap;

use kalda_client::admin::{ConfigResource, ResourceType};
use kalda_client::{Admin, ErrorCode, Result};
use kalda_model::{CollectTree as _, Tree as _};
use kalda_operations::kinds;

use super::plan::{Action, Plan};
use super::state::{PARTITIONS, State, Subject};
use super::{rules, views};

const LIMITS: [&str; 2] = ["max-topics", "max-partitions"];

/// The first change that exceeds a total, and the reason.
pub(super) async fn exceeded<'a>(
    admin: &Admin,
    plan: &'a Plan,
) -> Result<Option<(&'a Subject, String)>> {
    let rules = rules_with_totals(admin).await?;
    if rules.is_empty() {
        return Ok(None);
    }
    let topics =
        admin.describe_all_topics().await?.into_iter().filter(|it| !kinds::is_internal(&it.name));
    let mut sizes = BTreeMap::of(topics.map(|it| (it.name, it.partitions.len())));
    let kinds = kinds::all(admin).await?;
    for change in &plan.changes {
        let Subject::Topic(name) = &change.subject else { continue };
        let of_source = views::source_of_new(change).and_then(|it| sizes.get(it).copied());
        let count = match (change.action, change.number(PARTITIONS).or(of_source)) {
            (Action::Delete, _) => {
                sizes.remove(name);
                continue;
            }
            (Action::Change, None) => continue,
            (_, count) => count.unwrap_or(1),
        };
        // Views grow with their source.
        let views = kinds.get(name).into_iter().flat_map(|it| &it.views);
        for name in Vec::from_iter(views.filter(|it| sizes.contains_key(*it)).chain([name])) {
            let before = sizes.insert(name.clone(), count);
            if let Some(why) = violation(&rules, &sizes, name, before) {
                return Ok(Some((&change.subject, why)));
            }
        }
    }
    Ok(None)
}

async fn rules_with_totals(admin: &Admin) -> Result<State> {
    let brokers = ConfigResource { kind: ResourceType::Broker, name: String::new() };
    let entries = match admin.describe_configs(&brokers).await {
        Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => Vec::new(),
        entries => entries?,
    };
    let all = entries.iter().filter_map(|it| rules::of_setting(&it.name, it.value.as_deref()?));
    Ok(all.filter(|(_, limits)| LIMITS.iter().any(|it| limits.contains_key(*it))).collect_tree())
}

/// `before` is the number of partitions that the topic had. A total that does not grow may stay above its limit.
fn violation(
    rules: &State,
    sizes: &BTreeMap<String, usize>,
    name: &str,
    before: Option<usize>,
) -> Option<String> {
    rules.iter().find_map(|(rule, limits)| {
        let Subject::TopicRule(prefix) = rule else { return None };
        name.strip_prefix(prefix.as_str())?;
        let own = || sizes.iter().filter(|(it, _)| it.starts_with(prefix)).map(|(_, count)| count);
        let totals = [before.is_none().then(|| own().count()), (before < Some(sizes[name])).then(|| own().sum())];
        LIMITS.into_iter().zip(totals).find_map(|(limit, total)| {
            let (max, total): (usize, _) = (limits.get(limit)?.parse().ok()?, total?);
            (total > max).then(|| format!("with the changes before it, the total would be {total}: the rule for the prefix '{prefix}' has {limit}={max}"))
        })
    })
}
