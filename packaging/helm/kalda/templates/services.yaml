{{- include "kalda.prepare" . }}
{{- $name := include "kalda.fullname" . }}
{{- $root := . }}
{{- $brokers := include "kalda.selector" . | fromYaml }}
{{- if .Values.controller.controllerOnly }}{{ $_ := set $brokers "app.kubernetes.io/component" "broker" }}{{ end }}
# For clients: any broker that is ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "kalda.metadata" (list . $name .Values.service.annotations) | nindent 2 }}
spec:
  type: {{ .Values.service.type }}
  {{- with include "kalda.sourceRanges" .Values.service }}
  {{ . }}
  {{- end }}
  selector: {{ toJson $brokers }}
  ports:
    {{- $client := .Values.listeners.client }}
    {{- $previous := .Values.listeners.previous.client }}
    {{- if has $previous .kalda.listeners }}
    {{- if eq (int $previous.servicePort) (int .Values.service.ports.client) }}
    {{- fail "service.ports.client: the previous listener has this port. Choose another one" }}
    {{- end }}
    {{- /* By number, because old and new pods give the name to different ports. */}}
    - { name: tcp-client, port: {{ .Values.service.ports.client }}, targetPort: {{ $client.containerPort }} }
    - { name: tcp-previous, port: {{ $previous.servicePort }}, targetPort: {{ $previous.containerPort }} }
    {{- else }}
    - { name: tcp-client, port: {{ .Values.service.ports.client }}, targetPort: client }
    {{- end }}
{{- range .kalda.web }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "kalda.metadata" (list $root (printf "%s-%s" $name .name) .service.annotations) | nindent 2 }}
spec:
  type: {{ .service.type }}
  {{- with include "kalda.sourceRanges" .service }}
  {{ . }}
  {{- end }}
  # A login of the console and a consumer of the HTTP API exist on one node.
  sessionAffinity: ClientIP
  selector: {{ toJson $brokers }}
  ports:
    - { name: {{ .scheme }}, port: {{ .service.port }}, targetPort: {{ .port }} }
{{- end }}
---
# For the names of the pods, also while they start.
apiVersion: v1
kind: Service
metadata:
  {{- include "kalda.metadata" (list . (printf "%s-headless" $name)) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "kalda.selector" . | nindent 4 }}
  ports:
    - { name: tcp-client, port: {{ .Values.listeners.client.containerPort }}, targetPort: client }
    - { name: tcp-interbroker, port: {{ .Values.listeners.interbroker.containerPort }}, targetPort: interbroker }
    - { name: tcp-controller, port: {{ .Values.listeners.controller.containerPort }}, targetPort: controller }
    - { name: http-metrics, port: 9404, targetPort: metrics }
{{- if .Values.externalAccess.enabled }}
{{- range $node := include "kalda.nodes" . | fromJsonArray }}
{{- if $node.serves }}
{{- $service := (index $root.Values.externalAccess $node.role).service }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "kalda.metadata" (list $root (printf "%s-external" $node.pod) $service.annotations) | nindent 2 }}
spec:
  type: {{ $service.type }}
  publishNotReadyAddresses: true
  {{- if eq $service.type "LoadBalancer" }}
  {{- if gt (len $service.loadBalancerIPs) (int $node.number) }}
  loadBalancerIP: {{ index $service.loadBalancerIPs (int $node.number) | quote }}
  {{- end }}
  {{- end }}
  {{- with include "kalda.sourceRanges" $service }}
  {{ . }}
  {{- end }}
  selector:
    {{- include "kalda.selector" $root | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $node.pod }}
  ports:
    - name: tcp-external
      port: {{ $service.ports.external }}
      targetPort: external
      {{- if eq $service.type "NodePort" }}
      nodePort: {{ index $service.nodePorts (int $node.number) }}
      {{- end }}
{{- end }}
{{- end }}
{{- end }}
