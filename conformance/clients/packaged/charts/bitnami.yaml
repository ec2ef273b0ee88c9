# Values as people have them for Bitnami's chart.
global: { storageClass: fast }
image: { registry: registry.example, repository: team/kalda, tag: "1" }
listeners: { client: { protocol: SASL_PLAINTEXT }, controller: { protocol: SASL_PLAINTEXT }, interbroker: { protocol: SASL_PLAINTEXT } }
sasl:
  enabledMechanisms: PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
  client: { users: [user1], passwords: secret }
controller:
  replicaCount: 3
  persistence: { size: 20Gi, storageClass: standard }
  heapOpts: -Xmx1024m -Xms1024m
  resources: { requests: { cpu: 500m, memory: 512Mi } }
  podAntiAffinityPreset: hard
extraConfig: |
  auto.create.topics.enable=false
  num.partitions=3
externalAccess:
  enabled: true
  controller:
    service: { type: LoadBalancer, loadBalancerNames: [a.example, b.example, c.example], loadBalancerIPs: [192.0.2.1, 192.0.2.2, 192.0.2.3] }
provisioning:
  enabled: true
  numPartitions: 3
  topics: [{ name: orders, partitions: 1, replicationFactor: 1, config: { max.message.bytes: 64000, flush.messages: 1 } }]
metrics: { existingSecret: metrics, serviceMonitor: { enabled: true } }
