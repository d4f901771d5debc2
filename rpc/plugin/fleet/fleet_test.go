package fleet

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

func TestMain(m *testing.M) {
	askTimeout = time.Minute // a busy machine is no absence
	os.Exit(m.Run())
}

// town is a cluster without Raft: one log, which every member applies at once. It does not lose messages, and nobody leads.
type town struct {
	t *testing.T

	mu      sync.Mutex
	entries []fsm.LogEntry // guarded by mu
	members []*site        // guarded by mu
}

// site is a member of a town.
type site struct {
	*Fleet
	town *town
	Member
	shelf   string
	folders map[string][]plugin.Source
	server  *grpc.Server
}

// toy is a plugin that does nothing. A module of one is `toy NAME VERSION`.
type toy struct{ name, version, digest string }

func (p toy) Metadata() sdk.Metadata {
	return sdk.Metadata{
		Name: p.name, Version: p.version, APIVersion: sdk.APIVersion, Hooks: []sdk.Hook{sdk.BeforeCreateNode}, Priority: 7,
		ConfigSchema: json.RawMessage(`{"properties": {"key": {"type": "string", "minLength": 4, "writeOnly": true}}}`),
	}
}
func (p toy) Digest() string                           { return p.digest }
func (p toy) Open(context.Context) (sdk.Plugin, error) { return p, nil }
func (p toy) Hook(context.Context, *sdk.Call) error    { return nil }
func (p toy) Shutdown(context.Context) error           { return nil }
func (p toy) Init(_ context.Context, config json.RawMessage) error {
	if strings.Contains(string(config), "bad") {
		return errors.New("bad configuration")
	}
	return nil
}

func toyModule(name, version string) []byte { return []byte("toy " + name + " " + version) }

func loadToy(module []byte) (plugin.Source, error) {
	p := toy{digest: digestOf(module)}
	if _, err := fmt.Sscanf(string(module), "toy %s %s", &p.name, &p.version); err != nil {
		return nil, err
	}
	return p, nil
}

// join adds a member that has applied the log so far. Change alters its configuration.
func (w *town) join(voter bool, change func(*Config)) *site {
	w.t.Helper()
	w.mu.Lock()
	id := fmt.Sprint("n", len(w.members)+1)
	w.mu.Unlock()
	s := &site{town: w, shelf: w.t.TempDir(), folders: map[string][]plugin.Source{}}
	host, err := plugin.New(plugin.Options{Node: id, Timeout: time.Minute, StartTimeout: time.Hour})
	if err != nil {
		w.t.Fatal(err)
	}
	shelf, err := OpenShelf(s.shelf)
	if err != nil {
		w.t.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		w.t.Fatal(err)
	}
	s.Member = Member{NodeID: id, Address: listener.Addr().String(), Voter: voter}
	c := Config{
		NodeID: id, Host: host, Shelf: shelf, Logger: hclog.NewNullLogger(), Load: loadToy, Machine: fsm.New(store.OpenMemory()), Log: s, Members: w,
		BuiltIn: []plugin.Source{plugin.BuiltIn(func() sdk.Plugin { return toy{name: "own", version: "1.0.0"} })},
		Folders: []string{"folder"}, Read: func(folder string) ([]plugin.Source, error) { return s.folders[folder], nil },
	}
	if change != nil {
		change(&c)
	}
	s.Fleet = New(c)
	s.server = grpc.NewServer()
	s.Register(s.server)
	go func() { _ = s.server.Serve(listener) }()
	w.mu.Lock()
	c.Machine.Apply(w.entries)
	w.members = append(w.members, s)
	w.mu.Unlock()
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { s.Run(ctx) })
	w.t.Cleanup(func() {
		stop()
		running.Wait()
		s.server.Stop()
		if err := errors.Join(host.Close(context.Background()), shelf.Close(), c.Machine.Close()); err != nil {
			w.t.Error(err)
		}
	})
	return s
}

