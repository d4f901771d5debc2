package config

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

// limits holds the bounds on connections, calls, memory and the Raft log.
type limits struct {
	maxConnections, maxPerAddress, maxCalls, maxSnapshots int
	maxBatches                                            int
	requestMemory, partialMemory, maxLogBytes             Size
	requestTimeout, stallTimeout                          time.Duration
	auditRetention                                        uint64
	connectionIdle, connectionAge                         time.Duration
}

// defaultLimits returns the defaults of packages rpc and cluster.
func defaultLimits() limits {
	api := rpc.DefaultConfig()
	return limits{
		maxConnections: api.MaxConnections, maxPerAddress: api.MaxPerAddress,
		maxCalls: api.MaxCalls, maxSnapshots: api.MaxSnapshots,
		requestMemory: Size(api.RequestBudget), partialMemory: Size(api.PartialBudget), maxLogBytes: cluster.DefaultMaxLogBytes,
		requestTimeout: api.RequestTimeout, stallTimeout: api.StallTimeout,
		connectionIdle: api.ConnectionIdle, connectionAge: api.ConnectionAge,
	}
}

// addFlags adds the flags to cmd, with the current values as defaults.
func (l *limits) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.IntVar(&l.maxConnections, "max-connections", l.maxConnections,
		"maximum number of open connections (GRPC_MAX_CONNECTIONS)")
	f.IntVar(&l.maxPerAddress, "max-connections-per-address", l.maxPerAddress,
		"maximum number of connections from one address; "+
			"0 is no limit: use it behind a proxy, where all clients share an address (GRPC_MAX_CONNECTIONS_PER_ADDRESS)")
	f.DurationVar(&l.connectionIdle, "max-connection-idle", l.connectionIdle,
		"close a connection that has had no call for this long; 0 disables (GRPC_MAX_CONNECTION_IDLE_MS)")
	f.DurationVar(&l.connectionAge, "max-connection-age", l.connectionAge,
		"make a client reconnect after this long; its calls get another minute; 0 disables (GRPC_MAX_CONNECTION_AGE_MS)")
	f.IntVar(&l.maxCalls, "max-calls", l.maxCalls,
		"maximum number of calls in flight, including streams (GRPC_MAX_CALLS)")
	f.IntVar(&l.maxBatches, "max-batches", 0,
		"number of full batches of spans, calls or records that are handled at once, up to 1024; 0 is two for each core, up to 16")
	f.DurationVar(&l.requestTimeout, "request-timeout", l.requestTimeout,
		"deadline for calls that arrive without one, and for a stream's first message (REQUEST_TIMEOUT_MS)")
	f.DurationVar(&l.stallTimeout, "stall-timeout", l.stallTimeout,
		"how long a slow reader of StreamQuery or Export may block the server (GRPC_STALL_TIMEOUT_MS)")
	f.IntVar(&l.maxSnapshots, "max-snapshots", l.maxSnapshots,
		"maximum number of concurrent streamed queries, exports and backups; each holds a store snapshot (GRPC_MAX_SNAPSHOTS)")
	f.Uint64Var(&l.auditRetention, "audit-retention", 0,
		"number of records that each chain of the audit log retains, at least 1000; 0 keeps the cluster's current value, at first 1000000")
	f.Var(&l.requestMemory, "request-memory",
		"memory budget for in-flight requests and replies larger than 4 KiB (GRPC_REQUEST_MEMORY)")
	f.Var(&l.partialMemory, "partial-request-memory",
		"memory budget for partially received requests (GRPC_PARTIAL_REQUEST_MEMORY)")
	f.Var(&l.maxLogBytes, "max-log-bytes",
		"maximum size of the Raft log; the last 1024 entries are always kept (RAFT_MAX_LOG_BYTES)")
}

// apply copies the limits of the gRPC service into c.
func (l *limits) apply(c *rpc.Config) {
	c.MaxConnections = l.maxConnections
	c.MaxPerAddress = l.maxPerAddress
	c.ConnectionIdle = l.connectionIdle
	c.ConnectionAge = l.connectionAge
	c.AuditRetention = l.auditRetention
	c.MaxCalls = l.maxCalls
	c.MaxSnapshots = l.maxSnapshots
	c.MaxBatches = l.maxBatches
	c.RequestTimeout = l.requestTimeout
	c.StallTimeout = l.stallTimeout
	c.RequestBudget = int64(l.requestMemory)
	c.PartialBudget = int64(l.partialMemory)
}
