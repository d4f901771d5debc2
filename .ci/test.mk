# make test and make test-e2e, which together run each test once, except the slow ones. Included by the Makefile.

.PHONY: test test-one test-e2e test-model test-multilingual bench-model testreport

# CACHE=0 also runs the tests whose results go test has cached.
CACHE := 1
# RACE=1 runs the concurrent packages under the race detector (.ci/race.mk), and uses no cached result.
RACE :=

# The process suites, which make test-e2e runs.
E2E := cmd/program cmd/internal/clitest jepsen jepsen/(bench/.*|cluster|cmd/.*|crash|disk|e2e/.*|faults|hostile) \
	jepsen/internal/(budget|composite|faultfs|grpcurl|httpclient|malformed|oracle|overload|rawcall|receive|seeded|workload)
# The one test of those suites that make test runs instead: the API's contract on three server processes.
SMOKE_TEST := TestAClusterConforms
# The packages of make test that start a program whose inputs go test cannot see: the server, the compiler or git.
UNCACHED := rpc/plugin/(examples|module) rpc/internal/protocol/mcp rpc/internal/feature/search cmd/internal/server deploy

# Filters for a list of packages. The argument is a list of patterns.
only   = grep -xE $(foreach p,$(1),-e '$(MODULE)/$(p)')
except = $(call only,$(1)) -v
# go test starts packages in this order, so the slowest come first and do not end up running alone.
LIST_TEST = $(GO) list ./rpc/internal/apitest ./cluster ./fsm/store ./... | $(call except,$(E2E))
LIST_E2E  = $(GO) list ./cmd/internal/clitest ./jepsen ./jepsen/hostile ./... | $(call only,$(E2E))

DURATIONS = $(BIN)/$@.durations
SHORTTEST = $(WITH_TMPFS) $(WITH_SERVER) $(BIN)/testreport $(DURATIONS) $(GO) test -json -short $(TEST_FLAGS)
SLOWEST   = printf '\nThe 20 slowest tests:\n'; LC_ALL=C sort -rn $(DURATIONS) | sed -n '1,20s,$(MODULE),.,p'; echo

WITH_TMPFS = $(if $(TMPDIR),,$(shell sh .ci/large-tmpfs && echo TMPDIR=/dev/shm))

# A target runs go test several times. It continues after a failure, so that one run shows every failed test.
FAILED         = $(BIN)/$@.failed
NOTE_FAILURE   = || touch $(FAILED)
REPORT_FAILURE = if [ -e $(FAILED) ]; then echo 'make $@: FAILED; see above' >&2; exit 1; fi

testreport:
	@$(COMPILE_GC) $(GO) -C $(TOOLS) build -o $(BIN)/testreport ./testreport

test: build testreport ## run the tests, except the process suites and the slow ones (CACHE=0 uses no cached result)
	@rm -f $(DURATIONS) $(FAILED)
ifeq ($(RACE),1)
	@$(SHORTTEST) -count=1 $$($(LIST_TEST) | $(call except,$(CONCURRENT))) $(NOTE_FAILURE)
	@$(SHORTTEST) -count=1 -run $(NORACE_PATTERN) $$($(LIST_TEST) | $(call only,$(CONCURRENT)) | $(call only,$(NORACE_PACKAGES))) $(NOTE_FAILURE)
	@CGO_ENABLED=1 $(SHORTTEST) -count=1 $(RACE_FLAGS) -skip $(NORACE_PATTERN) $$($(LIST_TEST) | $(call only,$(CONCURRENT))) $(NOTE_FAILURE)
else ifeq ($(CACHE),0)
	@$(SHORTTEST) -count=1 $$($(LIST_TEST)) $(NOTE_FAILURE)
else
	@$(SHORTTEST) $$($(LIST_TEST) | $(call except,$(UNCACHED))) $(NOTE_FAILURE)
	@$(SHORTTEST) -count=1 $$($(LIST_TEST) | $(call only,$(UNCACHED))) $(NOTE_FAILURE)
endif
	@$(SHORTTEST) -count=1 -run '^$(SMOKE_TEST)$$' ./jepsen $(NOTE_FAILURE)
	@$(REPORT_FAILURE)
	@$(SLOWEST)
	@echo 'make test: passed. It left out:'
	@echo '  make test-e2e    the process suites of cmd/internal/clitest and jepsen, except one test on three nodes'
	@echo '  make test-model  the tests that download the local embedding model'
	@echo '  make test-long   the slow tests'
	@echo '  make check-long  the suites that need other programs'

