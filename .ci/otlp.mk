# OTLP ingestion against server processes.
.PHONY: test-otlp bench-otlp

OTLP_VENV := $(BIN)/otlp-venv

$(OTLP_VENV)/installed: jepsen/internal/otlp/testdata/requirements.txt
	python3 -m venv --clear $(OTLP_VENV)
	$(OTLP_VENV)/bin/pip install --quiet --disable-pip-version-check --no-compile -r $<
	touch $@

test-otlp: build $(OTLP_VENV)/installed ## fill a server from an instrumented Python program, and kill leaders during ingestion (installs Python packages in bin)
	MEMORY_GRAPH_OTLP_PYTHON=$(OTLP_VENV)/bin/python $(GOTEST) ./jepsen/internal/otlp

bench-otlp: build ## measure how many spans one node ingests per second (needs the captures, see docs/OTLP.md)
	MEMORY_GRAPH_BINARY=$(BIN)/memory-graph $(GO) test -run '^$$' -bench Ingest -benchtime 40x ./jepsen/internal/otlp
