{{- include "kalda.prepare" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "kalda.metadata" (list . (printf "%s-settings" (include "kalda.fullname" .))) | nindent 2 }}
data:
  {{- include "kalda.files" . | trim | nindent 2 }}
  {{- with .kalda.keptOpen }}
  kept-open: {{ join "," . }}
  {{- end }}
