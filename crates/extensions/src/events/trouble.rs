//! Finds what keeps happening, for `kalda doctor` and the alerts. Pure.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::recent::{EPISODE_MS, Row};
use super::{Event, Kind, Subject, span};

/// Older events are no trouble. A consumer with Kafka's defaults is removed at most every five minutes.
const WINDOW_MS: i64 = 30 * 60_000;
/// From so many episodes on, something keeps happening.
const EPISODES_MIN: usize = 3;
/// The same for rebalances that a client asks for. A deployment causes some of them.
const REBALANCES_MIN: usize = 5;
/// Trouble is over after this much silence, or after twice its longest pause.
const SILENCE_MS_MIN: i64 = 60_000;

/// The cause of a rebalance for a member that leaves.
pub const LEFT: &str = "left";
/// The same for a member with another subscription.
pub const SUBSCRIBED: &str = "subscribed";
/// The same for a member that joins again without a visible reason.
pub const REJOINED: &str = "rejoined";

/// The same for a member whose session has expired.
pub const SILENT: &str = "session-timeout";

/// The name of an alert.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Rule {
    /// A group keeps rebalancing, or keeps refusing members.
    UnstableGroup,
    /// A producer keeps being fenced or refused, or its transactions keep timing out.
    FailingProducer,
    /// A transaction never ends.
    HangingTransaction,
}

/// Something that keeps happening.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Trouble {
    /// Its kind.
    pub rule: Rule,
    /// The group, topic or transactional id.
    pub subject: Subject,
    /// What happens, with the client, as a sentence without its capital and its full stop.
    pub text: String,
    /// What to do.
    pub remedy: String,
}

impl Rule {
    /// Its name in alerts.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::UnstableGroup => "UnstableGroup",
            Self::FailingProducer => "FailingProducer",
            Self::HangingTransaction => "HangingTransaction",
        }
    }
}

/// The rule that a row can break. Partitions that take no records have alerts of their own.
#[must_use]
pub fn rule_of(row: &Row, now_ms: i64) -> Option<Rule> {
    let event = &row.event;
    match event.kind {
        _ if now_ms - row.last_ms >= WINDOW_MS => None,
        Kind::MemberRemoved | Kind::MemberRefused => Some(Rule::UnstableGroup),
        Kind::Rebalance if event.rebalance.is_some_and(|done| done.members > 0) => {
            Some(Rule::UnstableGroup)
        }
        Kind::ProducerFenced | Kind::TransactionTimedOut | Kind::ProducerRefused => {
            Some(Rule::FailingProducer)
        }
        Kind::TransactionHangs => Some(Rule::HangingTransaction),
        _ => None,
    }
}

/// The trouble in the rows of one node or of several.
pub fn find<'a>(rows: impl IntoIterator<Item = &'a Row>, now_ms: i64) -> Vec<Trouble> {
    let mut by_rule = BTreeMap::<_, Vec<&Row>>::new();
    for row in rows {
        if let Some(rule) = rule_of(row, now_ms) {
            by_rule.entry((rule, &row.event.subject)).or_default().push(row);
        }
    }
    let judge = |((rule, subject), rows): ((Rule, &Subject), Vec<&Row>)| {
        let (rebalances, faults): (Vec<&Row>, _) =
            rows.into_iter().partition(|row| row.event.kind == Kind::Rebalance);
        let (text, remedy) = match rule {
            Rule::HangingTransaction => hanging(&faults, now_ms),
            _ => most_repeated(faults, now_ms).or_else(|| restless(&rebalances, now_ms)),
        }?;
        Some(Trouble { rule, subject: subject.clone(), text: format!("{subject} {text}"), remedy })
    };
    by_rule.into_iter().filter_map(judge).collect()
}

/// The leader repeats the event at least once a minute, for as long as the transaction hangs.
fn hanging(rows: &[&Row], now_ms: i64) -> Option<(String, String)> {
    let event = &rows.iter().find(|row| now_ms - row.last_ms < SILENCE_MS_MIN * 3 / 2)?.event;
    Some((format!("has a hanging transaction: {}", event.text), event.remedy.clone()))
}

