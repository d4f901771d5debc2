package program

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/fleet"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/module"
)

// pluginConfig is what the operator of a node may set of plugins. Which of them run is the cluster's, see `memory-graph plugin`.
type pluginConfig struct {
	dirs []string
	// pins are name=sha256, grants are name=grant, keys are files with public keys.
	pins, grants, keys []string
	timeout            time.Duration
	memory             size
}

// Names and digests as flags have them.
var (
	pluginNames = regexp.MustCompile(`^[a-z0-9_-]{1,64}$`)
	pinForm     = regexp.MustCompile(`^[a-z0-9_-]{1,64}=[0-9a-f]{64}$`)
	grantForm   = regexp.MustCompile(`^[a-z0-9_-]{1,64}=(clock|random)$`)
)

const mebibyte = 1 << 20

// defaultPlugins are the settings about which nobody has said anything.
func defaultPlugins() pluginConfig {
	return pluginConfig{timeout: plugin.DefaultTimeout, memory: module.DefaultMemoryMiB * mebibyte}
}

// flags offers them, with the values that they have as defaults.
func (c *pluginConfig) flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringSliceVar(&c.dirs, "plugin-dirs", nil, "folders with plugins, separated by commas: each a file, or a folder with plugin.json and plugin.wasm (PLUGIN_DIRS)")
	f.StringSliceVar(&c.pins, "plugin-sha256", nil, "NAME=SHA256, separated by commas: the one module that this node takes for a plugin of that name (PLUGIN_SHA256)")
	f.StringSliceVar(&c.keys, "plugin-keys", nil, "files with public keys, separated by commas: this node takes only plugins that one of them has signed, or --plugin-sha256 names (PLUGIN_KEYS)")
	f.StringSliceVar(&c.grants, "plugin-allow", nil, "NAME=clock or NAME=random, separated by commas: what a plugin gets that asks for it (PLUGIN_ALLOW)")
	f.DurationVar(&c.timeout, "plugin-timeout", c.timeout, "how long a plugin may take for one call (PLUGIN_TIMEOUT_MS)")
	f.Var(&c.memory, "plugin-memory", "memory that one instance of a module may have, as 32MiB (PLUGIN_MEMORY)")
	_ = cmd.MarkFlagDirname("plugin-dirs")
}

// validate reports every problem at once.
func (c *pluginConfig) validate() error {
	var problems []error
	for _, dir := range c.dirs {
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			problems = append(problems, fmt.Errorf("--plugin-dirs: %s is no folder that can be read", dir))
		}
	}
	for _, pin := range c.pins {
		if !pinForm.MatchString(pin) {
			problems = append(problems, fmt.Errorf("--plugin-sha256 %q: want NAME=SHA256, 64 hex digits; see: memory-graph plugin validate FILE", pin))
		}
	}
	if _, err := c.signers(); err != nil {
		problems = append(problems, err)
	}
	for _, grant := range c.grants {
		if !grantForm.MatchString(grant) {
			problems = append(problems, fmt.Errorf("--plugin-allow %q: want NAME=clock or NAME=random", grant))
		}
	}
	if c.timeout < time.Millisecond {
		problems = append(problems, fmt.Errorf("--plugin-timeout is %v, at least 1ms", c.timeout))
	}
	if c.memory < mebibyte || c.memory > module.MaxMemoryMiB*mebibyte {
		problems = append(problems, fmt.Errorf("--plugin-memory is %v, 1MiB to %dMiB", &c.memory, module.MaxMemoryMiB))
	}
	return errors.Join(problems...)
}

// allows says whether the operator grants something to a plugin.
func (c *pluginConfig) allows(name string, g module.Grant) bool {
	return slices.Contains(c.grants, name+"="+string(g))
}

// signers are the keys one of which must have signed a plugin; none when nobody has to.
func (c *pluginConfig) signers() (all []ed25519.PublicKey, err error) {
	for _, file := range c.keys {
		keys, wrong := readPublicKeys(file)
		if wrong != nil {
			err = errors.Join(err, fmt.Errorf("--plugin-keys: %w", wrong))
		}
		all = append(all, keys...)
	}
	return all, err
}

// pluginClosing is how long plugins may take to shut down.
const pluginClosing = 10 * time.Second

// Folders of the data folder: the modules that were installed, and what was compiled of them.
const (
	modulesFolder  = "plugins"
	compiledFolder = "plugins-compiled"
)

// plugins are what a server has of them. Members ask each other for modules as soon as the port for peers is open.
type plugins struct {
	config  *serverConfig
	logger  hclog.Logger
	opening sync.Once
	problem error

	// signers are the keys that the operator trusts, pins the bytes; without either all are trusted.
	signers []ed25519.PublicKey
	pins    map[string]string
	sandbox *module.Sandbox
	host    *plugin.Host
	shelf   *fleet.Shelf
	fleet   *fleet.Fleet

	stop      context.CancelFunc
	following sync.WaitGroup
}

