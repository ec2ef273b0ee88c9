# Disks that must raise the alerts of docs/monitoring/alerts.yaml, and one that must not: `promtool test rules FILE`.
rule_files: [../../docs/monitoring/alerts.yaml]
tests:
  - interval: 1m
    input_series:
      - {series: 'kalda_log_dir_total_bytes{path="/filling"}', values: 1000x120}
      - {series: 'kalda_log_dir_free_bytes{path="/filling"}', values: 900-1x120}
      - {series: 'kalda_log_dir_total_bytes{path="/full"}', values: 1000x120}
      - {series: 'kalda_log_dir_free_bytes{path="/full"}', values: 20x120}
      - {series: 'kalda_log_dir_short{path="/full"}', values: 0x30 1x30 0x60}
      - {series: 'kalda_log_dir_early_deleted_bytes_total{path="/limited"}', values: 0x30 500x90}
      - {series: 'kalda_log_dir_total_bytes{path="/healthy"}', values: 1000x120}
      - {series: 'kalda_log_dir_free_bytes{path="/healthy"}', values: 500x120}
      - {series: 'kalda_log_dir_short{path="/healthy"}', values: 0x120}
      # The node restarts, which resets the counter.
      - {series: 'kalda_log_dir_early_deleted_bytes_total{path="/healthy"}', values: 700x20 0x100}
    promql_expr_test:
      - expr: &firing count by (alertname, path) (ALERTS{alertstate="firing", path!=""})
        eval_time: 45m
        exp_samples:
          - {labels: '{alertname="KaldaDiskFullWithinADay", path="/filling"}', value: 1}
          - {labels: '{alertname="KaldaDiskAlmostFull", path="/full"}', value: 1}
          - {labels: '{alertname="KaldaDiskShort", path="/full"}', value: 1}
          - {labels: '{alertname="KaldaRecordsDeletedEarly", path="/limited"}', value: 1}
      - expr: *firing
        eval_time: 110m
        exp_samples:
          - {labels: '{alertname="KaldaDiskFullWithinADay", path="/filling"}', value: 1}
          - {labels: '{alertname="KaldaDiskAlmostFull", path="/full"}', value: 1}
