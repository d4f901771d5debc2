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

// layer is a directory tree, with what its packages may import.
type layer struct {
	dir string
	// Directories of this repository whose packages it may import, its own included.
	dirs []string
	// Third-party modules that it may use.
	modules []string
	// Standard packages that it must not use.
	forbidden []string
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

// layers lists the import rules. The deepest directory that contains a file applies to it.
//
// graph ← fsm ← cluster ← rpc ← cmd: a layer may import those to its left. Package cluster replicates bytes and knows no
// record types, so it may import only the log and peer messages.
var layers = []layer{
	{dir: "proto", dirs: []string{"proto"}, modules: []string{protobuf}},
	{dir: "proto/llm/memory/graph/v1/graphgrpc", dirs: []string{"proto"}, modules: []string{protobuf, grpcModule}},
	{dir: peerMessages + "/v1/graphgrpc", dirs: []string{"proto"}, modules: []string{protobuf, grpcModule}},
	{dir: "graph", dirs: []string{"graph", "proto"}, modules: []string{protobuf}, forbidden: impure},
	{dir: "graph/samples", dirs: []string{"graph/samples"}},
	// Bugs that a build can switch on. Some read the clock during apply.
	{dir: "graph/seeded", forbidden: impure},
	{dir: "fsm", dirs: []string{"fsm", "graph", "proto"}, modules: []string{protobuf}, forbidden: impure},
	{dir: "fsm/backup", dirs: []string{"fsm", "graph", "proto"}, modules: []string{protobuf, compress}, forbidden: impure},
	{dir: "fsm/store", dirs: []string{"fsm/store", "graph", "proto"}, modules: []string{protobuf, pebble, btree}, forbidden: []string{"net", "net/http"}},
	{
		dir: "cluster", dirs: []string{"cluster", "fsm", "graph", logMessages, peerMessages},
		modules:   []string{protobuf, grpcModule, raft, raftBolt, bbolt, goMetrics, hclog, uuid, compress},
		forbidden: []string{"net/http"},
	},
	{dir: "cluster/peer", dirs: []string{"cluster/peer", peerMessages}, modules: []string{grpcModule, raft, hclog}, forbidden: []string{"net/http"}},
	{dir: "cluster/peer/secret"},
	{dir: "cluster/internal/memnet"},
	{dir: "cluster/membership", dirs: []string{"cluster/membership"}, modules: []string{hclog}, forbidden: impure},
	{dir: "cluster/gossip", dirs: []string{"cluster/gossip", "cluster/peer/secret"}, modules: []string{protobuf, memberlist, hclog}, forbidden: []string{"net/http"}},
	{
		dir: "rpc", dirs: []string{"rpc", "cluster", "fsm", "graph", "proto"},
		modules: []string{protobuf, grpcModule, googleRPC, prometheus, promModel, promCommon, goMetrics, hclog, uuid, otelProto, xtime},
	},
	{dir: "rpc/internal/infra/tenancy", dirs: []string{"fsm", "graph", "proto"}, modules: []string{xtime}},
	{dir: "rpc/internal/infra/derived", dirs: []string{"cluster/jobs", "fsm", "graph", "proto"}, modules: []string{protobuf, hclog}},
	{dir: "rpc/internal/datapath/stored", dirs: []string{"graph", "proto"}, modules: []string{protobuf}},
	{dir: "rpc/internal/infra/mask"},
	{dir: "graph/stats"},
	{dir: "rpc/internal/infra/tally", dirs: []string{"graph", "proto"}},
	{dir: "rpc/internal/infra/compression", modules: []string{grpcModule, compress}},
	{dir: "rpc/internal/feature/senders", dirs: feature("rpc/internal/feature/usage", "rpc/internal/datapath/record"), modules: []string{protobuf, grpcModule, prometheus}},
	{dir: "rpc/internal/infra/jobfailure", dirs: []string{"rpc/integration/outbound", "graph"}, modules: []string{minioS3}},
	{dir: "rpc/internal/datapath/subject", dirs: []string{"rpc/internal/infra/mask", "rpc/internal/datapath/stored", "rpc/plugin/sdk", "graph", "proto"}, modules: []string{protobuf}},
	// The read and write path knows no feature.
	{
		dir:     "rpc/internal/datapath/txn",
		dirs:    feature("rpc/internal/infra/admission", "rpc/internal/infra/auth", "rpc/internal/infra/tenancy", "rpc/internal/infra/tenantctx", "rpc/plugin", "rpc/telemetry", "cluster/jobs"),
		modules: []string{protobuf, grpcModule, hclog, uuid},
	},
	{dir: "rpc/internal/datapath/selection", dirs: feature(), modules: []string{protobuf}},
	{dir: "rpc/internal/datapath/budget", dirs: feature()},
	{dir: "rpc/internal/feature/evaluation", dirs: feature("rpc/internal/datapath/budget", "rpc/integration/chat", "rpc/integration/outbound")},
	{dir: "rpc/internal/datapath/keyed", dirs: feature("rpc/internal/infra/message")},
	{dir: "rpc/internal/datapath/recorded", dirs: feature("rpc/internal/infra/message", "rpc/internal/infra/python", "rpc/internal/infra/rawjson"), modules: []string{protobuf, uuid}},
	{dir: "rpc/internal/datapath/facts", dirs: feature(), modules: []string{protobuf, "github.com/klauspost/compress"}},
	{dir: "rpc/internal/datapath/ownership", dirs: feature("rpc/internal/datapath/ingest", "rpc/internal/datapath/record")},
	{dir: "rpc/internal/feature/checkpoint", dirs: feature("rpc/internal/datapath/record", "rpc/internal/infra/auth"), modules: []string{protobuf, uuid}},
	{dir: "rpc/internal/feature/trace", dirs: feature("rpc/internal/infra/message", "rpc/internal/datapath/ingest", "rpc/internal/feature/usage", "rpc/internal/datapath/record"), modules: []string{protobuf}},
	{dir: "rpc/internal/feature/provenance", dirs: feature("rpc/internal/infra/message"), modules: []string{protobuf}},
	{dir: "rpc/internal/feature/erase", dirs: feature("rpc/internal/datapath/ownership", "rpc/internal/feature/erase/erasure", "rpc/internal/feature/archives/archival", "rpc/internal/infra/auth", "rpc/internal/feature/memory", "rpc/internal/datapath/record", "rpc/internal/infra/tenancy", "cluster/jobs"), modules: []string{protobuf, hclog}},
	{dir: "rpc/internal/feature/search", dirs: feature(), modules: []string{protobuf, xtext, "github.com/blevesearch/snowballstem"}},
	{dir: "rpc/internal/feature/embedding/minilm", dirs: []string{"rpc/integration/outbound"}, modules: []string{xtext, "golang.org/x/sys"}},
	{dir: "rpc/internal/feature/promptcache", dirs: feature("rpc/internal/infra/message", "rpc/internal/datapath/record", "rpc/internal/infra/textdiff")},
	{dir: "rpc/internal/feature/usage/changes", dirs: []string{"graph/stats", "proto"}, modules: []string{protobuf}},
	{dir: "rpc/internal/feature/usage/prices", dirs: []string{"rpc/internal/infra/message", "graph", "proto"}},
	{dir: "rpc/internal/feature/usage", dirs: feature("rpc/internal/feature/usage/changes", "rpc/internal/feature/usage/prices", "rpc/internal/datapath/record/folded", "rpc/internal/feature/provenance", "rpc/internal/infra/message", "rpc/internal/feature/promptcache"), modules: []string{protobuf, prometheus}},
	{
		dir:     "rpc/internal/feature/transfer",
		dirs:    feature("rpc/internal/datapath/ownership", "rpc/internal/datapath/record", "rpc/internal/feature/checkpoint", "rpc/internal/infra/admission", "rpc/internal/infra/auth"),
		modules: []string{protobuf, grpcModule, uuid},
	},
	{
		dir: "rpc/internal/feature/archives",
		dirs: feature("rpc/format/jsonl", "rpc/internal/feature/archives/archival", "rpc/internal/datapath/record", "rpc/internal/infra/auth",
			"rpc/internal/feature/dataset", "rpc/internal/feature/promptcache", "rpc/internal/feature/score",
			"rpc/internal/feature/transfer", "rpc/internal/feature/usage", "rpc/internal/infra/jobfailure", "rpc/internal/infra/tenancy"),
		modules: []string{grpcModule},
	},
	{
		dir:     "rpc/internal/feature/alert",
		dirs:    feature("rpc/internal/feature/usage", "rpc/internal/datapath/keyed", "rpc/integration/outbound", "rpc/internal/infra/jobfailure", "cluster/jobs"),
		modules: []string{protobuf, prometheus},
	},
	{dir: "rpc/internal/feature/retention", dirs: feature("rpc/internal/infra/tenancy")},
	{dir: "rpc/internal/feature/keys", dirs: feature("rpc/internal/infra/auth", "rpc/internal/infra/tenancy"), modules: []string{protobuf}},
	{
		dir:     "rpc/internal/feature/tenants",
		dirs:    feature("rpc/internal/infra/auth", "rpc/internal/infra/tenancy", "rpc/telemetry"),
		modules: []string{protobuf},
	},
	{dir: "rpc/internal/feature/auditlog", dirs: feature("rpc/internal/infra/auth", "rpc/internal/datapath/audit"), modules: []string{protobuf, googleRPC}},
	{
		dir:     "rpc/internal/feature/graphapi",
		dirs:    feature("rpc/internal/feature/prompt", "rpc/internal/feature/usage", "rpc/internal/infra/admission", "rpc/internal/infra/auth"),
		modules: []string{protobuf, grpcModule},
	},
	{dir: "rpc/internal/feature/events", dirs: feature(), modules: []string{protobuf, grpcModule}},
	{
		dir:     "rpc/internal/feature/admin",
		dirs:    []string{"rpc/integration/outbound", "rpc/integration/registry", "rpc/internal/infra/admission", "graph", "proto"},
		modules: []string{protobuf, grpcModule},
	},
	{dir: graphtest, dirs: feature("rpc/internal/feature/graphapi", "rpc/internal/infra/auth"), modules: []string{protobuf, grpcModule}},
	{
		dir: callService + "/calltest", dirs: feature(callService, graphtest, "rpc/internal/datapath/record", "rpc/internal/infra/message"),
		modules: []string{protobuf, otelProto, "github.com/google/go-cmp"},
	},
	{dir: "rpc/internal/feature/archives/vaulttest", dirs: []string{"rpc/integration"}},
	{dir: "rpc/internal/infra/rawjson"},
	{dir: "rpc/internal/infra/python", dirs: []string{"rpc/internal/infra/rawjson"}},
	{dir: "rpc/internal/feature/memory", dirs: feature("rpc/internal/feature/quarantine", "rpc/internal/infra/rawjson", "rpc/internal/datapath/record", "rpc/internal/feature/search"), modules: []string{protobuf}},
	{dir: "rpc/internal/infra/message", dirs: []string{"rpc/internal/infra/rawjson"}, modules: []string{xtext}},
	{dir: "rpc/internal/datapath/record", dirs: feature("rpc/internal/datapath/record", "rpc/internal/infra/message", "rpc/internal/infra/rawjson"), modules: []string{protobuf}},
	{dir: "rpc/internal/datapath/record/folded", dirs: feature("rpc/internal/datapath/record/dedup"), modules: []string{uuid}},
	{dir: "rpc/internal/datapath/ingest", dirs: feature("rpc/internal/datapath/record", "rpc/internal/infra/message"), modules: []string{protobuf}},
	{dir: callService, dirs: feature("rpc/internal/datapath/ingest", "rpc/internal/datapath/record", "rpc/internal/infra/rawjson"), modules: []string{protobuf}},
	{dir: "rpc/internal/protocol/otlp", dirs: feature("rpc/internal/datapath/ingest", "rpc/internal/feature/dataset", "rpc/internal/infra/python", "rpc/internal/protocol/langfuse/legacy", "rpc/internal/feature/score", "rpc/internal/datapath/record", "rpc/internal/infra/message", "rpc/internal/infra/rawjson"), modules: []string{protobuf, otelProto}},
	{dir: "rpc/internal/infra/textdiff", modules: []string{udiff}},
	{dir: "rpc/internal/feature/score", dirs: feature("rpc/internal/feature/usage", "rpc/internal/feature/provenance", "rpc/internal/datapath/record"), modules: []string{protobuf, uuid}},
	{dir: "rpc/internal/feature/quarantine", dirs: feature("rpc/internal/feature/provenance"), modules: []string{protobuf, uuid}},
	{
		dir: "rpc/internal/feature/dataset", dirs: feature("rpc/internal/feature/prompt", "rpc/internal/infra/message", "rpc/internal/datapath/record", "rpc/internal/feature/score", "rpc/internal/feature/usage"),
		modules: []string{protobuf, otelProto},
	},
	{dir: "rpc/internal/feature/prompt", dirs: feature(), modules: []string{protobuf, uuid}},
	{dir: "rpc/internal/protocol/traffic", dirs: feature("rpc/internal/datapath/ingest", "rpc/internal/protocol/otlp", "rpc/internal/datapath/record"), modules: []string{protobuf, otelProto}},
	{dir: "rpc/importer/internal/binarytable", modules: []string{uuid, "github.com/xuri/excelize/v2", "github.com/parquet-go/parquet-go"}},
	{dir: "rpc/importer", dirs: []string{"rpc/importer", "rpc/internal/datapath/record/dedup", "rpc/internal/datapath/subject", "rpc/internal/infra/mask", "rpc/internal/datapath/ingest", "rpc/internal/feature/extract", "rpc/internal/feature/score", "rpc/internal/infra/python", "rpc/internal/protocol/traffic", "rpc/internal/protocol/mcp", "rpc/internal/datapath/txn", "rpc/internal/protocol/langfuse/legacy", "rpc/internal/infra/message", "rpc/internal/protocol/otlp", "rpc/internal/infra/rawjson", "rpc/internal/datapath/recorded", "rpc/internal/datapath/stored", "graph", "proto"}, modules: []string{protobuf, grpcModule, googleRPC, uuid, yaml, xtext, compress, otelProto}},
	{
		dir: "rpc/telemetry/tracing", dirs: []string{"rpc/telemetry/tracing"},
		modules: []string{
			grpcModule, otel, otel + "/sdk", otel + "/trace", otelGRPC,
			otel + "/exporters/otlp/otlptrace/otlptracegrpc", otel + "/exporters/otlp/otlptrace/otlptracehttp",
		},
	},
	// Plugins are third-party code: they depend on their interface, not on the server.
	{dir: "rpc/plugin", dirs: []string{"rpc/plugin", "graph", "proto"}, modules: []string{protobuf, hclog, jsonSchema}},
	// Plugin settings are replicated, and nodes fetch modules from each other.
	{dir: "rpc/plugin/fleet", dirs: []string{"rpc/plugin", "fsm", "graph", "proto"}, modules: []string{protobuf, grpcModule, hclog}},
	{dir: "rpc/plugin/sdk", dirs: []string{"rpc/plugin/sdk"}},
	{dir: "rpc/plugin/module", dirs: []string{"rpc/plugin", "graph"}, modules: []string{wazero, hclog}, forbidden: []string{"net", "net/http", "os/exec"}},
	{dir: "rpc/plugin/plugintest", dirs: []string{"rpc/plugin"}, modules: []string{protobuf}},
	{dir: "rpc/plugin/examples", dirs: []string{"rpc/plugin/sdk", "rpc/plugin/examples"}},
	// Clients of external services, and small reference servers. They learn of the graph through its events.
	{
		dir: "rpc/internal/infra/auth", dirs: []string{"rpc/integration/outbound", "graph", "proto"},
		modules: []string{hclog, "github.com/coreos/go-oidc/v3", "golang.org/x/time"},
	},
	{dir: "rpc/integration", dirs: []string{"rpc/integration", "rpc/internal/infra/tenantctx", "graph", "proto"}, modules: []string{hclog, bbolt}},
	{dir: "rpc/integration/inbound", modules: []string{hclog, prometheus}},
	// It writes events as log records of OpenTelemetry, and knows no graph.
	{dir: "rpc/integration/observatory", dirs: []string{"rpc/integration", "proto"}, modules: []string{protobuf, hclog, otelProto}},
	{dir: "rpc/integration/chat", dirs: []string{"rpc/integration/outbound", "rpc/internal/infra/message"}},
	// Generic outbound HTTP: it depends on no particular service and not on the graph.
	{dir: "rpc/integration/outbound", modules: []string{breaker}},
	// The public client depends on the API definition, not on the server.
	{dir: "rpc/client", dirs: []string{"rpc/client", "rpc/internal/infra/tlsconfig", "proto"}, modules: []string{protobuf, grpcModule, googleRPC}},
	{dir: "rpc/client/internal/modelcall", dirs: []string{"rpc/internal/infra/message", "proto"}, modules: []string{protobuf}},
	{dir: "rpc/internal/infra/tlsconfig"},
	// Leaf packages that all of rpc may import.
	{dir: timetext, modules: []string{protobuf}, forbidden: impure},
	{dir: scoring, dirs: []string{"proto"}, forbidden: impure},
	{dir: plural},
	{dir: paging, dirs: []string{"proto"}, modules: []string{protobuf, grpcModule}},
	{dir: "rpc/internal/infra/portmux", modules: []string{grpcModule, xnet}},
	{
		dir: "rpc/internal/protocol/gateway", dirs: []string{"rpc/internal/infra/admission", "rpc/internal/infra/compression", "rpc/internal/infra/tenancy", "rpc/internal/infra/rawjson", "graph", "proto"},
		modules: []string{protobuf, grpcModule, googleRPC, "github.com/grpc-ecosystem/grpc-gateway/v2", "github.com/swaggest/swgui"},
	},
	// The console is a client of the API: it reads no store.
	{
		dir: "rpc/internal/protocol/console", dirs: []string{"rpc/internal/feature/prompt", "rpc/internal/feature/evaluation", "rpc/internal/infra/message", "rpc/internal/datapath/selection", "rpc/internal/datapath/stored", "rpc/internal/infra/textdiff", "rpc/internal/infra/rawjson", "graph/transcript", "proto"},
		modules: []string{
			protobuf, grpcModule, hclog, "github.com/grpc-ecosystem/grpc-gateway/v2", "github.com/coreos/go-oidc/v3", "golang.org/x/oauth2",
			"github.com/yuin/goldmark", "github.com/alecthomas/chroma/v2", "github.com/dustin/go-humanize",
		},
	},
	// So is Langfuse's API. Its translation of events into spans is shared with the importer.
	{
		dir: "rpc/internal/protocol/langfuse", dirs: []string{"rpc/internal/protocol/langfuse", "rpc/internal/feature/prompt", "rpc/internal/protocol/gateway", "rpc/internal/infra/mask", "rpc/internal/infra/message", "rpc/internal/datapath/stored", "graph", "proto"},
		modules: []string{protobuf, grpcModule, googleRPC, uuid, otelProto},
	},
	// So is the MCP server.
	{dir: "rpc/internal/protocol/mcp", dirs: []string{"proto", "rpc/internal/infra/mask", "rpc/internal/datapath/stored"}, modules: []string{protobuf, grpcModule, googleRPC, uuid, jsonSchema, mcpSDK}},
	// A client that takes backups and restores data directories from them.
	{dir: "cmd/internal/backups", dirs: []string{"cmd/internal/backups", "cluster", "fsm", "graph", "proto"}, modules: []string{protobuf, grpcModule, googleRPC}},
	// Archive formats and storage clients, which do not depend on the graph.
	{dir: "rpc/internal/infra/jsonstream", dirs: []string{"rpc/internal/infra/jsonstream"}, forbidden: impure},
	{
		dir: "rpc/format/archive", dirs: []string{"rpc/format/archive", "rpc/internal/infra/jsonstream"},
		modules: []string{compress, tink}, forbidden: []string{"os", "net", "net/http"},
	},
	{dir: "rpc/internal/feature/erase/erasure", dirs: []string{"cluster/jobs", "rpc/internal/feature/erase/erasure", "rpc/internal/infra/tenantctx", "graph", "proto"}, modules: []string{protobuf, hclog}},
	{
		dir: "rpc/internal/feature/archives/archival", dirs: []string{"cluster/jobs", "rpc/integration", "rpc/internal/infra/tenantctx", "rpc/format/jsonl", "graph", "proto"}, modules: []string{protobuf, hclog},
		forbidden: []string{"net", "net/http"},
	},
	{dir: "rpc/integration/vault/internal/shelf", dirs: []string{"rpc/integration/vault/internal/shelf"}, forbidden: []string{"net", "net/http"}},
	{dir: "rpc/integration/vault", dirs: []string{"rpc/integration"}, modules: []string{minioS3}},
	{dir: "rpc/integration/s3", dirs: []string{"rpc/integration/outbound"}, modules: []string{minioS3}},
	// The backup repository treats backups as opaque bytes.
	{dir: "cmd/internal/backups/depot", dirs: []string{"cluster/jobs", "cmd/internal/backups/depot", "rpc/integration/outbound", "rpc/integration/s3"}, modules: []string{minioS3, hclog}},
	{dir: "rpc/integration/vault/vaultserver", dirs: []string{"rpc/integration"}, modules: []string{hclog}},
	// The load generator speaks HTTP/2 directly, and also benchmarks the log store in isolation.
	{dir: "cmd/internal/bench/load", dirs: []string{"cmd/internal/bench/load", "cmd/internal/bench/traffic", "cluster/raftlog", "proto"}, modules: []string{protobuf, hdr, xnet, raft, otelProto}},
	{dir: "cmd/internal/bench/traffic", dirs: []string{"proto"}, modules: []string{protobuf, otelProto}},
	{
		dir: "cmd", dirs: []string{"cmd", "rpc", "cluster", "fsm", "graph", "proto", "deploy"},
		modules: []string{protobuf, grpcModule, googleRPC, prometheus, hclog, cobra, pflag, goPretty, progress, yaml, term, xnet, otel, logr, udiff},
	},
	{dir: "cmd/internal/tablefile", dirs: []string{"cmd/internal/render"}, modules: []string{"github.com/parquet-go/parquet-go", "github.com/xuri/excelize/v2"}},
	{dir: "cmd/internal/awsenv", dirs: []string{"rpc/integration/outbound", "rpc/integration/s3"}, modules: []string{minioS3, "gopkg.in/ini.v1"}},
	{dir: "jepsen", dirs: []string{"jepsen", "proto"}, modules: []string{protobuf, grpcModule, googleRPC, uuid}},
	// Histories and their checkers are pure functions.
	{dir: "jepsen/internal/history", dirs: []string{"jepsen/internal/history"}, modules: []string{grpcModule, googleRPC}, forbidden: impure[1:]},
	{dir: "jepsen/internal/check", dirs: []string{"jepsen/internal/check", "jepsen/internal/history"}, modules: []string{porcupine}, forbidden: impure},
	// Simulated power loss. No server package may import it, which keeps FUSE out of the binary.
	{dir: "jepsen/internal/faultfs", modules: []string{goFuse}},
	// It searches Pebble's tables for erased data, and decrypts them if necessary.
	{dir: "jepsen/remains", dirs: []string{"fsm/store/keyring"}, modules: []string{pebble, compress}},
	// The simulation runs clusters in one process, so it alone in jepsen imports the server's layers.
	{
		dir: "jepsen/sim", dirs: []string{"jepsen", "cluster", "fsm", "rpc", "proto"},
		modules: []string{protobuf, grpcModule, googleRPC, raft, hclog},
	},
	{dir: "jepsen/rules", modules: []string{"github.com/yuin/goldmark"}},
	{dir: "jepsen/sim/replay", modules: []string{wazero}},
	// A leaf package that every layer may import.
	{dir: textfile, forbidden: impure},
	{dir: "deploy"},
	{dir: "docs"},
}

const (
	textfile     = "graph/textfile"
	timetext     = "rpc/internal/infra/timetext"
	plural       = "graph/plural"
	paging       = "rpc/internal/infra/paging"
	scoring      = "graph/scoring"
	graphtest    = "rpc/internal/feature/graphapi/graphtest"
	callService  = "rpc/internal/feature/calls"
	logMessages  = "proto/llm/memory/graph/log"
	peerMessages = "proto/llm/memory/graph/peer"
)

// Additional imports that tests may use; all of jepsen counts as tests. The black-box tests of the upper layers start the
// server through jepsen's harness.
var (
	testModules = []string{"github.com/google/go-cmp", "pgregory.net/rapid", "go.uber.org/goleak", protobuf, hclog, yaml}
	testDirs    = map[string][]string{
		"cluster":                 {"proto", "jepsen/remains"},
		"fsm/store":               {"jepsen/remains"},
		"cluster/gossip":          {"cluster/peer"},
		"rpc":                     {"jepsen"},
		"cmd/internal/backups":    {"rpc"},
		"cmd/internal/bench/load": {"jepsen/cluster"},
		// Certificates for tests.
		"rpc/internal/infra/portmux":  {"jepsen"},
		"rpc/internal/feature/search": {"jepsen"},
		"rpc/internal/protocol/mcp":   {"jepsen", "rpc/internal/feature/extract/extracttest"},
		// The features that produce their input.
		"rpc/internal/feature/archives":    {"rpc/internal/feature/retention", "rpc/integration"},
		"rpc/internal/feature/prompt":      {"rpc/internal/datapath/record"},
		callService:                        {"rpc/internal/infra/message"},
		"rpc/internal/feature/trace":       {"rpc/internal/infra/message"},
		"rpc/internal/protocol/otlp":       {"rpc/internal/feature/trace", "rpc/internal/feature/usage"},
		"rpc/internal/feature/promptcache": {"rpc/internal/protocol/otlp", "rpc/internal/feature/usage"},
		"rpc/internal/feature/score":       {"rpc/internal/feature/memory"},
		"rpc/importer":                     {"rpc/internal/feature/usage"},
		"rpc/internal/feature/quarantine":  {"rpc/internal/feature/memory", "rpc/internal/feature/search"},
		"rpc/internal/feature/erase":       {"rpc/internal/feature/search"},
		// A view to read from.
		"rpc/integration": {"fsm"},
		// The example plugins are tested in a host, on real conversations.
		"rpc/plugin/examples": {"rpc/plugin", "rpc/importer", "proto"},
		"cmd":                 {"jepsen"},
		"jepsen":              {"graph", "rpc/importer", "rpc/client"},
		"deploy":              {"proto"},
	}
	blackBoxModules = map[string][]string{
		"rpc":                              {promCommon, xnet, "github.com/oauth2-proxy/mockoidc"},
		"rpc/internal/feature/promptcache": {otelProto},
		"cmd/internal/bench/load":          {grpcModule},
		"rpc/plugin/examples":              {grpcModule},
		"rpc/integration/vault":            {gofakes3},
		"rpc/internal/infra/auth":          {"github.com/golang-jwt/jwt/v5", "github.com/oauth2-proxy/mockoidc"},
		"cmd/internal/backups/depot":       {gofakes3},
		"cmd":                              {promCommon, googleRPC, uuid, gofakes3},
		"jepsen":                           {promModel, promCommon, otelProto, "github.com/standard-webhooks/standard-webhooks/libraries"},
	}
)

// feature returns what the package of any feature may import, and more.
func feature(more ...string) []string {
	return append(more,
		"rpc/internal/datapath/facts", "rpc/internal/datapath/keyed", "rpc/internal/datapath/recorded",
		"rpc/internal/datapath/selection", "rpc/internal/datapath/txn", "rpc/internal/datapath/stored", "rpc/internal/datapath/subject",
		"rpc/internal/infra/mask", "rpc/internal/infra/derived", "graph/stats", "rpc/internal/infra/tally", "fsm", "graph", "proto")
}

func layerOf(dir string) layer {
	var best layer
	for _, r := range layers {
		if within(dir, r.dir) && len(r.dir) > len(best.dir) {
			best = r
		}
	}
	return best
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
		r := layerOf(f.dir)
		if r.dir == "" {
			t.Errorf("%s belongs to no layer", f.name)
			continue
		}
		dirs := slices.Concat(r.dirs, []string{textfile, timetext, paging, plural, scoring})
		if f.test {
			dirs = slices.Concat(dirs, testDirs[r.dir], []string{r.dir, "graph/samples", graphtest, callService, ingestDir})
		}
		for _, p := range f.imports {
			if !within(p, modulePath) {
				continue
			}
			imported := strings.TrimPrefix(strings.TrimPrefix(p, modulePath), "/")
			if !slices.ContainsFunc(dirs, func(allowed string) bool { return within(imported, allowed) }) {
				t.Errorf("%s: layer %s must not import %s", f.name, r.dir, imported)
			}
		}
	}
}