// open prepares what runs the plugins of a node, once. Nothing runs before follow.
func (p *plugins) open(node *cluster.Node) error {
	p.opening.Do(func() { p.problem = p.prepare(node) })
	return p.problem
}

func (p *plugins) prepare(node *cluster.Node) (err error) {
	folder, cache := "", ""
	if !p.config.inMemory {
		folder, cache = filepath.Join(p.config.dataDir, modulesFolder), filepath.Join(p.config.dataDir, compiledFolder)
	}
	c, nodeID := p.config.plugins, node.Identity().NodeID
	p.pins = c.pinned()
	if p.signers, err = c.signers(); err != nil {
		return err
	}
	o := module.Options{CacheDir: cache, MemoryMiB: int(c.memory / mebibyte), Allow: c.allows}
	if p.sandbox, err = module.NewSandbox(context.Background(), o); err != nil {
		return err
	}
	if p.host, err = plugin.New(plugin.Options{Node: nodeID, Timeout: c.timeout, Logger: p.logger}); err != nil {
		return err
	}
	if p.shelf, err = fleet.OpenShelf(folder); err != nil {
		return err
	}
	p.fleet = fleet.New(fleet.Config{
		NodeID: nodeID, Host: p.host, BuiltIn: builtIn(), Folders: c.dirs, Read: p.readDir, Load: p.load, Pins: p.pins, Shelf: p.shelf, Logger: p.logger,
		Machine: node.Machine(), Log: &road{node: node}, Members: company{node},
		Permit: func(next *logpb.PluginSetting) error { return rpc.PermitPlugin(node.Machine().Store(), next) },
	})
	return nil
}

// builtIn are the plugins that come with the server.
func builtIn() (all []plugin.Source) {
	for _, open := range compiledIn {
		all = append(all, plugin.BuiltIn(open))
	}
	return all
}

// pinned are the digests that plugins must have, by name.
func (c *pluginConfig) pinned() map[string]string {
	pins := map[string]string{}
	for _, pin := range c.pins {
		name, digest, _ := strings.Cut(pin, "=")
		pins[name] = digest
	}
	return pins
}

// readDir makes plugins of a folder.
func (p *plugins) readDir(folder string) ([]plugin.Source, error) {
	modules, err := module.ReadDir(folder)
	var all []plugin.Source
	for _, m := range modules {
		if wrong := p.trusted(m); wrong != nil {
			err = errors.Join(err, wrong)
			continue
		}
		all = append(all, p.sandbox.Source(m))
	}
	return all, err
}

// load makes a plugin of a module in one piece.
func (p *plugins) load(packed []byte) (plugin.Source, error) {
	m, err := module.Decode(packed)
	if err == nil {
		err = p.trusted(m)
	}
	if err != nil {
		return nil, err
	}
	return p.sandbox.Source(m), nil
}

// trusted refuses a module that nobody has signed whom the operator trusts. Whoever pins the bytes of a plugin needs no signature; whether they are
// those the fleet sees.
func (p *plugins) trusted(m *module.Module) error {
	name, signer := m.Manifest().Name, m.Signer()
	switch {
	case len(p.signers) == 0 || p.pins[name] != "" || slices.ContainsFunc(p.signers, func(k ed25519.PublicKey) bool { return k.Equal(signer) }):
		return nil
	case signer == nil:
		return fmt.Errorf("plugin %s is not signed, and this node takes signed ones alone (--plugin-keys): see memory-graph plugin sign", name)
	}
	return fmt.Errorf("plugin %s is signed by the key %s, which is none of --plugin-keys of this node", name, keyText(signer))
}

// follow has the plugins that run be those that the cluster wants, until leave.
func (p *plugins) follow() {
	ctx, stop := context.WithCancel(context.Background())
	p.stop = stop
	p.following.Go(func() { p.fleet.Run(ctx) })
}

// leave ends following: the node goes.
func (p *plugins) leave() {
	if p.stop != nil {
		p.stop()
		p.following.Wait()
	}
}

// close shuts plugins down behind their last hooks.
func (p *plugins) close() (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), pluginClosing)
	defer cancel()
	if p.host != nil {
		err = p.host.Close(ctx)
	}
	if p.shelf != nil {
		err = errors.Join(err, p.shelf.Close())
	}
	if p.sandbox != nil {
		err = errors.Join(err, p.sandbox.Close(ctx))
	}
	return err
}

// company is the cluster as its plugins need it.
type company struct{ node *cluster.Node }

func (c company) Members() ([]fleet.Member, error) {
	configuration, err := c.node.Configuration()
	var all []fleet.Member
	for _, s := range configuration.Servers {
		all = append(all, fleet.Member{NodeID: s.NodeID, Address: s.Address, Voter: s.Voter})
	}
	return all, err
}

func (c company) Connect(m fleet.Member) (grpc.ClientConnInterface, error) {
	return c.node.Connect(m.NodeID, m.Address)
}
