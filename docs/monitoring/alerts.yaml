# Rules for Prometheus. Thresholds are defaults: change them to fit your cluster.
groups:
  - name: kalda
    rules:
      - alert: KaldaPartitionsOffline
        expr: count by (topic, missing) (kalda_unavailable_partition{state="leaderless"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.topic }} have no leader"
          action: "Start the brokers {{ $labels.missing }}. `kalda partition list --unavailable` lists all such partitions."
      - alert: KaldaPartitionsUnderMinIsr
        expr: count by (topic, missing) (kalda_unavailable_partition{state="under_min_isr"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.topic }} refuse records with acks=all"
          action: "Start the brokers {{ $labels.missing }}. `kalda partition list --under-min-isr` lists all such partitions."
      - alert: KaldaPartitionsUnderReplicated
        expr: sum(kalda_under_replicated_partitions) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} partitions lack a replica in their ISR"
          action: "`kalda partition list --under-replicated` lists them."
      - alert: KaldaNoController
        expr: sum(kalda_active_controller) != 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} controllers are active"
          action: "`kalda metadata-quorum describe --status` shows which voters are missing."
      - alert: KaldaBrokersFenced
        expr: max by (id) (kalda_fenced_broker) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Broker {{ $labels.id }} is registered but does not serve clients"
          action: "Start it, or remove it with `kalda cluster unregister --id {{ $labels.id }}`."
      - alert: KaldaUncleanElection
        expr: sum(increase(kalda_unclean_elections_total[10m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "A leader was elected that may lack acknowledged records"
      - alert: KaldaLogDirOffline
        expr: kalda_log_dir_offline > 0
        labels: {severity: critical}
        annotations:
          summary: "Log directory {{ $labels.path }} of {{ $labels.instance }} has failed"
      - alert: KaldaDiskFullWithinADay
        expr: predict_linear(kalda_log_dir_free_bytes[6h], 86400) < 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.path }} at {{ $labels.instance }} will be full within a day"
          action: "`kalda partition sizes` shows the largest partitions. Lower `retention.bytes`, or move partitions."
      - alert: KaldaDiskAlmostFull
        expr: kalda_log_dir_free_bytes / kalda_log_dir_total_bytes < 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.path }} at {{ $labels.instance }} is almost full"
      - alert: KaldaInodesAlmostUsed
        expr: kalda_log_dir_free_inodes / kalda_log_dir_total_inodes < 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.path }} at {{ $labels.instance }} has almost no free inodes"
          action: "Delete other files or unused topics, or raise `segment.bytes`."
      - alert: KaldaRecordsDeletedEarly
        expr: increase(kalda_log_dir_early_deleted_bytes_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Records in {{ $labels.path }} at {{ $labels.instance }} are deleted before their retention"
          action: "`log.retention.total.bytes` causes it. Add disk space, or lower the retention of large topics."
      - alert: KaldaTierFailing
        expr: kalda_tier_up == 0 or kalda_tier_copy_failing_partitions > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use the object store of tiered topics, so its disks fill up"
          action: "`kalda doctor` and the log of the node name the reason."
      - alert: KaldaDiskShort
        expr: kalda_log_dir_short > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.path }} at {{ $labels.instance }} has no space for the records of producers"
          action: "Delete records or topics. `kalda partition sizes` shows the largest partitions."
      - alert: KaldaDiskSlow
        expr: kalda_log_dir_slow > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.path }} at {{ $labels.instance }} hangs, or is far slower than the other disks"
          action: "Check the volume and its limits, or replace it. kalda_log_dir_sync_seconds shows the time of a sync."
      - alert: KaldaGroupLags
        expr: >-
          max by (consumergroup, topic) (kalda_consumergroup_lag_seconds) > 300
          unless on (consumergroup) (kalda_consumergroup_threshold_records or kalda_consumergroup_threshold_seconds)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.consumergroup }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}"
          action: "`kalda group describe NAME` shows the partitions."
      - alert: KaldaGroupStalled
        expr: >-
          max by (consumergroup, topic, partition) (kalda_consumergroup_lag_records) > 0
          unless on (consumergroup, topic, partition)
          (changes(kafka_consumergroup_current_offset[5m]) > 0 or changes(kalda_sharegroup_start_offset[5m]) > 0)
          unless on (consumergroup) (kalda_consumergroup_threshold_records or kalda_consumergroup_threshold_seconds)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.consumergroup }} has not advanced in {{ $labels.topic }}-{{ $labels.partition }} for 10 minutes, where {{ $value }} records wait"
          action: "Start its consumers. If a record blocks them, skip it with `kalda group seek`."
      - alert: KaldaGroupAboveThreshold
        expr: >-
          sum by (consumergroup) (max by (consumergroup, topic, partition) (kalda_consumergroup_lag_records))
          > max by (consumergroup) (kalda_consumergroup_threshold_records)
          or max by (consumergroup) (kalda_consumergroup_lag_seconds) > max by (consumergroup) (kalda_consumergroup_threshold_seconds)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.consumergroup }} is further behind than its settings allow"
          action: "`kalda group describe NAME` shows the partitions."
      - alert: KaldaGroupLagUnknown
        expr: max by (consumergroup) (kalda_consumergroup_lag_unknown_partitions) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The lag of group {{ $labels.consumergroup }} is unknown in {{ $value }} partitions"
          action: "`kalda group describe NAME` says why."
      - alert: KaldaTransactionHangs
        expr: sum(kalda_hanging_transactions) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Consumers with read_committed wait for a transaction that has no end"
          action: "`kalda transactions find-hanging --broker-id ID` names it, and `kalda transactions abort` ends it."
      - alert: KaldaBackupFails
        expr: kalda_backup_failed == 1 or kalda_failed_jobs{kind="backup"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The scheduled backups of {{ $labels.instance }} fail"
          action: "`kalda backup status` shows the cause."
      - alert: KaldaJobFails
        expr: kalda_failed_jobs{kind!="backup"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The {{ $labels.kind }} {{ $labels.topic }} fails on {{ $labels.instance }}"
          action: "`kalda jobs` shows the cause."
      - alert: KaldaTooManyProducerIds
        expr: kalda_producer_state_bytes / kalda_producer_state_max_bytes > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is about to refuse new producers"
          action: "Let applications reuse their producers, raise `producer.state.max.bytes`, or lower `producer.id.expiration.ms`."
      - alert: KaldaTooManyGroups
        expr: kalda_coordinator_state_bytes / kalda_coordinator_state_max_bytes > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is about to refuse new groups and transactional ids"
          action: "`kalda doctor` names the client that creates them."
      - alert: KaldaReplicasUnloaded
        expr: kalda_unloaded_replicas > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no memory for {{ $value }} replicas of {{ $labels.topic }}"
          action: "Give it more memory and restart it, or delete the topic."
      - alert: KaldaLostRecords
        expr: kalda_loss_timestamp_seconds > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.topic }}-{{ $labels.partition }} has lost {{ $labels.offsets }}"
          action: "`kalda doctor` says where the records may still be. `kalda cluster accept-loss` ends the alert."
      - alert: KaldaEventLoopBusy
        expr: rate(kalda_thread_cpu_seconds_total{thread=~"kalda-[0-9]+"}[5m]) > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Event loop {{ $labels.thread }} of {{ $labels.instance }} needs a whole core"
      - alert: KaldaConnectionsNearMaximum
        expr: sum by (instance) (kalda_connections) > 0.8 * sum by (instance) (kalda_connections_max)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} connections and may soon refuse clients"
          action: "Raise its limit of open files (`LimitNOFILE`, `ulimit -n`), and restart it."
