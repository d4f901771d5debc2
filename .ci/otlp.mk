# OTLP ingestion against server processes.
.PHONY: test-otlp bench-otlp bench-calls bench-overload

OTLP_VENV    := $(BIN)/otlp-venv
PHOENIX_VENV := $(BIN)/phoenix-venv

$(OTLP_VENV)/installed: jepsen/e2e/otlp/testdata/requirements.txt
$(PHOENIX_VENV)/installed: jepsen/e2e/otlp/testdata/phoenix-requirements.txt
$(OTLP_VENV)/installed $(PHOENIX_VENV)/installed:
	python3 -m venv --clear $(@D)
	$(@D)/bin/pip install --quiet --disable-pip-version-check --no-compile -r $<
	touch $@

test-otlp: build $(OTLP_VENV)/installed ## fill a server from an instrumented Python program, and kill leaders during ingestion (installs Python packages in bin)
	MEMORY_GRAPH_OTLP_PYTHON=$(OTLP_VENV)/bin/python $(GOTEST) ./jepsen/e2e/otlp

# PROFILES=DIR writes CPU profiles of the server into DIR. ROWS selects benchmarks, such as ReplayCalls/tau-bench/http.
INGEST_BENCH = MEMORY_GRAPH_BINARY=$(BIN)/memory-graph MEMORY_GRAPH_RELEASED=$(RELEASE_BIN) MEMORY_GRAPH_PROFILES=$(abspath $(PROFILES)) \
	$(GO) test -run '^$$' -timeout 1h -benchtime 1x

bench-otlp: build $(RELEASE_BIN) $(if $(PHOENIX),$(PHOENIX_VENV)/installed) ## measure OTLP ingestion of real conversations against the last release: CPU, allocations and spans per second (PHOENIX=1 adds Arize Phoenix)
	MEMORY_GRAPH_PHOENIX_PYTHON=$(if $(PHOENIX),$(PHOENIX_VENV)/bin/python) $(INGEST_BENCH) -bench '$(or $(ROWS),ReplayOTLP|Ingest)' ./jepsen/e2e/otlp

bench-calls: build $(RELEASE_BIN) ## measure RecordCall and AddPrompt on real conversations against the last release: CPU and allocations per call
	$(INGEST_BENCH) -bench '$(or $(ROWS),ReplayCalls|ReplayPrompts)' ./jepsen/e2e/otlp

bench-overload: build ## measure throughput, memory and the p99 of reads and small writes when idle, at capacity and at ten times that, also with senders that give up early: about three minutes (ARGS='-phase 1m')
	$(INGEST_BENCH) -bench Overload ./jepsen/e2e/otlp $(ARGS)
