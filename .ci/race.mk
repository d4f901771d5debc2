# What runs under the race detector. Included by the Makefile.

.PHONY: race test-providers

# With cgo, which the detector needs, Pebble would compile a C library for zstd. The tag selects the Go one, which ships.
# The linker drops DWARF from tests, so the compiler need not write it.
# -race also turns on checkptr, which finds no races. It checks uses of package unsafe, which only libraries have here.
RACE_FLAGS := -race -tags pebblegozstd -gcflags='all=-dwarf=false -d=checkptr=0'

# The packages whose own goroutines share state. The race detector does not see into the processes that a test starts.
# jepsen/rules requires every package of rpc/internal and rpc/integration that starts goroutines. The others, such as
# record and otlp, run concurrently only in rpc/internal/apitest, where the detector sees them too.
CONCURRENT := cluster cluster/(gossip|internal/.*|jobs|membership|peer|raftlog|reserve) fsm/store \
	rpc rpc/internal/apitest rpc/(client|nodeapi|plugin|plugin/fleet|telemetry) \
	rpc/internal/infra/(admission|auth|derived|portmux|tenancy|tlsconfig) rpc/internal/datapath/(audit|txn|txn/txntest) \
	rpc/internal/feature/(alert|archives|archives/archival|auditlog|embedding|embedding/minilm|erase|erase/erasure) \
	rpc/internal/feature/(evaluation|events|extract|scorerule|search|senders|transfer) rpc/internal/protocol/(console|gateway|langfuse|mcp) \
	rpc/integration/(inbound|observatory|outbound|registry|vault/vaultserver) \
	cmd/internal/(backups|backups/depot|bench/load|server) jepsen/internal/(client|workload)

# The detector makes a test about ten times as slow, so `make test RACE=1` runs the tests that make one call at a time
# without it. A //test:norace line marks the test below it, and a //test:norace-file line marks every test of its file.
marked          = $(shell grep -rlx --include='*_test.go' $(1) cluster cmd fsm jepsen rpc)
NORACE_PACKAGES = $(patsubst %/,%,$(sort $(dir $(call marked,-e //test:norace -e //test:norace-file))))
NORACE_TESTS    = $(shell { grep -hx -A1 //test:norace $(call marked,//test:norace); cat $(call marked,//test:norace-file); } | \
	grep -o '^func Test\w*' | cut -c6- | paste -sd'|' -)
NORACE_PATTERN  = '^($(NORACE_TESTS))$$'

# Separate from cover: counting statements under the race detector is three times as slow.
race: build ## run the race detector on every package whose tests work in their own process: about an hour (needs gcc)
	CGO_ENABLED=1 $(GOTEST) -short $(RACE_FLAGS) -timeout 2h -p 2 -skip '^TestProcess$$' \
		$$($(GO) list ./... | grep -vE '^$(MODULE)/(deploy|jepsen)(/|$$)') ./jepsen/internal/client ./jepsen/sim ./jepsen/internal/workload

# A module of its own, so that the main module depends on no provider. After changing go.mod, run `go mod tidy` there too.
test-providers: build ## record the Go SDKs of OpenAI, Anthropic and Google under the race detector, and kill the leader (needs gcc)
	cd jepsen/e2e/providers && CGO_ENABLED=1 $(GOTEST) $(RACE_FLAGS) .
