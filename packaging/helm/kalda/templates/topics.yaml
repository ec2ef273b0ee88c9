{{- include "kalda.prepare" . }}
{{- if and .Values.provisioning.enabled .Values.provisioning.topics }}
{{- $root := . }}
{{- $name := include "kalda.fullname" . }}
{{- $options := list "--bootstrap-server" (include "kalda.adminServers" .) "--command-config" "/etc/kalda/admin.properties" }}
{{- $hook := set (include "kalda.hook" "post-install,post-upgrade" | fromYaml) "helm.sh/hook-weight" "1" }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "kalda.metadata" (list . (printf "%s-topics" $name) $hook) | nindent 2 }}
spec:
  backoffLimit: 10
  template:
    metadata:
      {{- include "kalda.jobPodMetadata" (list . "topics") | nindent 6 }}
    spec:
      restartPolicy: OnFailure
      serviceAccountName: {{ include "kalda.serviceAccount" . }}
      automountServiceAccountToken: false
      {{- include "kalda.jobPod" . | nindent 6 }}
      # One after the other.
      initContainers:
        {{- range $number, $topic := .Values.provisioning.topics }}
        {{- $provisioning := $root.Values.provisioning }}
        {{- $partitions := default $provisioning.numPartitions $topic.partitions | toString }}
        {{- $replicas := default $provisioning.replicationFactor $topic.replicationFactor }}
        {{- $create := concat (list "kalda" "topics") $options (list "--create" "--if-not-exists" "--topic" (include "kalda.text" $topic.name) "--partitions" $partitions) }}
        {{- if $replicas }}{{ $create = concat $create (list "--replication-factor" (toString $replicas)) }}{{ end }}
        {{- $configs := list }}
        {{- range $key, $value := $topic.config }}
        {{- $configs = append $configs (printf "%s=[%s]" $key (include "kalda.text" $value)) }}
        {{- end }}
        - name: create-{{ $number }}
          command: {{ toJson $create }}
          {{- include "kalda.jobContainer" $root | nindent 10 }}
        {{- if $configs }}
        - name: configure-{{ $number }}
          command: {{ concat (list "kalda" "configs") $options (list "--alter" "--entity-type" "topics" "--entity-name" (include "kalda.text" $topic.name) "--add-config" (join "," $configs)) | toJson }}
          {{- include "kalda.jobContainer" $root | nindent 10 }}
        {{- end }}
        {{- end }}
      containers:
        - name: list
          command: {{ concat (list "kalda" "topics") $options (list "--list") | toJson }}
          {{- include "kalda.jobContainer" $root | nindent 10 }}
      volumes:
        {{- include "kalda.volumes" (list . "settings") | nindent 8 }}
{{- end }}
