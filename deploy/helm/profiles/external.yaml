# Clients outside the cluster, your own certificate, and backups and archives in S3. Replace the names with your own.
service: { type: LoadBalancer }
networkPolicy:
  apiFrom:
    - namespaceSelector: {}
    - ipBlock: { cidr: 10.0.0.0/8 }
tls: { enabled: true, secretName: graph-example-com, serverName: graph.example.com }
encryption: { enabled: true } # also encrypts the backups
backup: { url: "s3://example-bucket/backups" }
vault: { url: "s3://example-bucket/archives" }
plugins:
  volume: { persistentVolumeClaim: { claimName: memory-graph-plugins } }
extraEnvFrom:
  - secretRef: { name: memory-graph-aws } # AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION
