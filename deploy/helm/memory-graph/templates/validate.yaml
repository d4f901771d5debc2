{{- /* Rules that involve several values. values.schema.json checks each value alone. */ -}}
{{- $v := .Values -}}
{{- $auto := $v.readReplicas.autoscaling -}}
{{- if and (ne $v.service.type "ClusterIP") (not (and $v.tls.enabled $v.auth.required)) -}}
{{- fail (printf "service.type %s exposes the API outside the cluster: set tls.enabled and auth.required" $v.service.type) -}}
{{- end -}}
{{- if and (not $v.tls.enabled) (or $v.tls.metrics $v.tls.secretName $v.tls.certManager.enabled) -}}
{{- fail "tls.secretName, tls.metrics and tls.certManager need tls.enabled" -}}
{{- end -}}
{{- if and $v.tls.certManager.enabled (not $v.tls.certManager.issuerRef.name) -}}
{{- fail "tls.certManager.issuerRef.name is missing" -}}
{{- end -}}
{{- if and $v.backup.url $v.backup.existingClaim -}}
{{- fail "set only one of backup.url and backup.existingClaim" -}}
{{- end -}}
{{- if gt (int $auto.minReplicas) (int $auto.maxReplicas) -}}
{{- fail "readReplicas.autoscaling.minReplicas exceeds maxReplicas" -}}
{{- end -}}
{{- if and $auto.enabled (not (or $auto.cpuUtilization $auto.memoryUtilization $auto.requestsPerSecond)) -}}
{{- fail "readReplicas.autoscaling has no target" -}}
{{- end -}}
