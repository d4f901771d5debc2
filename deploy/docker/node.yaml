# Settings of the nodes of compose-cluster.yaml. See docs/reference/configuration.md.
data-dir: /data
grpc-host: 0.0.0.0
metrics-host: 0.0.0.0
join: [n1, n2, n3]
# Set this to 0 once the cluster has formed, and back to 3 after `down -v`.
bootstrap-expect: 3
cluster-secret-file: /secrets/nodes/cluster.secret
api-keys-file: /secrets/nodes/operator.key
plugin-dirs: [/plugins]
backup-to: file:///backups
registry-url: http://registry:8081
registry-api-key-file: /secrets/registry/api.key
vault-url: http://vault:8082
vault-api-key-file: /secrets/vault/api.key
archive-key-file: /secrets/nodes/archive.key
