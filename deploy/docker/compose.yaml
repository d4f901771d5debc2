# One durable node:  docker compose -f deploy/docker/compose.yaml up --build --wait
# Its operator key:  docker compose -f deploy/docker/compose.yaml exec memory-graph /memory-graph key show
# The API requires that key but has no TLS, so its ports are published on loopback only. See docs/start/install.md.
name: memory-graph

services:
  memory-graph:
    image: llm-memory-graph:dev
    build:
      context: ../..
      dockerfile: deploy/docker/Dockerfile
    command: ["server"]
    environment:
      LOG_LEVEL: info
      HTTP_ALLOWED_HOSTS: memory-graph # the name that other services use
      # The value false, from your shell or .env, makes every caller an operator.
      API_KEY_REQUIRED:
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
    ports:
      - "127.0.0.1:50051:50051" # gRPC and HTTP
      - "127.0.0.1:9090:9090" # /metrics, /health, /ready
    volumes:
      - memory-graph-data:/data
      - memory-graph-tmp:/tmp # for export, import - and backup verify; a tmpfs would count as memory
    healthcheck:
      test: ["CMD", "/memory-graph", "health", "--probe"]
      interval: 10s
      timeout: 5s
      retries: 3
      start_period: 10s
    restart: unless-stopped
    # Longer than the server takes to drain its calls.
    stop_grace_period: 30s
    read_only: true
    cap_drop: ["ALL"]
    security_opt: ["no-new-privileges:true"]

volumes:
  memory-graph-data: {}
  memory-graph-tmp: {}
