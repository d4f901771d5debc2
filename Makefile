# Every task of this repository, for people and for CI. `make` lists the main targets, and `make help-all` all.

GO      ?= go
MODULE  := github.com/globalbusinessadvisors/llm-memory-graph
VERSION ?= $(shell cat cmd/memory-graph/VERSION)
COMMIT  ?= $(shell git rev-parse HEAD 2>/dev/null)

# The binary, the tests and the linters use the same flags, so each package is compiled once. The linker stamps the
# version, so a build does not need git. It drops DWARF, so the compiler need not write it.
OWN_GOFLAGS        := -buildvcs=false -trimpath -gcflags=all=-dwarf=false
export GOFLAGS     := $(strip $(filter-out $(OWN_GOFLAGS),$(GOFLAGS)) $(OWN_GOFLAGS))
export CGO_ENABLED=0

BIN      := $(CURDIR)/bin
COVER    := $(BIN)/cover
TOOLS    := .ci/tools
LDFLAGS  := -X main.version=$(VERSION) -X $(MODULE)/cmd/program.commit=$(COMMIT)
CONTRACT := proto/testdata/contract.proto
# The compiler spends much of its time collecting garbage.
COMPILE_GC := GOGC=400
# So do the linker, the tests and the commands that they start. This is the value that a server sets for itself.
TEST_GC := GOGC=300

# The minimum percentage of statements, excluding generated code, that the tests and the servers they start must run.
COVER_MIN := 90
# The packages whose tests make cover runs.
COVER_PACKAGES := ./...
# The packages that must build for wasip1, so that a simulation can be replayed.
WASM_PACKAGES := ./graph/... ./fsm ./cluster
# The packages whose tests start no server process.
UNIT_PACKAGES = $$($(GO) list ./... | grep -vE '^$(MODULE)/(cmd|jepsen)(/|$$)')

# Tests take the server that they start from MEMORY_GRAPH_BINARY. Most of their time is waiting, so more packages run at
# once than a small machine has cores. `make lint` runs vet.
TEST_TIMEOUT  := 30m
TEST_PACKAGES := 3
TEST_FLAGS     = -vet=off -p $(TEST_PACKAGES) -timeout $(TEST_TIMEOUT)
WITH_SERVER    = $(TEST_GC) MEMORY_GRAPH_BINARY=$(BIN)/memory-graph
GOTEST         = $(WITH_SERVER) $(GO) test -count=1 $(TEST_FLAGS)

# Tests that lack the published data sets add a line to this file (graph/samples). The prefix prints it
# when the command ends, whether it passes or fails.
SKIPPED    = $(BIN)/$@.skipped
WITH_SKIPS = export MEMORY_GRAPH_SKIPPED=$(SKIPPED); : >$(SKIPPED); trap 'sort $(SKIPPED)' EXIT;

# How long each fuzz target runs, which targets run, and further arguments for go test.
FUZZTIME := 30s
FUZZ     :=
FUZZARGS :=

.DEFAULT_GOAL := help
.NOTPARALLEL:
.PHONY: help help-all build install run tutorial cluster test-long test-unit test-integration test-npm test-s3 test-tools cover fuzz gen clean \
	check check-long lint check-python check-gen check-modules check-wasm check-tools check-install \
	crash crash-archives conformance faults metamorphic sim sim-replay story story-short privacy datasets test-hostile test-seeded \
	jepsen jepsen-short jepsen-server jepsen-long jepsen-soak jepsen-noise jepsen-seeded \
	bench bench-node bench-targets bench-postgres bench-cluster bench-plugins bench-archives bench-security bench-onsets bench-check bench-go

MAIN_TARGETS := run tutorial build install test test-one test-e2e lint check bench gen cluster clean
# Prints the description of each target whose name matches a pattern. The sed of older macOS does not know \t.
describe = sed -n "s/^\($(1)\):[^\#]*\#\# /  make \1$$(printf '\t')/p" $(MAKEFILE_LIST)

help:
	@for target in $(MAIN_TARGETS); do $(call describe,$$target); done | expand -t 17
	@printf '\n`make help-all` also lists the test suites and fault runs.\n'

