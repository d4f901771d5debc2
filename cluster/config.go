package cluster

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/reserve"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// Limits of the write path (docs/internals/decisions.md, D13).
const (
	// MaxQueuedCommands and MaxQueuedBytes bound the proposal queue. A command beyond them is refused at once.
	MaxQueuedCommands = 8192
	MaxQueuedBytes    = 128 << 20
	// MaxEntryCommands and MaxEntryBytes bound one log entry, unless a single command is larger.
	MaxEntryCommands = 512
	MaxEntryBytes    = 256 << 10
	// MaxEntriesInFlight bounds the entries that are proposed but not applied: one is written while the next fills.
	MaxEntriesInFlight = 2
	// MaxCommandBytes bounds one command: a request of the maximum size, plus the ids generated for it.
	MaxCommandBytes = 2 * graph.MaxRequestBytes
)

// Settings that operators cannot change (docs/internals/decisions.md, D20).
const (
	maxAppendEntries = 64
	minTrailingLogs  = 1024
	minLogBytes      = 1 << 20
	notifyBuffer     = 16
	drainTimeout     = 5 * time.Second

	failedCloseTimeout = 5 * time.Second
)

// Defaults of [Config].
const (
	DefaultSnapshotInterval  = 30 * time.Second
	DefaultSnapshotThreshold = 4096
	DefaultTrailingLogs      = 20480
	DefaultSnapshotBytes     = 256 << 20
	DefaultMaxLogBytes       = 384 << 20
	DefaultTickInterval      = time.Second
	DefaultScrubInterval     = 6 * time.Hour
	DefaultScrubRate         = 8 << 20
)

// Timing holds Raft's timeouts.
type Timing struct {
	// Heartbeat is how long a follower waits without contact before it starts an election. It is also the leader's
	// lease: with a shorter one, a leader would step down over slow responses although no follower had missed it.
	// Election is the election timeout, and must be at least Heartbeat.
	Heartbeat, Election time.Duration
	// Commit is how long a leader waits before it sends the commit index to an idle follower.
	Commit time.Duration
}

// LAN returns the timing for nodes in one data center.
func LAN() Timing {
	return Timing{Heartbeat: 300 * time.Millisecond, Election: 300 * time.Millisecond, Commit: 10 * time.Millisecond}
}

// WAN returns the timing for nodes that are far apart.
func WAN() Timing {
	return Timing{Heartbeat: 2 * time.Second, Election: 2 * time.Second, Commit: 50 * time.Millisecond}
}

// Config configures a Node. A zero field takes its default.
type Config struct {
	// Folder is the data directory. It is created if missing, and ignored with InMemory.
	Folder string
	// InMemory keeps the log, the vote and the store in memory. The code paths are the same, but nothing survives the
	// process.
	InMemory bool
	// Disk, if not nil, keeps what an in-memory node has written, so that it can restart as after a crash. It requires
	// InMemory.
	Disk Disk
	// Name is the prefix of the node id that the first start generates: 1 to 63 of a-z, 0-9 and inner hyphens.
	Name string
	// Version is the program's version. The first start records it.
	Version string
	// Random is the source of ids and keys: crypto/rand.Reader, except in tests. It is required.
	Random io.Reader
	// Clock stamps commands; time.Now when nil.
	Clock func() time.Time
	// Totals returns the completed calls, failed calls and accepted writes of the node's server, which [Node.PeerStatus]
	// reports. It may be nil.
	Totals func() (requests, errors, writes uint64)
	// OptionalJobs has an entry for each leader job that needs configuration. The value describes the missing settings,
	// or is "" if this node has them. See [Health].
	OptionalJobs map[string]string
	// SharedSettings has the settings of jobs that should be those of the leader, by their description. No value is secret.
	SharedSettings map[string]string
	// CheckPlugins returns the check Plugins of [Health]. It must not block, and may be nil.
	CheckPlugins func() error
	// Logger receives the log of Raft and of the node. Nil discards it.
	Logger hclog.Logger
	// Timing of Raft, LAN when zero.
	Timing Timing
	// SnapshotInterval is how often a snapshot is considered. One is taken after SnapshotThreshold entries, or after
	// SnapshotBytes of log or a quarter of MaxLogBytes, whichever is less. TrailingLogs entries (at least 1024) are
	// kept after it, or fewer, down to 1024, if they exceed half of MaxLogBytes.
	SnapshotInterval  time.Duration
	SnapshotThreshold uint64
	SnapshotBytes     uint64
	TrailingLogs      uint64
	// MaxLogBytes bounds the size of the entries in the log, and is at least 1 MiB. 1024 entries are kept even if they
	// exceed it.
	MaxLogBytes uint64
	// LogCacheBytes bounds the cache of the latest log entries; 0 means 64 MiB.
	LogCacheBytes int
	// AppendEntries is how many log entries Raft reads into memory at once, to replicate or to apply them: 1 to 64, and
	// 64 by default.
	AppendEntries int
	// DiskReserve is how many bytes must stay free on the disk of the data directory. Below that, commands are refused.
	// 0 means the larger of 1 GiB and 5% of the disk; [reserve.None] means no reserve.
	DiskReserve int64
	// Store holds the options of the on-disk store. Its OnError is called before the node's own handling. Its Keys
	// encrypt the Raft log too, and the node re-encrypts existing data under the active key in the background.
	Store store.Options
	// Peers gives the node a peer port. Nil means a single-node cluster without a port, whose data directory can be
	// given one later. With Peers and an empty data directory, the node waits for [Node.Found] or [Node.Adopt].
	Peers *PeersConfig
	// Retention limits how long events are kept. Zero keeps them forever.
	Retention fsm.Retention
	// TickInterval is how often the node checks whether garbage collection or a snapshot is due.
	TickInterval time.Duration
	// ScrubInterval is the pause between two verifications of the store's files; negative means none. ScrubRate bounds
	// their reads, in bytes per second.
	ScrubInterval time.Duration
	ScrubRate     int64
	// AutoFinalize raises the feature level to this program's when a node without peers becomes leader. It is for
	// development: afterwards an older release cannot open the data.
	AutoFinalize bool
	// Events holds the callbacks for metrics.
	Events Events
	// Fatal is called once if the node fails: its store or log has failed, or its disk hangs. It should exit the
	// process. It must not call Close on the calling goroutine, because a hung write may never return. The node
	// proposes and applies nothing afterwards.
	Fatal func(error)

	// These hooks replace the disk in tests, also for an in-memory node.
	measureSpace func(folder string) (reserve.Space, error)
	wrapLogs     func(raft.LogStore) raft.LogStore
	wrapStable   func(raft.StableStore) raft.StableStore
	testSync     func() error
	openStore    func(folder string, o store.Options) (*store.Store, error)
	// noReclaim turns space reclamation off, for a test that needs the log to stay in its first file.
	noReclaim bool
	// firstLevel is the feature level of a new cluster: firstFeatureLevel, unless a test needs that of an old one.
	firstLevel uint32
}

