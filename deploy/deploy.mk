# Release files, the rendered manifest, and the tests of everything in deploy/ that need other programs.
.PHONY: version release manifests test-deploy

DEPLOY_TOOLS := $(BIN)/deploy-tools
NEED_TOOLS    = @deploy/install-tools.sh $(DEPLOY_TOOLS)
WITH_TOOLS    = PATH="$(DEPLOY_TOOLS)/bin:$$PATH"

SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null)
RELEASE_VERSION   ?= $(shell cat cmd/memory-graph/VERSION)

# Copies cmd/memory-graph/VERSION into the manifests of the SDKs and the chart.
version:
	$(GO) test -count=1 ./deploy -run '^TestManifestsHaveTheVersion$$' -update

# As a snapshot, goreleaser publishes nothing and needs neither a tag nor a remote.
release: VERSION = $(RELEASE_VERSION)
release: ## build archives, .deb packages, SBOMs and checksums in bin/release, for five platforms
	@test -n '$(SOURCE_DATE_EPOCH)' || { echo 'outside a git checkout, set SOURCE_DATE_EPOCH and COMMIT'; exit 1; }
	$(NEED_TOOLS) goreleaser syft jq
	$(WITH_TOOLS) TZ=UTC SOURCE_DATE_EPOCH=$(SOURCE_DATE_EPOCH) RELEASE_ROOT='$(CURDIR)' RELEASE_VERSION='$(VERSION)' \
		RELEASE_DATE=$$($(WITH_TOOLS) jq -rn '$(SOURCE_DATE_EPOCH) | todate') \
		RELEASE_LDFLAGS='-X main.version=$(VERSION) -X $(MODULE)/cmd/program.commit=$(COMMIT)' \
		goreleaser release --snapshot --clean --timeout 3h --config deploy/release/goreleaser.yaml

MANIFEST := deploy/kubernetes/memory-graph.yaml
manifests: ## render deploy/kubernetes/memory-graph.yaml from the Helm chart
	$(NEED_TOOLS) helm
	rendered=$$($(WITH_TOOLS) helm template memory-graph deploy/helm/memory-graph --namespace llm-memory-graph --skip-tests) && \
		{ cat deploy/helm/manifest-header.yaml; printf '%s\n' "$$rendered" | grep .; } >$(MANIFEST)

# Prometheus comes from the rule of test-monitoring, which runs too unless ARGS selects tests.
test-deploy: export PATH := $(PROMETHEUS_DIR)/usr/bin:$(PATH)
test-deploy: build $(PROMETHEUS_DIR)/ready ## test the chart, compose, the release files and monitoring; installs their tools in bin (ARGS='-run Compose')
	$(NEED_TOOLS) helm kubectl kube-apiserver etcd docker-compose goreleaser syft jq shellcheck
	$(WITH_TOOLS) shellcheck deploy/install-tools.sh deploy/release/*.sh
	$(WITH_TOOLS) MEMORY_GRAPH_TEST_DEPLOY=1 $(GOTEST) ./jepsen/e2e/deployment $(ARGS)
	$(if $(ARGS),,$(MAKE) test-monitoring test-proxy)
