# docs/start/install.md explains these values. values.schema.json refuses unknown ones.

# No image is published: build deploy/docker/Dockerfile and push it to your registry.
image:
  repository: llm-memory-graph
  tag: "" # if empty, "dev": the tag that the Compose files build
  pullPolicy: IfNotPresent
  pullSecrets: []

# A Secret that you create; NAME-secrets if empty. Each key is a file:
#   cluster.secret             always
#   operator.key               with auth.required
#   data.key                   with encryption.enabled
#   registry.key               with registry.url
#   evaluation.key             with evaluation.url, unless evaluation.useKey is false
#   alert.url                  with alerts.webhook
#   alert.secret               with alerts.signed
#   archive.key                with vault.url
#   vault.key                  with a vault.url of http or https
existingSecret: ""

auth:
  # false makes every caller an operator. It sets api-key-required, without which a node refuses to start open.
  required: true

encryption:
  enabled: false

tls:
  enabled: false
  # A Secret of the type kubernetes.io/tls; NAME-tls if empty. You create it, unless cert-manager does.
  secretName: ""
  # The name that `helm test` expects in the certificate; NAME.NAMESPACE.svc if empty.
  serverName: ""
  # Serve the metrics port over TLS too.
  metrics: false
  certManager:
    enabled: false
    issuerRef: {} # { name: ..., kind: ClusterIssuer }
    extraDNSNames: []

# Further server settings, by flag name (docs/reference/configuration.md). A change restarts the pods, one at a time.
config:
  log-json: true

voters:
  # 3 or 5. From 5 to 3, first run `memory-graph cluster remove` for the last two, and afterwards delete their claims.
  count: 3
  # Set this to false once the cluster has formed. Otherwise voters that all lose their volumes form a new, empty cluster.
  bootstrap: true
  # required: one voter per machine. preferred: voters may share one, which then is a single point of failure.
  antiAffinity: required
  storage: { size: 100Gi, className: "" }
  resources:
    requests: { cpu: "1", memory: 2Gi }
    limits: { cpu: "2", memory: 4Gi }
  nodeSelector: {}
  tolerations: []

readReplicas:
  enabled: false
  # Without autoscaling.
  count: 3
  # A gRPC client keeps its connection, so without this limit a new replica would get no load. 0 disables it.
  maxConnectionAgeSeconds: 300
  antiAffinity: preferred
  storage: { size: 100Gi, className: "" }
  resources:
    requests: { cpu: "1", memory: 2Gi }
    limits: { cpu: "2", memory: 4Gi }
  nodeSelector: {}
  tolerations: []
  # The targets are averages per pod; 0 leaves one out. Utilization is a percentage of the request.
  autoscaling:
    enabled: true
    minReplicas: 3
    maxReplicas: 10
    cpuUtilization: 70
    memoryUtilization: 80
    # Needs prometheus-adapter with deploy/helm/prometheus-adapter-values.yaml.
    requestsPerSecond: 1000

# The leader takes and verifies scheduled backups. Set url or existingClaim.
backup:
  url: "" # s3://bucket/prefix; give credentials through extraEnvFrom or the service account
  existingClaim: "" # a ReadWriteMany claim
  interval: 24h
  keep: 7

registry:
  url: ""

vault:
  url: ""

# The OpenAI-compatible endpoint that score rules and the console call. It receives recorded text.
evaluation:
  url: "" # such as https://api.openai.com/v1
  models: [] # those that may be called; required with url
  dailyTokens: 1000000 # for each tenant
  useKey: true

# Rank memories by meaning, without an endpoint. Each pod downloads the model to its volume, from Hugging Face or
# from HF_ENDPOINT in extraEnv, and needs 130 MB more memory.
localEmbeddings:
  enabled: false
  model: english # 91 MB, or multilingual: 480 MB, for 50 languages

# Alerts about regressions and stopped recording.
alerts:
  webhook: false # send them to the URL in the Secret's key alert.url
  signed: false # sign them with the Secret's key alert.secret
  enabled: false # check without a webhook too, for the gauge and the list
  consoleUrl: "" # such as https://graph.example.com, for the link in a message

plugins:
  # A volume source with plugin files, from `memory-graph plugin build`, that all pods mount:
  # { persistentVolumeClaim: { claimName: my-plugins } }, or for up to 1 MiB { configMap: { name: my-plugins, optional: true } }.
  # A Go plugin is larger; `memory-graph plugin install` needs no volume.
  volume: {}

service:
  # Another type requires tls.enabled and auth.required.
  type: ClusterIP
  annotations: {}

networkPolicy:
  enabled: true
  # Peers that may reach the API: every pod. Add an ipBlock for clients outside the cluster.
  apiFrom:
    - namespaceSelector: {}
  # Peers that may reach the metrics port, which has no authentication: this namespace and `monitoring`.
  metricsFrom:
    - podSelector: {}
    - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: monitoring } }

monitoring:
  # prometheus.io/* annotations on the pods.
  annotations: true
  # These two need the Prometheus Operator.
  serviceMonitor: { enabled: false, interval: 15s, tlsConfig: {} }
  prometheusRule: { enabled: false }
  # Labels of the two objects above, for the selectors of your Prometheus.
  labels: {}
  # A ConfigMap for Grafana's dashboard sidecar.
  dashboards: { enabled: false }

# Only for `helm template`: a pod that runs memory-graph with these arguments on the volume of the stopped voter with
# this ordinal. docs/start/install.md uses it to restore and recover.
offline: { ordinal: 0, args: [] }

serviceAccount:
  annotations: {}

podAnnotations: {}
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []
