package fleet

// This file has the requests that change plugins, and the checks that precede a change.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1/graphgrpc"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// Machine-readable reasons of refusals.
const (
	reasonMissing = "PLUGIN_MISSING"
	reasonFailed  = "PLUGIN_NOT_STARTED"
	reasonEnabled = "PLUGIN_ENABLED"
)

func refusal(reason, name, format string, args ...any) error {
	return &graph.Error{Kind: graph.Precondition, Reason: reason, Message: fmt.Sprintf(format, args...), ResourceType: "plugin", ResourceName: name}
}

func unknownPlugin(name string) error {
	return &graph.Error{Kind: graph.NotFound, Message: fmt.Sprintf("no member has a plugin %q", name), ResourceType: "plugin", ResourceName: name}
}

// Enable enables a plugin on every member.
func (f *Fleet) Enable(ctx context.Context, req *pb.EnablePluginRequest) (*pb.Plugin, error) {
	return f.change(ctx, req.GetName(), func(v *view, s *logpb.PluginSetting) error {
		if !isInstalled(s) { // only Install changes the digest of an installed module
			if err := f.choose(v, s); err != nil {
				return err
			}
			s.Hooks = nil
			if m, exact := f.metadataOf(v, s); exact { // the metadata of another version may list other hooks
				s.Hooks = hookNames(m)
			}
		}
		s.Enabled = true
		if err := f.fill(v, s, req.GetSettings()); err != nil {
			return err
		}
		if req.GetForce() {
			return nil
		}
		if lacking := f.lacking(v, s); len(lacking) > 0 {
			return refusal(reasonMissing, s.Name, "%s would refuse operations that need plugin %s: it is not installed with digest %s", strings.Join(lacking, ", "), s.Name, s.Digest)
		}
		return f.tryEverywhere(ctx, v, s)
	})
}

// choose sets a setting's digest to the version that is available now. It prefers this node's local plugin, then a
// module that was sent to this node, and then another member's plugin.
func (f *Fleet) choose(v *view, s *logpb.PluginSetting) (err error) {
	for _, own := range f.ownSources() {
		if own.Metadata().Name == s.Name {
			s.Digest = own.Digest()
			return nil
		}
	}
	// The module was installed, and its setting has been removed since. Restoring the manifest marks it as installed
	// again, so that members that lose the module fetch it.
	if sent := f.find(s.Name, s.Digest); sent != nil {
		s.Manifest, err = json.Marshal(sent.Metadata())
		return err
	}
	for _, r := range v.reports {
		if digests := r.plugins[s.Name].GetDigests(); len(digests) > 0 {
			s.Digest = digests[0]
			return nil
		}
	}
	return nil
}

// lacking returns the responding members that lack a plugin and cannot fetch it.
func (f *Fleet) lacking(v *view, s *logpb.PluginSetting) (ids []string) {
	if isInstalled(s) {
		return nil
	}
	for _, r := range v.reports {
		digests := r.plugins[s.Name].GetDigests()
		matches := func(d string) bool { return d == s.Digest || (isBuiltIn(d) && isBuiltIn(s.Digest)) }
		if r.err == nil && !slices.ContainsFunc(digests, matches) {
			ids = append(ids, r.member.NodeID)
		}
	}
	return ids
}

// tryEverywhere tests a setting by starting the plugin on every responding member that has it.
func (f *Fleet) tryEverywhere(ctx context.Context, v *view, s *logpb.PluginSetting) error {
	problems := make([]error, len(v.reports))
	var trying panics.Group
	for i, r := range v.reports {
		trying.Go(func() {
			err := f.tryAt(ctx, r, s)
			if err != nil && !errors.Is(err, errMissing) {
				problems[i] = fmt.Errorf("on %s: %w", r.member.NodeID, err)
			}
		})
	}
	trying.Wait()
	if err := errors.Join(problems...); err != nil {
		return refusal(reasonFailed, s.Name, "plugin %s does not start %v", s.Name, err)
	}
	return ctx.Err()
}

// tryAt test-starts a plugin on one member. It returns errMissing if the member lacks the plugin or does not respond.
func (f *Fleet) tryAt(ctx context.Context, r report, s *logpb.PluginSetting) error {
	if r.member.NodeID == f.config.NodeID {
		return f.try(ctx, s)
	}
	if r.err != nil {
		return errMissing
	}
	reply, err := ask(f, r.member, func(c graphgrpc.PluginPeerServiceClient) (*peerpb.TryReply, error) {
		return c.Try(ctx, &peerpb.TryRequest{Name: s.Name, Digest: s.Digest, OnError: s.OnError, Priority: s.Priority, Config: s.Config})
	})
	switch {
	case err != nil || reply.GetMissing():
		return errMissing
	case reply.GetProblem() != "":
		return errors.New(reply.GetProblem())
	}
	return nil
}

// Disable disables a plugin on every member.
func (f *Fleet) Disable(ctx context.Context, name string) (*pb.Plugin, error) {
	return f.change(ctx, name, func(_ *view, s *logpb.PluginSetting) error {
		s.Enabled = false
		return nil
	})
}

// Configure changes settings of a plugin.
func (f *Fleet) Configure(ctx context.Context, name string, settings *pb.PluginSettings) (*pb.Plugin, error) {
	return f.change(ctx, name, func(v *view, s *logpb.PluginSetting) error {
		if err := f.fill(v, s, settings); err != nil {
			return err
		}
		if !s.Enabled {
			return nil
		}
		return f.tryEverywhere(ctx, v, s)
	})
}