func newTown(t *testing.T, members int) (*town, []*site) {
	w := &town{t: t}
	var all []*site
	for range members {
		all = append(all, w.join(true, nil))
	}
	return w, all
}

// Members are all that have joined.
func (w *town) Members() ([]Member, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var all []Member
	for _, s := range w.members {
		all = append(all, s.Member)
	}
	return all, nil
}

func (w *town) Connect(m Member) (grpc.ClientConnInterface, error) {
	conn, err := grpc.NewClient(m.Address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err == nil {
		w.t.Cleanup(func() { _ = conn.Close() })
	}
	return conn, err
}

// Propose has everybody apply a command.
func (s *site) Propose(_ context.Context, command []byte) (result fsm.Result, err error) {
	w := s.town
	w.mu.Lock()
	defer w.mu.Unlock()
	data, err := fsm.EncodeEntry([]*logpb.Stamped{{Stamp: time.Now().UnixNano(), Command: command}})
	if err != nil {
		return result, err
	}
	entry := fsm.LogEntry{Index: uint64(len(w.entries)) + 1, Term: 1, Data: data}
	w.entries = append(w.entries, entry)
	for _, m := range w.members {
		if done := m.config.Machine.Apply([]fsm.LogEntry{entry}); m == s {
			result = done[0][0]
		}
	}
	return result, nil
}

func (s *site) Barrier(context.Context, time.Duration) error { return nil }

// awaits waits until this member fares with a plugin as it should.
func (s *site) awaits(name string, state plugin.State, digest string) {
	s.town.t.Helper()
	patience := time.After(5 * time.Minute)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		for _, is := range s.config.Host.Status() {
			if is.Metadata.Name == name && is.State == state && (digest == "" || is.Digest == digest) {
				return
			}
		}
		select {
		case <-tick.C:
		case <-patience:
			s.town.t.Fatalf("%s never had plugin %s %s as %q: %+v", s.NodeID, name, state, digest, s.config.Host.Status())
		}
	}
}

func wantReason(t *testing.T, err error, reason string) {
	t.Helper()
	var refusal *graph.Error
	if !errors.As(err, &refusal) || refusal.Reason != reason {
		t.Errorf("got %v, want reason %s", err, reason)
	}
}

func TestAllMembersRunWhatOneIsTold(t *testing.T) {
	w, all := newTown(t, 3)
	ctx := t.Context()
	priority, config := int32(-3), `{"a":1}`
	p, err := all[1].Enable(ctx, &pb.EnablePluginRequest{Name: "own", Settings: &pb.PluginSettings{Priority: &priority, Config: &config}})
	if err != nil || !p.Enabled || p.Priority != -3 || p.Config != config || p.OnError != "refuse" || len(p.Members) != 3 {
		t.Fatalf("got %v, %v", p, err)
	}
	for _, s := range append(all, w.join(true, nil)) {
		s.awaits("own", plugin.Enabled, "built-in 1.0.0")
	}
	list, err := all[0].List(ctx)
	if err != nil || len(list.Plugins) != 1 || len(list.Plugins[0].Members) != 4 || list.Plugins[0].Members[3].State != "enabled" {
		t.Errorf("got %v, %v", list, err)
	}
	if _, err := all[2].Disable(ctx, "own"); err != nil {
		t.Fatal(err)
	}
	for _, s := range all {
		s.awaits("own", plugin.Disabled, "")
	}
	if err := all[0].Remove(ctx, "own"); err != nil {
		t.Error(err)
	}
	if p, err := all[1].Show(ctx, "own"); err != nil || p.Priority != 7 || p.Config != "{}" {
		t.Errorf("a plugin without settings is %v, %v; want what it says of itself", p, err)
	}
}

