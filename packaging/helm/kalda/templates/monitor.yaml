{{- include "kalda.prepare" . }}
{{- with .Values.metrics.serviceMonitor }}
{{- if .enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "kalda.metadata" (list $ (include "kalda.fullname" $) dict .labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "kalda.selector" $ | nindent 6 }}
  endpoints:
    {{- range $role := list "controller" "broker" }}
    - port: http-metrics
      interval: {{ $.Values.metrics.serviceMonitor.interval }}
      {{- with $.kalda.metricsSecret }}
      authorization: { credentials: { name: {{ . }}, key: token } }
      {{- end }}
      relabelings:
        - { action: keep, sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_component], regex: {{ $role }} }
      {{- if eq (include "kalda.metricsScheme" (list $ $role)) "HTTPS" }}
      scheme: https
      tlsConfig:
        ca: { secret: { name: {{ include "kalda.certificates" $ }}, key: ca.crt } }
        serverName: {{ include "kalda.host" (list $ (printf "%s-%s-0" (include "kalda.fullname" $) $role)) }}
      {{- end }}
    {{- end }}
{{- end }}
{{- end }}
