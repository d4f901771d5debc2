# `make manifests` renders deploy/kubernetes/memory-graph.yaml from the Helm chart's default values; do not edit that file.
# The pods wait for the Secret memory-graph-secrets, which you create: see docs/start/install.md.
apiVersion: v1
kind: Namespace
metadata:
  name: llm-memory-graph
  labels:
    pod-security.kubernetes.io/enforce: restricted
    pod-security.kubernetes.io/warn: restricted
---
# Source: memory-graph/templates/networkpolicy.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: memory-graph
  namespace: "llm-memory-graph"
  labels:
    app.kubernetes.io/name: memory-graph
    app.kubernetes.io/instance: "memory-graph"
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: memory-graph
      app.kubernetes.io/instance: "memory-graph"
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 50051, protocol: TCP }]
      from:
        - namespaceSelector: {}
    - ports: [{ port: 9090, protocol: TCP }]
      from:
        - podSelector: {}
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
    - ports: [{ port: 50052, protocol: TCP }, { port: 50053, protocol: TCP }, { port: 50053, protocol: UDP }]
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: memory-graph
              app.kubernetes.io/instance: "memory-graph"
---
# Source: memory-graph/templates/nodes.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: memory-graph
  namespace: "llm-memory-graph"
  labels:
    app.kubernetes.io/name: memory-graph
    app.kubernetes.io/instance: "memory-graph"
spec:
  maxUnavailable: 1
  # Otherwise two pods that never become ready block every drain of their machines.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: memory-graph
      app.kubernetes.io/instance: "memory-graph"
      app.kubernetes.io/component: voter
---
# Source: memory-graph/templates/config.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: memory-graph
  namespace: "llm-memory-graph"
  labels:
    app.kubernetes.io/name: memory-graph
    app.kubernetes.io/instance: "memory-graph"
automountServiceAccountToken: false
---
# Source: memory-graph/templates/config.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: memory-graph-config
  namespace: "llm-memory-graph"
  labels:
    app.kubernetes.io/name: memory-graph
    app.kubernetes.io/instance: "memory-graph"
data:
  config.yaml: |
    api-key-required: true
    api-keys-file: /secrets/operator.key
    data-dir: /data
    grpc-host: '::'
    http-allowed-hosts:
    - memory-graph
    - memory-graph-read
    - '*.svc'
    - '*.svc.cluster.local'
    log-json: true
    metrics-host: '::'
---
# Source: memory-graph/templates/nodes.yaml
apiVersion: v1
kind: Service
metadata:
  name: memory-graph-peers
  namespace: "llm-memory-graph"
  labels:
    app.kubernetes.io/name: memory-graph
    app.kubernetes.io/instance: "memory-graph"
spec:
  # Nodes must find each other before any of them is ready, because readiness needs a leader.
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: memory-graph
    app.kubernetes.io/instance: "memory-graph"
    app.kubernetes.io/component: voter
  ports:
    - { name: metrics, port: 9090 }
    - { name: peer, port: 50052 }
    - { name: gossip, port: 50053 }
    - { name: gossip-udp, port: 50053, protocol: UDP }
---
# Source: memory-graph/templates/nodes.yaml
apiVersion: v1
kind: Service
metadata:
  name: memory-graph
  namespace: "llm-memory-graph"
  labels:
    app.kubernetes.io/name: memory-graph
    app.kubernetes.io/instance: "memory-graph"
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: memory-graph
    app.kubernetes.io/instance: "memory-graph"
    app.kubernetes.io/component: voter
  ports:
    # gRPC and HTTP/1.1 share this port, so a service mesh must not assume either.
    - { name: api, port: 50051 }
---
# Source: memory-graph/templates/nodes.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: memory-graph
  namespace: "llm-memory-graph"
  labels:
    app.kubernetes.io/name: memory-graph
    app.kubernetes.io/instance: "memory-graph"
spec:
  serviceName: memory-graph-peers
  replicas: 3
  # No pod becomes ready before a majority of the voters runs. Updates still replace one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels:
      app.kubernetes.io/name: memory-graph
      app.kubernetes.io/instance: "memory-graph"
      app.kubernetes.io/component: voter
  template:
    metadata:
      labels:
        app.kubernetes.io/name: memory-graph
        app.kubernetes.io/instance: "memory-graph"
        app.kubernetes.io/component: voter
      annotations:
        checksum/config: 20c9f49268d51fe3dee0cfe8dd63edcacfd6e820b5bd625992407fd0171ee105
        prometheus.io/path: /metrics
        prometheus.io/port: "9090"
        prometheus.io/scheme: http
        prometheus.io/scrape: "true"
    spec:
      serviceAccountName: memory-graph
      terminationGracePeriodSeconds: 65 # includes the preStop sleep
      enableServiceLinks: false # a Service named metrics would set METRICS_PORT, which the server reads
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - labelSelector:
                matchLabels:
                  app.kubernetes.io/component: voter
                  app.kubernetes.io/instance: memory-graph
                  app.kubernetes.io/name: memory-graph
              topologyKey: kubernetes.io/hostname
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/component: voter
              app.kubernetes.io/instance: memory-graph
              app.kubernetes.io/name: memory-graph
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
          image: "llm-memory-graph:dev"
          imagePullPolicy: IfNotPresent
          # No setting is an argument, so that `kubectl exec POD -- /memory-graph doctor` sees them all.
          args: [server]
          env:
            - { name: MEMORY_GRAPH_CONFIG, value: /config/config.yaml }
            - { name: BOOTSTRAP_EXPECT, value: "3" }
            - { name: NODE_ID, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
            # Peers resolve the name at every connection, so a pod may come back with another address.
            - { name: PEER_ADDR, value: "$(NODE_ID).memory-graph-peers.$(POD_NAMESPACE).svc:50052" }
            - { name: GOSSIP_ADDR, value: "$(POD_IP)" } # the default port, 50053
            - { name: JOIN, value: "memory-graph-peers.$(POD_NAMESPACE).svc:50053" }
            - { name: CLUSTER_SECRET_FILE, value: /secrets/cluster.secret }
            # For client commands in the pod.
            - { name: MEMORY_GRAPH_API_KEY_FILE, value: /secrets/operator.key }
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
            httpGet: { path: /ready, port: metrics, scheme: HTTP }
            periodSeconds: 3
            timeoutSeconds: 3
            failureThreshold: 2
          # A node without a leader must not be restarted for that. One whose disk hangs exits by itself.
          livenessProbe: { tcpSocket: { port: metrics }, periodSeconds: 10, failureThreshold: 6 }
          # The Service sends connections until every machine knows that the pod is terminating.
          lifecycle: { preStop: { sleep: { seconds: 5 } } }
          resources:
            limits:
              cpu: "2"
              memory: 4Gi
            requests:
              cpu: "1"
              memory: 2Gi
          securityContext: { readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tmp, mountPath: /tmp } # for commands such as `backup verify`
            - { name: config, mountPath: /config, readOnly: true }
            - { name: secrets, mountPath: /secrets, readOnly: true }
      volumes:
        - { name: tmp, emptyDir: {} }
        - { name: config, configMap: { name: memory-graph-config } }
        - { name: secrets, secret: { secretName: "memory-graph-secrets", defaultMode: 288 } } # 0440
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: "100Gi" } }
