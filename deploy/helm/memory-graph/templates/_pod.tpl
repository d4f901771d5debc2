{{/* The pod template of a group of nodes. Takes root, group, voter and labels; see nodes.yaml. */}}
{{- define "memory-graph.pod" -}}
{{- $v := .root.Values -}}
{{- $own := .group.values -}}
{{- $name := include "memory-graph.name" .root -}}
{{- $scheme := ternary "https" "http" $v.tls.metrics -}}
{{- /* /ready fails during an index rebuild. The only pod of a Service must still get recordings then. */ -}}
{{- $alone := and (eq (int $own.count) 1) (or .voter (not $own.autoscaling.enabled)) -}}
{{- $annotations := dict "checksum/config" (include "memory-graph.config" .root | sha256sum) -}}
{{- if $v.monitoring.annotations -}}
{{- $_ := merge $annotations (dict "prometheus.io/scrape" "true" "prometheus.io/port" "9090" "prometheus.io/path" "/metrics" "prometheus.io/scheme" $scheme) -}}
{{- end -}}
metadata:
  labels:
    {{- .labels | nindent 4 }}
  annotations:
    {{- mergeOverwrite $annotations $v.podAnnotations | toYaml | nindent 4 }}
spec:
  serviceAccountName: {{ $name }}
  terminationGracePeriodSeconds: 65 # includes the preStop sleep
  enableServiceLinks: false # a Service named metrics would set METRICS_PORT, which the server reads
  {{- with $v.image.pullSecrets }}
  imagePullSecrets:
    {{- range . }}
    - name: {{ quote . }}
    {{- end }}
  {{- end }}
  {{- with $own.nodeSelector }}
  nodeSelector:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $own.tolerations }}
  tolerations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- $selector := dict "matchLabels" (fromYaml .labels) }}
  {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $selector }}
  affinity:
    podAntiAffinity:
      {{ $own.antiAffinity }}DuringSchedulingIgnoredDuringExecution:
        {{- ternary $term (dict "weight" 100 "podAffinityTerm" $term) (eq $own.antiAffinity "required") | list | toYaml | nindent 8 }}
  topologySpreadConstraints:
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        {{- toYaml $selector | nindent 8 }}
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    # Otherwise every mount makes all files group-writable, and the server discards its compiled plugins.
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: { type: RuntimeDefault }
  containers:
    - name: memory-graph
      image: {{ printf "%s:%s" $v.image.repository ($v.image.tag | default "dev") | quote }}
      imagePullPolicy: {{ $v.image.pullPolicy }}
      # No setting is an argument, so that `kubectl exec POD -- /memory-graph doctor` sees them all.
      args: [server]
      env:
        - { name: MEMORY_GRAPH_CONFIG, value: /config/config.yaml }
        {{- if .voter }}
        - { name: BOOTSTRAP_EXPECT, value: "{{ ternary $own.count 0 $own.bootstrap }}" }
        {{- else }}
        - { name: READ_REPLICA, value: "true" }
        - { name: GRPC_MAX_CONNECTION_AGE_MS, value: "{{ mul $own.maxConnectionAgeSeconds 1000 }}" }
        {{- end }}
        - { name: NODE_ID, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
        - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
        - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
        # Peers resolve the name at every connection, so a pod may come back with another address.
        - { name: PEER_ADDR, value: "$(NODE_ID).{{ $name }}{{ .group.suffix }}-peers.$(POD_NAMESPACE).svc:50052" }
        - { name: GOSSIP_ADDR, value: "$(POD_IP)" } # the default port, 50053
        - { name: JOIN, value: "{{ $name }}-peers.$(POD_NAMESPACE).svc:50053" }
        - { name: CLUSTER_SECRET_FILE, value: /secrets/cluster.secret }
        {{- if $v.auth.required }}
        # For client commands in the pod.
        - { name: MEMORY_GRAPH_API_KEY_FILE, value: /secrets/operator.key }
        {{- end }}
        {{- with $v.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with $v.extraEnvFrom }}
      envFrom:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      ports:
        - { name: api, containerPort: 50051 }
        - { name: metrics, containerPort: 9090 }
        - { name: peer, containerPort: 50052 }
        - { name: gossip, containerPort: 50053 }
        - { name: gossip-udp, containerPort: 50053, protocol: UDP }
      # The metrics port needs no credentials. It opens once the store is open, which may take up to 30 minutes.
      startupProbe: { tcpSocket: { port: metrics }, periodSeconds: 5, failureThreshold: 360 }
      # Ready means that the node has a leader, has caught up and, if it is a voter, has its vote.
      readinessProbe:
        httpGet: { path: {{ ternary "/health" "/ready" $alone }}, port: metrics, scheme: {{ upper $scheme }} }
        periodSeconds: 3
        timeoutSeconds: 3
        failureThreshold: 2
      # A node without a leader must not be restarted for that. One whose disk hangs exits by itself.
      livenessProbe: { tcpSocket: { port: metrics }, periodSeconds: 10, failureThreshold: 6 }
      # The Service sends connections until every machine knows that the pod is terminating.
      lifecycle: { preStop: { sleep: { seconds: 5 } } }
      resources:
        {{- toYaml $own.resources | nindent 8 }}
      securityContext: { readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
      volumeMounts:
        - { name: data, mountPath: /data }
        - { name: tmp, mountPath: /tmp } # for commands such as `backup verify`
        - { name: config, mountPath: /config, readOnly: true }
        - { name: secrets, mountPath: /secrets, readOnly: true }
        {{- if $v.tls.enabled }}
        - { name: tls, mountPath: /tls, readOnly: true }
        {{- end }}
        {{- if $v.backup.existingClaim }}
        - { name: backups, mountPath: /backups }
        {{- end }}
        {{- if $v.plugins.volume }}
        - { name: plugins, mountPath: /plugins, readOnly: true }
        {{- end }}
        {{- with $v.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    - { name: tmp, emptyDir: {} }
    - { name: config, configMap: { name: {{ $name }}-config } }
    - { name: secrets, secret: { secretName: {{ include "memory-graph.secretName" .root | quote }}, defaultMode: 288 } } # 0440
    {{- if $v.tls.enabled }}
    - { name: tls, secret: { secretName: {{ include "memory-graph.tlsSecretName" .root | quote }}, defaultMode: 288 } }
    {{- end }}
    {{- with $v.backup.existingClaim }}
    - { name: backups, persistentVolumeClaim: { claimName: {{ quote . }} } }
    {{- end }}
    {{- with $v.plugins.volume }}
    {{- merge (dict "name" "plugins") . | list | toYaml | nindent 4 }}
    {{- end }}
    {{- with $v.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end -}}
