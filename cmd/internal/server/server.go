// Package server assembles and runs a node: the Raft node, the gRPC service, peers, plugins and the leader's jobs.
//
// [Run] opens the parts in dependency order and closes them in reverse. It returns nil after a requested stop, and
// after a failure returns the cause within a bounded time, even if the disk hangs. The package takes a validated
// configuration and knows nothing of flags or commands. It never writes to the store except through the log.
package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/process"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/nodeapi"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
)

const (
	// drainTimeout is how long calls that have begun may go on after a signal to stop.
	drainTimeout = 10 * time.Second
	// failedDrainTimeout is how long a server that has failed may take to answer the calls that have begun: those who met the failure are
	// to hear of it.
	failedDrainTimeout = 500 * time.Millisecond
	// failedCloseTimeout is how long a server that has failed may take to close. The disk that made it fail may never answer.
	failedCloseTimeout = 5 * time.Second
	// notReadyLogInterval is how often a server that is not ready yet says so.
	notReadyLogInterval = 5 * time.Second
)

// Options are what a server needs besides its settings.
type Options struct {
	Logger hclog.Logger
	// Plugins are the plugins that are compiled into the program.
	Plugins []func() sdk.Plugin
	// OnReady is called once, when the node serves reads and writes. An error stops the server. It is not called on a
	// node that is quarantined or removed.
	OnReady func(context.Context, Endpoints) error
}

// Endpoints are the addresses on which a server listens.
type Endpoints struct {
	API, Metrics net.Addr
	// PeerFields is "peer=HOST:PORT gossip=HOST:PORT " for the ready line, or empty on a node without peers.
	PeerFields string
}

// Run runs a server until ctx is done, which is a clean stop, or until the server fails. cfg must be valid. Run sets
// the umask and the garbage collector's limits for the whole process.
func Run(ctx context.Context, cfg config.Config, opts Options) error {
	process.RestrictUmask()
	tuneGC()
	return supervise(ctx, func(ctx context.Context, failed *failure) error { return run(ctx, &cfg, opts, failed) })
}

// run opens the parts of a server, serves, and closes them. Its defers, read backwards, are the shutdown sequence.
func run(ctx context.Context, cfg *config.Config, opts Options, failed *failure) (err error) {
	logger := opts.Logger
	raftMetrics, err := newRaftCollector()
	if err != nil {
		return err
	}
	counts := telemetry.NewNodeEvents()
	ports := &listeners{config: cfg}
	defer closing(&err, ports.close)
	plugins := &pluginRuntime{config: cfg, compiledIn: opts.Plugins, logger: logger.Named("plugins")}
	defer closing(&err, plugins.close)
	peers, err := newPeering(cfg, logger, ports, counts)
	if err != nil {
		return err
	}
	jobs := &leaderJobs{config: cfg, logger: logger.Named("jobs")}
	if err := jobs.prepare(); err != nil {
		return err
	}
	admin := nodeapi.NewAdmin(cfg.Version, cfg.Retention(), jobs)
	nodeConfig := cfg.Node(logger, failed.report)
	nodeConfig.Events = eventCounters(counts)
	node, err := cluster.Open(peers.configure(nodeConfig, admin, jobs, plugins))
	if err != nil {
		return err
	}
	defer closing(&err, node.Close)
	if err := peers.checkMembership(node); err != nil {
		return err
	}
	admin.SetNode(node)
	jobs.open(node)
	if err := plugins.open(node); err != nil {
		return err
	}
	defer plugins.stop()

	api := apiConfig(cfg, node, plugins, jobs, logger)
	api.Cluster, api.Members, api.Events, api.Awaits = admin.Forwarding(), memberMetrics(node, peers.certificateExpiry), counts, peers.awaitsVote
	if api.Tracing, err = openTracing(ctx, cfg, api.NodeID); err != nil {
		return err
	}
	defer closeTracing(api.Tracing, logger)
	server, err := rpc.New(api, nodeapi.NewLog(node), node.Machine())
	if err != nil {
		return err
	}
	defer closing(&err, server.Close)
	if err := server.Metrics().Registry().Register(raftMetrics); err != nil {
		return fmt.Errorf("metrics of raft: %w", err)
	}

	plugins.start()
	defer jobs.stop()
	if err := jobs.start(server); err != nil {
		return err
	}
	if err := ports.open(); err != nil {
		return err
	}
	defer closing(&err, peers.close)
	if err := peers.start(node); err != nil {
		return err
	}
	running := startAcceptLoops(server, ports, failed)
	defer running.wait()
	defer running.shutDown(logger, failed)
	defer transferLeadership(node, logger, failed)

	err = awaitReady(ctx, node, logger, func() string { return notReadyReason(node) })
	if err == nil && node.Unfit() == nil {
		err = opts.OnReady(ctx, Endpoints{API: ports.api.Addr(), Metrics: ports.metrics.Addr(), PeerFields: peers.readyFields()})
	}
	if err != nil && ctx.Err() == nil {
		return err
	}
	<-ctx.Done()
	logger.Info("stopping; another signal stops at once", "calls_may_take", drainTimeout.String())
	return nil
}