help-all:
	@$(call describe,[a-z][a-z0-9-]*) | grep -v '^  make bench-' | LC_ALL=C sort | expand -t 29

build: ## build bin/memory-graph
	@echo 'Compiling bin/memory-graph. The first build takes 3 to 6 minutes on two cores; later builds take seconds.'
	$(COMPILE_GC) $(GO) build -ldflags '-s -w $(LDFLAGS)' -o bin/memory-graph ./cmd/memory-graph

# The flags are those of build, so the two share their compiled packages.
install: ## install memory-graph in GOBIN (by default ~/go/bin)
	$(COMPILE_GC) $(GO) install -ldflags '-s -w $(LDFLAGS)' ./cmd/memory-graph

# ARGS are flags of `memory-graph dev`, such as --in-memory. The server itself reads any value of LOCAL_EMBEDDINGS but true.
run: build ## start a dev server with sample data and the local embedding model (LOCAL_EMBEDDINGS=false downloads none; LOCAL_EMBEDDINGS_MODEL=multilingual)
	exec bin/memory-graph dev --sample $(if $(filter-out true,$(LOCAL_EMBEDDINGS)),,--local-embeddings) $(ARGS)

# The data stays in memory, so that the stand-in never scores the traces of `make run`.
STAND_IN_PORT := 50080
tutorial: build ## start the sample in memory, with a stand-in for a model (needs Python 3.14)
	exec python3 docs/start/stand_in.py $(STAND_IN_PORT) bin/memory-graph dev --sample --in-memory $(ARGS)

# ARGS are flags of `memory-graph cluster local`, such as --nodes 5 or --any-port.
cluster: build ## start three local nodes
	exec bin/memory-graph cluster local --dir bin/cluster $(ARGS)

test-long: TEST_PACKAGES := 2
test-long: build ## run all tests, the slow ones included
	$(WITH_SKIPS) $(GOTEST) ./...

test-unit: build ## run all tests that start no server process
	$(WITH_SKIPS) $(GOTEST) $(UNIT_PACKAGES)

test-integration: build ## run all tests of the program and its commands
	$(WITH_SKIPS) $(GOTEST) ./cmd/...

test-npm: build ## test the published npm client (needs Node.js and npm)
	$(GOTEST) ./jepsen/e2e/npm

test-s3: ## test vaults against a real S3 server, which it builds
	GOBIN=$(BIN) $(GO) install github.com/versity/versitygw/cmd/versitygw@v1.12.0
	MEMORY_GRAPH_VERSITYGW=$(BIN)/versitygw $(GO) test -count=1 -v -run '^TestAVaultInARealBucket$$' ./rpc/integration/vault

# BUDGET=10m limits test-hostile, faults, crash, conformance or metamorphic. Each then names what it skipped.
export MEMORY_GRAPH_BUDGET = $(BUDGET)

MESSAGES := 20000
test-hostile: build ## send malformed requests to a server, and wait for it to drop dead connections (MESSAGES=20000, BUDGET=10m)
	MEMORY_GRAPH_HOSTILE_MESSAGES=$(MESSAGES) $(GOTEST) -timeout 2h -v ./jepsen/hostile

BUGS := all
test-seeded: ## check that an ordinary test fails for each seeded bug (BUGS=S17,S19)
	MEMORY_GRAPH_SEEDED=$(BUGS) $(GO) test -count=1 -timeout 4h -v ./jepsen/internal/seeded

# go test discards the counters of other binaries, so the servers write theirs to a directory of their own.
# A failed test fails the target, but only after the figure is printed.
cover: TEST_TIMEOUT := 2h
cover: ## run all tests and measure coverage, servers included; writes cover.out
	rm -rf $(COVER) $(FAILED)
	mkdir -p $(COVER)/servers
	$(GO) build -cover -coverpkg=./... -ldflags '$(LDFLAGS)' -o $(COVER)/memory-graph ./cmd/memory-graph
	$(WITH_SKIPS) MEMORY_GRAPH_BINARY=$(COVER)/memory-graph \
		$(GO) test -count=1 -timeout $(TEST_TIMEOUT) -exec 'env GOCOVERDIR=$(COVER)/servers' -coverpkg=./... -coverprofile=$(COVER)/tests.out \
		$(COVER_PACKAGES) $(NOTE_FAILURE)
	$(GO) tool covdata textfmt -i $(COVER)/servers -o $(COVER)/servers.out
	$(GO) -C $(TOOLS) run ./coverage -min $(COVER_MIN) -module $(MODULE) -out $(CURDIR)/cover.out $(COVER)/tests.out $(COVER)/servers.out
	@$(REPORT_FAILURE)

