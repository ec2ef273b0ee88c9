//! Groups of all kinds that are behind, or whose lag is unknown.

use std::collections::{BTreeMap, BTreeSet};

use kalda_client::admin::ResourceType;
use kalda_client::{Admin, ListedOffset, OffsetSpec, Result};
use kalda_inspect::groups::{Group, Kind, Position, Topics, survey};
use kalda_inspect::health::some_of;
use kalda_inspect::lag::Threshold;
use kalda_model::TopicPartition;

use super::{Finding, Target, unchecked};
use crate::words::quoted;

/// The first record in each partition that is younger than a limit.
type Recent = BTreeMap<TopicPartition, Result<ListedOffset>>;

/// Whether the groups keep up.
pub(super) async fn check(admin: &Admin, target: &Target, now_ms: i64) -> Vec<Finding> {
    let found = match survey(admin, |group| Kind::of(group) != Kind::Other, Topics::OfGroups).await
    {
        Ok(found) => found,
        Err(error) => return unchecked("The groups", &error, target.command("group list")),
    };
    let lagging = Vec::from_iter(found.groups.iter().filter(|group| group.lag().at_least > 0));
    let thresholds = thresholds(admin, &lagging).await;
    let mut by_age = BTreeMap::<i64, BTreeSet<&TopicPartition>>::new();
    for (group, threshold) in lagging.iter().zip(&thresholds) {
        if let Some(ms) = threshold.ms {
            by_age
                .entry(ms)
                .or_default()
                .extend(with_lag(group).map(|position| &position.partition));
        }
    }
    let mut recent = BTreeMap::new();
    for (ms, partitions) in by_age {
        let since = OffsetSpec::Timestamp(now_ms.saturating_sub(ms).max(0));
        let partitions = Vec::from_iter(partitions.into_iter().cloned());
        recent.insert(ms, admin.list_offsets_of_leaders(&partitions, since).await);
    }
    let judged = lagging.iter().zip(thresholds).filter_map(|(group, threshold)| {
        behind(group, threshold, threshold.ms.and_then(|ms| recent.get(&ms)), target)
    });
    let mut findings = Vec::from_iter(judged);
    let health = || target.command("cluster health");
    findings.extend(found.gaps.iter().flat_map(|gap| unchecked("Some groups", gap, health())));
    findings.extend(recent.values().flatten().find_map(|(at, listed)| {
        let what = format!("The age of the unread records in {at}");
        unchecked(&what, listed.as_ref().err()?, health()).pop()
    }));
    let unknown = Vec::from_iter(found.groups.iter().filter(|group| group.lag().unknown > 0));
    if let Some(first) = unknown.first() {
        let (names, why) =
            (Vec::from_iter(unknown.iter().map(|group| group.id())), first.why_unknown());
        findings.push(Finding::new(
            format!(
                "Groups whose lag is unknown: {}. For {}: {}.",
                some_of(&names),
                first.id(),
                why.unwrap_or_default()
            ),
            target.command(&format!("group describe {}", quoted(first.id()))),
        ));
    }
    findings
}

/// The limits of each group: its own, as far as the user may read them, or else the built-in one.
async fn thresholds(admin: &Admin, groups: &[&Group]) -> Vec<Threshold> {
    let ids = Vec::from_iter(groups.iter().map(|group| group.id().to_owned()));
    let settings =
        admin.config_values(ResourceType::Group, &ids, &[Threshold::RECORDS, Threshold::MS]).await;
    let settings = settings.unwrap_or_default();
    let of = |id: &String| {
        let own = Threshold::of(|name| settings.get(id)?.get(name).map(String::as_str));
        if own.is_set() {
            own
        } else {
            Threshold { records: None, ms: Some(Threshold::DEFAULT_MS) }
        }
    };
    ids.iter().map(of).collect()
}

fn with_lag(group: &Group) -> impl Iterator<Item = &Position> {
    group.positions.iter().filter(|position| position.lag() > Some(0))
}

fn behind(
    group: &Group,
    threshold: Threshold,
    recent: Option<&Recent>,
    target: &Target,
) -> Option<Finding> {
    let is_old = |position: &&Position| match (
        &position.unread,
        recent.and_then(|it| it.get(&position.partition)),
    ) {
        // Without a recent record, all of them are old.
        (Ok(unread), Some(Ok(first))) => {
            first.offset.is_none_or(|first| unread.offsets.start < first.0)
        }
        _ => false,
    };
    let (limit, partitions) = match threshold.exceeded_by(group.lag()) {
        Some(records) => (format!("{records} records"), Vec::from_iter(with_lag(group))),
        None => (span(threshold.ms?), with_lag(group).filter(is_old).collect()),
    };
    let (id, names) =
        (group.id(), Vec::from_iter(partitions.iter().map(|position| &position.partition)));
    let delete = target.command(&format!("group delete {}", quoted(id)));
    let describe = target.command(&format!("group describe {}", quoted(id)));
    (!names.is_empty()).then(|| match group.members.as_ref().is_some_and(Vec::is_empty) {
        true => Finding::new(
            format!("Group {id} has no members, and unread records in {}.", some_of(&names)),
            format!("Start its consumers, or if it is abandoned: {delete}"),
        ),
        false => Finding::new(
            format!("Group {id} is more than {limit} behind in {}.", some_of(&names)),
            describe,
        ),
    })
}

fn span(ms: i64) -> String {
    match ms {
        120_000.. => format!("{} minutes", ms / 60_000),
        _ => format!("{} s", ms as f64 / 1e3),
    }
}