func (c Config) withDefaults() Config {
	if c.Clock == nil {
		c.Clock = time.Now
	}
	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	if c.Timing == (Timing{}) {
		c.Timing = LAN()
	}
	setDefault(&c.SnapshotInterval, DefaultSnapshotInterval)
	setDefault(&c.SnapshotThreshold, DefaultSnapshotThreshold)
	setDefault(&c.SnapshotBytes, DefaultSnapshotBytes)
	setDefault(&c.TrailingLogs, DefaultTrailingLogs)
	setDefault(&c.MaxLogBytes, DefaultMaxLogBytes)
	setDefault(&c.AppendEntries, maxAppendEntries)
	setDefault(&c.ScrubInterval, DefaultScrubInterval)
	setDefault(&c.ScrubRate, DefaultScrubRate)
	setDefault(&c.TickInterval, DefaultTickInterval)
	setDefault(&c.firstLevel, firstFeatureLevel)
	return c
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// Validate applies the defaults and reports every problem at once.
func (c Config) Validate() error {
	c = c.withDefaults()
	var problems []error
	add := func(bad bool, format string, args ...any) {
		if bad {
			problems = append(problems, fmt.Errorf(format, args...))
		}
	}
	t := c.Timing
	add(!c.InMemory && c.Folder == "", "data directory is not set")
	add(!c.InMemory && c.Disk != nil, "a simulated disk requires an in-memory node")
	add(c.Random == nil, "source of randomness is missing")
	add(c.TrailingLogs < minTrailingLogs, "trailing logs are %d, must be at least %d", c.TrailingLogs, minTrailingLogs)
	add(c.MaxLogBytes < minLogBytes, "log size limit is %d bytes, must be at least %d", c.MaxLogBytes, minLogBytes)
	add(c.AppendEntries < 1 || c.AppendEntries > maxAppendEntries, "entries per append are %d, must be 1 to %d",
		c.AppendEntries, maxAppendEntries)
	add(c.SnapshotInterval < time.Millisecond, "snapshot interval is %v, must be at least 1ms", c.SnapshotInterval)
	add(c.TickInterval < time.Millisecond, "tick interval is %v, must be at least 1ms", c.TickInterval)
	add(t.Heartbeat <= 0 || t.Heartbeat > t.Election, "timing: want 0 < heartbeat %v <= election %v", t.Heartbeat, t.Election)
	add(t.Commit < time.Millisecond, "timing: commit is %v, must be at least 1ms", t.Commit)
	add(c.DiskReserve < reserve.None, "disk reserve is %d bytes, must not be negative", c.DiskReserve)
	add(c.Peers != nil && c.Peers.Open == nil, "peers: Open is not set")
	add(c.Peers != nil && c.Peers.SnapshotRate < 0, "peers: snapshot rate is negative")
	add(c.ScrubRate < 0, "scrub rate is %d bytes per second, must not be negative", c.ScrubRate)
	add(c.Retention.Age < 0, "event retention is %v, must not be negative", c.Retention.Age)
	return errors.Join(problems...)
}
