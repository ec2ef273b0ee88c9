//! Decides what needs attention. Pure: measurements and the time in, alerts out.

use std::collections::BTreeMap;

use kalda_extensions::calls::node::{COORDINATOR_MEMORY, COORDINATOR_PERCENT_MAX};
use kalda_extensions::events::Subject;
use kalda_extensions::events::trouble::Trouble;
use kalda_inspect::health::alerts::UNLOADED;
use serde_json::{Value, json};

use super::groups::Remembered;
use super::measured::{Measured, Unavailable};
use kalda_extensions::calls::losses;
use kalda_extensions::calls::node::{DISK_IS_SHORT, DISK_IS_SLOW, DISK_SLOW};

/// An alert.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Alert {
    /// The name of the rule.
    pub(crate) rule: &'static str,
    /// The group, broker or directory; empty for the whole node.
    pub(crate) subject: String,
    /// Whether clients are affected now.
    pub(crate) is_critical: bool,
    /// One sentence.
    pub(crate) text: String,
    /// A command that shows more, without the address of the cluster.
    pub(crate) command: String,
    /// What to do, or empty if `command` tells. It ends with a colon if there is a `fix`.
    pub(crate) advice: String,
    /// The command for that, or empty.
    pub(crate) fix: String,
    /// When it began, in milliseconds since 1970.
    pub(crate) since_ms: i64,
}

impl Alert {
    pub(super) fn advising(self, advice: &str, fix: &str) -> Self {
        Self { advice: advice.to_owned(), fix: fix.to_owned(), ..self }
    }

    pub(crate) fn json(&self) -> Value {
        json!({
            "rule": self.rule,
            "subject": self.subject,
            "isCritical": self.is_critical,
            "text": self.text,
            "command": self.command,
            "advice": self.advice,
            "fix": self.fix,
            "since": self.since_ms,
        })
    }
}

/// How long a state must last before it is an alert, so that a restart of a node is none.
const PATIENCE_MS: i64 = 30_000;
/// A disk with less free space than this part is nearly full.
const FREE_MIN: f64 = 0.05;
const DAY_S: f64 = 86_400.0;
/// How long an early deletion of records is an alert.
const EARLY_DELETION_MS: i64 = 3_600_000;
/// A certificate that is valid for fewer days must be replaced soon.
const EXPIRY_DAYS: f64 = 14.0;