func TestLayersUseOnlyTheirModules(t *testing.T) {
	required := requiredModules(t)
	for _, f := range goFiles(t) {
		r := layerOf(f.dir)
		modules := r.modules
		if f.test || r.dir == "jepsen" {
			modules = slices.Concat(modules, testModules, blackBoxModules[r.dir])
		}
		for _, p := range f.imports {
			if standard(p) || within(p, modulePath) {
				continue
			}
			if m := moduleOf(p, required); !slices.Contains(modules, m) {
				t.Errorf("%s: layer %s must not use module %s", f.name, r.dir, m)
			}
		}
	}
}

func TestDeterministicLayersReadNoClockOrFile(t *testing.T) {
	clock := []string{"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "NewTimer", "NewTicker", "Tick"}
	for _, f := range goFiles(t) {
		if f.test {
			continue
		}
		r := layerOf(f.dir)
		for _, p := range f.imports {
			if slices.Contains(r.forbidden, p) {
				t.Errorf("%s: layer %s must not import %s", f.name, r.dir, p)
			}
		}
		if !slices.Contains([]string{"graph", "fsm", "fsm/backup", "fsm/store", "jepsen/internal/history", "jepsen/internal/check"}, r.dir) {
			continue
		}
		for _, call := range f.calls("time", clock...) {
			t.Errorf("%s: this layer must not read the clock; pass the time in the command", call)
		}
	}
}

// TestOneTableMapsErrorsToCodes: only rpc/status.go chooses the code of an answer. Clients, which read codes, may name them.
func TestOneTableMapsErrorsToCodes(t *testing.T) {
	for _, f := range goFiles(t) {
		if f.test || f.generated || !f.inside("rpc") || f.inside("rpc/importer") || f.inside("rpc/client") || f.inside("cmd/internal/backups") || f.name == "rpc/status.go" ||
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
