//! Decides whether a group needs attention. Pure: its lag and the time in, an alert out.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use kalda_inspect::health::some_of;
use kalda_inspect::lag::Threshold;
use kalda_model::TopicPartition;

use super::alerts::{Alert, alert, quoted};
use super::measured::{Behind, Group};

/// How long a group may stand still in a partition with records, and how far it may be behind.
const LIMIT_MS: i64 = Threshold::DEFAULT_MS;

/// What the rules remember about a group.
#[derive(Debug, Default)]
pub(super) struct Remembered {
    /// For each partition with unread records: the offset of the group, and since when it has that.
    standing: BTreeMap<TopicPartition, (Option<i64>, i64)>,
    /// The lag in seconds of the last minutes.
    lags: VecDeque<(i64, f64)>,
}

impl Remembered {
    pub(super) fn check(&mut self, now_ms: i64, name: &str, group: &Group) -> Option<Alert> {
        // Many consumer groups are left behind on purpose. The records of a queue wait for nobody else.
        let should_read = group.members > 0.0 || group.is_shared;
        let before = std::mem::take(&mut self.standing);
        for (at, behind) in group.behind.iter().filter(|_| should_read) {
            let same = before.get(at).filter(|(offset, _)| *offset == behind.offset);
            self.standing.insert(at.clone(), same.copied().unwrap_or((behind.offset, now_ms)));
        }
        self.lags.push_back((now_ms, group.lag_seconds()));
        while self.lags.get(1).is_some_and(|(at, _)| now_ms - at >= LIMIT_MS) {
            self.lags.pop_front();
        }
        if group.threshold.is_set() {
            return above_threshold(name, group);
        }
        self.stalled(now_ms, name, group).or_else(|| self.growing(now_ms, name, group))
    }

    fn stalled(&self, now_ms: i64, name: &str, group: &Group) -> Option<Alert> {
        let stuck = worst(group, |at, _| {
            self.standing.get(at).is_some_and(|(_, since)| now_ms - since >= LIMIT_MS)
        });
        let (first, behind) = stuck.first()?;
        let (records, names) = (stuck.iter().map(|(_, it)| it.records).sum::<i64>(), names(&stuck));
        let found = |text| of_group("StalledGroup", name, text);
        if group.members == 0.0 {
            return Some(without_members(
                found(format!(
                    "group {name} has no members, and {records} records wait in {names}"
                )),
                name,
            ));
        }
        let Some(offset) = behind.offset else {
            let text = format!(
                "group {name} has members, but has committed no offset in {first}. {records} records wait in {names}"
            );
            return Some(
                found(text).advising("Check the log of the member that has this partition.", ""),
            );
        };
        let text =
            format!("group {name} has members, but does not read the {records} records in {names}");
        if group.is_shared {
            let advice = "The queue may be paused, or its workers may hang. This shows which:";
            return Some(found(text).advising(advice, &format!("queue describe {}", quoted(name))));
        }
        let advice =
            format!("If the record at offset {offset} of {first} blocks the members, skip it:");
        let fix = format!(
            "group seek {} -t {}:{} --to {}",
            quoted(name),
            first.topic,
            first.partition,
            offset + 1
        );
        Some(found(text).advising(&advice, &fix))
    }

    fn growing(&self, now_ms: i64, name: &str, group: &Group) -> Option<Alert> {
        let ((at, before), seconds) = (*self.lags.front()?, group.lag_seconds());
        let old = worst(group, |_, behind| is_older(behind, LIMIT_MS));
        (group.members > 0.0 && now_ms - at >= LIMIT_MS && seconds > before && !old.is_empty())
            .then(|| {
                let (minutes, names) = ((seconds / 60.0).round(), names(&old));
                let text = format!(
                    "group {name} is {minutes} min behind in {names}, and falls back further"
                );
                let fix = format!("group alter {} -c {}=3600000", quoted(name), Threshold::MS);
                of_group("GrowingLag", name, text).advising(
                    &format!("{}. If this group may be an hour behind:", speed_up(group)),
                    &fix,
                )
            })
    }
}

/// A share group has records that it has given up on.
pub(super) fn failed(name: &str, group: &Group) -> Option<Alert> {
    let retention = match group.failed_seconds_left.map(|seconds| (seconds / 3_600.0).ceil()) {
        Some(0.0) => ". Retention has deleted some of them, or is about to".to_owned(),
        Some(hours @ ..=24.0) => format!(". Retention deletes some of them within {hours} h"),
        _ => String::new(),
    };
    let records = if group.failed == 1 { "record" } else { "records" };
    let text = format!("group {name} has {} failed {records}{retention}", group.failed);
    let found = alert("FailedRecords", name, text, format!("queue failed {}", quoted(name)));
    let advice = "`kalda queue drop` forgets them. To deliver them again:";
    (group.failed > 0).then(|| found.advising(advice, &format!("queue retry {}", quoted(name))))
}

fn above_threshold(name: &str, group: &Group) -> Option<Alert> {
    let (lag, seconds) = (group.lag(), group.lag_seconds());
    let (amount, setting, partitions) = match group.threshold.exceeded_by(lag) {
        Some(_) => {
            (format!("{} records", lag.at_least), Threshold::RECORDS, worst(group, |_, _| true))
        }
        None => {
            let ms = group.threshold.ms?;
            (
                format!("{seconds:.0} s"),
                Threshold::MS,
                worst(group, |_, behind| is_older(behind, ms)),
            )
        }
    };
    let text = format!(
        "group {name} is {amount} behind in {}, which is above its {setting}",
        names(&partitions)
    );
    let found = (!partitions.is_empty()).then(|| of_group("LagAboveThreshold", name, text))?;
    Some(if group.members == 0.0 {
        without_members(found, name)
    } else {
        found.advising(&format!("{}, or raise the setting.", speed_up(group)), "")
    })
}