/// The rules, with what they remember.
#[derive(Debug, Default)]
pub(super) struct Rules {
    /// What is wrong, and since when.
    wrong: BTreeMap<(&'static str, String), i64>,
    groups: BTreeMap<String, Remembered>,
    /// By log directory: the bytes that were deleted before their retention, and when that was.
    early_deleted: BTreeMap<String, (f64, Option<i64>)>,
}

impl Rules {
    /// The alerts of this moment.
    pub(super) fn apply(&mut self, now_ms: i64, measured: &Measured) -> Vec<Alert> {
        let mut all = Vec::new();
        partitions(measured, &mut all);
        disks(measured, &mut all);
        self.early_deletions(now_ms, measured, &mut all);
        certificates(now_ms, measured, &mut all);
        all.extend(tier(measured));
        all.extend(lost_records(measured));
        all.extend(producer_ids(measured));
        all.extend(coordinator_memory(measured));
        all.extend(measured.unloaded.iter().map(unloaded));
        all.extend(measured.failed_jobs.iter().map(failed_job));
        all.extend(measured.trouble.iter().map(of_trouble));
        self.groups.retain(|name, _| measured.groups.contains_key(name));
        for (name, group) in &measured.groups {
            let remembered = self.groups.entry(name.clone()).or_default();
            let is_its =
                |trouble: &&Trouble| matches!(&trouble.subject, Subject::Group(id) if id == name);
            let lag = remembered.check(now_ms, name, group);
            // More consumers or a skipped record do not help a group that keeps rebalancing.
            all.extend(lag.map(|lag| match measured.trouble.iter().find(is_its) {
                Some(trouble) => {
                    lag.advising(&format!("The {}. {}", trouble.text, trouble.remedy), "")
                }
                None => lag,
            }));
            all.extend(super::groups::failed(name, group));
        }
        let key = |alert: &Alert| (alert.rule, alert.subject.clone());
        let wrong = std::mem::take(&mut self.wrong);
        for alert in &mut all {
            alert.since_ms = wrong.get(&key(alert)).copied().unwrap_or(now_ms);
            self.wrong.insert(key(alert), alert.since_ms);
        }
        all.retain(|alert| now_ms - alert.since_ms >= PATIENCE_MS);
        all
    }
}

impl Rules {
    fn early_deletions(&mut self, now_ms: i64, measured: &Measured, all: &mut Vec<Alert>) {
        for (path, disk) in &measured.disks {
            let known =
                self.early_deleted.entry(path.clone()).or_insert((disk.early_deleted, None));
            if disk.early_deleted > known.0 {
                known.1 = Some(now_ms);
            }
            known.0 = disk.early_deleted;
            if known.1.is_some_and(|at_ms| now_ms - at_ms < EARLY_DELETION_MS) {
                let text = format!(
                    "in the last hour, records in {path} were deleted before the retention of their topics, because of log.retention.total.bytes"
                );
                let command = "partition sizes".to_owned();
                all.push(alert("EarlyDeletion", path, text, command));
            }
        }
    }
}

pub(super) fn alert(rule: &'static str, subject: &str, text: String, command: String) -> Alert {
    let subject = subject.to_owned();
    Alert {
        rule,
        subject,
        is_critical: false,
        text,
        command,
        advice: String::new(),
        fix: String::new(),
        since_ms: 0,
    }
}

/// An argument of a command line. Clients choose the names of groups, and people copy commands.
pub(super) fn quoted(text: &str) -> String {
    let is_plain = |char: char| char.is_ascii_alphanumeric() || "_.,:=@%/+-".contains(char);
    match !text.is_empty() && text.chars().all(is_plain) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

fn of_trouble(Trouble { rule, subject, text, remedy }: &Trouble) -> Alert {
    let (name, command) = match subject {
        Subject::Group(id) => (id, format!("group describe {} --events", quoted(id))),
        Subject::Topic(name, _) => (name, format!("topic describe {name} --events")),
        Subject::Transaction(id) => (id, format!("events --match={}", quoted(id))),
        Subject::Cluster => (&String::new(), "events".to_owned()),
    };
    alert(rule.name(), name, text.clone(), command).advising(remedy, "")
}

fn tier(measured: &Measured) -> Option<Alert> {
    measured.is_tier_failing.then(|| {
        let text = format!(
            "tiered storage fails: {:.0} MiB wait for their copy to the object store, and local segments stay",
            measured.copy_lag / f64::from(1 << 20)
        );
        alert("TierFailing", "", text, "doctor".to_owned())
    })
}

fn producer_ids(measured: &Measured) -> Option<Alert> {
    const PERCENT_MAX: f64 = 80.0;
    let percent = measured.producer_bytes / measured.producer_bytes_max * 100.0;
    (percent > PERCENT_MAX).then(|| {
        let text = format!("producer ids use {percent:.0} % of producer.state.max.bytes, above which new producers are refused");
        Alert { is_critical: percent > 100.0, ..alert("ProducerIds", "", text, "doctor".to_owned()) }
    })
}

fn coordinator_memory(measured: &Measured) -> Option<Alert> {
    let percent = measured.coordinator_bytes / measured.coordinator_bytes_max * 100.0;
    (percent >= COORDINATOR_PERCENT_MAX as f64).then(|| {
        let text = format!("groups, transactional ids and share state use {percent:.0} % of their memory, above which new ones are refused");
        let found = alert(COORDINATOR_MEMORY, "", text, "doctor".to_owned());
        Alert { is_critical: percent >= 100.0, ..found.advising("This names the client:", "doctor") }
    })
}

fn lost_records(measured: &Measured) -> Option<Alert> {
    (measured.losses > 0.0).then(|| {
        let more = (measured.losses > 1.0).then(|| format!(" and {} more", measured.losses - 1.0));
        let text =
            format!("records are lost in {}{}", measured.first_loss, more.unwrap_or_default());
        let lost = alert(losses::ALERT, "", text, "cluster losses".to_owned());
        Alert {
            is_critical: true,
            ..lost.advising("This says where the records may still be:", "doctor")
        }
    })
}

fn unloaded((topic, count): &(String, f64)) -> Alert {
    let text = format!(
        "{count} replicas of {topic} are not served, because their broker has no memory for them"
    );
    let found = alert(UNLOADED, topic, text, "doctor".to_owned());
    let advice = "Give the broker more memory and restart it, or delete the topic:";
    let fix = format!("topic delete {topic}");
    Alert { is_critical: true, ..found.advising(advice, &fix) }
}

fn failed_job((kind, topic): &(String, String)) -> Alert {
    let subject = if topic.is_empty() { kind.clone() } else { format!("{kind} in {topic}") };
    alert("JobFailed", &subject, format!("the {subject} fails"), "jobs".to_owned())
}

fn partitions(measured: &Measured, all: &mut Vec<Alert>) {
    for id in &measured.fenced {
        let down =
            alert("BrokerDown", id, format!("broker {id} is down"), "cluster health".to_owned());
        let fix = format!("cluster unregister --id {id}");
        all.push(down.advising("Start it. If it is gone for good:", &fix));
    }
    let Measured { leaderless, under_min_isr, .. } = measured;
    if leaderless.count > 0.0 {
        let text = format!(
            "{} without a leader, so clients cannot use {}",
            count(leaderless),
            names(leaderless)
        );
        let command = "partition list --unavailable".to_owned();
        let found = alert("LeaderlessPartitions", "", text, command);
        let advice = format!(
            "{} Or let another replica lead, which can lose records:",
            bring_back(leaderless)
        );
        let fix = "partition elect --all --unclean";
        all.push(Alert { is_critical: true, ..found.advising(&advice, fix) });
    }
    if under_min_isr.count > 0.0 {
        let (count, names) = (count(under_min_isr), names(under_min_isr));
        let text = format!(
            "{count} under min.insync.replicas, so producers with acks=all get errors in {names}"
        );
        let command = "partition list --under-min-isr".to_owned();
        let found = alert("UnderMinIsr", "", text, command);
        let advice = format!("{} If that does not help:", bring_back(under_min_isr));
        all.push(Alert { is_critical: true, ..found.advising(&advice, "doctor") });
    }
}

fn count(partitions: &Unavailable) -> String {
    match partitions.count {
        1.0 => "1 partition is".to_owned(),
        count => format!("{count} partitions are"),
    }
}

fn names(partitions: &Unavailable) -> String {
    const NAMED_MAX: usize = 5;
    let named = &partitions.names[..partitions.names.len().min(NAMED_MAX)];
    match named.len() {
        0 => "them".to_owned(),
        len if (len as f64) < partitions.count => format!("{} and others", named.join(", ")),
        _ => named.join(", "),
    }
}

fn bring_back(partitions: &Unavailable) -> String {
    match &*Vec::from_iter(partitions.missing.iter().map(ToString::to_string)) {
        [] => "Start the missing brokers.".to_owned(),
        [id] => format!("Start broker {id}."),
        ids => format!("Start the brokers {}.", ids.join(", ")),
    }
}

fn disks(measured: &Measured, all: &mut Vec<Alert>) {
    for (path, disk) in &measured.disks {
        let full = |text| {
            let found = alert("DiskFull", path, text, "partition sizes".to_owned());
            found.advising(
                "This names the command that frees the space of each large topic:",
                "doctor",
            )
        };
        if disk.is_slow {
            all.push(alert(
                DISK_SLOW,
                path,
                format!("the disk of {path} {DISK_IS_SLOW}"),
                "doctor".to_owned(),
            ));
        }
        if disk.is_offline {
            let text = format!("log directory {path} has failed");
            let command = "doctor".to_owned();
            all.push(Alert { is_critical: true, ..alert("DiskFailed", path, text, command) });
        } else if disk.free_inodes < disk.total_inodes * FREE_MIN
            && disk.free >= disk.total * FREE_MIN
        {
            let text = format!("the disk of {path} has only {} free inodes", disk.free_inodes);
            all.push(Alert {
                is_critical: true,
                ..alert("DiskFull", path, text, "doctor".to_owned())
            });
        } else if disk.is_short {
            let text = format!("the disk of {path} {DISK_IS_SHORT}");
            all.push(Alert { is_critical: true, ..full(text) });
        } else if disk.total > 0.0 && disk.free < disk.total * FREE_MIN {
            let free = disk.free / disk.total * 100.0;
            let text = format!("the disk of {path} has only {free:.1} % of free space");
            all.push(Alert { is_critical: true, ..full(text) });
        } else if let Some(forecast) =
            measured.forecasts.iter().find(|it| it.path == *path && it.is_warning())
        {
            all.push(full(format!("the disk of {path} {forecast}")));
        }
    }
}

fn certificates(now_ms: i64, measured: &Measured, all: &mut Vec<Alert>) {
    for (listener, expires_s) in &measured.certificates {
        let days = (expires_s - now_ms as f64 / 1e3) / DAY_S;
        if days >= EXPIRY_DAYS {
            continue;
        }
        let text = match days {
            days if days < 0.0 => format!("the certificate of listener {listener} has expired"),
            days if days < 2.0 => {
                let hours = (days * 24.0).ceil();
                format!("the certificate of listener {listener} expires in less than {hours} hours")
            }
            days => {
                format!("the certificate of listener {listener} expires in {} days", days.floor())
            }
        };
        let command = "doctor".to_owned();
        let expiring = alert("CertificateExpiry", listener, text, command);
        all.push(Alert { is_critical: days < 1.0, ..expiring });
    }
}

#[cfg(test)]
mod tests {
    use kalda_extensions::calls::forecast::Forecast;
    use kalda_extensions::events::trouble::Rule;

    use super::super::measured::Disk;
    use super::*;

    const STEP_MS: i64 = 10_000;

    /// The rules that fire at the end, when each step has the measurements that `at` returns.
    fn fires(steps: i64, at: impl Fn(i64) -> Measured) -> Vec<&'static str> {
        let mut rules = Rules::default();
        let mut last = Vec::new();
        for step in 1..=steps {
            last = rules.apply(step * STEP_MS, &at(step));
        }
        last.iter().map(|alert| alert.rule).collect()
    }

    #[test]
    fn a_short_outage_is_no_alert() {
        let outage = |_| Measured::of("kalda_offline_partitions 2\n");
        assert_eq!(fires(3, outage), [""; 0]);
        assert_eq!(fires(4, outage), ["LeaderlessPartitions"]);
        let interrupted = |step| if step == 3 { Measured::default() } else { outage(step) };
        assert_eq!(fires(5, interrupted), [""; 0]);
    }

    #[test]
    fn a_store_that_fails_or_refuses_copies_is_an_alert() {
        for (page, expected) in [
            ("kalda_tier_up 0\nkalda_tier_copy_failing_partitions 0\n", &["TierFailing"][..]),
            ("kalda_tier_up 1\nkalda_tier_copy_failing_partitions 2\n", &["TierFailing"]),
            ("kalda_tier_up 1\nkalda_tier_copy_lag_bytes{topic=\"t\"} 9\n", &[]),
        ] {
            assert_eq!(fires(40, |_| Measured::of(page)), expected, "{page}");
        }
    }

    #[test]
    fn producer_ids_are_an_alert_before_their_limit() {
        let page = |used| {
            format!("kalda_producer_state_bytes {used}\nkalda_producer_state_max_bytes 10\n")
        };
        assert_eq!(fires(4, |_| Measured::of(&page(9))), ["ProducerIds"]);
        assert_eq!(fires(4, |_| Measured::of(&page(7))), [""; 0]);
    }

    #[test]
    fn the_memory_of_coordinators_is_an_alert_before_its_limit() {
        let page = |used| {
            format!("kalda_coordinator_state_bytes {used}\nkalda_coordinator_state_max_bytes 10\n")
        };
        assert_eq!(fires(4, |_| Measured::of(&page(9))), [COORDINATOR_MEMORY]);
        assert_eq!(fires(4, |_| Measured::of(&page(7))), [""; 0]);
    }

    #[test]
    fn a_loss_is_an_alert_with_its_offsets() {
        let page = "kalda_unaccepted_losses 2\n\
            kalda_loss_timestamp_seconds{topic=\"t\",partition=\"1\",offsets=\"offsets 3 to 9\"} 5\n";
        assert_eq!(fires(4, |_| Measured::of(page)), ["LostRecords"]);
        assert!(
            lost_records(&Measured::of(page))
                .unwrap()
                .text
                .ends_with("t-1 (offsets 3 to 9) and 1 more")
        );
    }

    #[test]
    fn replicas_without_memory_are_an_alert() {
        assert_eq!(
            fires(4, |_| Measured::of("kalda_unloaded_replicas{topic=\"t\"} 9\n")),
            [UNLOADED]
        );
    }

    #[test]
    fn a_job_that_fails_is_an_alert() {
        let page = |count| format!("kalda_failed_jobs{{kind=\"mirror\",topic=\"\"}} {count}\n");
        assert_eq!(fires(4, |_| Measured::of(&page(1))), ["JobFailed"]);
        assert_eq!(fires(4, |_| Measured::of(&page(0))), [""; 0]);
    }

    #[test]
    fn an_outage_names_the_partitions_and_the_missing_broker() {
        let page = "kalda_fenced_broker{id=\"3\"} 1\nkalda_offline_partitions 2\n\
            kalda_unavailable_partition{topic=\"orders\",partition=\"1\",state=\"leaderless\",missing=\"3\"} 1\n";
        let mut all = Vec::new();
        partitions(&Measured::of(page), &mut all);
        assert_eq!(
            (&*all[0].text, &*all[0].fix),
            ("broker 3 is down", "cluster unregister --id 3")
        );
        assert!(all[1].text.ends_with("cannot use orders-1 and others"), "{all:?}");
        assert!(all[1].advice.starts_with("Start broker 3."), "{all:?}");
    }

    #[test]
    fn a_certificate_is_reported_two_weeks_before() {
        let expiring = |days: f64| {
            move |_| Measured {
                certificates: [("TLS".to_owned(), days * DAY_S)].into(),
                ..Measured::default()
            }
        };
        assert_eq!(fires(9, expiring(15.0)), [""; 0]);
        assert_eq!(fires(9, expiring(13.5)), ["CertificateExpiry"]);
        let text = |days| {
            let mut all = Vec::new();
            certificates(0, &expiring(days)(0), &mut all);
            all.remove(0).text
        };
        assert!(text(13.5).ends_with("TLS expires in 13 days"));
        assert!(text(0.2).ends_with("TLS expires in less than 5 hours"));
        assert!(text(-1.0).ends_with("TLS has expired"));
    }

    #[test]
    fn records_that_go_before_their_retention_are_an_alert_for_an_hour() {
        let deleted = |bytes: f64| {
            let disk = Disk { early_deleted: bytes, ..Disk::default() };
            Measured { disks: [("d".to_owned(), disk)].into(), ..Measured::default() }
        };
        // The console may have started after the deletion.
        assert_eq!(fires(9, |_| deleted(7.0)), [""; 0]);
        let grows = |step| deleted(if step < 5 { 0.0 } else { 7.0 });
        assert_eq!(fires(9, grows), ["EarlyDeletion"]);
        assert_eq!(fires(5 + EARLY_DELETION_MS / STEP_MS, grows), [""; 0]);
    }

    #[test]
    fn names_are_no_commands() {
        assert_eq!(quoted("billing-1.eu"), "billing-1.eu");
        assert_eq!(quoted("$(reboot)'; reboot"), r"'$(reboot)'\''; reboot'");
    }

    #[test]
    fn a_disk_that_fills_up_is_reported_a_day_before() {
        let alerts = |days: i64| {
            let disk = Disk { total: 100.0, free: 50.0, ..Disk::default() };
            let (path, full_in_ms) = ("d".to_owned(), Some(days * 86_400_000));
            let forecasts = vec![Forecast {
                path: path.clone(),
                known_ms: 86_400_000,
                full_in_ms,
                ..Forecast::default()
            }];
            let measured =
                Measured { disks: [(path, disk)].into(), forecasts, ..Measured::default() };
            let mut rules = Rules::default();
            rules.apply(0, &measured);
            rules.apply(PATIENCE_MS, &measured)
        };
        assert_eq!(
            alerts(7)[0].text,
            "the disk of d will be full in about 7 days, if it grows as in the last 24 h"
        );
        assert_eq!(alerts(8), []);
    }

    #[test]
    fn the_lag_of_a_group_that_keeps_rebalancing_gets_the_remedy_for_that() {
        let mut measured = Measured::of(
            "kafka_consumergroup_members{consumergroup=\"g\"} 1\n\
             kalda_consumergroup_threshold_records{consumergroup=\"g\"} 5\n\
             kalda_consumergroup_lag_records{consumergroup=\"g\",topic=\"t\",partition=\"0\"} 9\n",
        );
        let advice = |measured: &Measured| {
            let mut rules = Rules::default();
            rules.apply(0, measured);
            Vec::from_iter(
                rules
                    .apply(PATIENCE_MS, measured)
                    .into_iter()
                    .map(|alert| (alert.rule, alert.advice)),
            )
        };
        assert!(advice(&measured)[0].1.starts_with("Each partition has its own consumer"));
        let (text, remedy) = ("group g keeps rebalancing".to_owned(), "Poll.".to_owned());
        measured.trouble.push(Trouble {
            rule: Rule::UnstableGroup,
            subject: Subject::Group("g".to_owned()),
            text,
            remedy,
        });
        let expected = [
            ("UnstableGroup", "Poll."),
            ("LagAboveThreshold", "The group g keeps rebalancing. Poll."),
        ];
        assert_eq!(advice(&measured), expected.map(|(rule, advice)| (rule, advice.to_owned())));
    }
}
