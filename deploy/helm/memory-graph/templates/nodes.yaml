{{- /* The voters and the read replicas each get a StatefulSet, two Services and a disruption budget. */ -}}
{{- $groups := list (dict "component" "voter" "suffix" "" "values" .Values.voters) -}}
{{- if .Values.readReplicas.enabled -}}
{{- $groups = append $groups (dict "component" "read-replica" "suffix" "-read" "values" .Values.readReplicas) -}}
{{- end -}}
{{- range $groups }}
{{- $voter := eq .component "voter" }}
{{- $labels := printf "%s\napp.kubernetes.io/component: %s" (include "memory-graph.labels" $) .component }}
---
apiVersion: v1
kind: Service
{{ include "memory-graph.metadata" (list $ (printf "%s-peers" .suffix)) }}
spec:
  # Nodes must find each other before any of them is ready, because readiness needs a leader.
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- $labels | nindent 4 }}
  ports:
    - { name: metrics, port: 9090 }
    - { name: peer, port: 50052 }
    - { name: gossip, port: 50053 }
    - { name: gossip-udp, port: 50053, protocol: UDP }
---
apiVersion: v1
kind: Service
{{ include "memory-graph.metadata" (list $ .suffix) }}
  {{- with and $voter $.Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ ternary $.Values.service.type "ClusterIP" $voter }}
  selector:
    {{- $labels | nindent 4 }}
  ports:
    # gRPC and HTTP/1.1 share this port, so a service mesh must not assume either.
    - { name: api, port: 50051 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "memory-graph.metadata" (list $ .suffix) }}
spec:
  maxUnavailable: 1
  # Otherwise two pods that never become ready block every drain of their machines.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- $labels | nindent 6 }}
---
apiVersion: apps/v1
kind: StatefulSet
{{ include "memory-graph.metadata" (list $ .suffix) }}
spec:
  serviceName: {{ include "memory-graph.name" $ }}{{ .suffix }}-peers
  {{- if or $voter (not .values.autoscaling.enabled) }}
  replicas: {{ .values.count }}
  {{- end }}
  # No pod becomes ready before a majority of the voters runs. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  {{- if not $voter }}
  # A replica that has left the cluster no longer takes part in erasure, so its copy of the data must go with it.
  persistentVolumeClaimRetentionPolicy: { whenScaled: Delete, whenDeleted: Delete }
  {{- end }}
  selector:
    matchLabels:
      {{- $labels | nindent 6 }}
  template:
    {{- include "memory-graph.pod" (dict "root" $ "group" . "voter" $voter "labels" $labels) | nindent 4 }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: { requests: { storage: {{ quote .values.storage.size }} } }
{{- end }}
