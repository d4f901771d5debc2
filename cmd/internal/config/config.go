// Package config defines the settings of a server: their flags, environment variables, file keys and defaults.
//
// [Load] resolves each setting from its flag, else the environment, else the file, else the default. [Config.Validate]
// reports every problem at once, before the server creates a file or opens a port. The package translates settings
// into the configurations of the lower layers, and starts nothing.
package config

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/reserve"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

// Defaults of the server's flags.
const (
	DefaultDataDir     = "./data"
	DefaultHost        = "127.0.0.1"
	DefaultGRPCPort    = 50051
	DefaultMetricsPort = 9090
	// DevDiskReserve caps the automatic disk reserve of `dev` and `cluster local`. They share their disk with everything
	// else on a laptop, of which 5% is often not free.
	DevDiskReserve = reserve.LeastDefaultBytes
	// Events older than this, or beyond this many, are trimmed.
	defaultEventAge   = 30 * 24 * time.Hour
	defaultEventCount = 10_000_000
)

// Config holds the settings of a server. AddFlags binds them to flags and sets the defaults; [Load] completes them.
type Config struct {
	// Version is the program's version. It is not a setting.
	Version string
	// Dev is set by `dev`, whose defaults suit a laptop. It is not a setting.
	Dev bool
	// IsOnePersons is set by `mcp` for its local server. It is not a setting.
	IsOnePersons bool

	DataDir          string
	InMemory, Sample bool
	// AutoFinalize raises the feature level as soon as the node leads. `dev` sets it: it is never downgraded.
	AutoFinalize          bool
	GRPCHost, MetricsHost string
	GRPCPort, MetricsPort int
	// Pprof serves Go's profiles on the metrics port.
	Pprof                      bool
	logLevel                   string
	logJSON, quietRaft         bool
	limits                     limits
	search                     onOff
	reflection, health         bool
	snapshotThreshold          uint64
	snapshotInterval           time.Duration
	trailingLogs, retainEvents uint64
	retainAge                  time.Duration
	scrubInterval              time.Duration
	scrubRate                  Size
	diskReserve                reserveSize
	TLS                        rpc.TLSConfig
	http                       rpc.HTTPConfig
	console                    consoleFlags
	spanContent                bool
	usageKeys                  []string
	credentials                Credentials
	memory                     memory
	Peers                      Peers
	Plugins                    Plugins
	Tracing                    Tracing
	Registry                   Registry
	Archive                    Archive
	Backups                    Backups
	Observatory                Observatory
	Embedding                  Embedding
	Extraction                 Extraction
	Evaluation                 Evaluation
	Alerts                     Alerts
	Encryption                 Encryption
	// Warnings describe settings that [Load] ignored or found suspicious. The server logs them at startup.
	Warnings []string
}

// logLevels returns the log levels, the most verbose first.
func logLevels() []string { return []string{"trace", "debug", "info", "warn", "error", "off"} }

