# Monitoring, nginx, the runbook and sizing, against server processes.
.PHONY: test-monitoring test-proxy test-busy-erasures bench-sizing

OPERATIONS     := ./jepsen/e2e/operations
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

NGINX_DIR := $(BIN)/nginx

# Unpacks nginx in the same way as Prometheus.
$(NGINX_DIR)/ready:
	mkdir -p $(NGINX_DIR)
	command -v nginx || \
		{ cd $(NGINX_DIR) && rm -f *.deb && apt-get download nginx && dpkg-deb -x nginx_*.deb . && rm *.deb && touch ready; } || \
		{ echo 'run apt-get update, or put nginx on PATH' >&2; exit 1; }

test-proxy: export PATH := $(NGINX_DIR)/usr/sbin:$(PATH)
test-proxy: build $(NGINX_DIR)/ready ## test deploy/nginx with a real nginx (a minute; installs nginx in bin)
	MEMORY_GRAPH_TEST_PROXY=1 $(GOTEST) -run Nginx $(OPERATIONS) $(ARGS)

test-busy-erasures: build ## erase three users with 5 MB of chat each on three nodes of 512 MiB, while calls arrive (a minute, on an idle machine)
	MEMORY_GRAPH_TEST_BUSY_ERASURES=1 $(GOTEST) -v -run BusyUsers $(OPERATIONS) $(ARGS)

CALLS := 50000
bench-sizing: build ## measure disk, memory and CPU per million recorded calls on three nodes (CALLS=50000)
	MEMORY_GRAPH_BINARY=$(BIN)/memory-graph $(GO) test -run '^$$' -bench Sizing -benchtime 1x -timeout 4h $(OPERATIONS) -calls $(CALLS)

.PHONY: bench-year
bench-year: build ## measure a call, each page of the console and the slowest reads at a million traced calls (about an hour, 10 GB; ARGS='--calls 100000' for fewer)
	python3 -B jepsen/e2e/operations/growth/year.py --binary $(BIN)/memory-graph --port 26000 --data "$(MEMORY_GRAPH_DATA)" \
		--dir $(BENCH_DIR)/year $(ARGS)

.PHONY: check-growth
check-python: check-growth
check-growth: $(SDK)/lint/installed
	$(SDK)/lint/bin/mypy --strict --cache-dir /dev/null $(OPERATIONS)/growth
