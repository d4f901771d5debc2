# Three nodes in Kubernetes 1.30 or later, each with a volume of its own.
#   memory-graph cluster secret > cluster.secret
#   kubectl create secret generic memory-graph-cluster --from-file=cluster.secret
#   kubectl apply -f deploy/kubernetes/memory-graph.yaml
#   kubectl port-forward service/memory-graph 50051 & memory-graph cluster status
# Clients inside reach memory-graph:50051; give the Go client the names of the pods, memory-graph-0.memory-graph-peers:50051 and so
# on, so that it can move between them. As given, the API has no TLS and no credentials: see docs/TLS.md, or add a NetworkPolicy.
#
# To replace the secret: two lines in the Secret, the new one last; when all pods have read it, the new one first; then alone.
# To take a node away for good: memory-graph cluster remove NODE first, then fewer replicas, then delete its claim.
# Before you apply another image: `memory-graph cluster health` must exit with 0. Kubernetes replaces one pod after the other, and waits for each, but not for one that was down before.
# After replicas: 0 begin with as many as there were, and add others when these are ready.
apiVersion: v1
kind: Service
metadata:
  name: memory-graph-peers
  labels: { app: memory-graph }
spec:
  # Nodes find each other before any of them is ready: ready is who has a leader.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: memory-graph }
  ports:
    - { name: peer, port: 50052 }
    - { name: gossip, port: 50053 }
    - { name: gossip-udp, port: 50053, protocol: UDP }
---
apiVersion: v1
kind: Service
metadata:
  name: memory-graph
  labels: { app: memory-graph }
spec:
  selector: { app: memory-graph }
  ports:
    - { name: grpc, port: 50051, appProtocol: grpc }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: memory-graph
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: memory-graph }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: memory-graph
  labels: { app: memory-graph }
spec:
  serviceName: memory-graph-peers
  replicas: 3
  # All at once: one alone never becomes ready, and after an outage each is needed by the others.
  podManagementPolicy: Parallel
  # A pod counts as updated when it has been ready for a while: the next one is replaced only then.
  minReadySeconds: 10
  selector:
    matchLabels: { app: memory-graph }
  template:
    metadata:
      labels: { app: memory-graph }
      annotations: { prometheus.io/scrape: "true", prometheus.io/port: "9090" }
    spec:
      terminationGracePeriodSeconds: 65 # with the sleep of preStop
      enableServiceLinks: false # a service named metrics would set METRICS_PORT, which is a setting of the server
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: { app: memory-graph }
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
          image: llm-memory-graph:dev
          # "::" is every IPv4 and IPv6 address. With 0.0.0.0 the probes of an IPv6 pod would fail.
          args: ["server", "--data-dir", "/data", "--grpc-host", "::", "--metrics-host", "::", "--bootstrap-expect", "3"]
          env:
            - { name: NODE_ID, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: POD_NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
            # A name, looked up at every connection: a pod that comes back with another address is the same node.
            - { name: PEER_ADDR, value: "$(NODE_ID).memory-graph-peers.$(POD_NAMESPACE).svc:50052" }
            - { name: GOSSIP_ADDR, value: "$(POD_IP)" } # the default port, 50053
            - { name: JOIN, value: "memory-graph-peers.$(POD_NAMESPACE).svc:50053" }
            - { name: HTTP_ALLOWED_HOSTS, value: "memory-graph,*.svc,*.svc.cluster.local" }
            - { name: CLUSTER_SECRET_FILE, value: /etc/memory-graph/cluster.secret }
          ports:
            - { name: grpc, containerPort: 50051 }
            - { name: metrics, containerPort: 9090 }
            - { name: peer, containerPort: 50052 }
            - { name: gossip, containerPort: 50053 }
            - { name: gossip-udp, containerPort: 50053, protocol: UDP }
          # The ports open when the log is read, however long that takes.
          startupProbe: { tcpSocket: { port: metrics }, periodSeconds: 5, failureThreshold: 360 }
          # Ready is who serves linearizable reads and writes: it has a leader and is not far behind it. A pod
          # that came back without its volume is so only when it votes.
          readinessProbe: { httpGet: { path: /ready, port: metrics }, periodSeconds: 3, failureThreshold: 2 }
          # Alive is who runs. A node whose disk hangs ends by itself; one without a leader must not be restarted for that.
          livenessProbe: { tcpSocket: { port: metrics }, periodSeconds: 10, failureThreshold: 6 }
          # The service sends connections until every machine has heard that the pod goes: it takes them meanwhile.
          lifecycle: { preStop: { sleep: { seconds: 5 } } }
          resources:
            requests: { cpu: 500m, memory: 1Gi }
            limits: { memory: 2Gi }
          securityContext: { readOnlyRootFilesystem: true, allowPrivilegeEscalation: false, capabilities: { drop: ["ALL"] } }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: cluster, mountPath: /etc/memory-graph, readOnly: true }
      volumes:
        - { name: cluster, secret: { secretName: memory-graph-cluster, defaultMode: 288 } } # 0440
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: ["ReadWriteOnce"]
        resources: { requests: { storage: 20Gi } }
