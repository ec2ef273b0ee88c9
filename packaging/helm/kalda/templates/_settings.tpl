{{/* The password of an account, as the file of a Secret. */}}
{{- define "kalda.password" -}}
{{- printf "${directory:/etc/kalda/passwords:%s}" . -}}
{{- end -}}

{{/* The key of a client's password. Bitnami's Secrets have one key for all of them. */}}
{{- define "kalda.clientKey" -}}
{{- $users := (index . 0).Values.sasl.client.users -}}
{{- ternary "client-passwords" (index . 1) (eq (len $users) 1) -}}
{{- end -}}

{{/* A JAAS configuration for PLAIN, with the accounts that a listener accepts. Nodes use the first one. Takes pairs of a
user and the key of its password. */}}
{{- define "kalda.jaas" -}}
{{- $own := first . -}}
org.apache.kafka.common.security.plain.PlainLoginModule required username="{{ first $own }}" password="{{ include "kalda.password" (last $own) }}"
{{- range . -}}
{{- printf " user_%s=\"%s\"" (first .) (include "kalda.password" (last .)) -}}
{{- end -}};
{{- end -}}

{{/* The settings that find the files of the Secrets, and the variables of a pod. */}}
{{- define "kalda.providers" -}}
config.providers=env,directory
config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
config.providers.directory.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
{{- end -}}

{{- define "kalda.trustStore" -}}
ssl.truststore.type=PEM
ssl.truststore.location=/etc/kalda/tls/ca.crt
{{- end -}}

{{- define "kalda.keyStore" -}}
ssl.keystore.type=PEM
{{- if .Values.tls.combinedPem }}
ssl.keystore.location=/etc/kalda/tls/{{ .Values.tls.combinedPem }}
{{- else }}
ssl.keystore.certificate.chain=${directory:/etc/kalda/tls:tls.crt}
ssl.keystore.key=${directory:/etc/kalda/tls:tls.key}
{{- end }}
{{- end -}}

{{/* The settings of a client with the first account of a listener. Takes [root, listener]. */}}
{{- define "kalda.clientSettings" -}}
{{- $listener := index . 1 -}}
security.protocol={{ $listener.protocol }}
{{ include "kalda.providers" . }}
{{- if contains "SSL" $listener.protocol }}
{{ include "kalda.trustStore" . }}
{{- if ne $listener.sslClientAuth "none" }}
{{ include "kalda.keyStore" (first .) }}
{{- end }}
{{- end }}
{{- $mechanism := without (splitList "," $listener.mechanisms) "OAUTHBEARER" | first }}
{{- if and (contains "SASL" $listener.protocol) $mechanism $listener.accounts }}
{{- $account := first $listener.accounts }}
sasl.mechanism={{ $mechanism }}
sasl.jaas.config=org.apache.kafka.common.security.{{ ternary "plain.Plain" "scram.Scram" (eq $mechanism "PLAIN") }}LoginModule required username="{{ first $account }}" password="{{ include "kalda.password" (last $account) }}";
{{- end }}
{{- end -}}

{{/* The brokers, for tools with admin.properties. */}}
{{- define "kalda.adminServers" -}}
{{- $servers := list -}}
{{- range include "kalda.nodes" . | fromJsonArray -}}
{{- if and .serves (lt (len $servers) 3) -}}
{{- $servers = append $servers (printf "%s:%v" (include "kalda.host" (list $ .pod)) $.kalda.used.interbroker.containerPort) -}}
{{- end -}}
{{- end -}}
{{- join "," $servers -}}
{{- end -}}

{{/* All nodes with a role, as JSON: id, pod, whether it votes and serves clients, its place among its kind. */}}
{{- define "kalda.nodes" -}}
{{- $root := . -}}
{{- $nodes := list -}}
{{- range $role := list "controller" "broker" -}}
{{- $group := index $root.Values $role -}}
{{- range $number := until (int $group.replicaCount) -}}
{{- $pod := printf "%s-%s-%d" (include "kalda.fullname" $root) $role $number -}}
{{- $serves := or (eq $role "broker") (not $group.controllerOnly) -}}
{{- $nodes = append $nodes (dict "id" (add $group.minId $number) "pod" $pod "role" $role "number" $number "serves" $serves) -}}
{{- end -}}
{{- end -}}
{{- toJson $nodes -}}
{{- end -}}

