{{- /* A pod that runs one command on the volume of a stopped voter, with a voter's image, secrets and mounts. */ -}}
{{- with .Values.offline.args }}
{{- $voter := printf "%s-%d" (include "memory-graph.name" $) (int $.Values.offline.ordinal) }}
{{- $labels := printf "%s\napp.kubernetes.io/component: offline" (include "memory-graph.labels" $) }}
{{- $group := dict "suffix" "" "values" $.Values.voters }}
{{- $pod := include "memory-graph.pod" (dict "root" $ "group" $group "voter" true "labels" $labels) | fromYaml }}
{{- $container := omit (first $pod.spec.containers) "ports" "startupProbe" "readinessProbe" "livenessProbe" "lifecycle" }}
{{- if has "-" . }}
{{- /* `kubectl attach -i` sends the backup, and its end closes standard input. */ -}}
{{- $_ := merge $container (dict "stdin" true "stdinOnce" true) }}
{{- end }}
{{- $data := dict "name" "data" "persistentVolumeClaim" (dict "claimName" (printf "data-%s" $voter)) }}
{{- $_ := set $pod.spec "containers" (list (set $container "args" (toStrings .))) }}
{{- $_ := set $pod.spec "volumes" (append $pod.spec.volumes $data) }}
{{- if has "restore" . }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $voter }} # the StatefulSet adopts the claim by this name
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "memory-graph.labels" $ | nindent 4 }}
    app.kubernetes.io/component: voter
spec:
  accessModes: [ReadWriteOnce]
  {{- with $.Values.voters.storage.className }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources: { requests: { storage: {{ quote $.Values.voters.storage.size }} } }
{{- end }}
---
apiVersion: v1
kind: Pod
{{ include "memory-graph.metadata" (list $ "-offline") }}
    app.kubernetes.io/component: offline
  {{- with $.Values.podAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- set $pod.spec "restartPolicy" "Never" | toYaml | nindent 2 }}
{{- end }}
