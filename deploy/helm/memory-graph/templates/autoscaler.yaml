{{- if and .Values.readReplicas.enabled .Values.readReplicas.autoscaling.enabled }}
{{- $auto := .Values.readReplicas.autoscaling }}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
{{ include "memory-graph.metadata" (list . "-read") }}
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: StatefulSet, name: {{ include "memory-graph.name" . }}-read }
  minReplicas: {{ $auto.minReplicas }}
  maxReplicas: {{ $auto.maxReplicas }}
  metrics:
    {{- range $resource, $target := dict "cpu" $auto.cpuUtilization "memory" $auto.memoryUtilization }}
    {{- if $target }}
    - type: Resource
      resource: { name: {{ $resource }}, target: { type: Utilization, averageUtilization: {{ int $target }} } }
    {{- end }}
    {{- end }}
    {{- with $auto.requestsPerSecond }}
    - type: Pods
      pods:
        metric: { name: grpc_requests_per_second }
        target: { type: AverageValue, averageValue: "{{ int . }}" }
    {{- end }}
  # Each new replica copies the whole store from the leader, so scale in small steps and shrink late.
  behavior:
    scaleUp:
      stabilizationWindowSeconds: 60
      policies: [{ type: Pods, value: 2, periodSeconds: 120 }]
    scaleDown:
      stabilizationWindowSeconds: 600
      policies: [{ type: Pods, value: 1, periodSeconds: 120 }]
{{- end }}
