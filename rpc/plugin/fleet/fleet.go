// Package fleet distributes plugins so that all nodes of a cluster run the same set.
//
// The desired set is replicated state. On each node, a fleet reconciles the plugin host with that state, fetches
// missing modules from other members and handles change requests. A module is committed to the log only once every
// voter has it, and runs only if its digest matches the replicated one. The package does not execute modules or depend
// on Raft.
package fleet

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// A Log is the replicated log.
type Log interface {
	// Propose appends a command to the log, and returns its result. The command takes effect once.
	Propose(ctx context.Context, command []byte) (fsm.Result, error)
	// Barrier waits until this node has applied what was committed before the call.
	Barrier(ctx context.Context, staleness time.Duration) error
}

// A Member is a node of the cluster.
type Member struct {
	NodeID, Address string
	Voter           bool
}

// Members are the nodes of the cluster.
type Members interface {
	// Members returns all members, including this node.
	Members() ([]Member, error)
	// Connect returns a connection to another member's peer port. The cluster owns the connection.
	Connect(Member) (grpc.ClientConnInterface, error)
}

// Config configures a Fleet.
type Config struct {
	NodeID string
	Host   *plugin.Host
	// BuiltIn are the plugins that are compiled in.
	BuiltIn []plugin.Source
	// Folders are the directories that hold plugins.
	Folders []string
	// Read reads all plugins in a directory, and Load creates one from a module file. Read returns the readable plugins
	// together with the errors of the others.
	Read func(folder string) ([]plugin.Source, error)
	Load func(module []byte) (plugin.Source, error)
	// Pins maps plugin names to the digests that this node requires. Other plugins may have any digest.
	Pins   map[string]string
	Shelf  *Shelf
	Logger hclog.Logger
	// Machine holds the settings, and Log commits changes to them.
	Machine *fsm.Machine
	Log     Log
	Members Members
	// Permit refuses a setting that conflicts with another requirement. It may be nil.
	Permit func(next *logpb.PluginSetting) error
}

// A Fleet manages the plugins of one node.
type Fleet struct {
	config Config

	// following is held while the host is reconciled with the settings.
	following sync.Mutex
	// hosted holds the digests last installed in the host, by name. Guarded by following.
	hosted map[string]string
	// taken identifies the settings in effect for operations. It is written only under following.
	taken atomic.Pointer[taken]

	mu sync.Mutex
	// inFolders are the plugins from directories, and loaded those sent to this node, by digest. Guarded by mu.
	inFolders []plugin.Source
	loaded    map[string]loadedModule
}

// taken identifies the settings in effect for operations; see [store.Store.PluginsVersion].
type taken struct {
	version uint64
	// over is closed when other settings take effect.
	over chan struct{}
	// hurry cancels the plugin starts for these settings, so that newer settings can replace them.
	hurry context.CancelFunc
}

// A loadedModule is a module that was sent to this node, with the time of its arrival.
type loadedModule struct {
	plugin.Source
	since time.Time
}

// New reads the plugin directories. Read errors are logged, and Reread reports them.
func New(c Config) *Fleet {
	f := &Fleet{config: c, hosted: map[string]string{}, loaded: map[string]loadedModule{}}
	f.taken.Store(&taken{over: make(chan struct{}), hurry: func() {}})
	for _, problem := range f.readFolders() {
		c.Logger.Error("cannot read a plugin", "error", problem)
	}
	return f
}

const (
	// retryAfter is the delay before a module that no member supplied is requested again.
	retryAfter = 5 * time.Second
	// restartAfter is the delay before a failed start is retried: it may only have timed out on a busy machine.
	restartAfter = 30 * time.Second
	// firstFetch is how long a node that has just started waits for modules before it refuses what needs them.
	firstFetch = 10 * time.Second
)