{{/* A host in front of a port. */}}
{{- define "kalda.bracketed" -}}
{{- if contains ":" (default "" .) -}}[{{ . }}]{{- else -}}{{ default "" . }}{{- end -}}
{{- end -}}

{{/* The external address of a node. Takes [root, node]. */}}
{{- define "kalda.external" -}}
{{- $root := index . 0 -}}
{{- $node := index . 1 -}}
{{- $service := (index $root.Values.externalAccess $node.role).service -}}
{{- $number := int $node.number -}}
{{- if eq $service.type "NodePort" -}}
{{- if le (len $service.nodePorts) $number -}}
{{- fail (printf "externalAccess.%s.service.nodePorts: name a port for each node" $node.role) -}}
{{- end -}}
{{- printf "%s:%v" (default "${env:HOST_IP}" (include "kalda.bracketed" $service.domain)) (index $service.nodePorts $number) -}}
{{- else -}}
{{- $names := default $service.loadBalancerIPs $service.loadBalancerNames -}}
{{- if le (len $names) $number -}}
{{- fail (printf "externalAccess.%s.service: name an address for each node in loadBalancerNames or loadBalancerIPs" $node.role) -}}
{{- end -}}
{{- printf "%s:%v" (include "kalda.bracketed" (index $names $number)) $service.ports.external -}}
{{- end -}}
{{- end -}}

{{/* The settings that an upgrade compares with those of the running pods. Takes [root, role]. */}}
{{- define "kalda.listenerSettings" -}}
{{- $root := index . 0 -}}
{{- $protocols := list -}}
{{- $bound := list -}}
{{- $controllers := list -}}
{{- range $root.kalda.listeners -}}
{{- $protocols = append $protocols (printf "%s:%s" .name .protocol) -}}
{{- if has (last $) .roles -}}{{- $bound = append $bound (printf "%s://:%v" .name .containerPort) -}}{{- end -}}
{{- if eq .kind "controller" -}}{{- $controllers = append $controllers .name -}}{{- end -}}
{{- end -}}
listeners={{ join "," $bound }}
listener.security.protocol.map={{ join "," $protocols }}
controller.listener.names={{ join "," $controllers }}
inter.broker.listener.name={{ $root.kalda.used.interbroker.name }}
{{- end -}}

{{- define "kalda.quorumSettings" -}}
{{- $voters := list -}}
{{- $servers := list -}}
{{- $brokers := 0 -}}
{{- range include "kalda.nodes" . | fromJsonArray -}}
{{- if .serves -}}{{- $brokers = add1 $brokers -}}{{- end -}}
{{- if eq .role "controller" -}}
{{- $servers = append $servers (printf "%s:%v" (include "kalda.host" (list $ .pod)) $.kalda.used.controller.containerPort) -}}
{{- $voters = append $voters (printf "%d@%s" (int .id) (last $servers)) -}}
{{- end -}}
{{- end -}}
controller.quorum.voters={{ join "," $voters }}
controller.quorum.bootstrap.servers={{ join "," $servers }}
{{- $replicas := min $brokers 3 }}
default.replication.factor={{ $replicas }}
{{- range list "offsets.topic" "transaction.state.log" "share.coordinator.state.topic" }}
{{ . }}.replication.factor={{ $replicas }}
{{- end }}
{{- range list "transaction.state.log" "share.coordinator.state.topic" }}
{{ . }}.min.isr={{ ternary 2 1 (eq $replicas 3) }}
{{- end }}
{{- end -}}

{{- define "kalda.securitySettings" -}}
{{ include "kalda.providers" . }}
{{- if include "kalda.has" (list . "SSL") }}
{{ include "kalda.trustStore" . }}
{{ include "kalda.keyStore" . }}
{{- end }}
{{- if include "kalda.has" (list . "SASL") }}
sasl.mechanism.inter.broker.protocol=PLAIN
sasl.mechanism.controller.protocol=PLAIN
{{- end }}
{{- range .kalda.listeners }}
{{- $prefix := printf "listener.name.%s" (lower .name) }}
{{- if contains "SASL" .protocol }}
{{ $prefix }}.sasl.enabled.mechanisms={{ .mechanisms }}
{{- with .accounts }}
{{ $prefix }}.plain.sasl.jaas.config={{ include "kalda.jaas" . }}
{{- end }}
{{- end }}
{{- if contains "SSL" .protocol }}
{{ $prefix }}.ssl.client.auth={{ .sslClientAuth }}
{{- end }}
{{- end }}
{{- with .Values.sasl.oauthbearer }}
{{- include "kalda.given" (dict "sasl.oauthbearer.jwks.endpoint.url" .jwksEndpointUrl "org.apache.kafka.sasl.oauthbearer.allowed.urls" .jwksEndpointUrl) }}
{{- include "kalda.given" (dict "sasl.oauthbearer.expected.issuer" .expectedIssuer "sasl.oauthbearer.expected.audience" .expectedAudience "sasl.oauthbearer.sub.claim.name" .subClaimName) }}
{{- end }}
{{- end -}}

