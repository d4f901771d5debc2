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
  volume: { configMap: { name: memory-graph-plugins } }
monitoring:
  annotations: false
  serviceMonitor: { enabled: true }
  prometheusRule: { enabled: true }
  dashboards: { enabled: true }
