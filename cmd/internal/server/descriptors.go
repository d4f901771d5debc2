package server

import (
	"cmp"
	"fmt"
	"math"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

// Bounds of the shares of a descriptorBudget.
const (
	// minTableFiles is the smallest table cache that Pebble accepts.
	minTableFiles, maxTableFiles = 64, 4096
	// minOtherFiles and maxOtherFiles cover the Raft log, the outputs of flushes and compactions, snapshots, backups,
	// listeners and connections to outside services.
	minOtherFiles, maxOtherFiles = 32, 1024
	// maxPeerFiles covers 128 handshakes on the peer port, 64 gossip streams and the connections between members.
	maxPeerFiles = 256
	// maxMetricsConnections is also the metrics port's own limit.
	maxMetricsConnections = 256
	minClientConnections  = 16
)

// A descriptorBudget divides the process's limit on open files. The store and the log come first, because the node
// exits if they cannot open a file. Clients get the remainder.
type descriptorBudget struct {
	limit int
	// tables is the size of the store's cache of open tables.
	tables int
	// metrics and clients are the connections that the metrics port and the API may have open.
	metrics, clients int
}

// newDescriptorBudget divides limit, where 0 means no limit. It fails if too little remains for clients.
func newDescriptorBudget(limit int, hasPeers bool) (descriptorBudget, error) {
	limit = cmp.Or(limit, math.MaxInt32)
	b := descriptorBudget{
		limit:   limit,
		tables:  min(max(limit/8, minTableFiles), maxTableFiles),
		metrics: min(limit/16, maxMetricsConnections),
	}
	// Two generations of the store are open while a snapshot is installed, each with its own table cache.
	reserved := 2*b.tables + b.metrics + min(max(limit/8, minOtherFiles), maxOtherFiles)
	if hasPeers {
		reserved += min(limit/4, maxPeerFiles)
	}
	b.clients = limit - reserved
	if b.clients < minClientConnections {
		return b, fmt.Errorf("the limit on open files is %d, too low for the store and %d clients: raise it to 1024 or more "+
			"(ulimit -n, or LimitNOFILE in a systemd unit)", limit, minClientConnections)
	}
	return b, nil
}

// limitClients lowers the API's connection limits to the budget.
func (b descriptorBudget) limitClients(api *rpc.Config, logger hclog.Logger) {
	if api.MaxConnections <= b.clients {
		return
	}
	if api.MaxPerAddress < api.MaxConnections { // one address must still be unable to take every connection
		api.MaxPerAddress = min(api.MaxPerAddress, b.clients/2)
	}
	api.MaxConnections = b.clients
	logger.Warn("lowered --max-connections to fit the limit on open files; raise ulimit -n to accept more",
		"open_files", b.limit, "max_connections", api.MaxConnections, "max_connections_per_address", api.MaxPerAddress)
}

// MaxClientConnections returns how many client connections a limit on open files allows. It fails if a server cannot
// start with that limit.
func MaxClientConnections(limit int, hasPeers bool) (int, error) {
	b, err := newDescriptorBudget(limit, hasPeers)
	return b.clients, err
}