lint: check-modules check-gen check-go check-workflows check-python check-sdk check-api check-tools ## run the linters (needs Python and Node.js)

check: ## run everything that CI runs
	$(MAKE) lint
	$(MAKE) test RACE=1
	$(MAKE) test-e2e RACE=1
	$(MAKE) test-model
	$(MAKE) test-sdk
	$(MAKE) jepsen-short
	$(MAKE) story-short
	$(MAKE) test-clients
	@echo 'make check: passed'

# jepsen/rules/ci_test.go keeps this list complete. cover runs all Go tests, the slow ones included.
LONG_SUITES := check check-security check-wasm check-install test-tools cover race upgrade-test \
	test-langfuse test-mcp test-console test-sso test-otlp test-openapi test-s3 test-deploy test-hostile test-seeded \
	test-multilingual test-providers test-senders test-busy-erasures story privacy conformance metamorphic crash crash-archives faults jepsen jepsen-noise sim-replay fuzz

check-long: ## run every suite, continuing after a failure: several hours, as root
	status=0; $(MAKE) --keep-going $(LONG_SUITES) || status=$$?; $(MAKE) jepsen-seeded ARGS='-bugs S9' && exit $$status
	@echo 'make check-long: passed'

check-modules:
	$(GO) mod tidy -diff
	$(GO) -C $(TOOLS) mod tidy -diff

# Generates into a copy without generated code, so that a file whose source was deleted is detected too.
check-gen:
	rm -rf $(BIN)/.gen
	mkdir -p $(BIN)/.gen
	cp -R proto $(BIN)/.gen/proto
	find $(BIN)/.gen -name '*.pb.go' -delete -o -name '*.binpb' -delete -o -name openapi.json -delete
	$(GO) -C $(TOOLS) run ./protogen -root $(BIN)/.gen/proto -descriptor $(BIN)/.gen/$(CONTRACT)
	git diff --no-index --exit-code proto $(BIN)/.gen/proto
	for file in $$(cd $(BIN)/.gen && find . -path ./proto -prune -o -type f -print); do \
		git diff --no-index --exit-code $$file $(BIN)/.gen/$$file || exit 1; \
	done
	rm -rf $(BIN)/.gen

# The Python in jepsen is test code. make test-openapi, which installs their imports, also type-checks its scripts.
RUFF := $(BIN)/ruff/bin/ruff
check-python: $(RUFF)
	$(RUFF) check --no-cache --select E,F,W,I,B,UP --target-version py314 --line-length 120 docs jepsen cmd/internal/clitest/testdata rpc/internal/feature/usage
	$(RUFF) format --no-cache --check --line-length 120 jepsen/e2e/openapi jepsen/e2e/console jepsen/e2e/otlp/testdata

# One pip fills the environments that CI uses, so that they need none of their own.
PIP_VERSION := 26.3.1
PIP         := $(BIN)/pip-$(PIP_VERSION)
# Creates an environment in the given directory. The packages to install follow the call.
new_venv = python3 -m venv --clear --without-pip $(1) && \
	$(PIP)/bin/pip --python $(1) install --quiet --disable-pip-version-check --no-compile

$(PIP)/installed:
	python3 -m venv --clear $(@D)
	$(@D)/bin/pip install --quiet --disable-pip-version-check pip==$(PIP_VERSION)
	touch $@

$(RUFF): | $(PIP)/installed
	$(call new_venv,$(BIN)/ruff) ruff==0.17.9

check-wasm:
	GOOS=wasip1 GOARCH=wasm $(GO) build $(WASM_PACKAGES)

