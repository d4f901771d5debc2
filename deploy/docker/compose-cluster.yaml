# Three nodes on this machine, to see how a cluster behaves in containers:
#   (umask 022; memory-graph cluster secret > deploy/docker/cluster.secret)
#   docker compose -f deploy/docker/compose-cluster.yaml up --build --wait
#   memory-graph cluster status --address 127.0.0.1:50051,127.0.0.1:50061,127.0.0.1:50071
# All three are on one disk: for safety put each node on a machine of its own, with the same settings.
# Ports are published to this machine only: the API has no TLS and no credentials (see docs/TLS.md). Between the nodes
# all is encrypted; whoever has the file with the secret may join. The container's user, 65532, must be able to read it.
name: memory-graph-cluster

x-node: &node
  image: llm-memory-graph:dev
  command: ["server", "--data-dir", "/data", "--grpc-host", "0.0.0.0", "--metrics-host", "0.0.0.0", "--join", "n1,n2,n3", "--bootstrap-expect", "3"]
  secrets: [cluster]
  healthcheck:
    test: ["CMD", "/memory-graph", "health", "--probe", "--address", "127.0.0.1:50051"]
    interval: 10s
    timeout: 5s
    retries: 3
    start_period: 30s
  restart: unless-stopped
  # Longer than the server takes to hand over leadership and to drain its calls.
  stop_grace_period: 30s
  read_only: true
  cap_drop: ["ALL"]
  security_opt: ["no-new-privileges:true"]

services:
  n1:
    <<: *node
    build: # for all three: several at once would write one image
      context: ../..
      dockerfile: deploy/docker/Dockerfile
    environment: { NODE_ID: n1, PEER_ADDR: n1, HTTP_ALLOWED_HOSTS: n1, CLUSTER_SECRET_FILE: /run/secrets/cluster }
    ports: ["127.0.0.1:50051:50051", "127.0.0.1:9090:9090"]
    volumes: ["n1:/data"]
  n2:
    <<: *node
    environment: { NODE_ID: n2, PEER_ADDR: n2, HTTP_ALLOWED_HOSTS: n2, CLUSTER_SECRET_FILE: /run/secrets/cluster }
    ports: ["127.0.0.1:50061:50051", "127.0.0.1:9091:9090"]
    volumes: ["n2:/data"]
  n3:
    <<: *node
    environment: { NODE_ID: n3, PEER_ADDR: n3, HTTP_ALLOWED_HOSTS: n3, CLUSTER_SECRET_FILE: /run/secrets/cluster }
    ports: ["127.0.0.1:50071:50051", "127.0.0.1:9092:9090"]
    volumes: ["n3:/data"]

secrets:
  cluster:
    file: cluster.secret

volumes:
  n1: {}
  n2: {}
  n3: {}
