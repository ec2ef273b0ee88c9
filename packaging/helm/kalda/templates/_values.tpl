{{/* Completes and checks the values, once. What follows from them is in `.kalda` afterwards. */}}
{{- define "kalda.prepare" -}}
{{- if not .kalda -}}
{{- $state := dict "ignored" list "refused" list "web" list -}}
{{- $_ := set . "kalda" $state -}}
{{- /* Helm hides values.yaml from templates, so defaults.yaml is a link to it. */ -}}
{{- include "kalda.compare" (list $state "" .Values (.Files.Get "defaults.yaml" | fromYaml)) -}}
{{- range .Values.provisioning.topics -}}
{{- range $key, $value := omit . "name" "partitions" "replicationFactor" "config" -}}
{{- include "kalda.unknown" (list $state (print "provisioning.topics." $key) $value) -}}
{{- end -}}
{{- end -}}
{{- with $state.refused -}}
{{- fail (printf "the chart cannot apply these values, which concern protection or data: %s. Remove them; `helm show values` lists the known ones" (join ", " .)) -}}
{{- end -}}
{{- include "kalda.findRunning" . -}}
{{- include "kalda.findListeners" . -}}
{{- include "kalda.checkProtection" . -}}
{{- include "kalda.checkListeners" . -}}
{{- include "kalda.checkNodes" . -}}
{{- include "kalda.findMetricsToken" . -}}
{{- include "kalda.findWebPorts" . -}}
{{- include "kalda.findBudget" . -}}
{{- if include "kalda.has" (list . "SASL") -}}{{- include "kalda.findPasswords" . -}}{{- end -}}
{{- if and (include "kalda.has" (list . "SSL")) (not .Values.tls.combinedPem) -}}
{{- $_ := set $state "certificate" (include "kalda.certificateNames" .) -}}
{{- with .Values.tls.existingSecret -}}{{- $_ := set $state "certificate" (lookup "v1" "Secret" $.Release.Namespace .).data -}}{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Finds unknown values, and adds the defaults that `--reuse-values` leaves out. Takes [state, prefix, values, defaults]. */}}
{{- define "kalda.compare" -}}
{{- $prefix := index . 1 -}}
{{- $values := index . 2 -}}
{{- $defaults := index . 3 -}}
{{- /* Kubernetes checks these, and null removes them. */ -}}
{{- range $key, $default := omit $defaults "resources" "podSecurityContext" "containerSecurityContext" "podAntiAffinityPreset" -}}
{{- $value := index $values $key -}}
{{- if kindIs "invalid" $value -}}
{{- $_ := set $values $key $default -}}
{{- else if and $default (kindIs "map" $default) -}}
{{- if not (kindIs "map" $value) -}}{{- fail (printf "%s%s must be a map" $prefix $key) -}}{{- end -}}
{{- include "kalda.compare" (list (first $) (print $prefix $key ".") $value $default) -}}
{{- end -}}
{{- end -}}
{{- range $key, $value := $values -}}
{{- if not (hasKey $defaults $key) -}}{{- include "kalda.unknown" (list (first $) (print $prefix $key) $value) -}}{{- end -}}
{{- end -}}
{{- end -}}

{{/* Decides whether an unknown value is refused or only named. Takes [state, path, value]. */}}
{{- define "kalda.unknown" -}}
{{- $state := index . 0 -}}
{{- $path := index . 1 -}}
{{- $value := index . 2 -}}
{{- $isOff := and (kindIs "map" $value) (eq (toString $value.enabled) "false") -}}
{{- if and $value (kindIs "map" $value) (not $isOff) -}}
{{- range $key, $inner := $value -}}{{- include "kalda.unknown" (list $state (print $path "." $key) $inner) -}}{{- end -}}
{{- else -}}
{{- $matters := regexMatch "(?i)sasl|tls|ssl|auth|acl|secur|secret|password|superuser|listener|protocol|networkpolicy|sourcerange|oidc|persist|storage|retention|replica|flush|logsdirs|clusterid|zookeeper|backup|config|deletetopic|extradeploy|provisioning.*(command|script)" $path -}}
{{- /* Other charts share `global`, the rest is about Java or says what this chart does anyway. */ -}}
{{- $isHarmless := regexMatch "(?i)^global\\.|^metrics\\.|log4j|dnsConfig|mountPath=|Mechanism=plain$|Algorithm=https$|Egress=true$|engine=helm$" (print $path "=" $value) -}}
{{- $forbids := and (kindIs "bool" $value) (regexMatch "allow|deleteTopic" $path) -}}
{{- $list := ternary "refused" "ignored" (and $matters (not $isHarmless) (not $isOff) (or (not (empty $value)) $forbids)) -}}
{{- $_ := set $state $list (append (get $state $list) $path) -}}
{{- end -}}
{{- end -}}