# Installs the checked-out commit as a user would, with none of this file's flags; git serves the module from this clone.
# The installed binary must know its commit and have every released command, flag and metric.
INSTALLED := $(BIN)/installed
check-install:
	env -u GOFLAGS -u CGO_ENABLED GOBIN=$(INSTALLED) GOPRIVATE=$(MODULE) GIT_CONFIG_COUNT=1 \
		GIT_CONFIG_KEY_0=url.file://$(CURDIR).insteadOf GIT_CONFIG_VALUE_0=https://$(MODULE) \
		$(GO) install $(MODULE)/cmd/memory-graph@$(COMMIT)
	$(INSTALLED)/memory-graph version | grep "$$(echo $(COMMIT) | cut -c1-12)"
	MEMORY_GRAPH_BINARY=$(INSTALLED)/memory-graph $(GO) test -count=1 $(COMPAT)

check-tools:
	$(GO) -C $(TOOLS) test -count=1 -timeout 1h ./apidiff ./testreport

test-tools: ## run the tests of all development tools in .ci/tools
	$(GO) -C $(TOOLS) test -count=1 ./...

fuzz: ## run each fuzz target, and save failing inputs in its package's testdata/fuzz (FUZZTIME=30s; FUZZ=Filters selects targets)
	@$(GO) -C $(TOOLS) run ./fuzz -root $(CURDIR) -go $(GO) -time $(FUZZTIME) -match '$(FUZZ)' -- $(FUZZARGS)

# A benchmark is a target bench-NAME with a description. Only the command line selects one, because WSL exports NAME.
BENCH_NAME      = $(if $(findstring command line,$(origin NAME)),$(strip $(NAME)))
LIST_BENCHMARKS = $(call describe,bench-[a-z0-9-]*) | sed 's/make bench-//' | LC_ALL=C sort
BENCHMARKS      = $(strip $(shell $(LIST_BENCHMARKS) | cut -f1))

bench: ## list the benchmarks, or run one (NAME=calls)
ifeq ($(BENCH_NAME),)
	@printf 'Run a benchmark on an idle machine, for example with `make bench NAME=calls`:\n\n'
	@$(LIST_BENCHMARKS) | expand -t 13
else
	$(if $(filter-out $(BENCHMARKS),$(BENCH_NAME)),$(error unknown benchmark "$(BENCH_NAME)"; NAME must be one of: $(BENCHMARKS)))
	@$(MAKE) --no-print-directory $(addprefix bench-,$(BENCH_NAME))
endif

# The data directory of the benchmarks. It must be on the disk to measure, and accessible to PostgreSQL's user.
BENCH_DIR := $(BIN)/bench
FIGURES    = mkdir -p $(BENCH_DIR) && $(GO) -C $(TOOLS) build -o $(BIN)/pgbench ./pgbench && $(GO) -C $(TOOLS) run ./figures \
	-binary $(BIN)/memory-graph -pgbench $(BIN)/pgbench -root $(CURDIR) -data-dir $(BENCH_DIR)

bench-node: build ## measure one node, also against PostgreSQL (about 6 minutes; ARGS='-row GetNode' selects rows)
	$(FIGURES) $(ARGS)

# The row of recalls also measures the last release.
bench-targets: build ## measure the latency, throughput and memory of the design targets (about 35 minutes; ARGS='-row burst' selects rows)
	@$(MAKE) --no-print-directory $(RELEASE_BIN)
	export MEMORY_GRAPH_BINARY=$(BIN)/memory-graph TMPDIR=$(BENCH_DIR); $(FIGURES) -only targets -released $(RELEASE_BIN) -duration 5s $(ARGS)

bench-postgres: build ## run only the comparison with PostgreSQL
	$(FIGURES) -only postgres $(ARGS)

# The etcd module has replace directives, which rule out `go install`.
ETCD_VERSION := v3.7.4
ETCD         := $(BIN)/etcd-$(ETCD_VERSION)/etcd
$(ETCD):
	mkdir -p $(@D)
	echo 'module etcd' >$(@D)/go.mod
	$(GO) -C $(@D) get go.etcd.io/etcd/server/v3@$(ETCD_VERSION)
	$(GO) -C $(@D) build -o $@ go.etcd.io/etcd/server/v3

