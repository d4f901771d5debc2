{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "memory-graph.metadata" (list . "") }}
spec:
  podSelector:
    matchLabels:
      {{- include "memory-graph.labels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 50051, protocol: TCP }]
      from:
        {{- toYaml .Values.networkPolicy.apiFrom | nindent 8 }}
    - ports: [{ port: 9090, protocol: TCP }]
      from:
        {{- toYaml .Values.networkPolicy.metricsFrom | nindent 8 }}
    - ports: [{ port: 50052, protocol: TCP }, { port: 50053, protocol: TCP }, { port: 50053, protocol: UDP }]
      from:
        - podSelector:
            matchLabels:
              {{- include "memory-graph.labels" . | nindent 14 }}
{{- end }}