{{/* `running` are the settings of the first node before this upgrade, if Helm can look them up. */}}
{{- define "kalda.findRunning" -}}
{{- $name := include "kalda.fullname" . -}}
{{- /* A list is never empty if Helm talks to Kubernetes. Argo CD only runs `helm template`:
https://argo-cd.readthedocs.io/en/stable/user-guide/helm/#random-data */ -}}
{{- $_ := set .kalda "remembers" (not (empty (lookup "v1" "Secret" .Release.Namespace ""))) -}}
{{- $_ := set .kalda "isArgo" (and (not .kalda.remembers) (or (.Capabilities.APIVersions.Has "argoproj.io/v1alpha1/Application") (.Capabilities.APIVersions.Has "argoproj.io/v1alpha1"))) -}}
{{- $files := (lookup "v1" "ConfigMap" .Release.Namespace (print $name "-settings")).data | default dict -}}
{{- $_ := set .kalda "running" (get $files (print $name "-controller-0.properties")) -}}
{{- $_ := set .kalda "isOfEarlierChart" (and (not (empty $files)) (not (hasKey $files "admin.conf"))) -}}
{{- $_ := set .kalda "wereKeptOpen" (get $files "kept-open" | splitList ",") -}}
{{- end -}}

{{/* `listeners` are all that are open, and `used` has the first of each kind. */}}
{{- define "kalda.findListeners" -}}
{{- $values := .Values.listeners -}}
{{- $state := $values.previous.state -}}
{{- $running := include "kalda.setting" (list .kalda.running "listener.security.protocol.map") | splitList "," -}}
{{- if not $values.client.protocol -}}
{{- $_ := set $values.client "protocol" "SASL_SSL" -}}
{{- range $running -}}
{{- if hasPrefix (print $values.client.name ":") . -}}{{- $_ := set $values.client "protocol" (splitList ":" . | last) -}}{{- end -}}
{{- end -}}
{{- if and (contains "SSL" $values.client.protocol) (not .Values.tls.existingSecret) -}}{{- $_ := set .Values.tls.autoGenerated "enabled" true -}}{{- end -}}
{{- end -}}
{{- $all := list -}}
{{- $used := dict -}}
{{- $kept := list -}}
{{- range $kind := list "client" "controller" "interbroker" (ternary "external" "" .Values.externalAccess.enabled) | compact -}}
{{- $listener := index $values $kind -}}
{{- if not $listener.protocol -}}
{{- /* The external listener has no second port, so it changes in the last step. */ -}}
{{- $model := ternary $values.previous.client $values.client (and (eq $kind "external") (has $values.previous.client $all)) -}}
{{- /* Earlier charts left it open, and nodes or clients still use it so. */ -}}
{{- $wasOpen := and (or $.kalda.isOfEarlierChart (has $kind $.kalda.wereKeptOpen)) (has (print $listener.name ":PLAINTEXT") $running) -}}
{{- if and $wasOpen (ne $model.protocol "PLAINTEXT") (has (print $model.name ":" $model.protocol) $running) -}}
{{- $kept = append $kept $kind -}}
{{- else -}}
{{- $_ := set $listener "protocol" $model.protocol -}}
{{- if contains "SSL" $model.protocol -}}{{- $_ := set $listener "sslClientAuth" (default $model.sslClientAuth $listener.sslClientAuth) -}}{{- end -}}
{{- end -}}
{{- end -}}
{{- /* TLS alone lets everybody in. */ -}}
{{- if and (eq (upper (default "" $listener.protocol)) "SSL") (not $listener.sslClientAuth) (ne $kind "client") $values.client.hasLogin -}}
{{- $isLater := and (eq $kind "external") (has $values.previous.client $all) (not $values.previous.client.hasLogin) -}}
{{- if not $isLater -}}{{- $_ := set $listener "sslClientAuth" "required" -}}{{- end -}}
{{- end -}}
{{- $both := list (set $listener "portName" $kind) -}}
{{- $previous := index $values.previous $kind -}}
{{- if and $previous (ne $state "closed") (ne $previous.name $listener.name) -}}
{{- $both = append $both (set $previous "portName" (print "old-" $kind)) -}}
{{- if eq $state "used" -}}{{- $both = reverse $both -}}{{- end -}}
{{- end -}}
{{- range $both -}}{{- include "kalda.completeListener" (list $ $kind .) -}}{{- end -}}
{{- $all = concat $all $both -}}
{{- $_ := set $used $kind (first $both) -}}
{{- end -}}
{{- $_ := set (set (set .kalda "listeners" $all) "used" $used) "keptOpen" $kept -}}
{{- end -}}