bench-cluster: build $(ETCD) ## measure three nodes, also against etcd, which it builds (about 15 minutes; ARGS='-row etcd' selects rows)
	$(FIGURES) -only cluster -etcd $(ETCD) $(ARGS)

bench-plugins: build ## measure the time and memory overhead of plugins (about 2 minutes)
	$(FIGURES) -only plugins $(ARGS)

SESSIONS    := 1000000
ARCHIVE_FOR := 0
BACKUP      := no
bench-archives: build ## measure archival of many sessions, then a 1 GB session; an interrupted run continues (SESSIONS=1000000, ARCHIVE_FOR=2h pauses after that time, BACKUP=yes adds a backup and a restore, ARGS='-skip Large')
	mkdir -p $(BENCH_DIR)
	TMPDIR=$(BENCH_DIR) MEMORY_GRAPH_SESSIONS=$(SESSIONS) MEMORY_GRAPH_ARCHIVE_FOR=$(ARCHIVE_FOR) MEMORY_GRAPH_SESSION_MB=1000 \
		MEMORY_GRAPH_KEPT_DIR=$(BENCH_DIR) MEMORY_GRAPH_BACKUP=$(BACKUP) \
		$(GOTEST) -timeout 0 -v -run '^(TestManySessions|TestALargeSession)$$' $(ARGS) ./jepsen/e2e/workflow

bench-security: build ## compare AddPrompt throughput with and without TLS, keys and encryption at rest (about 2 minutes)
	MEMORY_GRAPH_BINARY=$(BIN)/memory-graph $(GO) test -run '^$$' -bench SecurityOverhead -benchtime 6x ./cmd/internal/clitest

bench-onsets: SEEDS := 100
bench-onsets: ## simulate hourly checks for onsets: the delays of their starts and ends, and false alarms (about half an hour; SEEDS=100, FIRST_SEED=1000)
	$(GO) test -timeout 2h -v -run HourlyChecks ./rpc/internal/feature/usage/changes -args -onset-seeds $(SEEDS) -first-onset-seed $(or $(FIRST_SEED),1000)

bench-check: build ## measure the CPU and the memory of one check for changes and onsets (CALLS=250000)
	MEMORY_GRAPH_BINARY=$(BIN)/memory-graph $(GO) test -timeout 0 -run '^$$' -bench Check -benchtime 3x ./jepsen/bench/search -args -calls $(or $(CALLS),250000)

bench-go: ## run the Go benchmarks, briefly
	$(GO) test -run '^$$' -bench . -benchtime 200ms -benchmem $(UNIT_PACKAGES)

datasets: ## import the published data sets (MEMORY_GRAPH_DATA), and compare the counts with those in their READMEs
	@mkdir -p $(BIN)
	@: >$(BIN)/datasets.txt
	@$(WITH_SKIPS) $(GO) test -count=1 -run '^TestDataSets$$' ./rpc/importer -table $(BIN)/datasets.txt >$(BIN)/datasets.log || { cat $(BIN)/datasets.log; exit 1; }
	@cat $(BIN)/datasets.txt

# A run writes one row per fault to this file, and keeps the artefacts of a failed run beside it.
FAULTS_TABLE := $(BIN)/faults/table.md
faults: ## inject every fault into three-node clusters under load: about half an hour, as root (ARGS='-run Kill', MEMORY_GRAPH_FAULTS_ROUNDS=50, BUDGET=10m)
	@mkdir -p $(dir $(FAULTS_TABLE))
	@printf '| fault | rounds | write outage: p50 | p99 | writes | reads | events | calls retried | slowest call |\n|---|---|---|---|---|---|---|---|---|\n' >$(FAULTS_TABLE)
	@MEMORY_GRAPH_FAULTS=long MEMORY_GRAPH_FAULTS_TABLE=$(FAULTS_TABLE) MEMORY_GRAPH_ARTEFACTS=$(BIN)/faults \
		$(GO) test -count=1 -timeout 4h -v $(ARGS) ./jepsen/faults >$(BIN)/faults/log || { tail -n 200 $(BIN)/faults/log; exit 1; }
	@cat $(FAULTS_TABLE)
	@sed -n 's/.*budget: //p' $(BIN)/faults/log