// apiConfig is the configuration of the service, with what it asks its node, the plugins and the jobs for.
func apiConfig(c *config.Config, node *cluster.Node, plugins *pluginRuntime, jobs *leaderJobs, logger hclog.Logger) rpc.Config {
	api := c.API(logger)
	if !c.InMemory {
		api.Disk, api.Limit = diskMetrics(node), node.Limit
	}
	api.InTouch = node.InTouch
	api.Fit, api.Unfit = node.Fit, func() error { return nodeapi.LogError(node.Unfit()) }
	api.NodeID, api.History = node.Identity().NodeID, node
	api.Plugins, api.Fleet = plugins.host, plugins.fleet
	api.Registry = jobs.registryService()
	return api
}

// transferLeadership gives leadership away, so that writers need not wait for an election. Reads and writes go on meanwhile.
func transferLeadership(node *cluster.Node, logger hclog.Logger, failed *failure) {
	if err := node.HandOver(failed.ctx); err != nil {
		logger.Warn("leadership was not handed over; the others elect", "error", err)
	}
}

// notReadyReason is what a node that is not ready waits for.
func notReadyReason(node *cluster.Node) string {
	s, err := node.Status()
	switch {
	case err != nil:
		return err.Error()
	case len(s.Members.Servers) == 0:
		return "waiting for other nodes: this one belongs to no cluster yet"
	case len(s.Members.Servers) > 1 && s.Leader == (cluster.Leader{}):
		return fmt.Sprintf("waiting for a leader: %d of the %d voters have to be there", s.Members.Voters()/2+1, s.Members.Voters())
	}
	return "reading the log"
}

// closing runs closeFn in a deferred call and joins its error to the function's result.
func closing(err *error, closeFn func() error) { *err = errors.Join(*err, closeFn()) }

// A readinessWaiter gets ready.
type readinessWaiter interface {
	WaitReady(context.Context) error
	// Limit says what the node lacks, nil for nothing.
	Limit() error
	// Unfit says why its state is no answer to anybody, nil while it is one.
	Unfit() error
}

// awaitReady waits until the node reads and writes: somebody leads, and it has applied its log. However long that takes, it is no failure: what has been
// applied stays applied, and giving up would only begin anew. A node in quarantine, or one that was removed, is not waited for: it says so to whoever asks.
func awaitReady(ctx context.Context, node readinessWaiter, logger hclog.Logger, waitsFor func() string) error {
	for start := time.Now(); ; {
		wait, cancel := context.WithTimeout(ctx, notReadyLogInterval)
		err := node.WaitReady(wait)
		late := wait.Err() != nil && ctx.Err() == nil
		cancel()
		if err == nil || node.Unfit() != nil {
			return nil
		}
		if !late {
			return fmt.Errorf("wait until the node is ready: %w", err)
		}
		waited := time.Since(start).Round(time.Second).String()
		if limit := node.Limit(); limit != nil {
			logger.Warn("not ready yet", "waited", waited, "error", limit)
		} else {
			logger.Info("not ready yet: "+waitsFor(), "waited", waited)
		}
	}
}
