# Three nodes, a model registry, a vault, Prometheus and Grafana on one machine. See docs/start/install.md.
#   docker compose -f deploy/docker/compose-cluster.yaml up --build --wait
#   docker compose -f deploy/docker/compose-cluster.yaml cp n1:/secrets/nodes/operator.key .
# The API requires a key but has no TLS, so ports are published on loopback only.
name: memory-graph-cluster

x-service: &service
  restart: unless-stopped
  read_only: true
  cap_drop: ["ALL"]
  security_opt: ["no-new-privileges:true"]
  depends_on:
    init: { condition: service_completed_successfully }

x-memory-graph: &memory-graph
  <<: *service
  image: llm-memory-graph:dev
  pull_policy: never # the service init builds it

x-health: &health
  interval: 10s
  timeout: 5s
  retries: 3
  start_period: 60s

x-node: &node
  <<: *memory-graph
  command: ["server"]
  healthcheck:
    <<: *health
    test: ["CMD", "/memory-graph", "health", "--probe"]
  # Longer than a leadership transfer and the drain of calls in flight.
  stop_grace_period: 30s

x-node-environment: &node-environment
  MEMORY_GRAPH_CONFIG: /config/config.yaml
  # For `docker compose exec n1 /memory-graph ...`.
  MEMORY_GRAPH_API_KEY_FILE: /secrets/nodes/operator.key
  # The model endpoint of score rules and the console, from your shell or .env. It is off without a URL.
  EVALUATION_URL:
  EVALUATION_MODELS:
  EVALUATION_API_KEY:
  EVALUATION_DAILY_TOKENS:
  # LOCAL_EMBEDDINGS=true, from your shell or .env, ranks memories by meaning. It downloads a model of 91 MB.
  LOCAL_EMBEDDINGS:
  # LOCAL_EMBEDDINGS_MODEL=multilingual selects a model for 50 languages, of 480 MB.
  LOCAL_EMBEDDINGS_MODEL:
  LOCAL_EMBEDDINGS_DIR: /data/local-embeddings
  HF_ENDPOINT:
  # The webhook of alerts. Its URL is a secret, so it also comes from your shell or .env.
  ALERT_URL:
  ALERT_SECRET:
  ALERT_CONSOLE_URL:
  ALERTS:

services:
  # Creates the secrets that are missing, and exits. Each service mounts only those that it needs.
  init:
    image: llm-memory-graph:dev
    pull_policy: build
    build:
      context: ../..
      dockerfile: deploy/docker/Dockerfile
    command: [
      "secrets", "create", "/secrets/nodes/cluster.secret", "/secrets/nodes/operator.key", "/secrets/nodes/archive.key",
      "/secrets/registry/api.key", "/secrets/vault/api.key", "/secrets/grafana/admin.password",
    ]
    volumes:
      - node-secrets:/secrets/nodes
      - registry-secrets:/secrets/registry
      - vault-secrets:/secrets/vault
      - grafana-secrets:/secrets/grafana
    healthcheck: { disable: true }
    network_mode: none
    read_only: true
    cap_drop: ["ALL"]
    security_opt: ["no-new-privileges:true"]

  n1:
    <<: *node
    environment: { <<: *node-environment, NODE_ID: n1, PEER_ADDR: n1 }
    ports: ["127.0.0.1:50051:50051", "127.0.0.1:9090:9090"]
    volumes:
      - n1:/data
      - &config ./node.yaml:/config/config.yaml:ro
      - &tmp tmp:/tmp # for commands such as `backup verify`
      - &backups backups:/backups
      - &plugins plugins:/plugins
      - &node-files node-secrets:/secrets/nodes:ro
      - &registry-files registry-secrets:/secrets/registry:ro
      - &vault-files vault-secrets:/secrets/vault:ro
  n2:
    <<: *node
    environment: { <<: *node-environment, NODE_ID: n2, PEER_ADDR: n2 }
    ports: ["127.0.0.1:50061:50051"]
    volumes: ["n2:/data", *config, *tmp, *backups, *plugins, *node-files, *registry-files, *vault-files]
  n3:
    <<: *node
    environment: { <<: *node-environment, NODE_ID: n3, PEER_ADDR: n3 }
    ports: ["127.0.0.1:50071:50051"]
    volumes: ["n3:/data", *config, *tmp, *backups, *plugins, *node-files, *registry-files, *vault-files]

  registry:
    <<: *memory-graph
    command: ["registry-server", "--addr", "0.0.0.0:8081", "--data-dir", "/data", "--api-key-file", "/secrets/registry/api.key"]
    volumes: ["registry:/data", *registry-files]
    healthcheck:
      <<: *health
      test: ["CMD", "/memory-graph", "health", "--url", "http://127.0.0.1:8081/health"]

  vault:
    <<: *memory-graph
    command: ["vault-server", "--addr", "0.0.0.0:8082", "--data-dir", "/data", "--api-key-file", "/secrets/vault/api.key"]
    volumes: ["vault:/data", *vault-files]
    healthcheck:
      <<: *health
      test: ["CMD", "/memory-graph", "health", "--url", "http://127.0.0.1:8082/health"]

  prometheus:
    <<: *service
    image: prom/prometheus:v3.5.0
    # The availability objective covers 30 days.
    command: [
      "--config.file=/etc/prometheus/prometheus.yaml", "--storage.tsdb.path=/prometheus",
      "--storage.tsdb.retention.time=31d", "--web.listen-address=0.0.0.0:9090",
    ]
    ports: ["127.0.0.1:9091:9090"]
    volumes:
      - prometheus:/prometheus
      - ./prometheus.yaml:/etc/prometheus/prometheus.yaml:ro
      - ../prometheus/alerts.yaml:/etc/prometheus/alerts.yaml:ro
    healthcheck:
      <<: *health
      test: ["CMD", "wget", "-q", "-O", "-", "http://127.0.0.1:9090/-/ready"]

  grafana:
    <<: *service
    image: grafana/grafana:12.1.0
    user: "65532:0" # the owner of the password file
    environment:
      # Unlike the suffix __FILE, this form stops Grafana if the file is unreadable, instead of using its default password.
      GF_SECURITY_ADMIN_PASSWORD: $$__file{/secrets/grafana/admin.password}
      GF_USERS_ALLOW_SIGN_UP: "false"
      GF_AUTH_ANONYMOUS_ENABLED: "false"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_ANALYTICS_CHECK_FOR_PLUGIN_UPDATES: "false"
      GF_PLUGINS_PREINSTALL_DISABLED: "true"
    ports: ["127.0.0.1:3000:3000"]
    tmpfs: ["/tmp"]
    volumes:
      - grafana:/var/lib/grafana
      - grafana-secrets:/secrets/grafana:ro
      - ./grafana-datasource.yaml:/etc/grafana/provisioning/datasources/memory-graph.yaml:ro
      - ./grafana-dashboards.yaml:/etc/grafana/provisioning/dashboards/memory-graph.yaml:ro
      - ../grafana/dashboards:/etc/grafana/dashboards:ro
    healthcheck:
      <<: *health
      test: ["CMD", "wget", "-q", "-O", "-", "http://127.0.0.1:3000/api/health"]

volumes:
  n1: {}
  n2: {}
  n3: {}
  tmp: {}
  backups: {}
  plugins: {}
  registry: {}
  vault: {}
  prometheus: {}
  grafana: {}
  node-secrets: {}
  registry-secrets: {}
  vault-secrets: {}
  grafana-secrets: {}