// AddFlags adds the flags that every server has to cmd, and sets their defaults in c.
func (c *Config) AddFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.DataDir, "data-dir", DefaultDataDir, "data directory (DB_PATH)")
	f.StringVar(&c.GRPCHost, "grpc-host", DefaultHost, "listen address of the gRPC and HTTP API (GRPC_HOST)")
	f.IntVar(&c.GRPCPort, "grpc-port", DefaultGRPCPort, "port of the gRPC and HTTP API; 0 picks a free port (GRPC_PORT)")
	f.StringVar(&c.MetricsHost, "metrics-host", DefaultHost, "listen address of the metrics and health endpoints")
	f.IntVar(&c.MetricsPort, "metrics-port", DefaultMetricsPort,
		"port of the metrics and health endpoints; 0 picks a free port (METRICS_PORT)")
	f.BoolVar(&c.Pprof, "pprof", false, "serve Go profiles at /debug/pprof/ on the metrics port (ENABLE_PPROF)")
	f.StringVar(&c.logLevel, "log-level", "info", strings.Join(logLevels(), ", ")+" (LOG_LEVEL, RUST_LOG)")
	f.BoolVar(&c.logJSON, "log-json", false, "log as JSON, one object per line")
	c.addTLSFlags(cmd)
	c.addHTTPFlags(cmd)
	c.addUsageFlags(cmd)
	f.Var(&c.memory, "memory", "memory that the server may use, such as 512MiB; it sizes the caches and request budgets. "+
		"At least "+formatSize(minMemory)+"; auto uses the cgroup limit (MEMORY_GRAPH_MEMORY)")
	c.limits = defaultLimits()
	c.limits.addFlags(cmd)
	c.Plugins = defaultPlugins()
	c.Plugins.addFlags(cmd)
	c.credentials.addFlags(cmd)
	c.Tracing.addFlags(cmd)
	c.Registry.addFlags(cmd)
	c.Archive.addFlags(cmd)
	c.Backups.addFlags(cmd)
	c.Observatory.addFlags(cmd)
	c.Embedding.addFlags(cmd)
	c.Extraction.addFlags(cmd)
	c.Evaluation.addFlags(cmd)
	c.Alerts.addFlags(cmd)
	AddEncryptionFlag(cmd, &c.Encryption.keyFile, "to encrypt the data directory and backups; one key per line, and all decrypt")
	c.search = true
	f.Var(&c.search, "search", "on, or off to disable search on this node and delete its index (MEMORY_GRAPH_SEARCH)")
	f.BoolVar(&c.reflection, "reflection", true, "enable gRPC server reflection (ENABLE_REFLECTION)")
	f.BoolVar(&c.health, "health", true, "enable the grpc.health.v1 service (ENABLE_HEALTH)")
	f.Uint64Var(&c.snapshotThreshold, "snapshot-threshold", cluster.DefaultSnapshotThreshold,
		"number of new log entries that triggers a snapshot and log compaction")
	f.DurationVar(&c.snapshotInterval, "snapshot-interval", cluster.DefaultSnapshotInterval,
		"how often to check whether a snapshot is due")
	f.Uint64Var(&c.trailingLogs, "trailing-logs", cluster.DefaultTrailingLogs,
		"log entries to keep after a snapshot; at least 1024")
	f.DurationVar(&c.scrubInterval, "scrub-interval", cluster.DefaultScrubInterval,
		"pause between two background verifications of the store's files; 0 disables them")
	c.scrubRate = cluster.DefaultScrubRate
	f.Var(&c.scrubRate, "scrub-rate", "maximum bytes per second that the background verification reads")
	f.Uint64Var(&c.retainEvents, "event-retention-count", defaultEventCount,
		"number of events to retain; 0 retains all")
	f.DurationVar(&c.retainAge, "event-retention-age", defaultEventAge, "how long to retain events; 0 is no limit")
	autoReserve := "the larger of 1 GiB and 5%"
	if c.Dev {
		autoReserve = "1 GiB"
	}
	f.Var(&c.diskReserve, "disk-reserve", "refuse writes when the data directory's disk has less free space than this: "+
		"a size such as 512MiB, auto for "+autoReserve+", or 0 for no reserve (DISK_RESERVE)")
	_ = cmd.MarkFlagDirname("data-dir")
	setting.SetChoices(cmd, "log-level", logLevels()...)
}

// keyVariables maps each environment variable that holds a key to the field that stores its value.
func (c *Config) keyVariables() map[string]*string {
	return map[string]*string{
		APIKeysVariable:        &c.credentials.keysFromEnv,
		RegistryKeyVariable:    &c.Registry.keyFromEnv,
		EncryptionKeyVariable:  &c.Encryption.keysFromEnv,
		VaultKeyVariable:       &c.Archive.keyFromEnv,
		ArchiveKeyVariable:     &c.Archive.archiveKeyFromEnv,
		ObservatoryKeyVariable: &c.Observatory.keyFromEnv,
		embeddingKeyVariable:   &c.Embedding.keyFromEnv,
		extractionKeyVariable:  &c.Extraction.keyFromEnv,
		evaluationKeyVariable:  &c.Evaluation.keyFromEnv,
		alertURLVariable:       &c.Alerts.urlFromEnv,
		alertSecretVariable:    &c.Alerts.secretFromEnv,
	}
}