// Run reconciles the host with the cluster's settings until ctx is done.
func (f *Fleet) Run(ctx context.Context) {
	first, cancel := context.WithTimeout(ctx, firstFetch)
	f.fetchLacking(first) // operations wait during this fetch, until the host has the settings
	cancel()
	// Fetch modules in the background, so that an unresponsive member does not delay later settings.
	var fetching sync.WaitGroup
	defer fetching.Wait()
	fetched := make(chan bool, 1)
	busy := false
	var retry <-chan time.Time
	for due, seen := true, uint64(0); ; {
		changed := f.config.Machine.Changed()
		if now := f.config.Machine.Store().PluginsVersion(); due || now != seen {
			due = false
			retry = nil
			if f.follow(ctx) {
				seen = now
			}
			if !busy {
				busy = true
				fetching.Go(func() {
					hasAll, err := panics.Call(func() (bool, error) { return f.fetchLacking(ctx), nil })
					panics.Log(f.config.Logger, err)
					fetched <- hasAll
				})
			}
		}
		select {
		case <-changed:
		case hasAll := <-fetched:
			// The settings may have named other modules since the fetch began; lacks finds those.
			busy = false
			if !hasAll || f.lacks() {
				retry = time.After(retryAfter)
			} else if f.failed() {
				retry = time.After(restartAfter)
			}
		case <-retry:
			due = true
		case <-ctx.Done():
			return
		}
	}
}

// failed reports whether an enabled plugin is not running on this node.
func (f *Fleet) failed() bool {
	return slices.ContainsFunc(f.config.Host.Status(), func(s plugin.Status) bool { return s.State == plugin.Failed })
}

// lacks reports whether the settings name a module that this node does not have.
func (f *Fleet) lacks() bool {
	settings, err := f.settings()
	return err == nil && slices.ContainsFunc(settings, f.absent)
}

// absent reports whether this node lacks the bytes of an installed module. A module that it has, but that the operator
// does not allow, is not fetched.
func (f *Fleet) absent(s *logpb.PluginSetting) bool {
	if !isInstalled(s) || f.find(s.Name, s.Digest) != nil {
		return false
	}
	_, err := f.config.Shelf.Get(s.Digest)
	return err != nil
}

// settings returns the cluster's plugin settings, as far as this node has applied them.
func (f *Fleet) settings() ([]*logpb.PluginSetting, error) {
	snap := f.config.Machine.Store().Snapshot()
	defer snap.Close()
	return snap.Plugins()
}

// Settled waits until the settings that this node has applied are in effect for operations.
func (f *Fleet) Settled(ctx context.Context) error {
	version := f.config.Machine.Store().PluginsVersion()
	for {
		t := f.taken.Load()
		if t.version >= version {
			return nil
		}
		t.hurry()
		select {
		case <-t.over:
		case <-ctx.Done():
			return fmt.Errorf("this node has not applied the latest plugin settings yet: %w", ctx.Err())
		}
	}
}

// follow reconciles the host with the current settings, and reports whether they could be read. Starts that are pending
// when ctx is done are abandoned until the next follow; operations wait for them.
func (f *Fleet) follow(ctx context.Context) bool {
	f.following.Lock()
	defer f.following.Unlock()
	for {
		round, hurry := context.WithCancel(ctx)
		read := f.followLocked(round, hurry)
		hurried := round.Err() != nil
		hurry()
		if !hurried || ctx.Err() != nil {
			return read
		}
	}
}

