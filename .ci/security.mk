# Static security checks (SECURITY.md). Included by the Makefile.

GOSEC       := github.com/securego/gosec/v2/cmd/gosec@v2.31.0
GOVULNCHECK := golang.org/x/vuln/cmd/govulncheck@v1.11.0
# The vulnerability database: a URL, or file:// and a directory of OSV reports.
VULNDB ?= https://vuln.go.dev
# If this is set, an unreachable database fails the check. Otherwise the check is skipped.
VULNDB_REQUIRED ?=

# Rules that are off, and why. Any other finding is fixed, or explained in place after `#nosec`.
#   G104  unchecked errors: all are Close on an error path or on a pipe, and Write to a hash
#   G115  integer conversions: binary encodings reinterpret bits on purpose, and lengths are bounded by graph/limits.go
#   G301, G306  permissions 0755 and 0644: only for source files and plugin modules that commands write for the user
#   G304  variable paths: they come from the operator's settings or arguments, or are encoded by shelf.FileName
#   G404  math/rand: only for jitter, load generation and fault injection
GOSEC_EXCLUDE := G104,G115,G301,G306,G304,G404

.PHONY: check-security check-gosec check-vulnerabilities

check-security: check-gosec check-vulnerabilities ## run gosec, and govulncheck if its database is reachable (VULNDB=file:///dir)
	$(GO) mod verify

# The packages of this module that are in the binary.
SHIPPED = $$($(GO) list -deps -f '{{if .Module}}{{if .Module.Main}}{{.Dir}}{{end}}{{end}}' ./cmd/memory-graph)

check-gosec:
	GOBIN=$(BIN) $(GO) install $(GOSEC)
	$(BIN)/gosec -quiet -exclude-generated -nosec-require-rules -nosec-require-justification -exclude=$(GOSEC_EXCLUDE) $(SHIPPED)

check-vulnerabilities:
	GOBIN=$(BIN) $(GO) install $(GOVULNCHECK)
	@$(BIN)/govulncheck -db $(VULNDB) ./cmd/memory-graph 2>$(BIN)/govulncheck.log; status=$$?; cat $(BIN)/govulncheck.log >&2; \
	if [ -z "$(VULNDB_REQUIRED)" ] && grep -qE 'fetching vulnerabilities|creating client' $(BIN)/govulncheck.log; then \
		echo 'govulncheck: SKIPPED, the database is unreachable'; \
	else exit $$status; fi
