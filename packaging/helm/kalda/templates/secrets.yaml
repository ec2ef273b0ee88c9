{{- include "kalda.prepare" . }}
{{- /* What was generated before stays: in an upgrade, and in a new installation on the old disks. */}}
{{- $name := include "kalda.fullname" . }}
{{- $namespace := .Release.Namespace }}
{{- $keep := dict "helm.sh/resource-policy" "keep" }}
{{- $cluster := (lookup "v1" "Secret" $namespace (printf "%s-cluster" $name)).data | default dict }}
{{- $seed := ternary (randAlphaNum 32) (printf "%s/%s/%s" .Values.clusterDomain $namespace $name) .kalda.remembers }}
apiVersion: v1
kind: Secret
metadata:
  {{- include "kalda.metadata" (list . (printf "%s-cluster" $name) $keep) | nindent 2 }}
data:
  # 16 bytes in Base64, as `kalda storage random-uuid` writes them.
  {{- $id := printf "%sA" (sha256sum $seed | trunc 21) }}
  id: {{ default (default ($id | b64enc) $cluster.id) (.Values.clusterId | b64enc) }}
{{- if and (include "kalda.has" (list . "SASL")) (not .Values.sasl.existingSecret) }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "kalda.metadata" (list . (include "kalda.passwords" .) $keep) | nindent 2 }}
data:
  {{- toYaml .kalda.passwords | nindent 2 }}
{{- end }}
{{- if and .kalda.metricsSecret (not .Values.metrics.existingSecret) }}
---
apiVersion: v1
kind: Secret
metadata:
  {{- include "kalda.metadata" (list . .kalda.metricsSecret $keep) | nindent 2 }}
data:
  token: {{ dig "data" "token" (randAlphaNum 32 | b64enc) (lookup "v1" "Secret" $namespace .kalda.metricsSecret) }}
{{- end }}
{{- if and (include "kalda.has" (list . "SSL")) (not .Values.tls.existingSecret) }}
{{- $secret := lookup "v1" "Secret" $namespace (include "kalda.certificates" .) }}
{{- if .kalda.isArgo }}
{{- fail (printf "Argo CD would replace the generated certificate in each sync: name a Secret of your own in tls.existingSecret. For a running cluster, that is a copy of the Secret %s" (include "kalda.certificates" .)) }}
{{- end }}
{{- $known := $secret.data }}
{{- $knownNames := dig "metadata" "annotations" "kalda/names" "" $secret }}
{{- $signer := (lookup "v1" "Secret" $namespace (printf "%s-authority" $name)).data }}
{{- $names := include "kalda.certificateNames" . }}
{{- if not $known }}
{{- include "kalda.checkMachineNames" . }}
{{- $authority := genCA (printf "%s-authority" $name) 3650 }}
{{- $signer = dict "tls.crt" ($authority.Cert | b64enc) "tls.key" ($authority.Key | b64enc) }}
{{- end }}
{{- /* The same authority signs for new names, so that nodes and clients keep their trust. */}}
{{- if or (not $known) (and $signer (ne $names $knownNames)) }}
{{- $addresses := list }}
{{- $hosts := list }}
{{- range splitList "," $names }}
{{- if regexMatch "^[0-9.]+$|:" . }}{{ $addresses = append $addresses . }}{{ else }}{{ $hosts = append $hosts . }}{{ end }}
{{- end }}
{{- $certificate := genSignedCert $name $addresses $hosts 3650 (buildCustomCert (index $signer "tls.crt") (index $signer "tls.key")) }}
{{- $known = dict "ca.crt" (index $signer "tls.crt") "tls.crt" ($certificate.Cert | b64enc) "tls.key" ($certificate.Key | b64enc) "tls-combined.pem" (print $certificate.Key $certificate.Cert | b64enc) }}
{{- $knownNames = $names }}
{{- end }}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  {{- include "kalda.metadata" (list . (include "kalda.certificates" .) (merge (dict "kalda/names" $knownNames) $keep)) | nindent 2 }}
data:
  {{- toYaml $known | nindent 2 }}
{{- with $signer }}
---
# No pod mounts it.
apiVersion: v1
kind: Secret
type: kubernetes.io/tls
metadata:
  {{- include "kalda.metadata" (list $ (printf "%s-authority" $name) $keep) | nindent 2 }}
data:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- if .Values.serviceAccount.create }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "kalda.metadata" (list . (include "kalda.serviceAccount" .) .Values.serviceAccount.annotations) | nindent 2 }}
automountServiceAccountToken: false
{{- end }}
