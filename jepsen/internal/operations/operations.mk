# Monitoring, the runbook and sizing, against server processes.
.PHONY: test-monitoring bench-sizing

OPERATIONS     := ./jepsen/internal/operations
PROMETHEUS_DIR := $(BIN)/prometheus

# Unpacks Debian's package, which needs no root and starts no service. A Prometheus on PATH is used if there is one.
$(PROMETHEUS_DIR)/ready:
	mkdir -p $(PROMETHEUS_DIR)
	{ command -v prometheus && command -v promtool; } || \
		{ cd $(PROMETHEUS_DIR) && rm -f *.deb && apt-get download prometheus && dpkg-deb -x prometheus_*.deb . && rm *.deb && touch ready; } || \
		{ echo 'run apt-get update, or put prometheus and promtool on PATH' >&2; exit 1; }

test-monitoring: export PATH := $(PROMETHEUS_DIR)/usr/bin:$(PATH)
test-monitoring: build $(PROMETHEUS_DIR)/ready ## test dashboards and alerts with a real Prometheus, and run the runbook (a few minutes; installs Prometheus in bin)
	promtool --version
	$(GOTEST) -run Alerts ./deploy
	MEMORY_GRAPH_TEST_MONITORING=1 $(GOTEST) $(OPERATIONS) $(ARGS)

CALLS := 50000
bench-sizing: build ## measure disk, memory and CPU per million recorded calls on three nodes (CALLS=50000)
	MEMORY_GRAPH_BINARY=$(BIN)/memory-graph $(GO) test -run '^$$' -bench Sizing -benchtime 1x -timeout 4h $(OPERATIONS) -calls $(CALLS)
