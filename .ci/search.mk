# Search against server processes.
.PHONY: bench-search

NODES := 1000000

bench-search: build ## measure search and usage: ranking on LoCoMo, latency against SQLite FTS5, and the cost of indexing (NODES=1000000; needs python3)
	MEMORY_GRAPH_BINARY=$(BIN)/memory-graph $(GO) test -timeout 2h -run '^$$' -bench . -benchtime 1x ./jepsen/internal/search -args -nodes $(NODES)
	$(GO) test -timeout 2h -run '^$$' -bench Usage ./rpc/internal/usage -args -nodes $(NODES)
