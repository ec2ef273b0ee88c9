//! What the metrics of the node say about its load, its disks and its groups.

use std::collections::{BTreeMap, BTreeSet};

use kalda_extensions::calls::forecast::Forecast;
use kalda_extensions::events::trouble::Trouble;
use kalda_inspect::lag::{Threshold, Total};
use kalda_model::TopicPartition;
use serde::Serialize;

use super::metrics::{Line, lines};

/// The prefix of the metrics that clients send (KIP-714).
const OF_CLIENTS: &str = "kafka_client_";
/// The maximum number of their values.
const CLIENT_VALUES_MAX: usize = 20_000;

/// The values of one moment.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Measured {
    pub(super) trouble: Vec<Trouble>,
    pub(super) forecasts: Vec<Forecast>,
    /// The fenced brokers, if this broker reports them.
    pub(super) fenced: Vec<String>,
    /// Partitions without a leader.
    pub(super) leaderless: Unavailable,
    /// Partitions under `min.insync.replicas`.
    pub(super) under_min_isr: Unavailable,
    /// Whether the object store of tiered topics cannot be used, or a copy to it has failed.
    pub(super) is_tier_failing: bool,
    /// The bytes that wait for their copy.
    pub(super) copy_lag: f64,
    /// The memory of producer ids, and its limit.
    pub(super) producer_bytes: f64,
    pub(super) producer_bytes_max: f64,
    /// The same for the coordinators.
    pub(super) coordinator_bytes: f64,
    pub(super) coordinator_bytes_max: f64,
    /// The number of losses that wait for an operator, and the partition and offsets of the first.
    pub(super) losses: f64,
    pub(super) first_loss: String,
    /// The topics with replicas that the broker has no memory for, and their number.
    pub(super) unloaded: Vec<(String, f64)>,
    /// The kind and the topic of each job that fails.
    pub(super) failed_jobs: Vec<(String, String)>,
    pub(super) disks: BTreeMap<String, Disk>,
    /// When the certificates of the listeners expire, in seconds since 1970.
    pub(super) certificates: BTreeMap<String, f64>,
    pub(super) groups: BTreeMap<String, Group>,
    pub(super) clients: Clients,
    /// The records that were written to each topic since the node started.
    pub(super) topics: BTreeMap<String, f64>,
    pub(super) requests: f64,
    pub(super) bytes_in: f64,
    /// The seconds and the number of produce requests.
    pub(super) produce: (f64, f64),
}

/// Partitions in one bad state.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Unavailable {
    pub(super) count: f64,
    /// The first of them.
    pub(super) names: Vec<String>,
    /// The brokers that these lack.
    pub(super) missing: BTreeSet<i32>,
}

/// The clients of a broker.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
pub(super) struct Clients {
    /// Open connections by the name and the version of the client's software.
    software: BTreeMap<String, f64>,
    /// The metrics that clients have sent, by client id and instance.
    sent: BTreeMap<String, BTreeMap<String, f64>>,
}

/// A log directory.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(super) struct Disk {
    pub(super) total: f64,
    pub(super) free: f64,
    pub(super) total_inodes: f64,
    pub(super) free_inodes: f64,
    pub(super) is_offline: bool,
    /// Whether it has less than `log.dir.free.bytes.min`.
    pub(super) is_short: bool,
    pub(super) is_slow: bool,
    /// The bytes that were deleted before their retention.
    pub(super) early_deleted: f64,
}

/// A group that this broker coordinates.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Group {
    pub(super) members: f64,
    pub(super) is_shared: bool,
    pub(super) threshold: Threshold,
    /// The partitions in which it has records to read.
    pub(super) behind: BTreeMap<TopicPartition, Behind>,
    /// The number of its partitions with a known lag.
    pub(super) partitions: f64,
    /// The failed records of a share group.
    pub(super) failed: i64,
    /// The time until retention can delete one of them.
    pub(super) failed_seconds_left: Option<f64>,
    /// Whether it is up to date in some partition.
    is_partly_done: bool,
    /// Whether its lag is unknown in some partition.
    is_partly_unknown: bool,
}

/// A group in a partition with unread records.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(super) struct Behind {
    pub(super) records: i64,
    /// The age of the oldest of them.
    pub(super) seconds: Option<f64>,
    /// The committed offset, or the start offset of a share group.
    pub(super) offset: Option<i64>,
}

impl Group {
    pub(super) fn lag(&self) -> Total {
        let others =
            [self.is_partly_done.then_some(Some(0)), self.is_partly_unknown.then_some(None)];
        self.behind
            .values()
            .map(|behind| Some(behind.records))
            .chain(others.into_iter().flatten())
            .collect()
    }

    /// The largest known age of an unread record.
    pub(super) fn lag_seconds(&self) -> f64 {
        self.behind.values().filter_map(|behind| behind.seconds).fold(0.0, f64::max)
    }

