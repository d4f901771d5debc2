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
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/process"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/nodeapi"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
)

const (
	// drainTimeout is how long calls in flight may continue after a request to stop.
	drainTimeout = 10 * time.Second
	// failedDrainTimeout replaces drainTimeout after a failure. It is long enough for the calls that hit the failure to
	// return their errors.
	failedDrainTimeout = 500 * time.Millisecond
	// failedCloseTimeout is how long a failed server may take to close. The disk that caused the failure may never
	// respond.
	failedCloseTimeout = 5 * time.Second
	// notReadyLogInterval is how often a server logs that it is not ready yet.
	notReadyLogInterval = 5 * time.Second
)

// Options are what a server needs besides its settings.
type Options struct {
	Logger hclog.Logger
	// Plugins are the plugins that are compiled into the program.
	Plugins []func() sdk.Plugin
	// Settings are the redacted settings that `cluster debug` collects.
	Settings string
	// Program is how this program was called, for the commands that the log suggests.
	Program string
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
	stopTuning := tuneGC(cfg.Memory(), opts.Logger)
	defer stopTuning()
	for _, warning := range cfg.Warnings {
		opts.Logger.Warn(warning)
	}
	return supervise(ctx, func(ctx context.Context, failed *failure) error { return run(ctx, &cfg, opts, failed) })
}

// run opens the parts of a server, serves, and closes them. Its defers, read backwards, are the shutdown sequence.
func run(ctx context.Context, cfg *config.Config, opts Options, failed *failure) (err error) {
	logger := opts.Logger
	files, err := newDescriptorBudget(process.OpenFileLimit(), cfg.Peers.Enabled())
	if err != nil {
		return err
	}
	raftMetrics, err := newRaftCollector()
	if err != nil {
		return err
	}
	counts := telemetry.NewNodeEvents()
	ports := &listeners{config: cfg, maxMetrics: files.metrics, pprof: cfg.Pprof}
	defer closing(&err, ports.close)
	plugins := &pluginRuntime{config: cfg, compiledIn: opts.Plugins, logger: logger.Named("plugins")}
	defer closing(&err, plugins.close)
	jobs, admin := newLeaderJobs(cfg, logger.Named("jobs"))
	peers, err := newPeering(cfg, logger, ports, counts, jobs.results("membership"))
	if err != nil {
		return err
	}
	if err := jobs.prepare(); err != nil {
		return err
	}
	nodeConfig := cfg.Node(logger, failed.report)
	nodeConfig.Events, nodeConfig.Totals = nodeEvents(counts, admin), counts.Totals
	nodeConfig.Store.MaxOpenFiles = files.tables
	nodeConfig.OptionalJobs = jobs.missingSettings()
	nodeConfig.SharedSettings = jobs.sharedSettings()
	nodeConfig.CheckPlugins = plugins.check
	node, err := cluster.Open(peers.configure(nodeConfig, admin, jobs, plugins))
	if err != nil {
		return err
	}
	defer closing(&err, node.Close)
	if err := peers.checkMembership(node); err != nil {
		return err
	}
	if err := useGeneratedKey(cfg, opts); err != nil {
		return err
	}
	admin.SetNode(node)
	jobs.open(node)
	if err := plugins.open(node); err != nil {
		return err
	}
	defer plugins.stop()
	defer jobs.closeStorage()
	if err := jobs.openStorage(); err != nil {
		return err
	}

	api := apiConfig(cfg, node, plugins, jobs, logger)
	connectCluster(&api, node, admin, peers)
	api.Events = counts
	files.limitClients(&api, logger)
	if api.Tracing, err = openTracing(ctx, cfg, api.NodeID, logger); err != nil {
		return err
	}
	defer closeTracing(api.Tracing, logger)
	server, err := rpc.New(api, nodeapi.NewLog(node), node.Machine())
	if err != nil {
		return err
	}
	defer closing(&err, server.Close)
	defer reloadTLSOnSIGHUP(cfg, server)()
	server.Metrics().Registry().MustRegister(raftMetrics, healthMetrics(node))
	admin.SetDiagnostics(opts.Settings, server.Metrics().Registry())

	plugins.start()
	defer jobs.stop()
	if err := jobs.start(server); err != nil {
		return err
	}
	opts.OnReady = jobs.afterErasureReplay(opts.OnReady)
	return serving{server: server, node: node, ports: ports, peers: peers}.run(ctx, opts, failed)
}

// useGeneratedKey gives a server its generated operator key, if any, and logs where to find it.
func useGeneratedKey(cfg *config.Config, opts Options) error {
	path, created, err := cfg.UseGeneratedKey()
	if path == "" {
		return err
	}
	dir, err := filepath.Abs(cfg.DataDir)
	if err != nil {
		return err
	}
	level := hclog.Info
	if created {
		level = hclog.Warn // callers without a key are refused from now on
	}
	opts.Logger.Log(level, "the API accepts the generated operator key, and requires a credential unless API_KEY_REQUIRED=false",
		"path", config.OperatorKeyFile(dir), "print_with", render.ShellQuote(opts.Program)+" key show --data-dir "+render.ShellQuote(dir))
	return nil
}

// serving has the parts of a server that take part in answering calls.
type serving struct {
	server *rpc.Server
	node   *cluster.Node
	ports  *listeners
	peers  *peering
}