func TestAModuleGoesToAllMembers(t *testing.T) {
	w, all := newTown(t, 2)
	reader := w.join(false, nil)
	ctx, first := t.Context(), toyModule("guard", "1.0.0")
	p, err := all[0].Install(ctx, first)
	if err != nil || p.Enabled || !p.Installed || p.Version != "1.0.0" || p.Digest != digestOf(first) {
		t.Fatalf("got %v, %v", p, err)
	}
	if _, err := all[1].Enable(ctx, &pb.EnablePluginRequest{Name: "guard"}); err != nil {
		t.Fatal(err)
	}
	// The next one takes over while it is enabled.
	second := toyModule("guard", "1.1.0")
	if p, err := all[1].Install(ctx, second); err != nil || !p.Enabled || p.Version != "1.1.0" {
		t.Fatalf("got %v, %v", p, err)
	}
	for _, s := range []*site{all[0], all[1], reader, w.join(true, nil)} { // the last one gets it from another
		s.awaits("guard", plugin.Enabled, digestOf(second))
		if module, err := s.config.Shelf.Get(digestOf(second)); err != nil || string(module) != string(second) {
			t.Errorf("%s keeps %q, %v", s.NodeID, module, err)
		}
	}
	wantReason(t, all[0].Remove(ctx, "guard"), reasonEnabled)
}

// TestWhatIsAppliedIsSoonFollowed: who waits for a member to be settled finds the plugins that its state wants, however short ago it changed.
func TestWhatIsAppliedIsSoonFollowed(t *testing.T) {
	_, all := newTown(t, 2)
	if _, err := all[0].Enable(t.Context(), &pb.EnablePluginRequest{Name: "own"}); err != nil {
		t.Fatal(err)
	}
	for i := range 100 {
		settings, err := all[0].settings()
		if err != nil {
			t.Fatal(err)
		}
		s := settings[0]
		s.Enabled = i%2 == 1
		command := &logpb.Command{Operation: &logpb.Command_SetPlugin{SetPlugin: &logpb.SetPlugin{Setting: s}}}
		if err := all[0].propose(t.Context(), command); err != nil {
			t.Fatal(err)
		}
		if err := all[1].Settled(t.Context()); err != nil || all[1].config.Host.Idle() == s.Enabled {
			t.Fatalf("change %d: enabled is %v, and the other member does not follow: %v", i, s.Enabled, err)
		}
	}
}

// stuck is a plugin that does not start as long as it may.
type stuck struct {
	toy
	starts chan<- struct{}
}

func (p stuck) Init(ctx context.Context, _ json.RawMessage) error {
	p.starts <- struct{}{}
	<-ctx.Done()
	return ctx.Err()
}

// TestAStartThatHangsHoldsNoSettingsUp: what is wanted next counts as soon as somebody writes.
func TestAStartThatHangsHoldsNoSettingsUp(t *testing.T) {
	w, all := newTown(t, 1)
	starts := make(chan struct{}, 100)
	s := w.join(true, func(c *Config) {
		host, err := plugin.New(plugin.Options{StartTimeout: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := host.Close(context.Background()); err != nil {
				t.Error(err)
			}
		})
		c.Host = host
		c.BuiltIn = append(c.BuiltIn, plugin.BuiltIn(func() sdk.Plugin { return stuck{toy{name: "stuck", version: "1.0.0"}, starts} }))
	})
	want := func(name string, change uint64, enabled bool) {
		t.Helper()
		setting := &logpb.PluginSetting{Name: name, Digest: "built-in 1.0.0", Enabled: enabled, OnError: "refuse", Change: change}
		if err := all[0].propose(t.Context(), &logpb.Command{Operation: &logpb.Command_SetPlugin{SetPlugin: &logpb.SetPlugin{Setting: setting}}}); err != nil {
			t.Fatal(err)
		}
	}
	want("stuck", 0, true)
	<-starts
	want("own", 0, true)
	if err := s.Settled(t.Context()); err != nil {
		t.Fatal(err)
	}
	<-starts
	passed := make(chan error)
	go func() {
		passed <- s.config.Host.Before(t.Context(), sdk.BeforeCreateNode, &plugin.Caller{}, &plugin.Record{ID: "x"})
	}()
	settings, err := s.settings()
	if err != nil {
		t.Fatal(err)
	}
	want("stuck", settings[1].Change, false)
	if err := errors.Join(s.Settled(t.Context()), <-passed); err != nil {
		t.Error(err)
	}
	s.awaits("own", plugin.Enabled, "")
	if settings, err = s.settings(); err != nil {
		t.Fatal(err)
	}
	for len(starts) > 0 {
		<-starts
	}
	want("stuck", settings[1].Change, true)
	<-starts // a node that stops does not wait for it either
}