    fn read(&mut self, line: &Line<'_>) {
        let partition = || {
            Some(TopicPartition::new(line.label("topic")?, line.label("partition")?.parse().ok()?))
        };
        let value = line.value;
        self.partitions += f64::from(line.name == "kalda_consumergroup_lag_records");
        match line.name {
            "kafka_consumergroup_members" => self.members = value,
            "kalda_consumergroup_state" => {
                self.is_shared = line.label("type").is_some_and(|it| it == "share")
            }
            "kalda_consumergroup_threshold_records" => self.threshold.records = Some(value as i64),
            "kalda_consumergroup_threshold_seconds" => {
                self.threshold.ms = Some((value * 1e3).round() as i64)
            }
            "kalda_consumergroup_lag_unknown_partitions" => self.is_partly_unknown = value > 0.0,
            "kalda_consumergroup_lag_records" if value == 0.0 => self.is_partly_done = true,
            "kalda_consumergroup_lag_records" => {
                let behind = Behind { records: value as i64, ..Behind::default() };
                self.behind.extend(partition().map(|at| (at, behind)));
            }
            "kalda_sharegroup_failed_records" => self.failed += value as i64,
            "kalda_sharegroup_failed_retention_seconds" => {
                self.failed_seconds_left =
                    Some(self.failed_seconds_left.map_or(value, |left| left.min(value)));
            }
            // These follow the lag on the page.
            _ if self.behind.is_empty() => {}
            name => match (partition().and_then(|at| self.behind.get_mut(&at)), name) {
                (Some(behind), "kalda_consumergroup_lag_seconds") => behind.seconds = Some(value),
                (Some(behind), _) => behind.offset = Some(value as i64),
                (None, _) => {}
            },
        }
    }
}

impl Measured {
    /// Reads a page of metrics.
    pub(super) fn of(page: &str) -> Self {
        let mut it = Self::default();
        let mut client_values = 0;
        for line in lines(page) {
            let label = |name| line.label(name).unwrap_or_default();
            let value = line.value;
            match line.name {
                "kalda_offline_partitions" => it.leaderless.count = value,
                "kalda_under_min_isr_partitions" => it.under_min_isr.count = value,
                "kalda_unloaded_replicas" => it.unloaded.push((label("topic"), value)),
                "kalda_fenced_broker" => it.fenced.push(label("id")),
                "kalda_unavailable_partition" => {
                    let is_led = label("state") != "leaderless";
                    let all = if is_led { &mut it.under_min_isr } else { &mut it.leaderless };
                    all.names.push(format!("{}-{}", label("topic"), label("partition")));
                    all.missing.extend(
                        label("missing").split(',').filter_map(|id| id.parse::<i32>().ok()),
                    );
                }
                "kalda_tier_up" => it.is_tier_failing |= value == 0.0,
                "kalda_tier_copy_failing_partitions" => it.is_tier_failing |= value > 0.0,
                "kalda_tier_copy_lag_bytes" => it.copy_lag += value,
                "kalda_failed_jobs" if value > 0.0 => {
                    it.failed_jobs.push((label("kind"), label("topic")))
                }
                "kalda_producer_state_bytes" => it.producer_bytes = value,
                "kalda_producer_state_max_bytes" => it.producer_bytes_max = value,
                "kalda_coordinator_state_bytes" => it.coordinator_bytes = value,
                "kalda_coordinator_state_max_bytes" => it.coordinator_bytes_max = value,
                "kalda_unaccepted_losses" => it.losses = value,
                "kalda_loss_timestamp_seconds" if it.first_loss.is_empty() => {
                    it.first_loss =
                        format!("{}-{} ({})", label("topic"), label("partition"), label("offsets"));
                }
                "kalda_requests_total" => it.requests += value,
                "kalda_request_bytes_total" if label("api") == "Produce" => it.bytes_in = value,
                "kalda_request_duration_seconds_sum" if label("api") == "Produce" => {
                    it.produce.0 = value;
                }
                "kalda_request_duration_seconds_count" if label("api") == "Produce" => {
                    it.produce.1 = value;
                }
                "kalda_log_dir_total_bytes" => it.disk(label("path")).total = value,
                "kalda_log_dir_free_bytes" => it.disk(label("path")).free = value,
                "kalda_log_dir_total_inodes" => it.disk(label("path")).total_inodes = value,
                "kalda_log_dir_free_inodes" => it.disk(label("path")).free_inodes = value,
                "kalda_log_dir_short" => it.disk(label("path")).is_short = value > 0.0,
                "kalda_log_dir_slow" => it.disk(label("path")).is_slow = value > 0.0,
                "kalda_log_dir_offline" => it.disk(label("path")).is_offline = value > 0.0,
                "kalda_log_dir_early_deleted_bytes_total" => {
                    it.disk(label("path")).early_deleted = value;
                }
                "kalda_connections" => {
                    let name = format!("{} {}", label("software"), label("version"));
                    *it.clients.software.entry(name.trim().to_owned()).or_default() += value;
                }
                name if name.starts_with(OF_CLIENTS) => {
                    client_values += 1;
                    if client_values <= CLIENT_VALUES_MAX {
                        let client =
                            format!("{} {}", label("client_id"), label("client_instance_id"));
                        let name = name.trim_start_matches(OF_CLIENTS).to_owned() + &line.others();
                        it.clients.sent.entry(client).or_default().insert(name, value);
                    }
                }
                "kalda_certificate_expiry_timestamp_seconds" => {
                    it.certificates.insert(label("listener"), value);
                }
                "kalda_topic_records_in_total" => {
                    it.topics.insert(label("topic"), value);
                }
                "kafka_consumergroup_members"
                | "kafka_consumergroup_current_offset"
                | "kalda_consumergroup_state"
                | "kalda_consumergroup_threshold_records"
                | "kalda_consumergroup_threshold_seconds"
                | "kalda_consumergroup_lag_records"
                | "kalda_consumergroup_lag_seconds"
                | "kalda_consumergroup_lag_unknown_partitions"
                | "kalda_sharegroup_failed_records"
                | "kalda_sharegroup_failed_retention_seconds"
                | "kalda_sharegroup_start_offset" => it.group(label("consumergroup")).read(&line),
                _ => {}
            }
        }
        it
    }

