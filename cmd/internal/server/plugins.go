package server

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/nodeapi"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/fleet"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/module"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// pluginCloseTimeout is how long plugins may take to shut down.
const pluginCloseTimeout = 10 * time.Second

// Subdirectories of the data directory: the installed modules, and their compilation cache.
const (
	modulesDir  = "plugins"
	compiledDir = "plugins-compiled"
)

// pluginRuntime holds what runs plugins on a node: the sandbox, the host, the module store and cluster-wide
// distribution. Peers may fetch modules as soon as the peer port is open, so open runs earlier than start.
type pluginRuntime struct {
	config     *config.Config
	logger     hclog.Logger
	compiledIn []func() sdk.Plugin

	opening sync.Once
	openErr error

	trust   config.PluginTrust
	sandbox *module.Sandbox
	host    *plugin.Host
	modules *fleet.Shelf
	fleet   *fleet.Fleet

	// started is set by start. The node runs its health checks before that.
	started atomic.Bool
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// open creates the runtime of node. Only the first call has an effect, and all return its error. No plugin runs before
// start.
func (p *pluginRuntime) open(node *cluster.Node) error {
	p.opening.Do(func() { p.openErr = p.prepare(node) })
	return p.openErr
}

func (p *pluginRuntime) prepare(node *cluster.Node) (err error) {
	dir, cache := "", ""
	if !p.config.InMemory {
		dir = filepath.Join(p.config.DataDir, modulesDir)
		cache = filepath.Join(p.config.DataDir, compiledDir)
		cache = preparePluginCache(cache, p.logger)
	}
	c, nodeID := p.config.Plugins, node.Identity().NodeID
	if p.trust, err = c.Trust(); err != nil {
		return err
	}
	o := module.Options{CacheDir: cache, MemoryMiB: c.MemoryMiB(), Allow: c.Allows}
	if p.sandbox, err = module.NewSandbox(context.Background(), o); err != nil {
		return err
	}
	if p.host, err = plugin.New(plugin.Options{Node: nodeID, Timeout: c.Timeout, Logger: p.logger}); err != nil {
		return err
	}
	if p.modules, err = fleet.OpenShelf(dir); err != nil {
		return err
	}
	p.fleet = fleet.New(fleet.Config{
		NodeID: nodeID, Host: p.host, BuiltIn: builtIn(p.compiledIn), Folders: c.Dirs,
		Read: p.readDir, Load: p.load, Pins: p.trust.Pins, Shelf: p.modules, Logger: p.logger,
		Machine: node.Machine(), Log: nodeapi.NewLog(node), Members: fleetMembers{node},
		Permit: func(next *logpb.PluginSetting) error { return rpc.PermitPlugin(node.Machine().Store(), next) },
	})
	return nil
}

// builtIn returns the sources of the compiled-in plugins.
func builtIn(compiledIn []func() sdk.Plugin) (all []plugin.Source) {
	for _, open := range compiledIn {
		all = append(all, plugin.BuiltIn(open))
	}
	return all
}

// readDir returns the trusted plugins in a directory, and an error for each of the others.
func (p *pluginRuntime) readDir(dir string) ([]plugin.Source, error) {
	modules, err := module.ReadDir(dir)
	var all []plugin.Source
	for _, m := range modules {
		if untrusted := p.trust.Check(m); untrusted != nil {
			err = errors.Join(err, untrusted)
			continue
		}
		all = append(all, p.sandbox.Source(m))
	}
	return all, err
}

// load returns the plugin in a packed module, if it is trusted.
func (p *pluginRuntime) load(packed []byte) (plugin.Source, error) {
	m, err := module.Decode(packed)
	if err == nil {
		err = p.trust.Check(m)
	}
	if err != nil {
		return nil, err
	}
	return p.sandbox.Source(m), nil
}

// start keeps the running plugins in line with the replicated plugin settings, until stop.
func (p *pluginRuntime) start() {
	ctx, stop := context.WithCancel(context.Background())
	p.cancel = stop
	p.started.Store(true)
	p.running.Go(func() { jobs.Supervise(ctx, p.logger, nil, p.fleet.Run) })
}

// check is the health check of the plugins.
func (p *pluginRuntime) check() error {
	if !p.started.Load() {
		return nil
	}
	return checkPlugins(p.host.Status())
}

// checkPlugins names the enabled plugins that do not run, unless calls may pass without them. It omits their errors,
// which may quote their configuration.
func checkPlugins(all []plugin.Status) error {
	var problems []string
	for _, s := range all {
		if s.State != plugin.Failed || s.Setting.OnError == sdk.OnErrorAllow {
			continue
		}
		cause := "did not start"
		if plugin.ErrorType(s.Err) == "not_found" {
			cause = "lacks its module " + s.Setting.Digest
		}
		problems = append(problems, fmt.Sprintf("the enabled plugin %s %s", s.Setting.Name, cause))
	}
	if len(problems) == 0 {
		return nil
	}
	return fmt.Errorf("calls are refused, because %s: see memory-graph plugin list, then install or disable it",
		strings.Join(problems, ", and "))
}

// stop ends what start began, and waits for it.
func (p *pluginRuntime) stop() {
	if p.cancel != nil {
		p.cancel()
		p.running.Wait()
	}
}

// close shuts the plugins down after their last hooks have run.
func (p *pluginRuntime) close() (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), pluginCloseTimeout)
	defer cancel()
	if p.host != nil {
		err = p.host.Close(ctx)
	}
	if p.modules != nil {
		err = errors.Join(err, p.modules.Close())
	}
	if p.sandbox != nil {
		err = errors.Join(err, p.sandbox.Close(ctx))
	}
	return err
}

// fleetMembers adapts the cluster's members to plugin distribution.
type fleetMembers struct{ node *cluster.Node }

func (c fleetMembers) Members() ([]fleet.Member, error) {
	configuration, err := c.node.Configuration()
	var all []fleet.Member
	for _, s := range configuration.Servers {
		all = append(all, fleet.Member{NodeID: s.NodeID, Address: s.Address, Voter: s.Voter})
	}
	return all, err
}

func (c fleetMembers) Connect(m fleet.Member) (grpc.ClientConnInterface, error) {
	return c.node.Connect(m.NodeID, m.Address)
}
