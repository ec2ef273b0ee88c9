{{/* The first part of all names. */}}
{{- define "kalda.fullname" -}}
{{- $name := default .Chart.Name .Values.nameOverride -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 40 | trimSuffix "-" -}}
{{- else if contains $name .Release.Name -}}
{{- .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name $name | trunc 40 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "kalda.selector" -}}
app.kubernetes.io/name: {{ default .Chart.Name .Values.nameOverride }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "kalda.labels" -}}
{{ include "kalda.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- with .Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* `metadata`. Takes [root, name], and then perhaps annotations and labels, which win over the common ones. */}}
{{- define "kalda.metadata" -}}
{{- $root := index . 0 -}}
name: {{ index . 1 }}
namespace: {{ $root.Release.Namespace }}
{{- $own := concat (slice . 2) (list dict dict) }}
labels:
  {{- merge dict (index $own 1 | default dict) (include "kalda.labels" $root | fromYaml) | toYaml | nindent 2 }}
{{- with merge dict (index $own 0 | default dict) ($root.Values.commonAnnotations | default dict) }}
annotations:
  {{- include "kalda.texts" . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* A value as text. Helm reads all numbers as fractions, and prints large ones with an exponent. */}}
{{- define "kalda.text" -}}
{{- if kindIs "slice" . -}}
{{- join "," . -}}
{{- else if not (kindIs "float64" .) -}}
{{- toString . -}}
{{- else if eq . 9223372036854775807.0 -}}
9223372036854775807
{{- else if gt . 9007199254740991.0 -}}
{{- fail (printf "Helm rounds the number %.0f: put it in quotation marks" .) -}}
{{- else -}}
{{- toJson . -}}
{{- end -}}
{{- end -}}

{{/* Annotations, whose values Kubernetes takes only as texts. */}}
{{- define "kalda.texts" -}}
{{- $texts := dict -}}
{{- range $key, $value := . -}}{{- $_ := set $texts $key (include "kalda.text" $value) -}}{{- end -}}
{{- toYaml $texts -}}
{{- end -}}

{{/* The annotations of a job that Helm runs at these events. */}}
{{- define "kalda.hook" -}}
helm.sh/hook: {{ . }}
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
helm.sh/hook-output-log-policy: hook-failed
{{- end -}}

{{/* `metadata` of a job's pod, which no service selects. Takes [root, component]. */}}
{{- define "kalda.jobPodMetadata" -}}
{{- $root := index . 0 -}}
{{- $labels := dict "app.kubernetes.io/instance" $root.Release.Name "app.kubernetes.io/component" (index . 1) -}}
{{- /* With a sidecar, a job does not end. */ -}}
{{- if ne (index . 1) "topics" -}}{{- $_ := set $labels "sidecar.istio.io/inject" "false" -}}{{- end -}}
labels:
  {{- merge $labels ($root.Values.commonLabels | default dict) | toYaml | nindent 2 }}
{{- end -}}

{{/* What the pods of jobs share. They run where controllers can. */}}
{{- define "kalda.jobPod" -}}
enableServiceLinks: false
{{- include "kalda.pullSecrets" . }}
securityContext: {{ include "kalda.securityContext" (list . "controller" "podSecurityContext") }}
{{- with .Values.controller.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with .Values.controller.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- end -}}

{{/* Takes [root, role, name of the value]. */}}
{{- define "kalda.securityContext" -}}
{{- $values := (index . 0).Values -}}
{{- $context := mergeOverwrite (index $values (last .) | default dict | deepCopy) (index $values (index . 1) (last .) | default dict) -}}
{{- ternary (omit $context "enabled") dict (dig "enabled" true $context) | toJson -}}
{{- end -}}

{{/* What all containers share. Takes [root, role, resources]. */}}
{{- define "kalda.container" -}}
{{- $root := index . 0 -}}
image: {{ include "kalda.image" $root }}
imagePullPolicy: {{ $root.Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
resources: {{ last . | default dict | toJson }}
securityContext: {{ include "kalda.securityContext" (list $root (index . 1) "containerSecurityContext") }}
{{- end -}}

{{- define "kalda.jobContainer" -}}
{{ include "kalda.container" (list . "controller" .Values.jobs.resources) }}
volumeMounts:
  {{- include "kalda.adminMounts" . | nindent 2 }}
{{- end -}}

{{- define "kalda.pullSecrets" -}}
{{- with concat .Values.global.imagePullSecrets .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ if kindIs "map" . }}{{ .name }}{{ else }}{{ . }}{{ end }}
  {{- end }}
{{- end }}
{{- end -}}

{{- define "kalda.image" -}}
{{- $image := .Values.image -}}
{{- with default .Values.global.imageRegistry $image.registry }}{{ . }}/{{ end }}{{ $image.repository }}
{{- if $image.digest }}@{{ $image.digest }}{{ else }}:{{ default .Chart.AppVersion $image.tag }}{{ end }}
{{- end -}}

{{- define "kalda.serviceAccount" -}}
{{- default (ternary (include "kalda.fullname" .) "default" .Values.serviceAccount.create) .Values.serviceAccount.name -}}
{{- end -}}

{{/* The name under which other pods reach a pod. Takes [root, pod]. */}}
{{- define "kalda.host" -}}
{{- $root := index . 0 -}}
{{- printf "%s.%s-headless.%s.svc.%s" (index . 1) (include "kalda.fullname" $root) $root.Release.Namespace $root.Values.clusterDomain -}}
{{- end -}}

{{/* The address for clients in Kubernetes. */}}
{{- define "kalda.bootstrap" -}}
{{- printf "%s.%s.svc.%s:%v" (include "kalda.fullname" .) .Release.Namespace .Values.clusterDomain .Values.service.ports.client -}}
{{- end -}}

{{/* Whether a listener has this layer: "SASL" or "SSL". Empty if not. */}}
{{- define "kalda.has" -}}
{{- $root := index . 0 -}}
{{- $layer := index . 1 -}}
{{- range $root.kalda.listeners -}}{{- if contains $layer .protocol -}}yes{{- end -}}{{- end -}}
{{- end -}}

{{/* The names of the Service whose name has this end, separated by commas. Takes [root, end]. */}}
{{- define "kalda.serviceNames" -}}
{{- $root := index . 0 -}}
{{- $name := print (include "kalda.fullname" $root) (index . 1) -}}
{{- printf "%[1]s,%[1]s.%[2]s,%[1]s.%[2]s.svc,%[1]s.%[2]s.svc.%[3]s" $name $root.Release.Namespace $root.Values.clusterDomain -}}
{{- end -}}

{{/* The Secret with the passwords, and that with the certificates. */}}
{{- define "kalda.passwords" -}}
{{- default (printf "%s-user-passwords" (include "kalda.fullname" .)) .Values.sasl.existingSecret -}}
{{- end -}}
{{- define "kalda.certificates" -}}
{{- if .Values.tls.existingSecret -}}
{{- .Values.tls.existingSecret -}}
{{- else if .Values.tls.autoGenerated.enabled -}}
{{- printf "%s-tls" (include "kalda.fullname" .) -}}
{{- else -}}
{{- fail "a listener has SSL: set tls.existingSecret, or tls.autoGenerated.enabled" -}}
{{- end -}}
{{- end -}}

{{/* The names and addresses in a generated certificate, separated by commas. */}}
{{- define "kalda.certificateNames" -}}
{{- $name := include "kalda.fullname" . -}}
{{- $host := printf "%s-headless.%s.svc.%s" $name .Release.Namespace .Values.clusterDomain -}}
{{- $names := list (printf "*.%s" $host) $host (include "kalda.serviceNames" (list . "")) "localhost" -}}
{{- range .kalda.web -}}{{- $names = append $names (include "kalda.serviceNames" (list $ (print "-" .name))) -}}{{- end -}}
{{- $names = concat $names .Values.console.hosts -}}
{{- range $role := list "controller" "broker" -}}
{{- $external := (index $.Values.externalAccess $role).service -}}
{{- $names = concat $names $external.loadBalancerNames $external.loadBalancerIPs (list $external.domain) -}}
{{- end -}}
{{- concat $names (.Values.tls.autoGenerated.altNames | default list) | compact | uniq | join "," -}}
{{- end -}}

{{/* The volumes with the settings and the Secrets. Takes [root, "settings" or "plan"]. A plan precedes its Secrets. */}}
{{- define "kalda.volumes" -}}
{{- $root := index . 0 -}}
{{- $isOptional := eq (index . 1) "plan" -}}
- name: settings
  configMap: { name: {{ include "kalda.fullname" $root }}-{{ index . 1 }} }
{{- if include "kalda.has" (list $root "SASL") }}
- name: passwords
  secret: { secretName: {{ include "kalda.passwords" $root }}, defaultMode: 0440, optional: {{ $isOptional }} }
{{- end }}
{{- if include "kalda.has" (list $root "SSL") }}
- name: tls
  secret: { secretName: {{ include "kalda.certificates" $root }}, defaultMode: 0440, optional: {{ $isOptional }} }
{{- end }}
{{- end -}}

{{/* What a tool needs to connect as a node does. */}}
{{- define "kalda.adminMounts" -}}
- { name: settings, mountPath: /etc/kalda/admin.properties, subPath: admin.conf, readOnly: true }
{{- if include "kalda.has" (list . "SASL") }}
- { name: passwords, mountPath: /etc/kalda/passwords, readOnly: true }
{{- end }}
{{- if include "kalda.has" (list . "SSL") }}
- { name: tls, mountPath: /etc/kalda/tls, readOnly: true }
{{- end }}
{{- end -}}

{{/* Variables that the settings of a node refer to. */}}
{{- define "kalda.identity" -}}
- name: CLUSTER_ID
  valueFrom: { secretKeyRef: { name: {{ include "kalda.fullname" . }}-cluster, key: id } }
{{- if not .Values.clusterId }}
# The disks can be older than that Secret.
- name: KALDA_KEEP_CLUSTER_ID
  value: "true"
{{- end }}
{{- /* The first upgrade that changes the number of controllers adds these keys. */}}
{{- range $variable, $key := dict "VOTERS" "static-voters" "AUTO_JOIN_ENABLE" "auto-join" }}
- name: KAFKA_CONTROLLER_QUORUM_{{ $variable }}
  valueFrom: { secretKeyRef: { name: {{ include "kalda.fullname" $ }}-cluster, key: {{ $key }}, optional: true } }
{{- end }}
{{- with .Values.console.oidc.existingSecret }}
- name: KAFKA_CONSOLE_OIDC_CLIENT_SECRET
  valueFrom: { secretKeyRef: { name: {{ . }}, key: client-secret } }
{{- end }}
{{- with .kalda.metricsSecret }}
- name: KAFKA_METRICS_BEARER_TOKEN
  valueFrom: { secretKeyRef: { name: {{ . }}, key: token } }
{{- end }}
- name: POD_NAME
  valueFrom: { fieldRef: { fieldPath: metadata.name } }
- name: HOST_IP
  valueFrom: { fieldRef: { fieldPath: status.hostIP } }
{{- if .Values.brokerRackAwareness.enabled }}
- name: ZONE
  valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
{{- end }}
{{- end -}}

{{/* `affinity` of a node. Takes [root, values of its kind]. */}}
{{- define "kalda.affinity" -}}
{{- $group := index . 1 -}}
{{- with $group.podAntiAffinityPreset }}
podAntiAffinity:
  {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "kalda.selector" (first $) | fromYaml)) }}
  {{- if eq . "hard" }}
  requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $term }}]
  {{- else }}
  preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 1, podAffinityTerm: {{ toJson $term }} }]
  {{- end }}
{{- end }}
{{- $preset := $group.nodeAffinityPreset }}
{{- with $preset.type }}
nodeAffinity:
  {{- $term := dict "matchExpressions" (list (dict "key" $preset.key "operator" "In" "values" $preset.values)) }}
  {{- if eq . "hard" }}
  requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms: [{{ toJson $term }}] }
  {{- else }}
  preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 1, preference: {{ toJson $term }} }]
  {{- end }}
{{- end }}
{{- end -}}
