{{- if .Values.tls.certManager.enabled }}
{{- $name := include "memory-graph.name" . }}
apiVersion: cert-manager.io/v1
kind: Certificate
{{ include "memory-graph.metadata" (list . "") }}
spec:
  secretName: {{ include "memory-graph.tlsSecretName" . | quote }}
  issuerRef:
    {{- toYaml .Values.tls.certManager.issuerRef | nindent 4 }}
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Always }
  usages: [digital signature, server auth]
  # localhost and 127.0.0.1 are for `kubectl port-forward` and `kubectl exec`.
  ipAddresses: [127.0.0.1]
  dnsNames:
    - localhost
    {{- range $host := list "%s" "%s-read" "%s-peers" "*.%s-peers" "*.%s-read-peers" }}
    {{- range list "" ".NS" ".NS.svc" ".NS.svc.cluster.local" }}
    - {{ print (printf $host $name) (replace "NS" $.Release.Namespace .) | quote }}
    {{- end }}
    {{- end }}
    {{- range .Values.tls.certManager.extraDNSNames }}
    - {{ quote . }}
    {{- end }}
{{- end }}
