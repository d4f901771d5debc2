# One static binary in an empty image. Build from the root of the repository:
#   docker build -f deploy/docker/Dockerfile -t llm-memory-graph .

FROM golang:1.27 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
# Overrides the number in cmd/memory-graph/VERSION.
ARG VERSION
RUN CGO_ENABLED=0 go build -trimpath -buildvcs=false \
      -ldflags="-s -w -X main.version=${VERSION}" -o /out/memory-graph ./cmd/memory-graph \
 && mkdir -p /out/owned/secrets && cd /out/owned \
 && mkdir -m 0700 data tmp backups plugins secrets/nodes secrets/registry secrets/vault secrets/grafana

FROM scratch
LABEL org.opencontainers.image.title="llm-memory-graph" \
      org.opencontainers.image.description="A durable graph of what LLM applications said, saw and did" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY --from=build /out/memory-graph /memory-graph
# CA certificates: backups, vaults and the registry are reached over HTTPS.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
# Mount points that belong to the server's user. A new volume inherits the owner, so nothing has to run as root.
COPY --from=build --chown=65532:65532 /out/owned/ /
USER 65532:65532
VOLUME ["/data"]
EXPOSE 50051 9090
# --probe follows the server's flags, variables and configuration file, and works with and without TLS and credentials.
HEALTHCHECK --interval=10s --timeout=5s --start-period=10s --retries=3 \
  CMD ["/memory-graph", "health", "--probe"]
ENTRYPOINT ["/memory-graph"]
# These defaults rank below flags, all other variables and the configuration file.
# Without credential settings, the server generates /data/operator.key and requires it; `/memory-graph key show` prints
# it. Publish the ports to loopback unless TLS is configured (docs/operate/tls.md).
ENV MEMORY_GRAPH_DEFAULT_DATA_DIR=/data MEMORY_GRAPH_DEFAULT_HOST=0.0.0.0
CMD ["server"]
