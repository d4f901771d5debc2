# Settings of memory-graph.service. The keys are flag names: see /usr/share/doc/memory-graph/reference/configuration.md.
data-dir: /var/lib/memory-graph/data

# The service creates this operator key at its first start.
api-keys-file: /var/lib/memory-graph/operator.key

# Before you listen beyond loopback, set tls-cert and tls-key. The group memory-graph must be able to read both.
grpc-host: 127.0.0.1
metrics-host: 127.0.0.1

# For a cluster, set these on every node before its first start, and give all nodes the same operator key.
# peer-addr: 10.0.0.1
# join: [10.0.0.1, 10.0.0.2, 10.0.0.3]
# bootstrap-expect: 3
# cluster-secret-file: /etc/memory-graph/cluster.secret
