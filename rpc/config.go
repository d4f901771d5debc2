package rpc

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/alert"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/evaluation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry/tracing"
)

// EvaluationConfig describes the OpenAI-compatible endpoint that the server calls for score rules and for the console.
type EvaluationConfig = evaluation.Config

// AlertConfig describes how often the leader checks for regressions, and the webhook that it tells.
type AlertConfig = alert.Config

// Config configures a server. Start from DefaultConfig.
type Config struct {
	// Version of the program, for Health and the metrics port.
	Version string
	// TLS secures the API port; the zero value is plaintext.
	TLS TLSConfig
	// HTTP configures HTTP/JSON on the API port.
	HTTP HTTPConfig
	// Console configures the web console on the API port.
	Console ConsoleConfig
	// Commands lets the console import and export files.
	Commands Commands
	// Archival describes the vault and the retention job.
	Archival ArchivalConfig
	// Erasure describes what an erasure must reach.
	Erasure ErasureConfig
	// MaxConnections bounds open connections; more wait to be accepted.
	MaxConnections int
	// MaxPerAddress bounds the open connections from one address, so that one peer cannot lock out the others; more are
	// closed at once. 0 means no limit, which a proxy needs because all its clients share one address.
	MaxPerAddress int
	// ConnectionIdle and ConnectionAge close a connection after that long without a call, or in total; 0 means never.
	// Calls in flight may continue for a minute beyond the age.
	ConnectionIdle, ConnectionAge time.Duration
	// MaxCalls bounds the calls in flight, streams included, over all connections; more are refused.
	MaxCalls int
	// MaxBatches is how many full batches are handled at once, at most 1024; more wait briefly or are refused. 0 selects
	// two for each core, up to 16.
	MaxBatches int
	// RequestBudget bounds the bytes of the requests and replies over 4 KiB that are in flight, over all connections.
	// They use about three times that much memory.
	RequestBudget int64
	// PartialBudget bounds the bytes of partially received requests, over all connections. Above it, the connections
	// that have held the most for the longest are closed.
	PartialBudget int64
	// RequestTimeout is the deadline of unary calls whose caller set none, and of the first message and the first read of a
	// stream. An export that has begun may run this long even if its caller leaves or has an earlier deadline.
	RequestTimeout time.Duration
	// LeaderTimeout is how long a call waits for a leader before it fails with NO_LEADER.
	LeaderTimeout time.Duration
	// StallTimeout is how long the reader of a StreamQuery, an Export or a backup may keep the server waiting, for one
	// message or, beyond the time needed at 32 KiB a second, in total. These streams hold a store snapshot.
	StallTimeout time.Duration
	// MaxSnapshots bounds the streams that hold a store snapshot; more are refused.
	MaxSnapshots int
	// Credentials configures authentication.
	Credentials Credentials
	// AuditRetention is how many records each chain of the audit log retains. 0 keeps what the cluster has: at first 1,000,000.
	AuditRetention uint64
	// SearchOff disables search on this node, and deletes its index.
	SearchOff bool
	// IsOnePersons says that all data belongs to one person. A recall that names no user then reads that of every user.
	IsOnePersons bool
	// IndexStepBytes is how many bytes of nodes are indexed at a time; that takes about ten times as much memory. The
	// default, which 0 selects, is also the maximum: 8 MiB. Search's cache of word counts has the same size.
	IndexStepBytes int
	// CallCacheBytes is the size of the cache that recognizes resent messages. 0 selects the default, 32 MiB.
	CallCacheBytes int
	// SpanContentOff keeps no attributes, input or output of spans. Calls and documents are stored all the same.
	SpanContentOff bool
	// UsageMetadataKeys are the session metadata keys that get usage rollups. Another set rebuilds them.
	UsageMetadataKeys []string
	// Reflection and Health offer server reflection and grpc.health.v1.
	Reflection, Health bool
	// Disk returns this node's disk usage, for metrics; nil for a node without a disk.
	Disk func() telemetry.Disk
	// Members returns this node's view of the cluster membership, for metrics; it may be nil.
	Members func() (telemetry.Members, error)
	// Events holds the node's event counters, for metrics; it may be nil.
	Events *telemetry.NodeEvents
	// Serving reports fencing: it returns a context that is cancelled when the node is quarantined or removed and its state
	// must not be read. Fenced then returns the reason, preferably a *LogError. If the node recovers, Serving returns a new
	// context. Both may be nil.
	Serving func() context.Context
	Fenced  func() error
	// HasLeaderContact reports leader contact: it returns a context that is cancelled when this node has had no leader for about
	// LeaderTimeout. Calls then wait only briefly for one, and subscriptions end. When contact is back, it returns a
	// new context. It is nil for a single node.
	HasLeaderContact func() context.Context
	// Limit returns why a serving node is degraded, such as a full disk, or nil. The metrics port and NO_LEADER errors
	// show it. The field may be nil.
	Limit func() error
	// Awaits is an extra readiness check: it returns what a serving node still lacks before the cluster can rely on it,
	// such as its vote, or nil. Only /ready reports it, for rolling restarts; calls are served meanwhile. The field is
	// nil for a single node.
	Awaits func() error
	// AwaitErasureReplay holds calls on a restored cluster until the leader has applied the erasure receipts in the
	// backup repository. Set it if there is such a repository.
	AwaitErasureReplay bool
	// NodeID is written into the backups of this node. History is its log, for BackupService.Follow; it may be nil.
	NodeID  string
	History History
	// WaitLogApplied waits until the node has applied the commands in its own log. A backup that is not linearizable
	// requires that. It may be nil.
	WaitLogApplied func(context.Context) error
	// EncryptedAtRest reports that this node encrypts what it writes to disk. Other members may not.
	EncryptedAtRest bool
	// BackupKeys encrypt the backups that this node sends; nil for none.
	BackupKeys *keyring.Keyring
	// HasGeneratedKey reports that the static key is one that the server generated. Its backups record that.
	HasGeneratedKey bool
	// BackupRepository is the URL at which erasure receipts are stored, or empty. Backups record it for their restore.
	BackupRepository string
	// EncryptionStatus implements EncryptionService.Status; it may be nil.
	EncryptionStatus func(context.Context) (*pb.EncryptionStatusResponse, error)
	// Cluster implements ClusterService; nil disables that service.
	Cluster Cluster
	// Fleet implements PluginService; nil disables that service.
	Fleet Fleet
	// Senders shares the counts of ingestion with the other members; nil on a server without peers.
	Senders *Senders
	// Embedding adds vectors to search if its URL is not empty, or else to memories if its LocalDir is not. See
	// [Server.RunEmbedding].
	Embedding EmbeddingConfig
	// Extraction enables the extraction of memories if its URL is not empty. See [Server.RunExtraction].
	Extraction ExtractionConfig
	// Evaluation lets score rules and the console call a model if its URL is not empty.
	Evaluation EvaluationConfig
	// Alerts configures [Server.RunAlerts].
	Alerts AlertConfig
	// Registry implements RegistryService; nil if no model registry is configured.
	Registry *Registry
	// Tracing exports spans of calls; nil for none.
	Tracing *tracing.Exporter
	// Plugins runs hooks on writes and queries; nil for none. The server exports its metrics and does not close it.
	Plugins *plugin.Host
	// Logger receives panics, store errors and closed connections; nil for none.
	Logger hclog.Logger
	// Clock returns the current time. It is time.Now except in tests.
	Clock func() time.Time
}

