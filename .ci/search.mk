# Search against server processes.
.PHONY: bench-search bench-recall bench-languages bench-profile bench-prompts

NODES := 1000000
# The directory chats/100K of a copy of github.com/mohammadtavakoli78/BEAM.
BEAM ?= $(MEMORY_GRAPH_BEAM)

EMBEDDING_VENV := $(BIN)/embedding-venv

$(EMBEDDING_VENV)/installed: jepsen/bench/search/testdata/embedding-requirements.txt
	python3 -m venv --clear $(EMBEDDING_VENV)
	$(EMBEDDING_VENV)/bin/pip install --quiet --disable-pip-version-check --no-compile -r $<
	touch $@

bench-search: build $(if $(VECTORS),$(EMBEDDING_VENV)/installed) ## measure search and usage: ranking on LoCoMo and BEAM and latency, compared with SQLite FTS5, and the cost of indexing (NODES=1000000; BEAM=DIR; needs python3; VECTORS=1 also downloads and runs all-MiniLM-L6-v2)
	MEMORY_GRAPH_BEAM=$(abspath $(BEAM)) MEMORY_GRAPH_BINARY=$(BIN)/memory-graph $(GO) test -timeout 2h -run '^$$' -bench . -benchtime 1x ./jepsen/bench/search -args -nodes $(NODES) \
		$(if $(VECTORS),-embedding-python $(EMBEDDING_VENV)/bin/python)
	$(GO) test -timeout 2h -run '^$$' -bench 'Usage|Calls' ./rpc/internal/feature/usage -args -nodes $(NODES) -calls $(NODES)

bench-recall: build $(if $(VECTORS),$(EMBEDDING_VENV)/installed) ## measure how many short facts and evidence turns Recall finds, and how much unrelated text it returns, with and without profile, cues and the local model, which it downloads (VECTORS=1; PERSISTBENCH=DIR; BEAM=DIR; ARGS='-embedding-url URL -embedding-model NAME')
	MEMORY_GRAPH_PERSISTBENCH=$(abspath $(PERSISTBENCH)) MEMORY_GRAPH_BEAM=$(abspath $(BEAM)) MEMORY_GRAPH_BINARY=$(BIN)/memory-graph \
		$(GO) test -timeout 1h -run '^$$' -bench Recall -benchtime 1x ./jepsen/bench/search \
		-args $(if $(VECTORS),-embedding-python $(EMBEDDING_VENV)/bin/python) $(ARGS)

bench-languages: build ## measure how many facts and turns are found in one language and across two, by words, with each local model, which it downloads, and by SQLite FTS5 (XCOPA=DIR XQUAD=DIR; TREEBANKS=DIR also measures word forms)
	$(if $(TREEBANKS),$(GO) test -run '^$$' -bench WordForms -benchtime 1x ./rpc/internal/feature/search -args -treebanks $(abspath $(TREEBANKS)))
	MEMORY_GRAPH_BINARY=$(BIN)/memory-graph $(GO) test -timeout 1h -run '^$$' -bench Languages -benchtime 1x ./jepsen/bench/search \
		-args -xcopa=$(abspath $(XCOPA)) -xquad=$(abspath $(XQUAD)) $(ARGS)

bench-profile: build $(RELEASE_BIN) ## measure the CPU of a profile among 240,000 calls against the last release (ARGS='-profile-calls 40000')
	MEMORY_GRAPH_BINARY=$(BIN)/memory-graph MEMORY_GRAPH_RELEASED=$(RELEASE_BIN) $(GO) test -v -timeout 1h -run '^$$' -bench ProfileCost -benchtime 1x ./jepsen/bench/search -args $(ARGS)

bench-prompts: build ## measure the vectors of prompts with the local model, which it downloads: ranking on LoCoMo and BEAM, latency beside a backlog, and a search of 250,000 (BEAM=DIR)
	MEMORY_GRAPH_BEAM=$(abspath $(BEAM)) MEMORY_GRAPH_BINARY=$(BIN)/memory-graph \
		$(GO) test -timeout 1h -run '^$$' -bench 'LocalModel|PromptBacklog' -benchtime 1x ./jepsen/bench/search -args $(ARGS)
	$(GO) test -run '^$$' -bench WholeTenant ./rpc/internal/feature/embedding
