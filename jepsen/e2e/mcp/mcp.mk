# MCP against other implementations. The tools are installed into bin/mcp.

MCP_TOOLS     := $(BIN)/mcp
MCP_REFERENCE := @modelcontextprotocol/server-memory@2026.8.31

.PHONY: test-mcp
test-mcp: build $(MCP_TOOLS)/installed ## run the MCP conformance suite, the official Python client, and a comparison with the reference memory server (needs Python 3 and npm; ARGS='--seed 2 --steps 5000')
	$(MCP_TOOLS)/bin/mypy --strict --cache-dir $(MCP_TOOLS)/mypy jepsen/e2e/mcp
	$(MCP_TOOLS)/bin/python jepsen/e2e/mcp/check.py --binary $(BIN)/memory-graph --modules $(MCP_TOOLS)/node_modules $(ARGS)
	$(MCP_TOOLS)/bin/python -B jepsen/e2e/mcp/investigate.py --binary $(BIN)/memory-graph

$(MCP_TOOLS)/installed: jepsen/e2e/mcp/requirements.txt jepsen/e2e/mcp/mcp.mk
	python3 -m venv $(MCP_TOOLS)
	$(MCP_TOOLS)/bin/pip install --quiet --disable-pip-version-check --no-compile -r $<
	npm install --silent --no-update-notifier --no-audit --no-fund --ignore-scripts --prefix $(MCP_TOOLS) \
		@modelcontextprotocol/conformance@0.1.16 $(MCP_REFERENCE)
	touch $@
