package rules

import (
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// A layer is a top-level directory, with what its packages may import.
type layer struct {
	// dirs are the directories of this repository whose packages it may import, beside its own.
	dirs []string
	// modules are the third-party modules that it may use.
	modules []string
	// testDirs and testModules are what its tests may use in addition.
	testDirs    []string
	testModules []string
}

const (
	protobuf   = "google.golang.org/protobuf"
	grpcModule = "google.golang.org/grpc"
	googleRPC  = "google.golang.org/genproto/googleapis/rpc"
	raft       = "github.com/hashicorp/raft"
	raftBolt   = "github.com/hashicorp/raft-boltdb/v2"
	bbolt      = "go.etcd.io/bbolt"
	memberlist = "github.com/hashicorp/memberlist"
	goMetrics  = "github.com/hashicorp/go-metrics"
	hclog      = "github.com/hashicorp/go-hclog"
	pebble     = "github.com/cockroachdb/pebble/v2"
	btree      = "github.com/tidwall/btree"
	uuid       = "github.com/google/uuid"
	prometheus = "github.com/prometheus/client_golang"
	promModel  = "github.com/prometheus/client_model"
	promCommon = "github.com/prometheus/common"
	cobra      = "github.com/spf13/cobra"
	pflag      = "github.com/spf13/pflag"
	goPretty   = "github.com/jedib0t/go-pretty/v6"
	progress   = "github.com/schollz/progressbar/v3"
	yaml       = "go.yaml.in/yaml/v3"
	compress   = "github.com/klauspost/compress"
	minioS3    = "github.com/minio/minio-go/v7"
	awsSDK     = "github.com/aws/aws-sdk-go-v2"
	gofakes3   = "github.com/johannesboyne/gofakes3"
	tink       = "github.com/tink-crypto/tink-go/v2"
	term       = "golang.org/x/term"
	hdr        = "github.com/HdrHistogram/hdrhistogram-go"
	udiff      = "github.com/aymanbagabas/go-udiff"
	xnet       = "golang.org/x/net"
	xtext      = "golang.org/x/text"
	xtime      = "golang.org/x/time"
	wazero     = "github.com/tetratelabs/wazero"
	jsonSchema = "github.com/google/jsonschema-go"
	mcpSDK     = "github.com/modelcontextprotocol/go-sdk"
	porcupine  = "github.com/anishathalye/porcupine"
	otel       = "go.opentelemetry.io/otel"
	logr       = "github.com/go-logr/logr"
	otelGRPC   = "go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc"
	otelProto  = "go.opentelemetry.io/proto/otlp"
	goFuse     = "github.com/hanwen/go-fuse/v2"
	breaker    = "github.com/sony/gobreaker/v2"
)

// impure lists the sources of nondeterminism. The proposer reads them and puts the results into the command.
var impure = []string{"os", "os/exec", "net", "net/http", "math/rand", "math/rand/v2", "crypto/rand", "syscall"}

const (
	logMessages  = "proto/llm/memory/graph/log"
	peerMessages = "proto/llm/memory/graph/peer"
	textfile     = "graph/textfile"
	mockOIDC     = "github.com/oauth2-proxy/mockoidc"
	parquet      = "github.com/parquet-go/parquet-go"
	excelize     = "github.com/xuri/excelize/v2"
)

// layers has the import rules: graph ← fsm ← cluster ← rpc ← cmd. The black-box tests of the upper layers start the
// server through jepsen's harness. groups_test.go has the order within rpc/internal.
var layers = map[string]layer{
	"proto": {modules: []string{protobuf, grpcModule}},
	"graph": {dirs: []string{"proto"}, modules: []string{protobuf, xtext}},
	"fsm": {
		dirs:     []string{"graph", "proto"},
		modules:  []string{protobuf, compress, pebble, btree},
		testDirs: []string{"jepsen/remains"},
	},
	// Package cluster replicates bytes and knows no record types, so it may import only the log and peer messages.
	"cluster": {
		dirs:     []string{"fsm", "graph", logMessages, peerMessages},
		modules:  []string{protobuf, grpcModule, raft, raftBolt, bbolt, memberlist, goMetrics, hclog, uuid, compress},
		testDirs: []string{"proto", "jepsen/remains"},
	},
	"rpc": {
		dirs: []string{"cluster", "fsm", "graph", "proto"},
		modules: []string{
			protobuf, grpcModule, googleRPC, hclog, uuid, yaml, compress, xnet, xtext, xtime, "golang.org/x/sys",
			// Telemetry.
			prometheus, promModel, promCommon, goMetrics, otelProto, otelGRPC, otel, otel + "/sdk", otel + "/trace",
			otel + "/exporters/otlp/otlptrace/otlptracegrpc", otel + "/exporters/otlp/otlptrace/otlptracehttp",
			// Protocols and sign-in.
			"github.com/grpc-ecosystem/grpc-gateway/v2", "github.com/swaggest/swgui", mcpSDK, jsonSchema,
			"github.com/coreos/go-oidc/v3", "golang.org/x/oauth2",
			// Text and files.
			"github.com/yuin/goldmark", "github.com/alecthomas/chroma/v2", "github.com/dustin/go-humanize",
			"github.com/blevesearch/snowballstem", udiff, parquet, excelize,
			// Checks of answers.
			"github.com/santhosh-tekuri/jsonschema/v6", "github.com/dlclark/regexp2/v2",
			// Plugins and outside services.
			wazero, minioS3, tink, bbolt, breaker,
			// The packages that hold helpers for tests.
			"github.com/google/go-cmp",
		},
		testDirs:    []string{"jepsen"},
		testModules: []string{gofakes3, mockOIDC, "github.com/golang-jwt/jwt/v5"},
	},
	"cmd": {
		dirs: []string{"rpc", "cluster", "fsm", "graph", "proto", "deploy"},
		modules: []string{
			protobuf, grpcModule, googleRPC, prometheus, hclog, otel, otelProto, logr, xnet, raft, hdr,
			cobra, pflag, goPretty, progress, term, udiff, yaml, parquet, excelize, minioS3,
			awsSDK, awsSDK + "/config", awsSDK + "/credentials", "github.com/aws/smithy-go",
		},
		testDirs:    []string{"jepsen"},
		testModules: []string{promCommon, uuid, gofakes3},
	},
	// All of jepsen counts as tests. It sees the server from outside, apart from the packages in exceptions.
	"jepsen": {
		dirs: []string{"proto"},
		modules: []string{
			protobuf, grpcModule, googleRPC, uuid, promModel, promCommon, otelProto, porcupine, goFuse, pebble, compress, raft, wazero,
			"github.com/yuin/goldmark", "github.com/standard-webhooks/standard-webhooks/libraries",
		},
		testDirs: []string{"graph", "rpc/importer", "rpc/client"},
	},
	"deploy": {testDirs: []string{"proto"}},
	"docs":   {},
}

// testModules are the modules that every test may use.
var testModules = []string{"github.com/google/go-cmp", "pgregory.net/rapid", "go.uber.org/goleak", protobuf, hclog, yaml}

// exceptions has, for a directory, what it may import although its layer may not.
var exceptions = map[string][]string{
	// The simulation runs clusters in one process.
	"jepsen/sim": {"cluster", "fsm", "rpc"},
	// It searches Pebble's tables for erased data, and decrypts them if necessary.
	"jepsen/remains": {"fsm/store/keyring"},
}

// A ban keeps the sources in some directories from importing what their layer may.
type ban struct {
	reason string
	dirs   []string
	// imports are standard packages, modules, or directories of this repository with everything below them.
	imports []string
	// except are directories in dirs that the ban leaves out.
	except []string
}

var (
	network = []string{"net", "net/http"}
	// state is what gives access to a node's replicated state.
	state = []string{"fsm", "cluster", "rpc/internal/datapath/txn"}
	// server adds the rest of the server.
	server = append([]string{"rpc/internal/datapath", "rpc/internal/feature", "rpc/internal/protocol"}, state...)
)

var bans = []ban{
	{
		reason:  "the same input must give the same result",
		dirs:    []string{"graph", "fsm", "cluster/membership", "jepsen/internal/check"},
		imports: impure,
		except:  []string{"graph/samples", "fsm/store"},
	},
	{reason: "Unicode's tables differ between releases", dirs: []string{"graph"}, imports: []string{xtext}, except: []string{textfile}},
	{reason: "a history is only read and written as a file", dirs: []string{"jepsen/internal/history"}, imports: impure[1:]},
	{reason: "it works only on local data", dirs: []string{"fsm/store", "rpc/format"}, imports: network},
	{reason: "only the store knows its engine", dirs: []string{"fsm"}, imports: []string{pebble}, except: []string{"fsm/store"}},
	{reason: "nodes talk to each other through the peer port", dirs: []string{"cluster"}, imports: []string{"net/http"}},
	{
		reason:  "the transport and the membership know no state",
		dirs:    []string{"cluster/peer", "cluster/gossip", "cluster/membership"},
		imports: []string{"fsm"},
	},
	{reason: "only its vault client reaches the network", dirs: []string{"rpc/internal/feature/archives/archival"}, imports: network},
	{reason: "a plugin gets no network and no process", dirs: []string{"rpc/plugin/module"}, imports: append([]string{"os/exec"}, network...)},
	{
		reason:  "third-party plugins compile it",
		dirs:    []string{"rpc/plugin/sdk", "rpc/plugin/examples"},
		imports: append([]string{"graph", "proto", "rpc/internal", protobuf, grpcModule}, state...),
	},
	{reason: "it depends on the API, not on the server", dirs: []string{"rpc/client", "rpc/format", "rpc/integration"}, imports: server},
	{
		reason:  "it is a client of the API, so that every call passes the request chain",
		dirs:    []string{"rpc/evaluate", "rpc/internal/protocol/console", "rpc/internal/protocol/langfuse", "rpc/internal/protocol/mcp"},
		imports: state,
	},
}

func withinAny(dir string, trees []string) bool {
	return slices.ContainsFunc(trees, func(tree string) bool { return within(dir, tree) })
}

// layerOf returns the name and the rules of a file's layer.
func layerOf(f *goFile) (string, layer) {
	name, _, _ := strings.Cut(f.dir, "/")
	return name, layers[name]
}

func TestTheTopLevelDirectoriesAreFixed(t *testing.T) {
	fixed := []string{"graph", "fsm", "cluster", "rpc", "proto", "cmd", "jepsen", "deploy", "docs", ".ci"}
	for _, f := range goFiles(t) {
		if top, _, _ := strings.Cut(f.dir, "/"); !slices.Contains(fixed, top) {
			t.Errorf("%s is outside the directories %v", f.name, fixed)
		}
	}
	for _, dir := range fixed {
		if info, err := fs.Stat(repository, dir); err != nil || !info.IsDir() {
			t.Errorf("layer %s is missing", dir)
		}
	}
}

func TestEveryLayerHasADesignDocument(t *testing.T) {
	for _, dir := range []string{"graph", "fsm", "fsm/store", "cluster", "cluster/peer", "cluster/gossip", "rpc", "rpc/integration", "rpc/plugin", "proto", "cmd", "jepsen", "deploy"} {
		text, err := fs.ReadFile(repository, dir+"/DESIGN.md")
		if err != nil {
			t.Error(err)
		} else if lines(text) < 10 {
			t.Errorf("%s/DESIGN.md says nothing", dir)
		}
	}
}

func TestImportsGoDownOnly(t *testing.T) {
	for _, f := range goFiles(t) {
		name, rules := layerOf(f)
		allowed := slices.Concat(rules.dirs, []string{name, textfile})
		if f.test {
			allowed = slices.Concat(allowed, rules.testDirs, []string{"graph/samples"})
		}
		for dir, more := range exceptions {
			if f.inside(dir) {
				allowed = append(allowed, more...)
			}
		}
		for _, p := range f.imports {
			imported, isOwn := strings.CutPrefix(p, modulePath+"/")
			if isOwn && !withinAny(imported, allowed) {
				t.Errorf("%s: layer %s must not import %s", f.name, name, imported)
			}
		}
	}
}

func TestLayersUseOnlyTheirModules(t *testing.T) {
	required := requiredModules(t)
	for _, f := range goFiles(t) {
		name, rules := layerOf(f)
		modules := rules.modules
		if f.test || name == "jepsen" {
			modules = slices.Concat(modules, testModules, rules.testModules)
		}
		for _, p := range f.imports {
			if standard(p) || within(p, modulePath) {
				continue
			}
			if m := moduleOf(p, required); !slices.Contains(modules, m) {
				t.Errorf("%s: layer %s must not use module %s", f.name, name, m)
			}
		}
	}
}

// covers reports whether a ban names an import. A standard package does not stand for those below it.
func (b ban) covers(importPath string) bool {
	if standard(importPath) {
		return slices.Contains(b.imports, importPath)
	}
	return withinAny(strings.TrimPrefix(importPath, modulePath+"/"), b.imports)
}

func TestBannedImports(t *testing.T) {
	for _, b := range bans {
		for _, dir := range b.dirs {
			sources := sourcesIn(t, dir)
			if len(sources) == 0 {
				t.Errorf("a ban names %s, which has no source", dir)
			}
			for _, f := range sources {
				if i := slices.IndexFunc(f.imports, b.covers); i >= 0 && !withinAny(f.dir, b.except) {
					t.Errorf("%s must not import %s: %s", f.name, f.imports[i], b.reason)
				}
			}
		}
	}
}

func TestDeterministicLayersReadNoClock(t *testing.T) {
	clock := []string{"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "NewTimer", "NewTicker", "Tick"}
	// Some of the seeded bugs, which a build can switch on, read the clock during apply.
	exempt := []string{"graph/samples", "graph/seeded"}
	for _, dir := range []string{"graph", "fsm", "jepsen/internal/history", "jepsen/internal/check"} {
		for _, f := range sourcesIn(t, dir) {
			if withinAny(f.dir, exempt) {
				continue
			}
			for _, call := range f.calls("time", clock...) {
				t.Errorf("%s: this layer must not read the clock; pass the time in the command", call)
			}
		}
	}
}

// TestOneTableMapsErrorsToCodes: only rpc/status.go chooses the code of an answer. Clients, which read codes, may name them.
func TestOneTableMapsErrorsToCodes(t *testing.T) {
	for _, f := range goFiles(t) {
		if f.test || f.generated || !f.inside("rpc") || f.inside("rpc/importer") || f.inside("rpc/client") || f.inside("rpc/evaluate") || f.name == "rpc/status.go" ||
			f.name == "rpc/nodeapi/forwarding_admin.go" || f.inside("rpc/internal/apitest/fixture") {
			continue
		}
		if slices.Contains(f.imports, grpcModule+"/codes") {
			t.Errorf("%s imports grpc/codes: rpc/status.go is the one table of them", f.name)
		}
	}
}

// Below leastVersions a module has a known defect. exactVersions is the newest set that builds together: memberlist 0.7 needs
// go-metrics 0.7, which lacks the package compat that raft and raft-boltdb import.
var (
	leastVersions = map[string]string{grpcModule: "v1.86.0", xnet: "v0.62.0", compress: "v1.20.2", bbolt: "v1.5.0"}
	exactVersions = map[string]string{raft: "v1.7.3", raftBolt: "v2.3.1", memberlist: "v0.6.0", goMetrics: "v0.6.1"}
)

func TestModuleVersions(t *testing.T) {
	required := requiredModules(t)
	for m, least := range leastVersions {
		if got := required[m]; !atLeast(got, least) {
			t.Errorf("%s is %q, want at least %s", m, got, least)
		}
	}
	for m, want := range exactVersions {
		if got, ok := required[m]; ok && got != want {
			t.Errorf("%s is %s, want %s: no other set resolves", m, got, want)
		}
	}
	text, err := fs.ReadFile(repository, "go.mod")
	if err != nil {
		t.Fatal(err)
	}
	if regexp.MustCompile(`(?m)^replace\b`).Match(text) {
		t.Error("go.mod replaces a module: that breaks go install")
	}
}

func TestAtLeast(t *testing.T) {
	for _, c := range []struct {
		got, least string
		want       bool
	}{
		{"v1.85.0", "v1.83.2", true},
		{"v1.83.2", "v1.83.2", true},
		{"v1.83.1", "v1.83.2", false},
		{"v1.9.0", "v1.83.2", false},
		{"v2.0.0", "v1.83.2", true},
		{"", "v1.83.2", false},
	} {
		if got := atLeast(c.got, c.least); got != c.want {
			t.Errorf("atLeast(%q, %q) = %v", c.got, c.least, got)
		}
	}
}

// requiredModules reads go.mod.
func requiredModules(t *testing.T) map[string]string {
	t.Helper()
	text, err := fs.ReadFile(repository, "go.mod")
	if err != nil {
		t.Fatal(err)
	}
	modules := map[string]string{}
	line := regexp.MustCompile(`(?m)^(?:require)?\s+(\S+\.\S+/\S+) (v\S+)`)
	for _, m := range line.FindAllStringSubmatch(string(text), -1) {
		modules[m[1]] = m[2]
	}
	return modules
}

// moduleOf finds the module of a package: the longest required path that it lies in.
func moduleOf(importPath string, required map[string]string) string {
	for p := importPath; p != "."; p = path.Dir(p) {
		if _, ok := required[p]; ok {
			return p
		}
	}
	return importPath
}

func atLeast(got, least string) bool { return slices.Compare(numbers(got), numbers(least)) >= 0 }

// numbers reads MAJOR, MINOR and PATCH of a version.
func numbers(version string) []int {
	var all []int
	for _, digits := range regexp.MustCompile(`\d+`).FindAllString(version, 3) {
		n, err := strconv.Atoi(digits)
		if err != nil {
			return nil
		}
		all = append(all, n)
	}
	return all
}
