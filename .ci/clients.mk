# The short forms of test-langfuse, test-mcp and test-console, which CI runs. They take their versions from those suites,
# and share one installation in bin/clients because installing costs more than testing.
.PHONY: client-tools test-clients test-langfuse-short test-mcp-short test-console-short

CLIENTS        := $(BIN)/clients
CLIENTS_PYTHON := $(CLIENTS)/python/bin/python

client-tools: $(CLIENTS)/python/installed $(CLIENTS)/js/installed

$(CLIENTS)/python/installed: $(LANGFUSE_TESTS)/langfuse.mk jepsen/e2e/mcp/requirements.txt jepsen/e2e/console/requirements.txt | $(PIP)/installed
	$(call new_venv,$(@D)) $(LANGFUSE_py5) $$(grep -hv '^mypy=' $(filter %.txt,$^))
	touch $@

$(CLIENTS)/js/installed: $(LANGFUSE_TESTS)/langfuse.mk jepsen/e2e/mcp/mcp.mk
	$(NPM) install --ignore-scripts --prefix $(@D) $(LANGFUSE_js) $(MCP_REFERENCE)
	touch $@

test-clients: test-langfuse-short test-mcp-short test-console-short ## run short passes of Langfuse's SDKs, an MCP client and a browser (needs Python 3, npm, chromium and nginx)

test-langfuse-short: build client-tools ## run Langfuse's newest Python SDK and its JavaScript SDKs against a server
	python3 $(LANGFUSE_TESTS)/run.py $(BIN)/memory-graph $(CLIENTS) python js

test-mcp-short: build client-tools ## compare 100 calls of the official MCP client with the reference memory server, and find the sample's faults, on both transports
	$(CLIENTS_PYTHON) jepsen/e2e/mcp/check.py --binary $(BIN)/memory-graph --modules $(CLIENTS)/js/node_modules \
		--no-conformance --steps 100
	$(CLIENTS_PYTHON) -B jepsen/e2e/mcp/investigate.py --binary $(BIN)/memory-graph

test-console-short: build client-tools ## sign in to the console in a browser, visit its pages, and use its forms and live updates
	$(CLIENTS_PYTHON) -B jepsen/e2e/console/check.py --binary $(BIN)/memory-graph --short
