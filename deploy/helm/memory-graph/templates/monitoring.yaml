{{- $m := .Values.monitoring }}
{{- $name := include "memory-graph.name" . }}
{{- /* files/ holds symbolic links into deploy/. A checkout without link support has small text files in their place. */}}
{{- $noLinks := "the links in the chart's files/ are missing: clone with core.symlinks=true, or install a packaged chart" }}
{{- if $m.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
{{ include "memory-graph.metadata" (list . "") }}
    {{- with $m.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  # Only the headless Services have the port, and they include pods that are not ready.
  selector:
    matchLabels:
      {{- include "memory-graph.labels" . | nindent 6 }}
  endpoints:
    - port: metrics
      interval: {{ quote $m.serviceMonitor.interval }}
      {{- if .Values.tls.metrics }}
      scheme: https
      {{- $ca := dict "secret" (dict "name" (include "memory-graph.tlsSecretName" .) "key" "ca.crt") }}
      tlsConfig:
        {{- $m.serviceMonitor.tlsConfig | default (dict "serverName" $name "ca" $ca) | toYaml | nindent 8 }}
      {{- end }}
      # The alerts take one job in one namespace for one cluster, so voters and replicas must share it.
      relabelings:
        - { action: replace, targetLabel: job, replacement: {{ $name }} }
{{- end }}
{{- if $m.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ include "memory-graph.metadata" (list . "") }}
    {{- with $m.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  groups:
    {{- (.Files.Get "files/alerts.yaml" | fromYaml).groups | required $noLinks | toYaml | nindent 4 }}
{{- end }}
{{- if $m.dashboards.enabled }}
{{- $files := .Files.Glob "files/dashboards/*.json" }}
{{- if not $files }}{{ fail $noLinks }}{{ end }}
---
apiVersion: v1
kind: ConfigMap
{{ include "memory-graph.metadata" (list . "-dashboards") }}
    grafana_dashboard: "1"
data:
  {{- /* The sidecar writes the keys of all ConfigMaps into one directory. */}}
  {{- range $path, $_ := $files }}
  memory-graph-{{ base $path | trimPrefix "memory-graph-" }}: {{ $.Files.Get $path | toJson }}
  {{- end }}
{{- end }}