    fn disk(&mut self, path: String) -> &mut Disk {
        self.disks.entry(path).or_default()
    }

    fn group(&mut self, name: String) -> &mut Group {
        self.groups.entry(name).or_default()
    }

    /// The series for the history, the most important ones first. `before` is from some seconds ago.
    pub(super) fn series(&self, before: &Self, seconds: f64) -> Vec<(String, f64)> {
        // A counter that fell belongs to another process.
        let rate = |now: f64, before: f64| ((now - before) / seconds).max(0.0);
        let mut all = vec![
            ("requests".to_owned(), rate(self.requests, before.requests)),
            ("bytes".to_owned(), rate(self.bytes_in, before.bytes_in)),
        ];
        let count = self.produce.1 - before.produce.1;
        if count > 0.0 {
            all.push(("produce".to_owned(), (self.produce.0 - before.produce.0) / count * 1e3));
        }
        let used = |disk: &Disk| (disk.total > 0.0).then(|| 1.0 - disk.free / disk.total);
        all.extend(
            self.disks.values().filter_map(used).reduce(f64::max).map(|it| ("disk".to_owned(), it)),
        );
        // An unknown lag leaves a gap in the graph.
        let known = self
            .groups
            .iter()
            .filter_map(|(name, group)| Some((name, group, group.lag().exact()?)));
        let mut groups = Vec::from_iter(known);
        groups.sort_by_key(|(.., lag)| std::cmp::Reverse(*lag));
        for (name, group, lag) in groups {
            all.push((format!("lag {name}"), lag as f64));
            if lag == 0 || group.behind.values().any(|behind| behind.seconds.is_some()) {
                all.push((format!("age {name}"), group.lag_seconds()));
            }
        }
        let mut topics: Vec<_> = self
            .topics
            .iter()
            .map(|(name, now)| (name, rate(*now, before.topics.get(name).copied().unwrap_or(0.0))))
            .collect();
        let records = topics.iter().map(|(_, rate)| rate).sum();
        all.insert(0, ("records".to_owned(), records));
        topics.sort_by(|(_, a), (_, b)| b.total_cmp(a));
        all.extend(topics.into_iter().map(|(name, rate)| (format!("topic {name}"), rate)));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_come_from_two_pages() {
        let page = |offset: u32, seconds: f32| {
            format!(
                "kalda_topic_records_in_total{{topic=\"a\"}} {offset}\n\
                 kalda_request_duration_seconds_sum{{api=\"Produce\"}} {seconds}\n\
                 kalda_request_duration_seconds_count{{api=\"Produce\"}} {offset}\n\
                 kalda_consumergroup_lag_unknown_partitions{{consumergroup=\"partial\"}} 1\n\
                 kalda_consumergroup_lag_records{{consumergroup=\"partial\",topic=\"a\",partition=\"0\"}} 1\n\
                 kalda_consumergroup_lag_records{{consumergroup=\"g\",topic=\"a\",partition=\"0\"}} 5\n\
                 kalda_consumergroup_lag_records{{consumergroup=\"g\",topic=\"a\",partition=\"1\"}} 1\n\
                 kalda_consumergroup_lag_seconds{{consumergroup=\"g\",topic=\"a\",partition=\"0\"}} 7\n\
                 kalda_consumergroup_lag_seconds{{consumergroup=\"g\",topic=\"a\",partition=\"1\"}} 3\n"
            )
        };
        let (before, now) = (Measured::of(&page(10, 0.5)), Measured::of(&page(30, 0.7)));
        let series: BTreeMap<_, _> = now.series(&before, 10.0).into_iter().collect();
        assert_eq!((series["topic a"], series["records"], series["age g"]), (2.0, 2.0, 7.0));
        assert_eq!((series["lag g"], series.get("lag partial")), (6.0, None));
        assert!((series["produce"] - 10.0).abs() < 0.01);
        // The node has restarted.
        let series: BTreeMap<_, _> = before.series(&now, 10.0).into_iter().collect();
        assert_eq!(series["topic a"], 0.0);
        assert!(!series.contains_key("produce"));
    }
}