{{/* A line for each setting of a map that has a value. */}}
{{- define "kalda.given" -}}
{{- range $key, $value := . }}
{{- if $value }}
{{ $key }}={{ include "kalda.text" $value }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The web ports and the stores of a broker. */}}
{{- define "kalda.featureSettings" -}}
{{- $values := .Values }}
{{- if .kalda.web }}
http.security.listener.name={{ upper $values.listeners.client.name }}
{{- end }}
{{- range .kalda.web }}
{{ .setting }}={{ .scheme }}://:{{ .port }}
{{- end }}
{{- if $values.console.enabled }}
console.access=network
console.hosts={{ prepend $values.console.hosts (include "kalda.serviceNames" (list . "-console")) | join "," }}
console.write.enable={{ $values.console.allowChanges }}
{{- include "kalda.given" (dict "console.oidc.client.id" $values.console.oidc.clientId "console.oidc.redirect.url" $values.console.oidc.redirectUrl) }}
{{- end }}
{{- include "kalda.given" (dict "rsm.config.storage.url" $values.tieredStorage.url "iceberg.store.url" $values.tables.url) }}
{{- if $values.backup.url }}
{{- include "kalda.given" (dict "backup.url" $values.backup.url "backup.interval.ms" $values.backup.intervalMs "backup.keep" $values.backup.keep) }}
{{- end }}
{{- if $values.backup.existingSecret }}
backup.key.file=/etc/kalda/backup/backup.key
{{- end }}
{{- end -}}

{{/* The settings that the user has written out. Takes the top level of the values, or those of a kind of nodes. */}}
{{- define "kalda.ownSettings" -}}
{{- range list .config .overrideConfiguration }}
{{- $lines := . }}
{{- if not (kindIs "string" .) }}{{ $lines = include "kalda.lines" (list "" .) }}{{ end }}
{{- with regexFind "(?m)^ *(node.id|broker.id|process.roles|listeners|log.dirs?|controller.quorum.voters|listener.security.protocol.map) *=" $lines }}
{{- fail (printf "the chart sets %s itself: remove it from config and overrideConfiguration" (trimAll " =" .)) }}
{{- end }}
{{- with trim $lines }}
{{ . }}
{{- end }}
{{- end }}
{{- with .extraConfig }}
{{ trim . }}
{{- end }}
{{- end -}}

{{/* A map as lines. `--set` makes nested maps of a name with dots. Takes [prefix, map]. */}}
{{- define "kalda.lines" -}}
{{- range $key, $value := index . 1 }}
{{- if kindIs "map" $value }}
{{- include "kalda.lines" (list (print (first $) $key ".") $value) }}
{{- else if not (kindIs "invalid" $value) }}
{{ first $ }}{{ $key }}={{ include "kalda.text" $value | trim | replace "\\" "\\\\" | replace "\n" "\\n" }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The last value of a setting. Takes [lines, name]. */}}
{{- define "kalda.setting" -}}
{{- $start := printf "(?m)^[ \\t]*%s[ \\t]*[=:]" (regexQuoteMeta (last .)) -}}
{{- $lines := regexReplaceAll "\\\\\\n[ \\t]*" (first .) "" -}}
{{- regexReplaceAll $start (regexFindAll (print $start ".*") $lines -1 | last | default "") "" | trim -}}
{{- end -}}