// TestNewBytesInAFolderAreTakenUp when the plugin is enabled again, and not before.
func TestNewBytesInAFolderAreTakenUp(t *testing.T) {
	_, all := newTown(t, 2)
	first, second := toy{"local", "1.0.0", strings.Repeat("a", 64)}, toy{"local", "1.1.0", strings.Repeat("b", 64)}
	for i, bytes := range []toy{first, second} {
		for _, s := range all {
			s.folders["folder"] = []plugin.Source{bytes}
		}
		if _, err := all[0].Reload(t.Context()); err != nil {
			t.Fatal(err)
		}
		if p, err := all[0].Show(t.Context(), "local"); err != nil || p.Digest != first.digest || p.Enabled != (i == 1) {
			t.Errorf("reload has changed what is wanted: %v, %v", p, err)
		}
		if p, err := all[0].Enable(t.Context(), &pb.EnablePluginRequest{Name: "local"}); err != nil || p.Digest != bytes.digest || p.Version != bytes.version {
			t.Fatalf("got %v, %v", p, err)
		}
		for _, s := range all {
			s.awaits("local", plugin.Enabled, bytes.digest)
		}
	}
}

// TestWhatWasRemovedIsInstalledWhenItIsEnabled: a member that has lost it, or joins, would else refuse for ever what needs it.
func TestWhatWasRemovedIsInstalledWhenItIsEnabled(t *testing.T) {
	w, all := newTown(t, 1)
	module := toyModule("guard", "1.0.0")
	if _, err := all[0].Install(t.Context(), module); err != nil {
		t.Fatal(err)
	}
	if err := all[0].Remove(t.Context(), "guard"); err != nil {
		t.Fatal(err)
	}
	if p, err := all[0].Enable(t.Context(), &pb.EnablePluginRequest{Name: "guard"}); err != nil || !p.Installed {
		t.Fatalf("got %v, %v", p, err)
	}
	w.join(true, nil).awaits("guard", plugin.Enabled, digestOf(module))
}

func TestAModuleThatAVoterDoesNotHaveIsNotNamed(t *testing.T) {
	w, all := newTown(t, 2)
	w.join(true, func(c *Config) { c.Pins = map[string]string{"guard": strings.Repeat("0", 64)} })
	_, err := all[0].Install(t.Context(), toyModule("guard", "1.0.0"))
	wantReason(t, err, reasonMissing)
	if settings, err := all[0].settings(); err != nil || len(settings) != 0 {
		t.Errorf("the log names %v, %v", settings, err)
	}
}

// unreachable are members that cannot be connected to until the test ends.
type unreachable struct {
	*town
	end <-chan struct{}
}

func (u unreachable) Connect(Member) (grpc.ClientConnInterface, error) {
	<-u.end
	return nil, errors.New("it is gone")
}