{{/* Adds the kinds of nodes that have a listener, and its accounts. Takes [root, kind, listener]. */}}
{{- define "kalda.completeListener" -}}
{{- $root := index . 0 -}}
{{- $kind := index . 1 -}}
{{- $listener := index . 2 -}}
{{- $sasl := $root.Values.sasl -}}
{{- $protocol := default "PLAINTEXT" $listener.protocol | upper -}}
{{- if and (eq $listener.sslClientAuth "required") (not (contains "SSL" $protocol)) -}}
{{- fail (printf "listeners.%s.sslClientAuth needs the protocol SSL or SASL_SSL" $kind) -}}
{{- end -}}
{{- $auth := coalesce $listener.sslClientAuth $root.Values.tls.sslClientAuth "none" -}}
{{- $more := dict "kind" $kind "protocol" $protocol "sslClientAuth" $auth "mechanisms" "PLAIN" "accounts" list -}}
{{- $_ := set $more "roles" (ternary (list "broker") (list "broker" "controller") $root.Values.controller.controllerOnly) -}}
{{- $_ := set $more "hasLogin" (or (contains "SASL" $protocol) (and (eq $protocol "SSL") (eq $auth "required"))) -}}
{{- if eq $kind "controller" -}}
{{- $_ := set $more "roles" (list "controller") -}}
{{- $_ := set $more "accounts" (list (list $sasl.controller.user "controller-password")) -}}
{{- else if eq $kind "interbroker" -}}
{{- $_ := set $more "accounts" (list (list $sasl.interbroker.user "inter-broker-password")) -}}
{{- else -}}
{{- $_ := set $more "isForClients" true -}}
{{- $_ := set $more "mechanisms" ($sasl.enabledMechanisms | upper | nospace) -}}
{{- range $sasl.client.users -}}
{{- $_ := set $more "accounts" (append $more.accounts (list . (include "kalda.clientKey" (list $root .)))) -}}
{{- end -}}
{{- end -}}
{{- $_ := mergeOverwrite $listener $more -}}
{{- end -}}

{{- define "kalda.findWebPorts" -}}
{{- $scheme := ternary "https" "http" (contains "SSL" .Values.listeners.client.protocol) -}}
{{- $ports := dict "console" (dict "name" "console" "port" 9404 "setting" "metrics.listener") -}}
{{- $_ := set $ports "schemaRegistry" (dict "name" "registry" "port" 8081 "setting" "schema.registry.listener") -}}
{{- $_ := set $ports "httpApi" (dict "name" "http" "port" 8082 "setting" "http.listener") -}}
{{- range $key, $port := $ports -}}
{{- $values := index $.Values $key -}}
{{- if $values.enabled -}}
{{- $_ := set $.kalda "web" (append $.kalda.web (merge $port (dict "scheme" $scheme "service" $values.service))) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* `metricsSecret` is the Secret with the token of /metrics, if the nodes get one from the chart. */}}
{{- define "kalda.findMetricsToken" -}}
{{- $metrics := .Values.metrics -}}
{{- $own := include "kalda.ownSettings" .Values -}}
{{- $isGiven := or (include "kalda.setting" (list $own "metrics.bearer.token")) (contains "METRICS_BEARER_TOKEN" (toJson .Values)) -}}
{{- $isProtected := or (contains "\"hasLogin\":true" (toJson .kalda.listeners)) (include "kalda.setting" (list $own "authorizer.class.name")) -}}
{{- if $metrics.existingSecret -}}
{{- if $metrics.anonymous -}}{{- fail "metrics.anonymous: remove it, or metrics.existingSecret" -}}{{- end -}}
{{- $_ := set .kalda "metricsSecret" $metrics.existingSecret -}}
{{- else if or $metrics.anonymous $isGiven (not $isProtected) -}}
{{- else if .kalda.remembers -}}
{{- $_ := set .kalda "metricsSecret" (print (include "kalda.fullname" .) "-metrics") -}}
{{- else if $metrics.serviceMonitor.enabled -}}
{{- fail "with logins, /metrics needs a token, and each rendering would generate another one: name a Secret with the key token in metrics.existingSecret, or set metrics.anonymous" -}}
{{- end -}}
{{- end -}}