/// A consumer without a partition of its own reads nothing.
fn speed_up(group: &Group) -> &'static str {
    match group.is_shared || group.members < group.partitions {
        true => "Add consumers",
        false => "Each partition has its own consumer, so add partitions or speed up the handler",
    }
}

fn of_group(rule: &'static str, name: &str, text: String) -> Alert {
    let command = format!("group describe {}", quoted(name));
    alert(rule, name, text, command)
}

fn without_members(alert: Alert, name: &str) -> Alert {
    let fix = format!("group delete {}", quoted(name));
    alert.advising("Start its consumers. If it is abandoned:", &fix)
}

fn is_older(behind: &Behind, ms: i64) -> bool {
    behind.seconds.is_some_and(|seconds| seconds * 1e3 > ms as f64)
}

/// The matching partitions, those with the most records first.
fn worst(
    group: &Group,
    matches: impl Fn(&TopicPartition, &Behind) -> bool,
) -> Vec<(&TopicPartition, &Behind)> {
    let mut found = Vec::from_iter(group.behind.iter().filter(|(at, behind)| matches(at, behind)));
    found.sort_by_key(|(_, behind)| Reverse(behind.records));
    found
}

fn names(partitions: &[(&TopicPartition, &Behind)]) -> String {
    some_of(partitions.iter().map(|(at, _)| at))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The alert after so many steps of ten seconds.
    fn after(steps: i64, at: impl Fn(i64) -> Group) -> Option<Alert> {
        let mut remembered = Remembered::default();
        (1..=steps)
            .map(|step| remembered.check(step * 10_000, "g", &at(step)))
            .collect::<Vec<_>>()
            .pop()?
    }

    fn group(members: f64, partitions: &[(i64, f64, Option<i64>)]) -> Group {
        let behind = (0..).zip(partitions).map(|(index, &(records, seconds, offset))| {
            (TopicPartition::new("t", index), Behind { records, seconds: Some(seconds), offset })
        });
        let mut group = Group::default();
        (group.members, group.behind) = (members, behind.collect());
        group
    }

    #[test]
    fn a_group_that_stands_still_in_one_partition_is_stalled() {
        let stuck = |step| group(1.0, &[(50, 1.0, Some(step)), (9, 60.0, Some(5))]);
        assert_eq!(after(30, stuck), None);
        let alert = after(31, stuck).unwrap();
        assert_eq!(alert.text, "group g has members, but does not read the 9 records in t-1");
        assert_eq!(
            (&*alert.command, &*alert.fix),
            ("group describe g", "group seek g -t t:1 --to 6")
        );
        assert_eq!(after(40, |_| group(0.0, &[(9, 60.0, Some(5))])), None);
        assert_eq!(after(40, |_| group(1.0, &[])), None);
    }

    #[test]
    fn a_partition_without_a_commit_stalls_its_group() {
        let reading = |members| group(members, &[(9001, 60.0, None)]);
        assert!(
            after(40, |_| reading(1.0)).unwrap().text.contains("no offset in t-0. 9001 records")
        );
        // Its members have just come back.
        assert_eq!(after(40, |step| reading(if step < 35 { 0.0 } else { 1.0 })), None);
    }

    #[test]
    fn a_queue_without_workers_is_stalled() {
        let queue = |step: i64| {
            let mut queue = group(0.0, &[(step, 60.0, Some(5))]);
            queue.is_shared = true;
            queue
        };
        assert_eq!(
            after(40, queue).unwrap().text,
            "group g has no members, and 40 records wait in t-0"
        );
    }

    #[test]
    fn the_advice_for_a_queue_is_no_seek() {
        let mut queue = group(1.0, &[(9, 60.0, Some(5))]);
        queue.is_shared = true;
        assert_eq!(after(40, |_| queue.clone()).unwrap().fix, "queue describe g");
    }

    #[test]
    fn failed_records_are_an_alert_that_names_their_retention() {
        let text = |count, seconds| {
            let mut queue = Group::default();
            (queue.failed, queue.failed_seconds_left) = (count, seconds);
            failed("g", &queue).map(|alert| alert.text)
        };
        assert_eq!(text(0, None), None);
        assert_eq!(text(1, Some(1e6)).unwrap(), "group g has 1 failed record");
        assert!(text(2, Some(4_000.0)).unwrap().ends_with("within 2 h"));
        assert!(text(2, Some(0.0)).unwrap().contains("has deleted"));
    }

    #[test]
    fn a_lag_matters_while_it_grows() {
        let rule = |seconds: fn(f64) -> f64| {
            after(80, |step| group(1.0, &[(100, seconds(step as f64), Some(step))]))
                .map(|alert| alert.rule)
        };
        assert_eq!(rule(|step| step * 9.0), Some("GrowingLag"));
        assert_eq!(rule(|step| 5_000.0 - step), None);
        assert_eq!(rule(|step| step), None);
    }

    #[test]
    fn a_threshold_replaces_the_other_rules() {
        let rule = |members, records, ms| {
            let mut group = group(members, &[(60, 900.0, Some(5)), (60, 1.0, None)]);
            group.threshold = Threshold { records, ms };
            after(40, |_| group.clone()).map(|alert| alert.rule)
        };
        assert_eq!(rule(0.0, Some(119), None), Some("LagAboveThreshold"));
        assert_eq!(rule(1.0, Some(120), None), None);
        assert_eq!(rule(1.0, Some(120), Some(899_000)), Some("LagAboveThreshold"));
        assert_eq!(rule(1.0, None, Some(900_000)), None);
    }
}
