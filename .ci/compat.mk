# Guards for compatibility with the last release (docs/reference/compatibility.md). Included by the Makefile.

# The last released commit.
RELEASE     := 4a90c0ce
RELEASE_DIR := $(BIN)/release-$(RELEASE)
RELEASE_BIN ?= $(RELEASE_DIR)/memory-graph
COMPAT      := ./jepsen/e2e/compat

# CI must also work in a clone without history.
HAS_RELEASE = git cat-file -e '$(RELEASE)^{commit}' 2>/dev/null
NOT_TESTED  = echo 'make $@: NOT TESTED: this clone lacks the released commit $(RELEASE) (git fetch --unshallow)'

.PHONY: check-api check-sdk-names check-compat compat-baselines compat-fixtures upgrade-test

check-api: ## fail if a supported Go package is incompatible with the last release (needs git history)
	@if $(HAS_RELEASE); then \
		$(MAKE) -s $(RELEASE_DIR)/go.mod && $(GO) -C $(TOOLS) run ./apidiff $(RELEASE_DIR) $(CURDIR); \
	else \
		$(NOT_TESTED); \
	fi

check-sdk: check-sdk-names

check-sdk-names: check-sdk-python check-sdk-typescript ## fail if a public name or parameter of the last release's SDKs was removed or changed
	$(GO) test -count=1 -timeout 1h -run '^TestSDKNames$$' $(COMPAT) -sdk $(CURDIR)

check-compat: check-api check-sdk-names ## run the compatibility guards of make lint and make test
	$(GO) test ./proto $(COMPAT)
	$(GO) test -run '^TestReleasedLevels' ./fsm

upgrade-test: build $(RELEASE_BIN) ## upgrade three nodes of the last release under load, roll back, upgrade and finalize; also an unfinalized cluster (needs git history)
	$(GOTEST) -v -run '^Test(RollingUpgradeFromRelease$$|Upgrade)' $(COMPAT) -released $(RELEASE_BIN)

compat-baselines: $(RELEASE_DIR)/go.mod $(RELEASE_BIN) ## replace the baselines of the guards by those of the last release (needs git history)
	cp proto/*_test.go $(RELEASE_DIR)/proto/
	$(GO) -C $(RELEASE_DIR) test -count=1 -run '^TestReleasedDeclarations' ./proto -write-released $(CURDIR)/proto/testdata/released.txt
	$(GO) test -count=1 -run '^TestSurface$$' $(COMPAT) -released $(RELEASE_BIN) -write-baselines
	$(MAKE) -C $(RELEASE_DIR) check-sdk
	$(GO) test -count=1 -run '^TestSDKNames$$' $(COMPAT) -sdk $(RELEASE_DIR) -write-baselines

compat-fixtures: $(RELEASE_DIR)/go.mod $(RELEASE_BIN) $(BIN)/sdk/test/installed ## record the stored-data fixtures of the last release with its own binary and SDK (needs git history)
	$(GO) test -count=1 -v -run '^TestWriteFixtures$$' $(COMPAT) -released $(RELEASE_BIN) -write-fixtures $(RELEASE) \
		-sdk $(RELEASE_DIR) -python $(SDK_PYTHON) -model $(abspath $(MODEL_DIR))

$(RELEASE_DIR)/go.mod:
	@$(HAS_RELEASE) || \
		{ echo 'the released commit $(RELEASE) is not in this clone: fetch the history (git fetch --unshallow)' >&2; exit 1; }
	rm -rf $(RELEASE_DIR) $(RELEASE_DIR).tmp
	mkdir -p $(RELEASE_DIR).tmp
	git archive $(RELEASE) | tar -x -C $(RELEASE_DIR).tmp
	mv $(RELEASE_DIR).tmp $(RELEASE_DIR)

$(RELEASE_DIR)/memory-graph: $(RELEASE_DIR)/go.mod
	CGO_ENABLED=0 $(COMPILE_GC) $(GO) -C $(RELEASE_DIR) build -buildvcs=false -trimpath \
		-ldflags '-s -w -X main.version=$(RELEASE)' -o $@ ./cmd/memory-graph
