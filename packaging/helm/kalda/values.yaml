# The values have the names of Bitnami's chart for Apache Kafka. Any that this file lacks is refused if it concerns protection
# or data, and is otherwise named in Helm's notes.

global: { imageRegistry: "", imagePullSecrets: [], defaultStorageClass: "", storageClass: "" }

image:
  registry: ""
  repository: kalda
  # The version of the chart, if empty.
  tag: ""
  # In place of the tag.
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# 22 characters, from `kalda storage random-uuid`. If empty, the nodes keep the id on their disks. A new cluster gets a
# random one, or with Argo CD and `helm template` one that follows from its namespace and name.
clusterId: ""
clusterDomain: cluster.local
# How long the DNS of Kubernetes caches an answer. A new pod waits for this time, so that everybody finds its address.
dnsCacheSeconds: 30
nameOverride: ""
fullnameOverride: ""
commonLabels: {}
commonAnnotations: {}

# Nodes that are controllers and, unless controllerOnly, brokers.
controller:
  replicaCount: 3
  controllerOnly: false
  # The node.id of the first one.
  minId: 0
  # `broker` has these values too.
  <<: &node
    resources:
      requests: { cpu: 250m, memory: 512Mi }
      limits: { memory: 1Gi }
    persistence:
      enabled: true
      size: 8Gi
      # The default class of the cluster, if empty.
      storageClass: ""
      accessModes: [ReadWriteOnce]
      annotations: {}
    # The time to hand over leaderships and to close the logs.
    terminationGracePeriodSeconds: 300
    # soft, hard or empty: whether the nodes run on different machines.
    podAntiAffinityPreset: soft
    # type: soft, hard or empty. The nodes run on machines whose label `key` has one of the values.
    nodeAffinityPreset: { type: "", key: "", values: [] }
    # In place of both presets.
    affinity: {}
    nodeSelector: {}
    tolerations: []
    topologySpreadConstraints: []
    priorityClassName: ""
    podAnnotations: {}
    podLabels: {}
    schedulerName: ""
    runtimeClassName: ""
    hostAliases: []
    # These add to the values with the same names at the top level.
    config: null
    overrideConfiguration: {}
    extraConfig: ""
    extraEnvVars: []
    extraEnvVarsCM: ""
    extraEnvVarsSecret: ""
    extraVolumes: []
    extraVolumeMounts: []
    initContainers: []
    sidecars: []
    podSecurityContext: {}
    containerSecurityContext: {}
    # All nodes share one disruption budget: the smaller of that of the controllers and that of the brokers.
    pdb:
      create: true
      maxUnavailable: 1

# Further nodes, which are only brokers.
broker:
  <<: *node
  replicaCount: 0
  minId: 100

# protocol: PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL. Without a login, every pod that reaches a node can do everything.
# Without a protocol, `client` stays as it is in a running cluster. In a new one it gets SASL_SSL, with a generated certificate
# unless there is tls.existingSecret.
# Any other listener without a protocol has the protection of `client`. If that has a login, all others need one: with SSL,
# a certificate.
listeners:
  client: { name: CLIENT, containerPort: 9092, protocol: "", sslClientAuth: "" }
  controller: { name: CONTROLLER, containerPort: 9093, protocol: "", sslClientAuth: "" }
  interbroker: { name: INTERNAL, containerPort: 9094, protocol: "", sslClientAuth: "" }
  external: { name: EXTERNAL, containerPort: 9095, protocol: "", sslClientAuth: "" }
  # A running cluster moves to listeners with other names and ports in three upgrades, one for each state:
  #   used: the new listeners open, and the nodes still use these
  #   open: the nodes use the new ones. Move the clients now
  #   closed: these are gone
  # Only those count whose name differs from the one above.
  previous:
    state: closed
    client: { name: CLIENT, containerPort: 9092, protocol: PLAINTEXT, sslClientAuth: "", servicePort: 9092 }
    controller: { name: CONTROLLER, containerPort: 9093, protocol: PLAINTEXT, sslClientAuth: "" }
    interbroker: { name: INTERNAL, containerPort: 9094, protocol: PLAINTEXT, sslClientAuth: "" }

# The accounts of listeners with SASL.
sasl:
  # For clients: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER, separated by commas. Nodes use PLAIN.
  enabledMechanisms: PLAIN
  client:
    users: [user1]
    # As many as there are users, as a list or separated by commas. Generated if empty.
    passwords: ""
  interbroker: { user: inter_broker_user, password: "" }
  controller: { user: controller_user, password: "" }
  # A Secret with a key for each user, in place of the passwords above. If there is one user, its key can be
  # client-passwords. With Argo CD, set it or all passwords: each sync would generate new ones.
  existingSecret: ""
  # The issuer of the tokens for OAUTHBEARER.
  oauthbearer: { jwksEndpointUrl: "", expectedIssuer: "", expectedAudience: "", subClaimName: "" }