func (c *Config) readKeys(getenv func(string) string) {
	for variable, key := range c.keyVariables() {
		*key = getenv(variable)
	}
}

// Validate checks what parsing the flags cannot, and reports every problem at once.
func (c *Config) Validate() error {
	var problems problemList
	_, err := parseLevel(c.logLevel)
	problems.addIf(err != nil, "--log-level: %w", err)
	for _, l := range []struct {
		what, host string
		port       int
	}{{"grpc", c.GRPCHost, c.GRPCPort}, {"metrics", c.MetricsHost, c.MetricsPort}} {
		problems.addIf(l.port < 0 || l.port > math.MaxUint16, "--%s-port: %d is not a valid port: use 0 to 65535", l.what, l.port)
		problems.addIf(l.host == "", "--%s-host is empty: use 0.0.0.0 to listen on every address", l.what)
	}
	same := c.GRPCPort == c.MetricsPort &&
		(c.GRPCHost == c.MetricsHost || IsUnspecified(c.GRPCHost) || IsUnspecified(c.MetricsHost))
	problems.addIf(c.GRPCPort != 0 && same, "--grpc-port and --metrics-port are both %d", c.GRPCPort)
	// Package cluster reads 0 as "use the default", which would silently ignore the setting.
	problems.addIf(c.snapshotThreshold == 0, "--snapshot-threshold is 0, must be at least 1")
	problems.addIf(c.snapshotInterval == 0, "--snapshot-interval is 0, must be at least 1ms")
	problems.addIf(c.limits.maxLogBytes == 0, "--max-log-bytes is 0, must be at least 1MiB")
	problems.addIf(c.scrubInterval < 0, "--scrub-interval is %v, must not be negative", c.scrubInterval)
	problems.addIf(c.scrubInterval > 0 && c.scrubRate == 0, "--scrub-rate is 0: use --scrub-interval 0 to disable the scrub")
	problems.addIf(c.trailingLogs == 0, "--trailing-logs is 0, must be at least 1024")
	return errors.Join(append(problems, c.Node(nil, nil).Validate(), c.API(nil).Validate(), c.Plugins.Validate(), c.memory.validate(),
		c.Peers.validate(c), c.credentials.validate(), c.Tracing.validate(), c.Registry.validate(), c.Archive.validate(),
		c.Backups.validate(), c.Observatory.validate(), c.Embedding.validate(), c.Extraction.validate(), c.Evaluation.validate(),
		c.Alerts.validate(), c.validateExposure(), c.validateKeyOfNode())...)
}

// Node returns the configuration of the Raft node. The node calls fail when it cannot continue.
func (c *Config) Node(logger hclog.Logger, fail context.CancelCauseFunc) cluster.Config {
	node := cluster.Config{
		Folder: c.DataDir, InMemory: c.InMemory, Name: c.Peers.NodeID, Timing: c.Peers.timing.timing(),
		Version: c.Version, Random: rand.Reader, Logger: logger,
		SnapshotThreshold: c.snapshotThreshold, SnapshotInterval: c.snapshotInterval, TrailingLogs: c.trailingLogs,
		MaxLogBytes: uint64(c.limits.maxLogBytes),
		DiskReserve: int64(c.diskReserve), AutoFinalize: c.AutoFinalize,
		ScrubInterval: c.scrubInterval, ScrubRate: int64(c.scrubRate),
		Retention: c.Retention(),
		Store:     store.Options{Keys: c.Encryption.Keys},
		Fatal:     func(err error) { fail(nodeFailure(err)) },
	}
	if c.scrubInterval == 0 {
		node.ScrubInterval = -1 // package cluster reads 0 as the default
	}
	if c.Dev && c.diskReserve == 0 {
		node.DiskReserve = DevDiskReserve
	}
	c.Memory().applyTo(&node)
	return node
}

