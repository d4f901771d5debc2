# OTLP ingestion against server processes.
.PHONY: test-otlp bench-otlp bench-calls

OTLP_VENV    := $(BIN)/otlp-venv
PHOENIX_VENV := $(BIN)/phoenix-venv

$(OTLP_VENV)/installed: jepsen/internal/otlp/testdata/requirements.txt
$(PHOENIX_VENV)/installed: jepsen/internal/otlp/testdata/phoenix-requirements.txt
$(OTLP_VENV)/installed $(PHOENIX_VENV)/installed:
	python3 -m venv --clear $(@D)
	$(@D)/bin/pip install --quiet --disable-pip-version-check --no-compile -r $<
	touch $@

test-otlp: build $(OTLP_VENV)/installed ## fill a server from an instrumented Python program, and kill leaders during ingestion (installs Python packages in bin)
	MEMORY_GRAPH_OTLP_PYTHON=$(OTLP_VENV)/bin/python $(GOTEST) ./jepsen/internal/otlp

# PROFILES=DIR writes CPU profiles of the server into DIR.
INGEST_BENCH = MEMORY_GRAPH_BINARY=$(BIN)/memory-graph MEMORY_GRAPH_PROFILES=$(abspath $(PROFILES)) $(GO) test -run '^$$' -timeout 1h
BATCHES       := 40
CONVERSATIONS := 2000

bench-otlp: build $(if $(PHOENIX),$(PHOENIX_VENV)/installed) ## measure how many spans one node ingests per second, without and with TLS, a key and encryption (BATCHES=40; PHOENIX=1 adds Arize Phoenix)
	MEMORY_GRAPH_PHOENIX_PYTHON=$(if $(PHOENIX),$(PHOENIX_VENV)/bin/python) $(INGEST_BENCH) -bench Ingest -benchtime $(BATCHES)x ./jepsen/internal/otlp

bench-calls: build ## measure RecordCall on one node with search, TLS, a key and encryption (CONVERSATIONS=2000, of ten calls each)
	$(INGEST_BENCH) -bench RecordCall -benchtime $(CONVERSATIONS)x ./jepsen/internal/otlp