/// Faults of different kinds need different remedies, so they do not add up.
fn most_repeated(rows: Vec<&Row>, now_ms: i64) -> Option<(String, String)> {
    let mut by_cause = BTreeMap::<_, Vec<&Row>>::new();
    for row in rows {
        let Event { kind, cause, actor, .. } = &row.event;
        let cause = (*kind == Kind::MemberRemoved).then_some(&**cause);
        // In a deployment of Kafka Streams, each instance falls silent once.
        let instance =
            actor.as_ref().filter(|actor| cause == Some(SILENT) && actor.is_of_streams());
        by_cause.entry((*kind, cause, instance)).or_default().push(row);
    }
    let mut all = Vec::from_iter(by_cause.into_values());
    all.sort_by_key(|rows| Reverse(rows.iter().map(|row| row.count).sum::<u64>()));
    all.iter().find_map(|rows| repeated(rows, now_ms))
}

fn repeated(rows: &[&Row], now_ms: i64) -> Option<(String, String)> {
    let mut episodes = Vec::from_iter(rows.iter().flat_map(|row| &row.episodes_ms).copied());
    episodes.retain(|at_ms| now_ms - at_ms < WINDOW_MS);
    episodes.sort_unstable();
    episodes.dedup_by(|later, earlier| *later - *earlier < EPISODE_MS);
    if !goes_on(&episodes, EPISODES_MIN, now_ms) {
        return None;
    }
    let event = &rows.iter().max_by_key(|row| row.last_ms)?.event;
    let what = match event.kind {
        Kind::MemberRemoved => "keeps rebalancing",
        Kind::MemberRefused => "keeps refusing members",
        Kind::ProducerFenced => "has producers that keep fencing each other",
        Kind::TransactionTimedOut => "has transactions that keep timing out",
        _ => "keeps refusing a producer",
    };
    let count: u64 = rows.iter().map(|row| row.count).sum();
    let within = span(now_ms - rows.iter().map(|row| row.first_ms).min()?);
    Some((format!("{what} ({count} times in {within}): {}", event.text), event.remedy.clone()))
}

/// One client causes rebalance after rebalance, without breaking a timeout.
fn restless(rows: &[&Row], now_ms: i64) -> Option<(String, String)> {
    let mut by_cause = BTreeMap::<_, Vec<&Row>>::new();
    for row in rows.iter().filter(|row| row.event.actor.is_some()) {
        by_cause.entry((&*row.event.cause, &row.event.actor)).or_default().push(row);
    }
    by_cause.into_iter().find_map(|((cause, _), mut own)| {
        let remedy = match cause {
            LEFT => "Find out why this application keeps closing its consumer. With a group.instance.id, a quick restart causes no rebalance.",
            SUBSCRIBED => "Let this application subscribe once, or look for topics that come and go under its pattern.",
            // In a cooperative group, each other rebalance is followed by one of these.
            REJOINED if own.len() * 3 > rows.len() * 2 => "The log of this client says why it joins again.",
            _ => return None,
        };
        own.sort_by_key(|row| row.last_ms);
        let (times, last) = (Vec::from_iter(own.iter().map(|row| row.last_ms)), own.last()?);
        let (count, within) = (own.len(), span(now_ms - times[0]));
        let text = format!("keeps rebalancing ({count} times in {within}): {}", last.event.text);
        goes_on(&times, REBALANCES_MIN, now_ms).then(|| (text, remedy.to_owned()))
    })
}

/// Whether there are `count_min` of these ascending times, and the next one is not overdue.
fn goes_on(times_ms: &[i64], count_min: usize, now_ms: i64) -> bool {
    let Some(first) = times_ms.len().checked_sub(count_min) else { return false };
    let pauses = times_ms[first..].array_windows().map(|[earlier, later]| 2 * (later - earlier));
    let silence_ms = pauses.fold(SILENCE_MS_MIN, i64::max);
    times_ms.last().is_some_and(|last_ms| now_ms - last_ms <= silence_ms)
}
