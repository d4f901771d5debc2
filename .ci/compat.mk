# Guards for compatibility with the last release (docs/reference/compatibility.md). Included by the Makefile.

# The last released commit. `make upgrade-test RELEASE=fab1516` starts from an earlier one.
RELEASE      := 59ba46f4
# The build tags that a release's own Makefile uses.
TAGS_fab1516 := hashicorpmetrics
RELEASE_TAGS := $(TAGS_$(RELEASE))
RELEASE_DIR  := $(BIN)/release-$(RELEASE)
RELEASE_BIN  ?= $(RELEASE_DIR)/memory-graph
# The releases that have SDKs, oldest first.
SDK_RELEASES := 6c8e0beb c65036f9 3b05c07a 67b3b85f a38c40fb f8cbc6dc 59ba46f4

APICHECK := $(GO) -C $(TOOLS) run ./apicheck
API_DIR  := $(CURDIR)/.ci/released-api
COMPAT   := ./jepsen/e2e/compat

.PHONY: check-api check-sdk-names check-compat compat-baselines compat-fixtures upgrade-test test-answers \
	test-answers-short test-released-sdks test-released-sdks-changed check-released-sdk-runner

check-api: ## fail if an exported Go name of a release was removed or changed
	$(APICHECK) -root $(CURDIR) $(wildcard $(API_DIR)/*.txt)

check-sdk: check-sdk-names

check-sdk-names: check-sdk-python check-sdk-typescript ## fail if a public name or parameter of a released SDK was removed or changed
	$(GO) test -count=1 -timeout 1h -run '^TestSDKNames$$' $(COMPAT) -sdk $(CURDIR)

check-compat: check-api check-sdk-names ## run the compatibility guards of make lint and make test
	$(GO) test ./proto $(COMPAT)
	$(GO) test -run '^TestReleasedLevels' ./fsm

RELEASED_SDK_TESTS = $(SDK_RUN) $(SDK_PYTHON) -B .ci/released-sdk/run.py

test-released-sdks: build sdk $(BIN)/sdk/test/installed ## run the released SDKs' own tests against the current SDKs (needs git history)
	$(RELEASED_SDK_TESTS) $(SDK_RELEASES)

test-sdk: test-released-sdks-changed

test-released-sdks-changed: build sdk $(BIN)/sdk/test/installed
	PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 $(SDK_PYTHON) -B -m pytest -q -p no:cacheprovider .ci/released-sdk
	$(RELEASED_SDK_TESTS) --changed $(lastword $(SDK_RELEASES))

check-python: check-released-sdk-runner

check-released-sdk-runner: $(RUFF) $(BIN)/sdk/lint/installed
	$(RUFF) check --no-cache --select E,F,W,I,B,UP --line-length 120 --target-version py311 .ci/released-sdk
	$(RUFF) format --no-cache --check --line-length 120 .ci/released-sdk
	$(SDK)/lint/bin/mypy --strict --cache-dir /dev/null .ci/released-sdk/run.py

ANSWERS_FLAGS := -v

# CI must also work without history.
test-answers: build ## compare the answers to reads, writes and imports with those of the last release (needs git history, or RELEASE_BIN)
	@if [ '$(origin RELEASE_BIN)' != file ] || [ -x $(RELEASE_BIN) ] || git cat-file -e '$(RELEASE)^{commit}' 2>/dev/null; then \
		$(MAKE) -s $(RELEASE_BIN) && $(GOTEST) $(ANSWERS_FLAGS) -run '^TestAnswersMatchTheRelease$$/$(CASE)' $(COMPAT) -released $(RELEASE_BIN); \
	else \
		echo '$(RELEASE): NOT TESTED: this clone lacks the commit (git fetch --unshallow)'; \
	fi

test-answers-short: ANSWERS_FLAGS := -short
test-answers-short: test-answers ## like test-answers, but try each flag of a command with one value only

upgrade-test: build $(RELEASE_BIN) ## upgrade three nodes of the last release under load, roll back, upgrade and finalize (needs git history)
	$(GOTEST) -v -run '^TestRollingUpgradeFromRelease$$' $(COMPAT) -released $(RELEASE_BIN)

compat-baselines: $(RELEASE_DIR)/go.mod $(RELEASE_BIN) ## add the last release to the baselines of the guards (needs git history)
	$(APICHECK) -root $(RELEASE_DIR) -write $(API_DIR)/$(RELEASE).txt
	cp proto/*_test.go $(RELEASE_DIR)/proto/
	$(GO) -C $(RELEASE_DIR) test -count=1 -run '^TestReleasedDeclarations' ./proto -write-released $(CURDIR)/proto/testdata/released.txt
	cp fsm/levels_test.go $(RELEASE_DIR)/fsm/
	$(GO) -C $(RELEASE_DIR) test -count=1 ./fsm/levels_test.go -write-level $(CURDIR)/fsm/testdata/levels
	$(GO) test -count=1 -run '^TestSurface$$' $(COMPAT) -released $(RELEASE_BIN) -write-baselines
	$(MAKE) -C $(RELEASE_DIR) check-sdk
	$(GO) test -count=1 -run '^TestSDKNames$$' $(COMPAT) -sdk $(RELEASE_DIR) -write-baselines

compat-fixtures: $(RELEASE_DIR)/go.mod $(RELEASE_BIN) $(BIN)/sdk/test/installed ## record the stored-data fixtures of the last release with its own binary and SDK (needs git history)
	$(GO) test -count=1 -v -run '^TestWriteFixtures$$' $(COMPAT) -released $(RELEASE_BIN) -write-fixtures $(RELEASE) \
		-sdk $(RELEASE_DIR) -python $(SDK_PYTHON)

$(RELEASE_DIR)/go.mod:
	@git cat-file -e '$(RELEASE)^{commit}' 2>/dev/null || \
		{ echo 'the released commit $(RELEASE) is not in this clone: fetch the history (git fetch --unshallow)' >&2; exit 1; }
	rm -rf $(RELEASE_DIR) $(RELEASE_DIR).tmp
	mkdir -p $(RELEASE_DIR).tmp
	git archive $(RELEASE) | tar -x -C $(RELEASE_DIR).tmp
	mv $(RELEASE_DIR).tmp $(RELEASE_DIR)

$(RELEASE_DIR)/memory-graph: $(RELEASE_DIR)/go.mod
	CGO_ENABLED=0 $(COMPILE_GC) $(GO) -C $(RELEASE_DIR) build -buildvcs=false -trimpath -tags '$(RELEASE_TAGS)' \
		-ldflags '-s -w -X main.version=$(RELEASE)' -o $@ ./cmd/memory-graph