{{/* `budget` is maxUnavailable as a text. It is missing without a disruption budget. */}}
{{- define "kalda.findBudget" -}}
{{- range list .Values.controller .Values.broker -}}
{{- $own := toString .pdb.maxUnavailable | default "1" -}}
{{- if and .pdb.create (int .replicaCount) (or (not $.kalda.budget) (lt (trimSuffix "%" $own | int) (trimSuffix "%" $.kalda.budget | int))) -}}
{{- $_ := set $.kalda "budget" $own -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* `passwords` is the data of their Secret. Generated ones stay. */}}
{{- define "kalda.findPasswords" -}}
{{- $sasl := .Values.sasl -}}
{{- $known := (lookup "v1" "Secret" .Release.Namespace (include "kalda.passwords" .)).data | default dict -}}
{{- $data := ternary dict $known (empty $sasl.existingSecret) -}}
{{- if not $sasl.existingSecret -}}
{{- $given := $sasl.client.passwords -}}
{{- if and $given (kindIs "string" $given) -}}{{- $given = splitList "," $given -}}{{- end -}}
{{- if and $given (ne (len $given) (len $sasl.client.users)) -}}
{{- fail "sasl.client.passwords: name as many as there are users" -}}
{{- end -}}
{{- $wanted := dict -}}
{{- range .kalda.listeners -}}
{{- if not .isForClients -}}
{{- $key := last (first .accounts) -}}
{{- $password := index $sasl .kind "password" -}}
{{- /* A random password that no listener uses would only make two renderings differ. */ -}}
{{- if or (contains "SASL" .protocol) $password (hasKey $known $key) -}}{{- $_ := set $wanted $key $password -}}{{- end -}}
{{- $isInUse := contains (include "kalda.password" $key) $.kalda.running -}}
{{- $isOther := or (and $password (hasKey $known $key) (ne (b64enc $password) (get $known $key))) (not (contains (printf "username=%q" (first (first .accounts))) $.kalda.running)) -}}
{{- if and $isInUse $isOther $.Values.upgradeCheck.enabled -}}
{{- fail (printf "sasl.%s: old and new pods would refuse each other. To stop all nodes for this change, run `helm uninstall`, which keeps the data, and install again" .kind) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- range $number, $user := $sasl.client.users -}}
{{- $_ := set $wanted $user (and $given (index $given $number) | default "") -}}
{{- end -}}
{{- range $key, $password := $wanted -}}
{{- if and $.kalda.isArgo (not $password) -}}
{{- fail (printf "Argo CD would replace the generated password %s in each sync: set all passwords under sasl, or name a Secret of your own in sasl.existingSecret. For a running cluster, that is a copy of the Secret %s" $key (include "kalda.passwords" $)) -}}
{{- end -}}
{{- $_ := set $data $key (coalesce (b64enc $password) (get $known $key) (randAlphaNum 24 | b64enc)) -}}
{{- end -}}
{{- /* The same, as Bitnami's chart has them. */ -}}
{{- $all := list -}}
{{- range $sasl.client.users -}}{{- $all = append $all (get $data . | b64dec) -}}{{- end -}}
{{- $_ := set $data "client-passwords" (join "," $all | b64enc) -}}
{{- end -}}
{{- $_ := set .kalda "passwords" $data -}}
{{- end -}}
