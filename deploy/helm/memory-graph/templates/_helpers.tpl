{{/* The prefix of every object's name. The longest StatefulSet name that Kubernetes can label pods with has 52 characters. */}}
{{- define "memory-graph.name" -}}
{{- $name := ternary .Release.Name (printf "%s-memory-graph" .Release.Name) (contains "memory-graph" .Release.Name) -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,46}$" $name) -}}
{{- fail (printf "the release name gives the prefix %q, which must start with a letter and have at most 47 letters, digits and hyphens" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* Labels without a version: a StatefulSet's selector and claim templates cannot change. */}}
{{- define "memory-graph.labels" -}}
app.kubernetes.io/name: memory-graph
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* The metadata of the object NAME+suffix. Takes (list $ suffix). More labels may follow it. */}}
{{- define "memory-graph.metadata" -}}
{{- $ := first . -}}
metadata:
  name: {{ include "memory-graph.name" $ }}{{ last . }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "memory-graph.labels" $ | nindent 4 }}
{{- end -}}

{{- define "memory-graph.secretName" -}}
{{- .Values.existingSecret | default (printf "%s-secrets" (include "memory-graph.name" .)) -}}
{{- end -}}

{{- define "memory-graph.tlsSecretName" -}}
{{- .Values.tls.secretName | default (printf "%s-tls" (include "memory-graph.name" .)) -}}
{{- end -}}

{{/* The server's configuration file. */}}
{{- define "memory-graph.config" -}}
{{- $v := .Values -}}
{{- /* "::" is every IPv4 and IPv6 address. With 0.0.0.0 the probes of an IPv6 pod would fail. */ -}}
{{- $c := dict "data-dir" "/data" "grpc-host" "::" "metrics-host" "::" "api-key-required" $v.auth.required -}}
{{- if $v.auth.required }}{{ $_ := set $c "api-keys-file" "/secrets/operator.key" }}{{ end -}}
{{- if $v.encryption.enabled }}{{ $_ := set $c "encryption-key-file" "/secrets/data.key" }}{{ end -}}
{{- if $v.tls.enabled -}}
  {{- $_ := merge $c (dict "tls-cert" "/tls/tls.crt" "tls-key" "/tls/tls.key" "metrics-tls" $v.tls.metrics) -}}
{{- end -}}
{{- with ternary "file:///backups" $v.backup.url (ne $v.backup.existingClaim "") -}}
  {{- $_ := merge $c (dict "backup-to" . "backup-interval" $v.backup.interval "backup-keep" $v.backup.keep) -}}
{{- end -}}
{{- with $v.registry.url -}}
  {{- $_ := merge $c (dict "registry-url" . "registry-api-key-file" "/secrets/registry.key") -}}
{{- end -}}
{{- with $v.vault.url -}}
  {{- $_ := merge $c (dict "vault-url" . "archive-key-file" "/secrets/archive.key") -}}
  {{- if hasPrefix "http" . }}{{ $_ := set $c "vault-api-key-file" "/secrets/vault.key" }}{{ end -}}
{{- end -}}
{{- /* The values of an earlier release, which --reuse-values keeps, have no evaluation. */ -}}
{{- with ($v.evaluation).url -}}
  {{- $e := $v.evaluation -}}
  {{- if not $e.models }}{{ fail "evaluation.url needs evaluation.models" }}{{ end -}}
  {{- $_ := merge $c (dict "evaluation-url" . "evaluation-models" $e.models "evaluation-daily-tokens" (int64 $e.dailyTokens)) -}}
  {{- if $e.useKey }}{{ $_ := set $c "evaluation-api-key-file" "/secrets/evaluation.key" }}{{ end -}}
{{- end -}}
{{- if ($v.localEmbeddings).enabled -}}
  {{- $_ := merge $c (dict "local-embeddings" true "local-embeddings-dir" "/data/local-embeddings") -}}
  {{- if eq ($v.localEmbeddings.model | default "") "multilingual" }}{{ $_ := merge $c (dict "local-embeddings-model" "multilingual") }}{{ end -}}
{{- end -}}
{{- with $v.alerts -}}
  {{- if .enabled }}{{ $_ := set $c "alerts" true }}{{ end -}}
  {{- if .webhook }}{{ $_ := set $c "alert-url-file" "/secrets/alert.url" }}{{ end -}}
  {{- if .signed }}{{ $_ := set $c "alert-secret-file" "/secrets/alert.secret" }}{{ end -}}
  {{- with .consoleUrl }}{{ $_ := set $c "alert-console-url" . }}{{ end -}}
{{- end -}}
{{- with $v.plugins.volume -}}
  {{- /* The server refuses plugins that are symbolic links. The kubelet makes those, and keeps the files in ..data. */ -}}
  {{- $linked := or (hasKey . "configMap") (hasKey . "secret") (hasKey . "projected") -}}
  {{- $_ := set $c "plugin-dirs" (list (ternary "/plugins/..data" "/plugins" $linked)) -}}
{{- end -}}
{{- range $key, $value := $v.config -}}
  {{- if hasKey $c $key }}{{ fail (printf "config.%s: the chart sets it from other values" $key) }}{{ end -}}
  {{- $_ := set $c $key $value -}}
{{- end -}}
{{- if not (hasKey $c "http-allowed-hosts") -}}
  {{- $name := include "memory-graph.name" . -}}
  {{- $_ := set $c "http-allowed-hosts" (list $name (printf "%s-read" $name) "*.svc" "*.svc.cluster.local") -}}
{{- end -}}
{{- toYaml $c -}}
{{- end -}}