// run opens the ports, and serves until ctx is done. Its defers begin the shutdown sequence.
func (s serving) run(ctx context.Context, opts Options, failed *failure) (err error) {
	if err := s.ports.open(); err != nil {
		return err
	}
	defer closing(&err, s.peers.close)
	if err := s.peers.start(s.node); err != nil {
		return err
	}
	running := startAcceptLoops(s.server, s.ports, failed)
	defer running.wait()
	defer running.shutDown(opts.Logger, failed)
	defer transferLeadership(s.node, opts.Logger, failed)
	return serveUntilStopped(ctx, s.node, s.ports.announce(opts.Logger, s.peers.readyFields()), opts)
}

// serveUntilStopped notifies systemd, waits until the node is ready, calls OnReady, and then waits until ctx is done.
func serveUntilStopped(ctx context.Context, node *cluster.Node, at Endpoints, opts Options) error {
	if err := notifyListening(os.Getenv(notifySocketVariable)); err != nil {
		opts.Logger.Warn("cannot notify systemd of the start", "error", err)
	}
	waiter := refillWaiter{node}
	err := awaitReady(ctx, waiter, opts.Logger, func() string { return notReadyReason(node) })
	if err == nil && waiter.Fenced() == nil {
		err = opts.OnReady(ctx, at)
	}
	if err != nil && ctx.Err() == nil {
		return err
	}
	<-ctx.Done()
	opts.Logger.Info("stopping; a second signal exits immediately", "calls_may_take", drainTimeout.String())
	return nil
}

// apiConfig returns the configuration of the gRPC service, connected to the node, the plugins and the jobs.
func apiConfig(c *config.Config, node *cluster.Node, plugins *pluginRuntime, jobs *leaderJobs, logger hclog.Logger) rpc.Config {
	api := c.API(logger)
	if !c.InMemory {
		api.Disk = diskMetrics(node)
		api.Limit = node.Limit
	}
	api.HasLeaderContact = node.HasLeaderContact
	api.WaitLogApplied = node.WaitLogApplied
	api.Serving = node.Serving
	api.Fenced = func() error { return nodeapi.LogError(node.Fenced()) }
	api.NodeID = node.Identity().NodeID
	api.History = node
	api.Plugins = plugins.host
	api.Fleet = plugins.fleet
	api.Registry = jobs.registryService()
	api.Embedding = jobs.embedding
	api.Extraction = jobs.extraction
	api.Evaluation = jobs.evaluation
	api.Alerts = jobs.alerts
	api.Archival = jobs.archival
	api.Erasure = jobs.erasureConfig()
	api.Commands = consoleCommands()
	api.AwaitErasureReplay = c.Backups.To != ""
	return api
}

// connectCluster gives the gRPC service access to the cluster's administration and to the other members.
func connectCluster(api *rpc.Config, node *cluster.Node, admin *nodeapi.Admin, peers *peering) {
	api.Cluster = admin.Forwarding()
	api.Members = memberMetrics(node, admin, peers.certificateExpiry)
	api.Awaits = peers.awaitsVote
	api.EncryptionStatus = admin.EncryptionStatus
	api.Senders = peers.sharedSenders()
}

// transferLeadership runs first at shutdown, so that writers need not wait for an election. The node keeps serving
// meanwhile.
func transferLeadership(node *cluster.Node, logger hclog.Logger, failed *failure) {
	if err := node.HandOver(failed.ctx); err != nil {
		logger.Warn("leadership transfer failed; the remaining nodes will hold an election", "error", err)
	}
}

// notReadyReason returns what a node that is not ready is waiting for.
func notReadyReason(node *cluster.Node) string {
	s, err := node.Status()
	switch {
	case err != nil:
		return err.Error()
	case node.Integrity().Refilling:
		return "refilling the corrupt store from a peer"
	case len(s.Members.Servers) == 0:
		return "waiting for other nodes: this node is not a member of a cluster yet"
	case len(s.Members.Servers) > 1 && s.Leader == (cluster.Leader{}):
		return fmt.Sprintf("waiting for a leader: %d of %s must be up", s.Members.Voters()/2+1,
			plural.Count(s.Members.Voters(), "voter"))
	}
	return "replaying the log"
}

// closing runs closeFn in a deferred call and joins its error to the function's result.
func closing(err *error, closeFn func() error) { *err = errors.Join(*err, closeFn()) }

// A readinessWaiter is the part of cluster.Node that awaitReady uses.
type readinessWaiter interface {
	WaitReady(context.Context) error
	// Limit returns why the node refuses writes, such as low disk space, or nil.
	Limit() error
	// Fenced returns an error if the node is quarantined or removed.
	Fenced() error
}

// awaitReady waits until the node serves reads and writes: there is a leader and the log is applied. It has no timeout,
// because giving up would only restart the same replay. It does not wait for a quarantined or removed node, which stays
// up to report its state.
func awaitReady(ctx context.Context, node readinessWaiter, logger hclog.Logger, reason func() string) error {
	for start := time.Now(); ; {
		wait, cancel := context.WithTimeout(ctx, notReadyLogInterval)
		err := node.WaitReady(wait)
		late := wait.Err() != nil && ctx.Err() == nil
		cancel()
		if err == nil || node.Fenced() != nil {
			return nil
		}
		if !late {
			return fmt.Errorf("wait until the node is ready: %w", err)
		}
		waited := time.Since(start).Round(time.Second).String()
		if limit := node.Limit(); limit != nil {
			logger.Warn("not ready yet", "waited", waited, "error", limit)
		} else {
			logger.Info("not ready yet: "+reason(), "waited", waited)
		}
	}
}
