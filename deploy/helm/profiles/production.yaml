# Everything on. Needs cert-manager, the Prometheus Operator and prometheus-adapter. Replace the names with your own.
encryption: { enabled: true }
tls:
  enabled: true
  metrics: true
  certManager:
    enabled: true
    issuerRef: { name: internal-ca, kind: ClusterIssuer }
readReplicas: { enabled: true }
backup: { existingClaim: memory-graph-backups, interval: 6h, keep: 28 }
plugins:
  # A ConfigMap holds 1 MiB. Add a larger plugin, such as one in Go, with `memory-graph plugin install`.
  volume: { configMap: { name: memory-graph-plugins, optional: true } }
monitoring:
  annotations: false
  serviceMonitor: { enabled: true }
  prometheusRule: { enabled: true }
  dashboards: { enabled: true }