// TestAModuleThatDoesNotComeHoldsNothingUp: what is wanted next runs all the same, and only what needs the module is refused.
func TestAModuleThatDoesNotComeHoldsNothingUp(t *testing.T) {
	w, all := newTown(t, 1)
	end := make(chan struct{})
	lonely := w.join(false, func(c *Config) { c.Members = unreachable{w, end} })
	t.Cleanup(func() { close(end) })
	lonely.awaits("own", plugin.Registered, "")
	lacking := &logpb.PluginSetting{
		Name: "guard", Digest: strings.Repeat("a", 64), Enabled: true, OnError: "refuse", Config: []byte("{}"), Manifest: []byte("{}"),
		Hooks: []string{"before_delete_node"},
	}
	if err := all[0].propose(t.Context(), &logpb.Command{Operation: &logpb.Command_SetPlugin{SetPlugin: &logpb.SetPlugin{Setting: lacking}}}); err != nil {
		t.Fatal(err)
	}
	lonely.awaits("guard", plugin.Failed, "")
	if _, err := all[0].Enable(t.Context(), &pb.EnablePluginRequest{Name: "own"}); err != nil {
		t.Fatal(err)
	}
	lonely.awaits("own", plugin.Enabled, "")
	for hook, want := range map[sdk.Hook]error{sdk.BeforeDeleteEdge: nil, sdk.BeforeDeleteNode: plugin.ErrAbsent} {
		if err := lonely.config.Host.Before(t.Context(), hook, &plugin.Caller{}, &plugin.Record{ID: "x"}); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", hook, err, want)
		}
	}
}

func TestAMemberWithoutAPluginSaysSo(t *testing.T) {
	_, all := newTown(t, 3)
	ctx := t.Context()
	for _, s := range all[:2] {
		s.folders["folder"] = []plugin.Source{toy{"local", "1.0.0", strings.Repeat("a", 64)}}
	}
	if r, err := all[2].Reload(ctx); err != nil || len(r.Members) != 3 || r.Members[0].Plugins != 1 || r.Members[2].Plugins != 0 {
		t.Fatalf("got %v, %v", r, err)
	}
	_, err := all[2].Enable(ctx, &pb.EnablePluginRequest{Name: "local"})
	wantReason(t, err, reasonMissing)
	p, err := all[2].Enable(ctx, &pb.EnablePluginRequest{Name: "local", Force: true})
	if err != nil || p.Members[2].State != stateMissing || p.Members[2].Problem == "" {
		t.Fatalf("got %v, %v", p, err)
	}
	record := func() *plugin.Record {
		return &plugin.Record{Message: &pb.Node{Id: "x", NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{Content: "x"}}}}
	}
	all[0].awaits("local", plugin.Enabled, "")
	if err := all[0].config.Host.Before(ctx, sdk.BeforeCreateNode, &plugin.Caller{}, record()); err != nil {
		t.Errorf("a member that has the plugin refuses: %v", err)
	}
	all[2].awaits("local", plugin.Failed, "")
	if err := all[2].config.Host.Before(ctx, sdk.BeforeCreateNode, &plugin.Caller{}, record()); err == nil {
		t.Error("a member without the plugin lets pass what needs it")
	}
	if err := all[2].config.Host.Before(ctx, sdk.BeforeQuery, &plugin.Caller{}, &plugin.Record{Message: &pb.QueryRequest{}}); err != nil {
		t.Errorf("a member without the plugin refuses what that would not have seen: %v", err)
	}
}

func TestABadConfigurationIsNotEnabled(t *testing.T) {
	_, all := newTown(t, 2)
	ctx, bad, list := t.Context(), `{"x":"bad"}`, `[1]`
	_, err := all[0].Enable(ctx, &pb.EnablePluginRequest{Name: "own", Settings: &pb.PluginSettings{Config: &bad}})
	wantReason(t, err, reasonFailed)
	if _, err := all[0].Configure(ctx, "own", &pb.PluginSettings{Config: &list}); !errors.Is(err, graph.Invalid) {
		t.Errorf("a list as configuration: %v", err)
	}
	if _, err := all[0].Enable(ctx, &pb.EnablePluginRequest{Name: "nobody"}); !errors.Is(err, graph.NotFound) {
		t.Errorf("an unknown plugin: %v", err)
	}
}

