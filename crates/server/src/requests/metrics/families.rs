//! The names and meanings of all metrics. `docs/metrics.md` lists them.

macro_rules! families {
    ($all:ident; $($constant:ident: $kind:ident $name:literal [$($label:literal),*] $unit:literal, $help:literal;)*) => {
        $(pub(super) const $constant: kalda_metrics::Family = kalda_metrics::Family {
            name: $name,
            kind: kalda_metrics::Kind::$kind,
            unit: $unit,
            labels: &[$($label),*],
            help: $help,
        };)*
        /// All metrics, in the order of the page.
        #[cfg(test)]
        pub(super) const $all: &[kalda_metrics::Family] = &[$($constant),*];
    };
}
pub(super) use families;

families! { ALL;
    REQUESTS: Counter "kalda_requests_total" ["api"] "requests",
        "Requests that have ended.";
    CALLS: Counter "kalda_calls_total" ["call"] "requests",
        "Calls of Kalda's own features that were allowed, such as Erase. They also count as DescribeCluster requests.";
    REQUEST_BYTES: Counter "kalda_request_bytes_total" ["api"] "bytes",
        "Size of these requests.";
    REQUEST_ERRORS: Counter "kalda_request_errors_total" ["api", "error"] "errors",
        "Errors in responses. A response can have one for each partition.";
    REQUEST_STAGE_SECONDS: Counter "kalda_request_stage_seconds_total" ["api", "stage"] "seconds",
        "Time of all requests: on the event loop (local), until records are durable or available (wait), until a client above its quota is served again (throttle), and until a slow client has received the response (send).";
    REQUEST_SECONDS: Histogram "kalda_request_duration_seconds" ["api"] "seconds",
        "Time from the complete request to its response, with all waits.";

    CONNECTIONS: Gauge "kalda_connections" ["listener", "software", "version"] "connections",
        "Open connections by the client library that they named.";
    CONNECTIONS_MAX: Gauge "kalda_connections_max" [] "connections",
        "Connections of clients that the limit of open files allows. A further one replaces an idle one, or is refused.";

    CLIENT_CONNECTIONS: Gauge "kalda_client_connections" ["user", "client_id", "address"] "connections",
        "Open connections by client. With more than 1000 clients at a time, further ones count as (other).";
    CLIENT_REQUESTS: Counter "kalda_client_requests_total" ["user", "client_id", "address"] "requests",
        "Requests by client.";
    CLIENT_RECEIVED: Counter "kalda_client_received_bytes_total" ["user", "client_id", "address"] "bytes",
        "Size of the requests by client.";
    CLIENT_SENT: Counter "kalda_client_sent_bytes_total" ["user", "client_id", "address"] "bytes",
        "Size of the records that each consumer got.";
    CLIENT_THROTTLE: Counter "kalda_client_throttle_seconds_total" ["user", "client_id", "address"] "seconds",
        "Time for which each client had to wait because of its quotas.";

    BROKERS: Gauge "kafka_brokers" [] "brokers",
        "Registered brokers. One of them reports it.";
    BROKER_INFO: Gauge "kafka_broker_info" ["id", "address"] "brokers",
        "Always 1. The labels describe the broker.";
    FENCED_BROKER: Gauge "kalda_fenced_broker" ["id"] "brokers",
        "1 for each fenced broker.";
    FENCED_BROKERS: Gauge "kalda_fenced_brokers" [] "brokers",
        "Registered brokers that the controller has fenced. One broker reports it.";
    ACTIVE_BROKERS: Gauge "kalda_active_brokers" [] "brokers",
        "Registered brokers that are not fenced. One broker reports it.";
    OFFLINE: Gauge "kalda_offline_partitions" [] "partitions",
        "Partitions without a leader. One broker reports it.";
    IMBALANCE: Gauge "kalda_preferred_leader_imbalance" [] "partitions",
        "Partitions that are not led by their first replica. One broker reports it.";

    ACTIVE_CONTROLLER: Gauge "kalda_active_controller" [] "boolean",
        "1 if this node is the active controller.";
    UNCLEAN_ELECTIONS: Counter "kalda_unclean_elections_total" [] "elections",
        "Leaders that this node elected as the controller although they may lack records.";
    QUORUM_LEADER: Gauge "kalda_quorum_leader" [] "id",
        "Id of the leader of the metadata quorum, or -1.";
    QUORUM_EPOCH: Gauge "kalda_quorum_epoch" [] "epoch",
        "Epoch of the metadata quorum. It grows with every election.";
    QUORUM_ROLE: Gauge "kalda_quorum_role" ["role"] "nodes",
        "1 for the role of this node in the metadata quorum.";
    QUORUM_HIGH_WATERMARK: Gauge "kalda_quorum_high_watermark" [] "records",
        "High watermark of the metadata log.";
    QUORUM_LAG: Gauge "kalda_quorum_replica_lag" ["id"] "records",
        "Records of the metadata log that another node lacks. The leader reports it.";
    QUORUM_COMMITS: Histogram "kalda_quorum_commit_duration_seconds" [] "seconds",
        "Time from a decision of the active controller until a majority of the controllers has it on disk.";
    METADATA_LAG: Gauge "kalda_metadata_lag" [] "records",
        "Committed metadata records that this node has not applied yet.";
    METADATA_AGE: Gauge "kalda_metadata_age_seconds" [] "seconds",
        "Time since this node applied the newest metadata. It stays below a second while a controller is active.";

    REPLICAS: Gauge "kalda_replicas" [] "replicas",
        "Replicas on this broker.";
    LEADERS: Gauge "kalda_leaders" [] "partitions",
        "Partitions that this broker leads.";
    UNAVAILABLE: Gauge "kalda_unavailable_partition" ["topic", "partition", "state", "missing"] "partitions",
        "1 for a partition in the state leaderless or under_min_isr, for up to 100 of each. The label missing has the brokers outside its ISR.";
    UNDER_REPLICATED: Gauge "kalda_under_replicated_partitions" [] "partitions",
        "Partitions that this broker leads and whose ISR lacks a replica.";
    UNDER_MIN_ISR: Gauge "kalda_under_min_isr_partitions" [] "partitions",
        "Partitions that this broker leads and whose ISR is smaller than min.insync.replicas.";
    ISR_SHRINKS: Counter "kalda_isr_shrinks_total" [] "changes",
        "ISRs that lost a replica, of partitions that this broker leads.";
    ISR_EXPANDS: Counter "kalda_isr_expands_total" [] "changes",
        "ISRs that gained a replica, of partitions that this broker leads.";
    REPLICA_LAG_MAX: Gauge "kalda_replica_lag_max" [] "records",
        "Largest value of kalda_replica_lag.";

    OPEN_TRANSACTIONS: Gauge "kalda_open_transactions" [] "transactions",
        "Open transactions that this broker coordinates.";
    OLDEST_TRANSACTION: Gauge "kalda_oldest_transaction_seconds" [] "seconds",
        "Age of the oldest of them.";
    TRANSACTIONS: Counter "kalda_transactions_total" ["outcome"] "transactions",
        "Transactions that this broker has ended.";
    HANGING_TRANSACTIONS: Gauge "kalda_hanging_transactions" [] "replicas",
        "Replicas with a transaction that is open for longer than transaction.max.timeout.ms and five minutes. Consumers with read_committed wait for it.";

    TOPIC_PARTITIONS: Gauge "kafka_topic_partitions" ["topic"] "partitions",
        "Partitions of the topic.";
    TOPIC_PRODUCES: Counter "kalda_topic_produced_batches_total" ["topic"] "batches",
        "Batches from producers, with refused ones.";
    TOPIC_FAILED_PRODUCES: Counter "kalda_topic_refused_batches_total" ["topic"] "batches",
        "Batches that were refused.";
    TOPIC_RECORDS_IN: Counter "kalda_topic_records_in_total" ["topic"] "records",
        "Records that were appended.";
    TOPIC_BYTES_IN: Counter "kalda_topic_bytes_in_total" ["topic"] "bytes",
        "Size of these records, as stored.";
    TOPIC_FETCHES: Counter "kalda_topic_fetches_total" ["topic"] "partitions",
        "Partitions in Fetch responses.";
    TOPIC_FAILED_FETCHES: Counter "kalda_topic_failed_fetches_total" ["topic"] "partitions",
        "Partitions with an error in Fetch responses.";
    TOPIC_BYTES_OUT: Counter "kalda_topic_bytes_out_total" ["topic"] "bytes",
        "Bytes that were sent to consumers.";
    TOPIC_REPLICA_BYTES_OUT: Counter "kalda_topic_replica_bytes_out_total" ["topic"] "bytes",
        "Bytes that were sent to other replicas.";
    CURRENT_OFFSET: Gauge "kafka_topic_partition_current_offset" ["topic", "partition"] "records",
        "Offset after the last record that consumers can read.";
    OLDEST_OFFSET: Gauge "kafka_topic_partition_oldest_offset" ["topic", "partition"] "records",
        "Offset of the first record.";
    PARTITION_LEADER: Gauge "kafka_topic_partition_leader" ["topic", "partition"] "id",
        "Id of the broker that leads the partition, or -1.";
    PARTITION_REPLICAS: Gauge "kafka_topic_partition_replicas" ["topic", "partition"] "replicas",
        "Replicas of the partition.";
    IN_SYNC_REPLICAS: Gauge "kafka_topic_partition_in_sync_replica" ["topic", "partition"] "replicas",
        "Replicas in the ISR.";
    IS_PREFERRED: Gauge "kafka_topic_partition_leader_is_preferred" ["topic", "partition"] "boolean",
        "1 if the first replica leads the partition.";
    IS_UNDER_REPLICATED: Gauge "kafka_topic_partition_under_replicated_partition" ["topic", "partition"] "boolean",
        "1 if the ISR lacks a replica.";
    LOG_SIZE: Gauge "kalda_log_size_bytes" ["topic", "partition"] "bytes",
        "Size of the replica on this broker.";
    REPLICA_LAG: Gauge "kalda_replica_lag" ["topic", "partition"] "records",
        "Records that the slowest follower lacks.";

    GROUP_MEMBERS: Gauge "kafka_consumergroup_members" ["consumergroup"] "members",
        "Members of the group.";
    GROUPS_LEFT_OUT: Gauge "kalda_consumergroups_left_out" [] "groups",
        "Groups without series on this page, because there are too many. Groups with members come first, then those that have committed last.";
    GROUP_STATE: Gauge "kalda_consumergroup_state" ["consumergroup", "type", "state"] "groups",
        "1 for the current state of the group.";
    GROUP_GENERATION: Gauge "kalda_consumergroup_generation" ["consumergroup"] "rebalances",
        "Generation or epoch of the group. It grows with every rebalance.";
    GROUP_OFFSET: Gauge "kafka_consumergroup_current_offset" ["consumergroup", "topic", "partition"] "records",
        "Committed offset.";
    GROUP_OFFSET_SUM: Gauge "kafka_consumergroup_current_offset_sum" ["consumergroup", "topic"] "records",
        "Sum of the committed offsets.";
    GROUP_LAG: Gauge "kafka_consumergroup_lag" ["consumergroup", "topic", "partition"] "records",
        "Records after the committed offset.";
    GROUP_LAG_SUM: Gauge "kafka_consumergroup_lag_sum" ["consumergroup", "topic"] "records",
        "Records after the committed offsets of all partitions.";
    GROUP_LAG_RECORDS: Gauge "kalda_consumergroup_lag_records" ["consumergroup", "topic", "partition"] "records",
        "Records that a consumer, share or streams group still has to read. Missing while that is unknown.";
    GROUP_LAG_UNKNOWN: Gauge "kalda_consumergroup_lag_unknown_partitions" ["consumergroup"] "partitions",
        "Partitions in which the lag of the group is unknown.";
    GROUP_LAG_SECONDS: Gauge "kalda_consumergroup_lag_seconds" ["consumergroup", "topic", "partition"] "seconds",
        "Age of the first record that the group has to read, or 0 if there is none.";
    GROUP_UNREAD: Gauge "kalda_consumergroup_unread_records" ["consumergroup", "topic"] "records",
        "Records in the partitions of a group that has members and has never committed an offset.";
    GROUP_THRESHOLD_RECORDS: Gauge "kalda_consumergroup_threshold_records" ["consumergroup"] "records",
        "The setting kalda.lag.alert.records, if the group has it.";
    GROUP_THRESHOLD_SECONDS: Gauge "kalda_consumergroup_threshold_seconds" ["consumergroup"] "seconds",
        "The setting kalda.lag.alert.ms in seconds, if the group has it.";
    SHARE_START: Gauge "kalda_sharegroup_start_offset" ["consumergroup", "topic", "partition"] "records",
        "Offset of the first record that a share group has not finished.";
    SHARE_FAILED: Gauge "kalda_sharegroup_failed_records" ["consumergroup", "topic", "partition"] "records",
        "Failed records of a share group that were neither retried nor dropped, if there are any.";
    SHARE_FAILED_LEFT: Gauge "kalda_sharegroup_failed_retention_seconds" ["consumergroup", "topic", "partition"] "seconds",
        "Time until retention.ms can delete the first of these records. It is 0 if that record is gone.";

    DISK_TOTAL: Gauge "kalda_log_dir_total_bytes" ["path"] "bytes",
        "Size of the file system of a log directory.";
    DISK_FREE: Gauge "kalda_log_dir_free_bytes" ["path"] "bytes",
        "Free space for this process in that file system.";
    DISK_TOTAL_INODES: Gauge "kalda_log_dir_total_inodes" ["path"] "inodes",
        "Number of files and directories that this file system can hold, if it has a limit.";
    DISK_FREE_INODES: Gauge "kalda_log_dir_free_inodes" ["path"] "inodes",
        "Number of them that are free.";
    DISK_OFFLINE: Gauge "kalda_log_dir_offline" ["path"] "boolean",
        "1 if the log directory has failed.";
    DISK_SLOW: Gauge "kalda_log_dir_slow" ["path"] "boolean",
        "1 if a sync in the log directory hangs, or its syncs take far longer than those of the other replicas.";
    DISK_SYNC: Gauge "kalda_log_dir_sync_seconds" ["path"] "seconds",
        "How long the last small write and its sync took, or the age of one that has not ended.";
    DISK_SHORT: Gauge "kalda_log_dir_short" ["path"] "boolean",
        "1 if the file system has less free space than log.dir.free.bytes.min, or too few inodes, so that producers may be refused.";
    EARLY_DELETED: Counter "kalda_log_dir_early_deleted_bytes_total" ["path"] "bytes",
        "Size of segments that were deleted before their retention because of log.retention.total.bytes.";

    LOSSES: Gauge "kalda_unaccepted_losses" [] "losses",
        "Losses of records in the partitions of this broker that no replica has made good and no operator has accepted.";
    LOSS_TIME: Gauge "kalda_loss_timestamp_seconds" ["topic", "partition", "offsets"] "seconds",
        "When the broker found such a loss, for the first 100. kalda cluster losses lists all.";

    JOURNAL_BYTES: Gauge "kalda_log_dir_journal_bytes" ["path"] "bytes",
        "Size of the files of the journal. 0 while the log directory needs none.";

    FLUSH_SECONDS: Histogram "kalda_log_flush_duration_seconds" ["path"] "seconds",
        "Time to write the records of a partition from the page cache to the disk.";

    CPU_SECONDS: Counter "process_cpu_seconds_total" [] "seconds",
        "CPU time of the process.";
    THREAD_SECONDS: Counter "kalda_thread_cpu_seconds_total" ["thread"] "seconds",
        "CPU time of threads by their name. The event loops are kalda-0, kalda-1 and so on.";
    MEMORY: Gauge "process_resident_memory_bytes" [] "bytes",
        "Memory of the process, without what is swapped out.";
    MEMORY_LIMIT: Gauge "kalda_memory_limit_bytes" [] "bytes",
        "The setting memory.max.bytes, or else the memory limit of the container, the systemd unit or the machine at the start.";
    MEMORY_USED: Gauge "kalda_memory_used_bytes" ["share"] "bytes",
        "Memory by its use: requests, responses, readers, fetch_sessions, replicas, producers, groups, transactions, share_state, queues, and other for the rest of the heap and the stacks.";
    FETCH_SESSIONS: Gauge "kalda_fetch_sessions" [] "sessions",
        "Fetch sessions of consumers and followers.";
    FETCH_SESSION_BYTES: Gauge "kalda_fetch_session_bytes" [] "bytes",
        "Memory of the fetch sessions. At most a sixteenth of the memory limit.";
    PRODUCER_IDS: Gauge "kalda_producer_ids" [] "producers",
        "Idempotent producers that the replicas remember. A producer counts once for each partition.";
    PRODUCER_BYTES: Gauge "kalda_producer_state_bytes" [] "bytes",
        "Memory of these producers.";
    PRODUCER_BYTES_MAX: Gauge "kalda_producer_state_max_bytes" [] "bytes",
        "The value of producer.state.max.bytes. Above it, some partitions refuse new producers.";
    COORDINATOR_BYTES: Gauge "kalda_coordinator_state_bytes" [] "bytes",
        "Memory of the groups, transactional ids and share state that this broker coordinates.";
    COORDINATOR_BYTES_MAX: Gauge "kalda_coordinator_state_max_bytes" [] "bytes",
        "An eighth of the memory limit. Above it, the broker refuses new groups and transactional ids.";
    COORDINATOR_LEFT_OUT: Gauge "kalda_coordinator_unloaded_keys" [] "keys",
        "Groups, transactional ids and share partitions that the broker loads only when a client needs them, for lack of memory.";
    UNLOADED: Gauge "kalda_unloaded_replicas" ["topic"] "partitions",
        "Replicas that the broker does not serve, because it had no memory for them at its start.";
    OPEN_FILES: Gauge "process_open_fds" [] "files",
        "Open file descriptors, with sockets.";
    OPEN_FILES_MAX: Gauge "process_max_fds" [] "files",
        "Limit of open file descriptors.";
    START_TIME: Gauge "process_start_time_seconds" [] "seconds",
        "When the process started, in seconds since 1970.";
    BUILD: Gauge "kalda_build_info" ["version", "commit"] "boolean",
        "Always 1. The labels name the build that this node runs.";
    CERTIFICATE_EXPIRY: Gauge "kalda_certificate_expiry_timestamp_seconds" ["listener"] "seconds",
        "When the certificate of the listener expires, in seconds since 1970.";
    BACKUP_TIME: Gauge "kalda_backup_timestamp_seconds" [] "seconds",
        "Time of the newest scheduled backup, in seconds since 1970. The broker that makes them reports it.";
    BACKUP_FAILED: Gauge "kalda_backup_failed" [] "boolean",
        "1 if the last scheduled backup of this broker has failed.";
    FAILED_JOBS: Gauge "kalda_failed_jobs" ["kind", "topic"] "jobs",
        "Jobs that kalda jobs shows as failed. The broker that does the work reports them.";
    HOLD_AGE: Gauge "kalda_compaction_hold_age_seconds" ["copier", "topic"] "seconds",
        "Time since the last report of a backup, mirror, shrink or table for which the compaction of the topic waits.";
    TABLE_LAG: Gauge "kalda_table_lag_seconds" ["topic"] "seconds",
        "Time since the Iceberg table last had all committed records, or since this broker became its writer.";
    TABLE_BAD_ROWS: Gauge "kalda_table_bad_rows" ["topic"] "rows",
        "Rows that were written to the table with an error instead of columns.";
    TABLE_REASON: Gauge "kalda_table_last_bad_row" ["topic", "reason"] "rows",
        "Always 1. The label has the error of the table's last bad row.";
    MIRROR_LAG: Gauge "kalda_mirror_lag" ["topic"] "offsets",
        "Offsets that the source of the mirror has and this cluster lacks. The broker with the lowest id reports it.";
    MIRROR_TIME: Gauge "kalda_mirror_time_seconds" [] "seconds",
        "Time at which the lag of the mirror was measured, in seconds since 1970.";
    MIRROR_PROBLEMS: Gauge "kalda_mirror_problems" [] "problems",
        "Problems of this broker that kalda mirror status shows.";

    CLIENT_SERIES_REFUSED: Counter "kalda_refused_client_values_total" [] "values",
        "Values from clients that were dropped, because their metrics have more than a fifth of metrics.series.max series, or 2000 for one client.";
    SERIES_LEFT_OUT: Gauge "kalda_series_left_out" [] "series",
        "Series that are missing on this page, because there are more than metrics.series.max.";
}