// followLocked is one round of follow, until ctx ends.
func (f *Fleet) followLocked(ctx context.Context, hurry context.CancelFunc) bool {
	// Read the version first, so that the settings are at least as new.
	version := f.config.Machine.Store().PluginsVersion()
	settings, err := f.settings()
	if err != nil {
		f.config.Logger.Error("cannot read plugin settings; running plugins are unchanged", "error", err)
		return false
	}
	wanted, kept := make([]plugin.Setting, 0, len(settings)), map[string]bool{}
	for _, s := range settings {
		w := f.settingOf(s)
		wanted = append(wanted, w)
		kept[s.Digest] = true
		f.hostLocked(f.wantedSource(s, w.Digest))
	}
	for _, s := range f.ownSources() {
		if f.hosted[s.Metadata().Name] == "" {
			f.hostLocked(s)
		}
	}
	f.config.Host.Take(ctx, wanted, func() { close(f.taken.Swap(&taken{version, make(chan struct{}), hurry}).over) })
	f.forget(kept)
	if err := f.config.Shelf.Clean(kept, time.Now()); err != nil {
		f.config.Logger.Warn("could not remove unused modules", "error", err)
	}
	return true
}

// wantedSource returns the plugin that a setting names, from a directory, the binary or the shelf, or nil if this node
// lacks it.
func (f *Fleet) wantedSource(s *logpb.PluginSetting, digest string) plugin.Source {
	source := f.find(s.Name, digest)
	if s.Enabled && !isInstalled(s) {
		f.keepCopy(source)
	}
	mayBeOnShelf := isInstalled(s) || s.Enabled
	if source != nil || !mayBeOnShelf {
		return source
	}
	module, err := f.config.Shelf.Get(s.Digest)
	if err != nil {
		return nil // fetchLacking gets an installed module from another member
	}
	source, err = f.load(module)
	if err != nil {
		f.config.Logger.Error("a module cannot be used", "plugin", s.Name, "digest", s.Digest, "error", err)
		return nil
	}
	return source
}

// keepCopy puts a plugin from a directory on the shelf, so that the enabled version survives the replacement of its file.
// It ignores nil and compiled-in plugins.
func (f *Fleet) keepCopy(source plugin.Source) {
	file, isModule := source.(interface{ Packed() []byte })
	if !isModule {
		return
	}
	if _, err := f.config.Shelf.Put(file.Packed()); err != nil {
		f.config.Logger.Warn("cannot keep a copy of an enabled plugin; do not replace its file", "plugin", source.Metadata().Name, "error", err)
	}
}

// hostLocked installs a plugin in the host, unless it is the last one installed under its name. It ignores nil.
func (f *Fleet) hostLocked(s plugin.Source) {
	if s == nil || f.hosted[s.Metadata().Name] == s.Digest() {
		return
	}
	if err := f.config.Host.Install(s); err != nil {
		f.config.Logger.Error("a plugin cannot be used", "plugin", s.Metadata().Name, "error", err)
		return
	}
	f.hosted[s.Metadata().Name] = s.Digest()
}

// forget releases the modules that no setting names, except those that are being installed.
func (f *Fleet) forget(kept map[string]bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.loaded, func(digest string, m loadedModule) bool { return !kept[digest] && time.Since(m.since) > keepsUnwanted })
}

// settingOf converts a setting for this node's host. Compiled-in plugins come with the release, so during a rolling
// upgrade each member runs its own version.
func (f *Fleet) settingOf(s *logpb.PluginSetting) plugin.Setting {
	w := plugin.Setting{
		Name: s.Name, Digest: s.Digest, Enabled: s.Enabled, Priority: int(s.Priority), OnError: sdk.OnError(s.OnError), Config: s.Config,
	}
	hooks := s.Hooks
	// An older release stored no hooks in the setting, so take them from the manifest.
	if m := (sdk.Metadata{}); len(hooks) == 0 && json.Unmarshal(s.Manifest, &m) == nil {
		hooks = hookNames(m)
	}
	for _, hook := range hooks {
		w.Hooks = append(w.Hooks, sdk.Hook(hook))
	}
	if own := f.builtIn(s.Name); own != nil && isBuiltIn(s.Digest) {
		w.Digest = own.Digest()
	}
	return w
}

// builtInPrefix begins the digest of what is compiled in, see [plugin.BuiltIn].
const builtInPrefix = "built-in "

func isBuiltIn(digest string) bool { return strings.HasPrefix(digest, builtInPrefix) }

