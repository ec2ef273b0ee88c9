{{- include "kalda.prepare" . }}
{{- if .Values.networkPolicy.enabled }}
{{- $name := include "kalda.fullname" . }}
{{- $ports := list 9404 }}
{{- range .kalda.listeners }}{{ if .isForClients }}{{ $ports = append $ports .containerPort }}{{ end }}{{ end }}
{{- range .kalda.web }}{{ $ports = append $ports .port }}{{ end }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "kalda.metadata" (list . $name) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "kalda.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: { app.kubernetes.io/instance: {{ .Release.Name | quote }} }
            matchExpressions:
              - { key: app.kubernetes.io/component, operator: In, values: [controller, broker, prepare, roll, topics] }
    - ports:
        {{- range uniq $ports }}
        - port: {{ . }}
        {{- end }}
      {{- if not .Values.networkPolicy.allowExternal }}
      from:
        - podSelector: { matchLabels: { {{ $name }}-client: "true" } }
      {{- end }}
    {{- range .Values.networkPolicy.extraIngress }}
    - {{ toJson . }}
    {{- end }}
{{- end }}
