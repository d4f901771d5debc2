apiVersion: v1
kind: ConfigMap
{{ include "memory-graph.metadata" (list . "-config") }}
data:
  config.yaml: |
    {{- include "memory-graph.config" . | nindent 4 }}
---
apiVersion: v1
kind: ServiceAccount
{{ include "memory-graph.metadata" (list . "") }}
  {{- with .Values.serviceAccount.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