func (f *Fleet) builtIn(name string) plugin.Source {
	for _, s := range f.config.BuiltIn {
		if s.Metadata().Name == name {
			return s
		}
	}
	return nil
}

// ownSources returns this node's local plugins, one per name. A plugin in a directory overrides a compiled-in one.
func (f *Fleet) ownSources() []plugin.Source {
	f.mu.Lock()
	defer f.mu.Unlock()
	own := slices.Clone(f.inFolders)
	for _, s := range f.config.BuiltIn {
		if !slices.ContainsFunc(own, func(o plugin.Source) bool { return o.Metadata().Name == s.Metadata().Name }) {
			own = append(own, s)
		}
	}
	return own
}

// find returns the plugin with a name and digest, or nil if this node does not have it.
func (f *Fleet) find(name, digest string) plugin.Source {
	f.mu.Lock()
	defer f.mu.Unlock()
	if m, ok := f.loaded[digest]; ok && m.Metadata().Name == name {
		return m.Source
	}
	for _, s := range slices.Concat(f.inFolders, f.config.BuiltIn) {
		if s.Metadata().Name == name && s.Digest() == digest {
			return s
		}
	}
	return nil
}

// readFolders rereads the plugin directories and returns their errors.
func (f *Fleet) readFolders() (problems []error) {
	var read []plugin.Source
	for _, folder := range f.config.Folders {
		all, err := f.config.Read(folder)
		if err != nil {
			problems = append(problems, err)
		}
		for _, s := range all {
			err := f.allowed(s)
			if slices.ContainsFunc(read, func(o plugin.Source) bool { return o.Metadata().Name == s.Metadata().Name }) {
				err = fmt.Errorf("plugin %s is also in a directory listed before %s, which takes precedence", s.Metadata().Name, folder)
			}
			if err != nil {
				problems = append(problems, err)
				continue
			}
			read = append(read, s)
		}
	}
	f.mu.Lock()
	f.inFolders = read
	f.mu.Unlock()
	return problems
}

// allowed refuses a plugin that does not have the digest which the operator has pinned.
func (f *Fleet) allowed(s plugin.Source) error {
	name := s.Metadata().Name
	if pin := f.config.Pins[name]; pin != "" && pin != s.Digest() {
		return fmt.Errorf("plugin %s has the SHA-256 %s, but this node accepts only %s", name, s.Digest(), pin)
	}
	return nil
}

// keep loads a module as a plugin and stores its bytes.
func (f *Fleet) keep(module []byte) (plugin.Source, error) {
	s, err := f.load(module)
	if err != nil {
		return nil, err
	}
	_, err = f.config.Shelf.Put(module)
	return s, err
}

func (f *Fleet) load(module []byte) (plugin.Source, error) {
	s, err := f.config.Load(module)
	if err == nil {
		err = f.allowed(s)
	}
	if err != nil {
		return nil, err
	}
	f.mu.Lock()
	f.loaded[s.Digest()] = loadedModule{s, time.Now()}
	f.mu.Unlock()
	return s, nil
}

// fetchLacking fetches the modules that this node lacks from other members, and reports whether it has them all. A
// fetched module takes effect at once.
func (f *Fleet) fetchLacking(ctx context.Context) bool {
	settings, err := f.settings()
	if err != nil {
		return true // follow reports the error, and fetching would not help
	}
	hasAll := true
	fetchedAny := false
	for _, s := range settings {
		if !f.absent(s) {
			continue
		}
		module, err := f.fetchFromMembers(ctx, s.Digest)
		if err == nil {
			_, err = f.config.Shelf.Put(module)
		}
		if err != nil {
			f.config.Logger.Warn("this node lacks a plugin", "plugin", s.Name, "digest", s.Digest, "error", err)
			hasAll = false
			continue
		}
		fetchedAny = true
	}
	if fetchedAny {
		f.follow(ctx) // if this times out, Run continues the work
	}
	return hasAll
}