{{/* The settings that the nodes of a kind share. Takes [root, role]. */}}
{{- define "kalda.sharedSettings" -}}
{{- $root := index . 0 -}}
{{- $role := index . 1 -}}
{{- $serves := has $role $root.kalda.used.client.roles -}}
process.roles={{ if eq $role "broker" }}broker{{ else }}controller{{ if $serves }},broker{{ end }}{{ end }}
{{ include "kalda.listenerSettings" . }}
{{ include "kalda.quorumSettings" $root }}
{{- if $root.Values.brokerRackAwareness.enabled }}
broker.rack=${env:ZONE}
{{- end }}
log.dirs=/var/lib/kalda/data
{{- if not (and $serves $root.Values.console.enabled) }}
metrics.listener=:9404
{{- end }}
{{- if $root.Values.metrics.anonymous }}
metrics.anonymous.enable=true
{{- end }}
{{ include "kalda.securitySettings" $root }}
{{- if $root.Values.tieredStorage.url }}
remote.log.storage.system.enable=true
{{- end }}
{{- if $serves }}{{ include "kalda.featureSettings" $root }}{{ end }}
{{- $own := print (include "kalda.ownSettings" $root.Values) (include "kalda.ownSettings" (index $root.Values $role)) }}
{{- $own }}
{{- if include "kalda.setting" (list $own "authorizer.class.name") }}
super.users={{ include "kalda.superUsers" (list $root $own) }}
{{- end }}
{{- end -}}

{{/* The user's super users, and the accounts of the nodes. Takes [root, the user's settings]. */}}
{{- define "kalda.superUsers" -}}
{{- $root := index . 0 -}}
{{- $given := include "kalda.setting" (list (last .) "super.users") -}}
{{- $users := splitList ";" $given -}}
{{- $isAllowed := or (eq (include "kalda.setting" (list (last .) "allow.everyone.if.no.acl.found")) "true") (include "kalda.setting" (list $root.kalda.running "authorizer.class.name")) -}}
{{- range $root.kalda.listeners -}}
{{- if .isForClients -}}
{{- else if contains "SASL" .protocol -}}
{{- $users = append $users (print "User:" (first (first .accounts))) -}}
{{- else if and (eq .protocol "SSL") (ne .sslClientAuth "none") -}}
{{- if not $root.Values.tls.existingSecret -}}
{{- $users = append $users (print "User:CN=" (include "kalda.fullname" $root)) -}}
{{- else if not (or $given $isAllowed) -}}
{{- fail "with ACLs, the nodes would refuse each other: add the subject of their certificate to super.users" -}}
{{- end -}}
{{- else if not (or (contains "User:ANONYMOUS" $given) $isAllowed) -}}
{{- fail (printf "with ACLs, the nodes would refuse each other, because the listener %s has no login: give it SASL first" .name) -}}
{{- end -}}
{{- end -}}
{{- $users | compact | uniq | join ";" -}}
{{- end -}}

{{/* The data of the ConfigMap: server.properties of each node, and the settings of two clients. */}}
{{- define "kalda.files" -}}
{{- range $node := include "kalda.nodes" . | fromJsonArray }}
{{- $advertised := list }}
{{- range $.kalda.listeners }}
{{- if not (has $node.role .roles) }}
{{- else if eq .kind "external" }}
{{- $advertised = append $advertised (printf "%s://%s" .name (include "kalda.external" (list $ $node))) }}
{{- else }}
{{- $advertised = append $advertised (printf "%s://%s:%v" .name (include "kalda.host" (list $ $node.pod)) .containerPort) }}
{{- end }}
{{- end }}
{{ .pod }}.properties: |
  node.id={{ int .id }}
  advertised.listeners={{ join "," $advertised }}
  {{- include "kalda.sharedSettings" (list $ .role) | nindent 2 }}
{{- end }}
client.properties: |
  bootstrap.servers={{ include "kalda.bootstrap" . }}
  {{- include "kalda.clientSettings" (list . .Values.listeners.client) | nindent 2 }}
admin.conf: |
  bootstrap.servers={{ include "kalda.adminServers" . }}
  {{- include "kalda.clientSettings" (list . .kalda.used.interbroker) | nindent 2 }}
{{- end -}}

{{/* HTTP or HTTPS, for probes and metrics. Takes [root, role]. */}}
{{- define "kalda.metricsScheme" -}}
{{- include "kalda.setting" (list (include "kalda.sharedSettings" .) "metrics.listener") | hasPrefix "https" | ternary "HTTPS" "HTTP" -}}
{{- end -}}