// Defaults of Config.
const (
	DefaultMaxConnections = 10_000
	DefaultMaxPerAddress  = DefaultMaxConnections / 2
	DefaultMaxCalls       = 20_000
	DefaultMaxSnapshots   = 256
	DefaultRequestBudget  = 256 << 20 // bytes
	DefaultPartialBudget  = 256 << 20 // bytes
	DefaultRequestTimeout = 30 * time.Second
	DefaultLeaderTimeout  = 10 * time.Second
	DefaultStallTimeout   = time.Minute
)

// maxBatches is the highest Config.MaxBatches.
const maxBatches = 1024

// minAuditRetention is the lowest Config.AuditRetention.
const minAuditRetention = 1000

// DefaultConfig returns the default configuration.
func DefaultConfig() Config {
	return Config{
		Version: "dev", MaxConnections: DefaultMaxConnections, MaxPerAddress: DefaultMaxPerAddress, MaxCalls: DefaultMaxCalls,
		RequestBudget: DefaultRequestBudget, PartialBudget: DefaultPartialBudget, RequestTimeout: DefaultRequestTimeout,
		LeaderTimeout: DefaultLeaderTimeout, StallTimeout: DefaultStallTimeout, MaxSnapshots: DefaultMaxSnapshots, Reflection: true, Health: true,
		Clock: time.Now,
	}
}

// Validate reports every problem at once.
func (c Config) Validate() error {
	problems := []error{c.Credentials.validate(), c.validateHTTP(), c.validateConsole(), usage.CheckMetadataKeys(c.UsageMetadataKeys)}
	if c.Version == "" {
		problems = append(problems, errors.New("version is empty"))
	}
	if c.MaxConnections < 1 {
		problems = append(problems, fmt.Errorf("max connections is %d, must be at least 1", c.MaxConnections))
	}
	if c.AuditRetention != 0 && c.AuditRetention < minAuditRetention {
		problems = append(problems, fmt.Errorf("audit retention is %d records, must be at least %d", c.AuditRetention, minAuditRetention))
	}
	if c.MaxPerAddress < 0 {
		problems = append(problems, fmt.Errorf("max connections per address is %d, must not be negative (0 means no limit)", c.MaxPerAddress))
	}
	if c.MaxCalls < 1 || c.MaxSnapshots < 1 {
		problems = append(problems, fmt.Errorf("max calls is %d and max snapshots is %d, both must be at least 1", c.MaxCalls, c.MaxSnapshots))
	}
	if c.MaxBatches < 0 || c.MaxBatches > maxBatches {
		problems = append(problems, fmt.Errorf("max batches is %d, must be 1 to %d, or 0 for two for each core", c.MaxBatches, maxBatches))
	}
	if c.ConnectionIdle < 0 || c.ConnectionAge < 0 {
		problems = append(problems, fmt.Errorf("connection idle timeout is %v and max age is %v, neither may be negative (0 means never)", c.ConnectionIdle, c.ConnectionAge))
	}
	if c.RequestBudget < graph.MaxRequestBytes {
		problems = append(problems, fmt.Errorf("request budget is %d bytes, must be at least %d", c.RequestBudget, graph.MaxRequestBytes))
	}
	if c.PartialBudget < graph.MaxRequestBytes {
		problems = append(problems, fmt.Errorf("partial request budget is %d bytes, must be at least %d", c.PartialBudget, graph.MaxRequestBytes))
	}
	for _, d := range []struct {
		name  string
		value time.Duration
	}{{"request timeout", c.RequestTimeout}, {"leader timeout", c.LeaderTimeout}, {"stall timeout", c.StallTimeout}} {
		if d.value < time.Millisecond {
			problems = append(problems, fmt.Errorf("%s is %v, must be at least 1ms", d.name, d.value))
		}
	}
	_, err := c.TLS.load()
	return errors.Join(append(problems, err)...)
}
