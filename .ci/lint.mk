# The linters for Go and for the GitHub workflow. Included by the Makefile.
.PHONY: check-go check-workflows

GOLANGCI_VERSION   := v2.16.0
ACTIONLINT_VERSION := v1.7.12
GOLANGCI   := $(BIN)/golangci-lint-$(GOLANGCI_VERSION)/golangci-lint
ACTIONLINT := $(BIN)/actionlint-$(ACTIONLINT_VERSION)/actionlint

# Most packages from github.com are linters that are disabled here, so optimizing them would only slow the build.
INSTALL_LINTER = GOBIN=$(@D) $(COMPILE_GC) $(GO) install -gcflags='github.com/...=-N -l -dwarf=false' -ldflags='-s -w'

$(GOLANGCI):
	$(INSTALL_LINTER) github.com/golangci/golangci-lint/v2/cmd/golangci-lint@$(GOLANGCI_VERSION)

$(ACTIONLINT):
	$(INSTALL_LINTER) github.com/rhysd/actionlint/cmd/actionlint@$(ACTIONLINT_VERSION)

# Lower than COMPILE_GC, because the analysis already takes almost 3 GB.
LINT_GC := GOGC=200

# `golangci-lint run` skips testdata and the files of other platforms, so `fmt` gets every file by name.
check-go: $(GOLANGCI) ## run golangci-lint: gofmt, vet, staticcheck and unused on all code; errcheck and ineffassign on new code
	find . \( -path ./bin -o -name node_modules \) -prune -o -name '*.go' -exec $(GOLANGCI) fmt --diff {} +
	$(LINT_GC) bash .ci/lint-go $(GOLANGCI)
	cd $(TOOLS) && $(LINT_GC) bash ../lint-go $(GOLANGCI)

check-workflows: $(ACTIONLINT)
	$(ACTIONLINT) .github/workflows/*.yml