// fill copies the settings that the request specifies into s.
func (f *Fleet) fill(v *view, s *logpb.PluginSetting, given *pb.PluginSettings) error {
	if given == nil {
		return nil
	}
	if given.Priority != nil {
		s.Priority = given.GetPriority()
	}
	if given.OnError != nil {
		s.OnError = given.GetOnError()
	}
	if given.Config == nil {
		return nil
	}
	m, _ := f.metadataOf(v, s)
	s.Config = plugin.KeepSecrets(m, []byte(given.GetConfig()), s.Config)
	if err := plugin.CheckConfig(m, s.Config); err != nil {
		return graph.Invalidf("settings.config", "%v", err)
	}
	return nil
}

// metadataOf returns the metadata of a setting's plugin. exact is false if the metadata is not that of the setting's
// digest, because no member reports that version.
func (f *Fleet) metadataOf(v *view, s *logpb.PluginSetting) (m sdk.Metadata, exact bool) {
	// Members report the metadata of only the running version, so look on this node first.
	if source := f.find(s.Name, s.Digest); source != nil {
		return source.Metadata(), true
	}
	m, digest, _ := v.metadata(s.Name, s.Digest, f.config.NodeID)
	return m, digest == s.Digest
}

// Reload makes every member reread its plugin directories.
func (f *Fleet) Reload(ctx context.Context) (*pb.ReloadPluginsResponse, error) {
	members, err := f.config.Members.Members()
	if err != nil {
		return nil, err
	}
	all := &pb.ReloadPluginsResponse{}
	for _, m := range members {
		r := f.rereadAt(ctx, m)
		all.Members = append(all.Members, &pb.PluginReload{NodeId: m.NodeID, Plugins: r.GetPlugins(), Problems: r.GetProblems()})
	}
	return all, nil
}

// rereadAt makes one member reread its plugin directories. A failed request becomes a problem in the reply.
func (f *Fleet) rereadAt(ctx context.Context, m Member) *peerpb.RereadReply {
	if m.NodeID == f.config.NodeID {
		return f.reread()
	}
	reply, err := ask(f, m, func(c graphgrpc.PluginPeerServiceClient) (*peerpb.RereadReply, error) {
		return c.Reread(ctx, &peerpb.RereadRequest{})
	})
	if err != nil {
		return &peerpb.RereadReply{Problems: []string{"it does not answer: " + err.Error()}}
	}
	return reply
}

// Install sends a module to all members, and makes it the current version of its plugin.
func (f *Fleet) Install(ctx context.Context, module []byte) (*pb.Plugin, error) {
	source, err := f.keep(module)
	if err != nil {
		return nil, graph.Invalidf("module", "%v", err)
	}
	if err := f.send(ctx, module); err != nil {
		return nil, refusal(reasonMissing, source.Metadata().Name, "every voter must have the module before it is installed; repair or remove these, and install it again: %v", err)
	}
	m := source.Metadata()
	manifest, err := json.Marshal(m)
	if err != nil {
		return nil, err
	}
	err = retryOnConflict(func() error {
		v, err := f.look(ctx)
		if err != nil {
			return err
		}
		next := defaults(m, source.Digest())
		if before := v.setting(m.Name); before != nil {
			next = proto.CloneOf(before)
			next.Digest = source.Digest()
			next.Config = f.unexposed(v, before, m)
		}
		next.Manifest = manifest
		next.Hooks = hookNames(m)
		if next.Enabled {
			if err := f.tryEverywhere(ctx, v, next); err != nil {
				return err
			}
		}
		return f.set(ctx, next)
	})
	if err != nil {
		return nil, err
	}
	return f.Show(ctx, m.Name)
}

// unexposed returns a plugin's configuration without the secrets that the next version would show. That happens if the
// next version declares no secrets, or declares them under other names.
func (f *Fleet) unexposed(v *view, s *logpb.PluginSetting, next sdk.Metadata) []byte {
	current, _, known := v.metadata(s.Name, s.Digest, f.config.NodeID)
	if !known {
		if err := json.Unmarshal(s.Manifest, &current); err != nil {
			return []byte("{}") // the secrets cannot be identified, so nothing is kept
		}
	}
	return plugin.WithoutExposed(current, next, s.Config)
}

// Remove deletes the settings of a disabled plugin.
func (f *Fleet) Remove(ctx context.Context, name string) error {
	return retryOnConflict(func() error {
		if err := f.config.Log.Barrier(ctx, 0); err != nil {
			return err
		}
		settings, err := f.settings()
		if err != nil {
			return err
		}
		s := (&view{settings: settings}).setting(name)
		switch {
		case s == nil:
			return &graph.Error{Kind: graph.NotFound, Message: fmt.Sprintf("plugin %q has no settings", name), ResourceType: "plugin", ResourceName: name}
		case s.Enabled:
			return refusal(reasonEnabled, name, "plugin %s is enabled; disable it first", name)
		}
		return f.propose(ctx, &logpb.Command{Operation: &logpb.Command_RemovePlugin{RemovePlugin: &logpb.RemovePlugin{Name: name, Change: s.Change}}})
	})
}