# A cell is one run of the workloads under one fault. A failed cell leaves its directory in bin/jepsen.
JEPSEN = $(GO) run ./jepsen/cmd/jepsen
CELLS  = -binary $(BIN)/jepsen-server -dir $(BIN)/jepsen
# The same sources give the same binary at any commit, so that the results of separate runs can be added up.
jepsen-server:
	$(GO) build -ldflags '-s -w -X main.version=jepsen' -o $(BIN)/jepsen-server ./cmd/memory-graph

jepsen: jepsen-server ## inject faults into clusters and check the clients' histories, with TLS, keys and encryption on: the main faults, about 18 minutes on two cores, as root (ARGS='-faults N3,all-killed')
	$(JEPSEN) matrix $(CELLS) $(SHARED) -secure $(ARGS)
# A cell mostly waits, so several share the machine, with a longer pause between calls.
SHARED = -together 3 -pace 15ms

jepsen-short: build ## check the clients' histories while a leader is killed or isolated, without TLS: about two minutes
	$(JEPSEN) matrix -binary $(BIN)/memory-graph -dir $(BIN)/jepsen $(SHARED) -faults leader-killed,leader-isolated $(ARGS)

PASSES := 3
jepsen-long: jepsen-server ## check the clients' histories under every fault, and update jepsen/RESULTS.md: about 100 minutes per pass; resumes an interrupted run (PASSES=3, ARGS='-for 2h')
	$(JEPSEN) matrix $(CELLS) -faults none,all,swarm -seeds $(PASSES) -missing $(SHARED) -ledger jepsen/results $(ARGS)

jepsen-noise: ## inject faults into clusters whose servers pause at random statements, about five minutes, as root (ARGS='-faults all -seeds 3 -for 3h')
	$(JEPSEN) matrix -noise -dir $(BIN)/jepsen -faults leader-paused,leader-isolated,leader-killed,leader-transferred $(SHARED) $(ARGS)

jepsen-seeded: ## build each seeded bug into the server and run until a checker finds it: up to an hour, as root (ARGS='-bugs S1,S9 -ledger jepsen/results')
	$(JEPSEN) seeded -dir $(BIN)/jepsen $(ARGS)

# Each fault outlasts an election, so that the time under a fault measures availability.
SOAK := 45m
jepsen-soak: jepsen-server ## run one cluster under random faults without restarts, checking for leaks and availability; updates jepsen/RESULTS.md (SOAK=45m is the minimum duration)
	$(JEPSEN) soak $(CELLS) -for $(SOAK) -pace 50ms -hold 10s -every 25s -ledger jepsen/results $(ARGS)

# `make test-e2e` leaves the stories out, because it passes -short.
story: SEEDS := 0
story: build ## send generated traffic through every ingestion path and lifecycle event, and compare all answers with a model: several minutes (SEEDS=20 for more, ARGS='-seed 7' for one)
	$(GOTEST) -timeout $$((20 + 5 * $(SEEDS)))m ./jepsen/e2e/story -seeds $(SEEDS) $(ARGS)

story-short: build ## run one story, and compare the pinned graphs
	$(GOTEST) ./jepsen/e2e/story -seed 2

privacy: SEEDS := 50
privacy: FIRST_SEED := 1
privacy: build ## play seeded applications, and check forgetting, erasure and export after each step: about 3 CPU seconds a seed (SEEDS=300, FIRST_SEED=1000, ARGS=-survey lists every kind of violation)
	$(WITH_TMPFS) $(GOTEST) -v -timeout $$((10 + $(SEEDS) / 5))m ./jepsen/e2e/privacy -seeds $(SEEDS) -first-seed $(FIRST_SEED) $(ARGS)