// TestSecretsOfAConfigurationAreNotShown, nor lost when what was shown is changed and given back.
func TestSecretsOfAConfigurationAreNotShown(t *testing.T) {
	_, all := newTown(t, 2)
	for _, c := range [][2]string{
		{`{"a":1,"key":"confidential"}`, `{"a":1,"key":"confidential"}`}, {`{"a":2,"key":"[redacted]"}`, `{"a":2,"key":"confidential"}`},
	} {
		given, want := c[0], c[1]
		p, err := all[0].Enable(t.Context(), &pb.EnablePluginRequest{Name: "own", Settings: &pb.PluginSettings{Config: &given}})
		if err != nil || strings.Contains(p.String(), "confidential") || !strings.Contains(p.Config, plugin.Hidden) {
			t.Errorf("got %v, %v", p, err)
		}
		if settings, err := all[1].settings(); err != nil || string(settings[0].Config) != want {
			t.Errorf("the log has %v, %v; want %s", settings, err, want)
		}
	}
}

// TestChangesAtOnceAreAllMade: each changes another setting of the same plugin, on another member.
func TestChangesAtOnceAreAllMade(t *testing.T) {
	_, all := newTown(t, 3)
	priority, onError, config := int32(9), "allow", `{"a":2}`
	var changing sync.WaitGroup
	for i, s := range []*pb.PluginSettings{{Priority: &priority}, {OnError: &onError}, {Config: &config}} {
		changing.Go(func() {
			if _, err := all[i].Configure(t.Context(), "own", s); err != nil {
				t.Error(err)
			}
		})
	}
	changing.Wait()
	if p, err := all[0].Show(t.Context(), "own"); err != nil || p.Priority != priority || p.OnError != onError || p.Config != config {
		t.Errorf("got %v, %v", p, err)
	}
}

func TestAShelfGivesWhatWasAskedFor(t *testing.T) {
	outside, folder := t.TempDir(), filepath.Join(t.TempDir(), "plugins")
	s, err := OpenShelf(folder)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	module := toyModule("a", "1.0.0")
	digest, err := s.Put(module)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := s.Get(digest); err != nil || string(got) != string(module) {
		t.Errorf("got %q, %v", got, err)
	}
	secret := filepath.Join(outside, "secret")
	if err := os.WriteFile(secret, module, 0o600); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(folder, digest+moduleSuffix)
	for what, damage := range map[string]func() error{
		"changed bytes":    func() error { return os.WriteFile(file, []byte("other"), 0o600) },
		"a link elsewhere": func() error { return errors.Join(os.Remove(file), os.Symlink(secret, file)) },
	} {
		if err := damage(); err != nil {
			t.Fatal(err)
		}
		if got, err := s.Get(digest); err == nil {
			t.Errorf("%s: got %q", what, got)
		}
		if _, err := s.Put(module); err != nil {
			t.Errorf("%s: %v", what, err)
		}
		if got, err := s.Get(digest); err != nil || string(got) != string(module) {
			t.Errorf("%s, mended: %q, %v", what, got, err)
		}
	}
	for _, name := range []string{"", "../secret", secret, strings.Repeat("A", 64), strings.Repeat("a", 63) + "/"} {
		if _, err := s.Get(name); err == nil {
			t.Errorf("%q was read", name)
		}
	}
	if err := s.Clean(map[string]bool{digest: true}, time.Now().Add(2*keepsUnwanted)); err != nil {
		t.Error(err)
	}
	if _, err := s.Get(digest); err != nil {
		t.Errorf("what is wanted was removed: %v", err)
	}
	if err := errors.Join(s.Clean(nil, time.Now()), s.Clean(nil, time.Now().Add(2*keepsUnwanted))); err != nil {
		t.Error(err)
	}
	if _, err := s.Get(digest); !errors.Is(err, errNotKept) {
		t.Errorf("what nobody wants stays: %v", err)
	}
}