# The certificates of listeners with SSL.
tls:
  type: PEM
  # A Secret with tls.crt, tls.key and ca.crt, as cert-manager writes it. Its names must include
  # *.RELEASE-kalda-headless.NAMESPACE.svc.cluster.local, and the one that clients connect to first, such as
  # RELEASE-kalda.NAMESPACE.svc.cluster.local.
  existingSecret: ""
  # A key of this Secret with the certificate and its private key, such as tls-combined.pem (`additionalOutputFormats:
  # [{type: CombinedPEM}]` of cert-manager). The nodes use a new certificate without a restart then.
  combinedPem: ""
  # Makes a certificate, in place of existingSecret. Not with Argo CD: each sync would generate a new one.
  autoGenerated:
    enabled: false
    # More names and addresses than those of the services, such as those of the machines for NodePort.
    altNames: []
  # none, requested or required, for listeners without their own sslClientAuth.
  sslClientAuth: none

# Only the pods of the release reach the listeners for nodes. Policies add up, so this one can widen one of your own.
networkPolicy:
  enabled: false
  # If false, clients need the label RELEASE-kalda-client: "true" in this namespace, or a rule in extraIngress. That
  # includes Prometheus and the clients of externalAccess.
  allowExternal: true
  extraIngress: []

# Settings for all nodes. `config` is a map or lines of server.properties, the next a map, and the last lines. Later ones win.
config: null
overrideConfiguration: {}
extraConfig: ""

extraEnvVars: []
# A ConfigMap and a Secret with variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for the stores below.
extraEnvVarsCM: ""
extraEnvVarsSecret: ""
extraVolumes: []
extraVolumeMounts: []
initContainers: []
sidecars: []

# These three have the TLS and the accounts of listeners.client, and each has a Service.
console:
  enabled: false
  allowChanges: false
  # The names in the browser, besides those of the Service.
  hosts: []
  # Single sign-on, which needs OAUTHBEARER. The Secret has the key client-secret.
  oidc: { clientId: "", existingSecret: "", redirectUrl: "" }
  service: { type: ClusterIP, port: 9404, loadBalancerSourceRanges: [], annotations: {} }
schemaRegistry:
  enabled: false
  service: { type: ClusterIP, port: 8081, loadBalancerSourceRanges: [], annotations: {} }
httpApi:
  enabled: false
  service: { type: ClusterIP, port: 8082, loadBalancerSourceRanges: [], annotations: {} }

# Each url is like s3://bucket/prefix?region=eu-west-1, or file:///PATH in a volume that all nodes share.
tieredStorage: { url: "" }
tables: { url: "" }
backup:
  url: ""
  intervalMs: 3600000
  # A number of backups, or a time such as 30d. All, if empty.
  keep: ""
  # A Secret whose key backup.key encrypts the backups.
  existingSecret: ""

# broker.rack is the zone of the machine, so that replicas are in different zones. Needs Kubernetes 1.35, which gives
# pods the label topology.kubernetes.io/zone.
brokerRackAwareness: { enabled: false }

service:
  type: ClusterIP
  ports: { client: 9092 }
  loadBalancerSourceRanges: []
  annotations: {}

# One service for each node, for clients outside of Kubernetes.
externalAccess:
  enabled: false
  controller: &external
    service:
      # NodePort or LoadBalancer.
      type: NodePort
      ports: { external: 9094 }
      # For NodePort: one port for each node.
      nodePorts: []
      # For NodePort: the name of the machines. Their addresses if empty.
      domain: ""
      # For LoadBalancer: the names or addresses, one for each node.
      loadBalancerNames: []
      loadBalancerIPs: []
      loadBalancerSourceRanges: []
      annotations: {}
  broker: *external

# An upgrade is refused while several nodes are not ready, or if old and new pods would not reach each other. Turn this
# off only for a repair: several nodes can then stop at once.
upgradeCheck: { enabled: true, timeoutSeconds: 120 }

# The pods that upgrade the cluster and create its topics.
jobs:
  resources:
    requests: { cpu: 10m, memory: 32Mi }
    limits: { cpu: 1, memory: 256Mi }

# Topics that are created after each installation and upgrade.
provisioning:
  enabled: false
  numPartitions: 1
  # Three, or as many as there are brokers, if empty.
  replicationFactor: ""
  # - name: orders
  #   partitions: 6
  #   replicationFactor: 3
  #   config: { retention.ms: 86400000 }
  topics: []

# If a listener has a login, /metrics needs a token. The chart generates it, in the Secret RELEASE-kalda-metrics.
metrics:
  # A Secret with the key token, in place of that one. With Argo CD and `helm template`, there is no token without it.
  existingSecret: ""
  # Serves the names of topics, groups and users to every pod that reaches a node, without a token.
  anonymous: false
  # For the Prometheus operator.
  serviceMonitor: { enabled: false, interval: 30s, labels: {} }

serviceAccount: { create: true, name: "", annotations: {} }

# `enabled: false` leaves one out, as OpenShift needs it.
podSecurityContext: { fsGroup: 1001, fsGroupChangePolicy: OnRootMismatch, seccompProfile: { type: RuntimeDefault } }
containerSecurityContext:
  runAsUser: 1001
  runAsGroup: 1001
  runAsNonRoot: true
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: { drop: [ALL] }