SEEDS        := 1000
SIM_DURATION := 3m
SIM_FIRST    :=
SIM_FOR      := 1h
sim: jepsen-server ## run simulated clusters in virtual time under seeded faults, recorded in jepsen/RESULTS.md: an hour (SIM_FOR=2h, SEEDS=1000, SIM_DURATION=3m, SIM_FIRST=1000 to repeat earlier seeds)
	@MEMORY_GRAPH_SIM_SEEDS=$(SEEDS) MEMORY_GRAPH_SIM_FIRST=$(SIM_FIRST) MEMORY_GRAPH_SIM_DURATION=$(SIM_DURATION) MEMORY_GRAPH_SIM_FOR=$(SIM_FOR) \
		MEMORY_GRAPH_SIM_LEDGER=$(CURDIR)/jepsen/results MEMORY_GRAPH_SIM_PROGRAM=$(BIN)/jepsen-server \
		$(GO) test -count=1 -timeout 24h -run '^TestManySeeds$$' -v ./jepsen/sim >$(BIN)/sim.log || { tail -n 200 $(BIN)/sim.log; exit 1; }
	@sed -n '/^| | |/,$$p' $(BIN)/sim.log

sim-replay: ## replay a simulated cluster bit for bit on wazero (a minute or two; MEMORY_GRAPH_SIM_SEED=1018 MEMORY_GRAPH_SIM_DURATION=3m for another)
	MEMORY_GRAPH_SIM_REPLAY=1 $(GO) test -count=1 -timeout 4h -v ./jepsen/sim/replay

CRASH_ROUNDS := 100
crash: ## repeatedly kill -9 a server during imports and single writes: about 45 minutes (CRASH_ROUNDS=100, MEMORY_GRAPH_CRASH_SEED, BUDGET=10m)
	MEMORY_GRAPH_CRASH_ROUNDS=$(CRASH_ROUNDS) $(GO) test -count=1 -timeout 4h -v -run '^(TestCrash|TestKilledImports)$$' ./jepsen/crash

crash-archives: build ## kill the leader 200 times while sessions are archived, restored and erased (about 3 minutes)
	MEMORY_GRAPH_BINARY=$(BIN)/memory-graph MEMORY_GRAPH_FAULTS=long $(GO) test -count=1 -timeout 4h -v -run '^TestLeadersDie' ./jepsen/e2e/workflow

conformance: build ## run the whole conformance suite against three nodes, each case in isolation: about an hour (BUDGET=10m)
	MEMORY_GRAPH_BINARY=$(BIN)/memory-graph MEMORY_GRAPH_FAULTS=long $(GO) test -count=1 -timeout 2h -v -run '^TestAClusterConforms$$' ./jepsen

CHECKS := 10000
LISTS  := 200
metamorphic: ## compare the state machine with a model and across batch sizes, stores and restarts, and compare cluster topologies with one node (CHECKS=10000, LISTS=200, BUDGET=10m)
	$(GO) test -count=1 -timeout 4h -v -run '^(TestMachineAgreesWithTheModel|TestEveryWayEndsAlike)$$' ./fsm -rapid.checks=$(CHECKS)
	MEMORY_GRAPH_SIM_LISTS=$(LISTS) $(GO) test -count=1 -timeout 4h -v -run '^TestEveryShapeAnswersAlike$$' ./jepsen/sim

gen: ## regenerate code and the references of commands and settings, after changing a .proto file or a command
	find proto -name '*.pb.go' -delete
	$(GO) -C $(TOOLS) run ./protogen -root ../../proto -descriptor ../../$(CONTRACT)
	$(GO) test -vet=off -run '^Test(Command|Settings)Reference$$' ./cmd/internal/clitest -update

clean: ## remove build output and installed tools
	rm -rf $(BIN) cover.out cover.html

include .ci/lint.mk
include .ci/test.mk
include .ci/race.mk
include .ci/compat.mk
include .ci/security.mk
include .ci/otlp.mk
include .ci/search.mk
include .ci/llama.mk
include .ci/sdk.mk
include jepsen/e2e/mcp/mcp.mk
include jepsen/e2e/langfuse/langfuse.mk
include jepsen/e2e/senders/senders.mk
include jepsen/e2e/openapi/openapi.mk
include jepsen/e2e/console/console.mk
include .ci/clients.mk
include jepsen/e2e/operations/operations.mk
include jepsen/e2e/operations/soak/soak.mk
include deploy/deploy.mk