// nodeFailure adds the next steps to the error of a corrupt store, unless it has them.
func nodeFailure(err error) error {
	if errors.Is(err, store.ErrDamaged) && !strings.Contains(err.Error(), "--salvage") {
		err = fmt.Errorf("%w; restart the server, which repairs what it can. If a single node then refuses to start, "+
			"run `memory-graph check --data-dir OLD --salvage NEW`", err)
	}
	return fmt.Errorf("the node failed: %w", err)
}

// Retention returns the retention limits of the event feed.
func (c *Config) Retention() fsm.Retention {
	return fsm.Retention{Count: c.retainEvents, Age: c.retainAge}
}

// API returns the configuration of the gRPC service. logger may be nil.
func (c *Config) API(logger hclog.Logger) rpc.Config {
	cfg := rpc.DefaultConfig()
	cfg.Version = c.Version
	if logger != nil {
		cfg.Logger = logger.Named("rpc")
	}
	cfg.TLS = c.TLS
	cfg.HTTP = c.httpConfig()
	cfg.Console = c.console.config()
	cfg.Console.SignInSecrets = c.Peers.signInSecrets()
	cfg.UsageMetadataKeys = c.usageMetadataKeys()
	cfg.SpanContentOff = !c.spanContent
	c.limits.apply(&cfg)
	cfg.Credentials = c.credentials.api(c.TLS.ClientCAFile != "")
	cfg.Credentials.Required = cfg.Credentials.Required || c.requiresGeneratedKey()
	cfg.EncryptedAtRest = c.Encryption.Keys.Encrypts()
	cfg.BackupKeys = c.Encryption.Keys
	cfg.HasGeneratedKey = c.HasGeneratedKey()
	cfg.BackupRepository = c.Backups.To
	cfg.IsOnePersons = c.IsOnePersons
	cfg.SearchOff = !bool(c.search)
	cfg.IndexStepBytes = c.Memory().indexStep
	cfg.CallCacheBytes = c.Memory().callCache
	cfg.Reflection = c.reflection
	cfg.Health = c.health
	return cfg
}

// IsUnspecified reports whether host is a wildcard address: 0.0.0.0 or ::.
func IsUnspecified(host string) bool {
	ip := net.ParseIP(host)
	return ip != nil && ip.IsUnspecified()
}

// DataLocation returns the data directory, or "memory", for the ready line.
func (c *Config) DataLocation() string {
	if c.InMemory {
		return "memory"
	}
	return c.DataDir
}

func parseLevel(name string) (hclog.Level, error) {
	level := hclog.LevelFromString(strings.ToLower(name))
	if level == hclog.NoLevel {
		return level, fmt.Errorf("%q is not a log level: use one of %s", name, strings.Join(logLevels(), ", "))
	}
	return level, nil
}

// NewLogger returns the server's logger, which writes to w. The configuration must be valid.
func (c *Config) NewLogger(w io.Writer) hclog.Logger {
	level, _ := parseLevel(c.logLevel) // Validate has checked it
	options := &hclog.LoggerOptions{Name: "memory-graph", Level: level, Output: w, JSONFormat: c.logJSON}
	if c.quietRaft {
		options.IndependentLevels = true
		options.SubloggerHook = onlyErrorsOfRaft
	}
	return hclog.New(options)
}

// onlyErrorsOfRaft hides the election that a single node holds at every start, and its warning of a missed heartbeat.
func onlyErrorsOfRaft(logger hclog.Logger) hclog.Logger {
	if strings.HasSuffix(logger.Name(), ".raft") {
		logger.SetLevel(hclog.Error)
	}
	return logger
}

// A problemList collects what is wrong with the settings.
type problemList []error

func (p *problemList) addIf(bad bool, format string, args ...any) {
	if bad {
		*p = append(*p, fmt.Errorf(format, args...))
	}
}
