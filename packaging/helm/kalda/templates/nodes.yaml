{{- include "kalda.prepare" . }}
{{- $root := . }}
{{- $name := include "kalda.fullname" . }}
{{- range $role := list "controller" "broker" }}
{{- $group := index $root.Values $role }}
{{- if int $group.replicaCount }}
{{- $running := lookup "apps/v1" "StatefulSet" $root.Release.Namespace (printf "%s-%s" $name $role) }}
{{- $class := default $root.Values.global.defaultStorageClass $root.Values.global.storageClass }}
{{- /* A default is for new volumes. */}}
{{- range ($running.spec).volumeClaimTemplates }}{{ $class = default "" .spec.storageClassName }}{{ end }}
{{- $class = default $class $group.persistence.storageClass }}
{{- if $running }}{{ include "kalda.checkRunning" (list $root $role $running $class) }}{{ end }}
{{- $container := include "kalda.container" (list $root $role $group.resources) }}
{{- $scheme := include "kalda.metricsScheme" (list $root $role) }}
{{- $settingsMount := "{ name: settings, mountPath: /etc/kalda/server.properties, subPathExpr: $(POD_NAME).properties, readOnly: true }" }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "kalda.metadata" (list $root (printf "%s-%s" $name $role)) | nindent 2 }}
spec:
  serviceName: {{ $name }}-headless
  replicas: {{ $group.replicaCount }}
  # The first nodes need each other to elect a leader.
  podManagementPolicy: Parallel
  # The jobs of an upgrade set updateStrategy, so Helm must not own it.
  selector:
    matchLabels:
      {{- include "kalda.selector" $root | nindent 6 }}
      app.kubernetes.io/component: {{ $role }}
  template:
    metadata:
      labels:
        {{- include "kalda.labels" $root | nindent 8 }}
        app.kubernetes.io/component: {{ $role }}
        {{- with $group.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        # Changed settings, passwords and certificates restart the nodes.
        kalda/settings: {{ list (include "kalda.sharedSettings" (list $root $role)) $root.Values.externalAccess $root.kalda.passwords $root.kalda.certificate | toJson | sha256sum | trunc 16 | quote }}
        kalda/listeners: {{ include "kalda.listenerSettings" (list $root $role) | quote }}
        kubectl.kubernetes.io/default-container: kalda
        {{- with $group.podAnnotations }}
        {{- include "kalda.texts" . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "kalda.serviceAccount" $root }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ $group.terminationGracePeriodSeconds }}
      {{- with include "kalda.pullSecrets" $root | trim }}
      {{- . | nindent 6 }}
      {{- end }}
      securityContext: {{ include "kalda.securityContext" (list $root $role "podSecurityContext") }}
      {{- range $key := list "priorityClassName" "schedulerName" "runtimeClassName" "hostAliases" "nodeSelector" "tolerations" "topologySpreadConstraints" }}
      {{- with index $group $key }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      affinity: {{ default (include "kalda.affinity" (list $root $group) | fromYaml) $group.affinity | toJson }}
      initContainers:
        - name: dns
          command: {{ list "kalda" "container" "chart" "await-name" (include "kalda.host" (list $root "$(POD_NAME)")) "$(POD_IPS)" (toString $root.Values.dnsCacheSeconds) | toJson }}
          {{- $container | nindent 10 }}
          env:
            - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: POD_IPS, valueFrom: { fieldRef: { fieldPath: status.podIPs } } }
          volumeMounts:
            - {{ $settingsMount }}
        {{- range concat $root.Values.initContainers $group.initContainers }}
        - {{ toJson . }}
        {{- end }}
      containers:
        - name: kalda
          command: [kalda, start, /etc/kalda/server.properties]
          {{- $container | nindent 10 }}
          env:
            {{- include "kalda.identity" $root | nindent 12 }}
            {{- range concat $root.Values.extraEnvVars $group.extraEnvVars }}
            - {{ toJson . }}
            {{- end }}
          {{- $sources := list }}
          {{- range list $root.Values $group }}
          {{- with .extraEnvVarsCM }}{{ $sources = append $sources (dict "configMapRef" (dict "name" .)) }}{{ end }}
          {{- with .extraEnvVarsSecret }}{{ $sources = append $sources (dict "secretRef" (dict "name" .)) }}{{ end }}
          {{- end }}
          {{- with $sources }}
          envFrom: {{ toJson . }}
          {{- end }}
          ports:
            - { name: metrics, containerPort: 9404 }
            {{- range $root.kalda.listeners }}
            {{- if has $role .roles }}
            - { name: {{ .portName }}, containerPort: {{ .containerPort }} }
            {{- end }}
            {{- end }}
          # A node that checks its logs after a crash may take long.
          startupProbe:
            httpGet: { path: /healthz, port: metrics, scheme: {{ $scheme }} }
            periodSeconds: 2
            failureThreshold: 1800
          livenessProbe:
            httpGet: { path: /healthz, port: metrics, scheme: {{ $scheme }} }
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          # An upgrade goes on when the replicas of this node are complete again, and it takes part in the quorum.
          readinessProbe:
            httpGet: { path: "/readyz?replicas=in-sync", port: metrics, scheme: {{ $scheme }} }
            periodSeconds: 2
            timeoutSeconds: 5
          volumeMounts:
            - { name: data, mountPath: /var/lib/kalda }
            - {{ $settingsMount }}
            {{- include "kalda.adminMounts" $root | nindent 12 }}
            {{- if $root.Values.backup.existingSecret }}
            - { name: backup-key, mountPath: /etc/kalda/backup, readOnly: true }
            {{- end }}
            {{- range concat $root.Values.extraVolumeMounts $group.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
        {{- range concat $root.Values.sidecars $group.sidecars }}
        - {{ toJson . }}
        {{- end }}
      volumes:
        {{- include "kalda.volumes" (list $root "settings") | nindent 8 }}
        {{- with $root.Values.backup.existingSecret }}
        - name: backup-key
          secret: { secretName: {{ . }}, defaultMode: 0440 }
        {{- end }}
        {{- range concat $root.Values.extraVolumes $group.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
        {{- if not $group.persistence.enabled }}
        - name: data
          emptyDir: {}
        {{- end }}
  {{- if $group.persistence.enabled }}
  volumeClaimTemplates:
    - metadata:
        name: data
        {{- with $group.persistence.annotations }}
        annotations: {{ toJson . }}
        {{- end }}
      spec:
        accessModes: {{ toJson $group.persistence.accessModes }}
        {{- with $class }}
        storageClassName: {{ . }}
        {{- end }}
        resources: { requests: { storage: {{ $group.persistence.size }} } }
  {{- end }}
{{- end }}
{{- end }}
{{- with .kalda.budget }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "kalda.metadata" (list $root $name) | nindent 2 }}
spec:
  maxUnavailable: {{ . }}
  selector:
    matchLabels:
      {{- include "kalda.selector" $root | nindent 6 }}
{{- end }}
