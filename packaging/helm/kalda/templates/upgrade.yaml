{{- /* The jobs before and after an upgrade or a rollback. crates/cli/src/container/chart says what they do. */}}
{{- include "kalda.prepare" . }}
{{- $name := include "kalda.fullname" . }}
{{- $selector := include "kalda.selector" . | replace ": " "=" | replace "\n" "," }}
{{- $before := "pre-upgrade,pre-rollback" }}
{{- $after := "post-upgrade,post-rollback" }}
{{- if or (contains "SCRAM" .Values.listeners.client.mechanisms) .Values.provisioning.enabled }}{{ $after = print "post-install," $after }}{{ end }}
{{- /* The first job runs before Helm creates anything, so all that it needs is a hook too. */}}
{{- $early := set (include "kalda.hook" $before | fromYaml) "helm.sh/hook-weight" "-1" }}
{{- $pods := list }}
{{- range include "kalda.nodes" . | fromJsonArray }}{{ $pods = append $pods .pod }}{{ end }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "kalda.metadata" (list . (print $name "-plan") $early) | nindent 2 }}
data:
  {{- include "kalda.files" . | trim | nindent 2 }}
{{- range $step := list "prepare" "roll" }}
{{- $isFirst := eq $step "prepare" }}
{{- $job := printf "%s-%s" $name $step }}
{{- $metadata := include "kalda.metadata" (list $ $job (ternary $early dict $isFirst)) | nindent 2 }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- $metadata }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- $metadata }}
rules:
  - { apiGroups: [""], resources: [configmaps], verbs: [get], resourceNames: [{{ $name }}-settings, {{ $name }}-plan] }
  - { apiGroups: [""], resources: [pods], verbs: [list] }
  - { apiGroups: [""], resources: [pods], verbs: [delete], resourceNames: {{ toJson $pods }} }
  - { apiGroups: [apps], resources: [statefulsets], verbs: [list] }
  - { apiGroups: [apps], resources: [statefulsets], verbs: [patch], resourceNames: [{{ $name }}-controller, {{ $name }}-broker] }
  {{- if $isFirst }}
  - { apiGroups: [""], resources: [secrets], verbs: [patch], resourceNames: [{{ $name }}-cluster] }
  - { apiGroups: [batch], resources: [jobs], verbs: [get, delete], resourceNames: [{{ $name }}-roll] }
  {{- else }}
  - { apiGroups: [apps], resources: [statefulsets], verbs: [delete], resourceNames: [{{ $name }}-broker] }
  - { apiGroups: [""], resources: [pods/eviction], verbs: [create], resourceNames: {{ toJson $pods }} }
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- $metadata }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $job }} }
subjects: [{ kind: ServiceAccount, name: {{ $job }}, namespace: {{ $.Release.Namespace }} }]
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "kalda.metadata" (list $ $job (include "kalda.hook" (ternary $before $after $isFirst) | fromYaml)) | nindent 2 }}
spec:
  backoffLimit: 0
  template:
    metadata:
      {{- include "kalda.jobPodMetadata" (list $ $step) | nindent 6 }}
    spec:
      restartPolicy: Never
      terminationGracePeriodSeconds: 1
      serviceAccountName: {{ $job }}
      {{- include "kalda.jobPod" $ | nindent 6 }}
      containers:
        - name: {{ $step }}
          {{- $patience := ternary ($.Values.upgradeCheck.timeoutSeconds | int | toString) "unchecked" $.Values.upgradeCheck.enabled }}
          {{- $stop := ternary "delete" "evict" (has $.kalda.budget (list "0" "0%")) }}
          command: {{ list "kalda" "container" "chart" $step $name $selector (ternary $patience $stop $isFirst) | toJson }}
          {{- include "kalda.jobContainer" $ | nindent 10 }}
      volumes:
        {{- include "kalda.volumes" (list $ (ternary "plan" "settings" $isFirst)) | nindent 8 }}
{{- end }}
