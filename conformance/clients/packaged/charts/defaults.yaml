# Nothing but topics.
provisioning:
  enabled: true
  topics:
    - { name: orders, partitions: 6, replicationFactor: 3, config: { retention.ms: 86400000, min.insync.replicas: 2 } }
    - { name: customers, config: { cleanup.policy: "compact,delete" } }
controller:
  persistence: { enabled: false }