# RUN is a regular expression, so neither make nor the shell may expand it. A test that it names runs even if it is slow.
unexport RUN
# FILES=erasure selects the tests of the package's files erasure*_test.go.
TESTS_OF_FILES = ^($(shell sed -nE 's/^func (Test\w+).*/\1/p' $(PKG)/$(FILES)*_test.go </dev/null | paste -sd '|'))$$
test-one: export TEST_PATTERN = $(if $(FILES),$(TESTS_OF_FILES),$(value RUN))
test-one: ## run one test, or without RUN a package's quick tests (PKG=./cluster RUN=TestName, or FILES=prefix; ARGS are flags of go test)
	$(if $(PKG),,$(error PKG must name a package, as in: make test-one PKG=./cluster RUN=TestName))
	@mkdir -p $(BIN) && rm -f $(FAILED)
	@if $(GO) list $(PKG) | $(call only,$(E2E) $(UNCACHED)) -q; then $(MAKE) --no-print-directory build; fi
	@{ $(WITH_TMPFS) $(GOTEST) $(PKG) $(if $(value RUN),-v,-short) -run "$$TEST_PATTERN" $(ARGS) $(NOTE_FAILURE); } | tee $(BIN)/$@.log
	@$(REPORT_FAILURE)
	@grep '^ok ' $(BIN)/$@.log | grep -qv 'no tests to run' || { printf 'make $@: no test in %s matches "%s"\n' '$(PKG)' "$$TEST_PATTERN" >&2; exit 1; }

test-e2e: build testreport ## run the process suites: the commands and black-box tests against real servers
	@rm -f $(DURATIONS) $(FAILED)
ifeq ($(RACE),1)
	@$(SHORTTEST) -count=1 -skip '^$(SMOKE_TEST)$$' $$($(LIST_E2E) | $(call except,$(CONCURRENT))) $(NOTE_FAILURE)
	@CGO_ENABLED=1 $(SHORTTEST) -count=1 $(RACE_FLAGS) $$($(LIST_E2E) | $(call only,$(CONCURRENT))) $(NOTE_FAILURE)
else
	@$(SHORTTEST) -count=1 -skip '^$(SMOKE_TEST)$$' $$($(LIST_E2E)) $(NOTE_FAILURE)
endif
	@$(REPORT_FAILURE)
	@$(SLOWEST)
	@echo 'make test-e2e: passed. It left out the slow tests (make test-long).'

# The other targets skip the tests that need the local embedding model. The tests of its package download it to MODEL_DIR.
MODEL_DIR     := $(BIN)/all-MiniLM-L6-v2
MODEL_PACKAGE := ./rpc/internal/feature/embedding/minilm
WITH_MODEL     = MEMORY_GRAPH_MODEL_DIR=$(abspath $(MODEL_DIR))

test-model: build ## test the local embedding model, which it downloads (91 MB; MODEL_DIR=DIR has it already)
	$(WITH_MODEL) $(GOTEST) -run '^TestModel' $(MODEL_PACKAGE)
	$(WITH_MODEL) $(GOTEST) -run '^TestModel' ./cmd/internal/clitest

MULTILINGUAL_DIR := $(BIN)/paraphrase-multilingual-MiniLM-L12-v2
WITH_MULTILINGUAL = MEMORY_GRAPH_MULTILINGUAL_DIR=$(abspath $(MULTILINGUAL_DIR))

test-multilingual: test-model ## also test the multilingual model, which it downloads (480 MB; MULTILINGUAL_DIR=DIR has it already)
	$(WITH_MULTILINGUAL) $(GOTEST) -run '^TestMultilingual' $(MODEL_PACKAGE)
	$(WITH_MULTILINGUAL) $(WITH_MODEL) $(GOTEST) -run '^Test(Multilingual|PromptVectors)' ./cmd/internal/clitest

bench-model: ## measure the time to embed a text with both local models, which it downloads (MODEL_DIR=DIR and MULTILINGUAL_DIR=DIR have them already)
	$(WITH_MULTILINGUAL) $(WITH_MODEL) $(GO) test -run '^$$' -bench . -benchmem $(MODEL_PACKAGE)
