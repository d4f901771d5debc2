package fleet

// This file describes plugins from the replicated settings and the reports of the members.

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"

	"google.golang.org/protobuf/proto"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// States of a member, in addition to those of [plugin.State].
const (
	stateMissing = "missing"
	stateUnknown = "unknown"
)

// A view holds the plugin settings and the members' reports.
type view struct {
	settings []*logpb.PluginSetting
	reports  []report
}

// look reads the current settings, and requests the members' reports.
func (f *Fleet) look(ctx context.Context) (*view, error) {
	if err := f.config.Log.Barrier(ctx, 0); err != nil {
		return nil, err
	}
	settings, err := f.settings()
	if err != nil {
		return nil, err
	}
	reports, err := f.reports(ctx)
	return &view{settings, reports}, err
}

func (v *view) setting(name string) *logpb.PluginSetting {
	for _, s := range v.settings {
		if s.Name == name {
			return s
		}
	}
	return nil
}

// metadata returns the metadata of the plugin with the given digest. If the digest is empty or no member has it, it
// uses the first member that has any version, starting with this node.
func (v *view) metadata(name, digest, self string) (m sdk.Metadata, foundDigest string, known bool) {
	reports := slices.Clone(v.reports)
	slices.SortStableFunc(reports, func(a, b report) int {
		return cmp.Compare(rank(a, name, digest, self), rank(b, name, digest, self))
	})
	for _, r := range reports {
		p := r.plugins[name]
		if len(p.GetMetadata()) == 0 {
			continue
		}
		if err := json.Unmarshal(p.GetMetadata(), &m); err == nil {
			return m, p.GetDigest(), true
		}
	}
	return sdk.Metadata{Name: name}, "", false
}

// rank orders the reports for metadata: first the members that run the digest, then this node, then the others.
func rank(r report, name, digest, self string) int {
	switch {
	case r.plugins[name].GetDigest() == digest:
		return 0
	case r.member.NodeID == self:
		return 1
	}
	return 2
}

// plugin returns the full description of one plugin.
func (f *Fleet) plugin(v *view, name string) *pb.Plugin {
	s := v.setting(name)
	m, digest, known := v.metadata(name, s.GetDigest(), f.config.NodeID)
	if s == nil {
		s = defaults(m, digest)
	}
	if !known {
		if err := json.Unmarshal(s.Manifest, &m); err != nil {
			// Without metadata the secrets cannot be identified, so the whole configuration is hidden.
			s = proto.CloneOf(s)
			s.Config = nil
		}
	}
	p := &pb.Plugin{
		Name: name, Digest: s.Digest, Enabled: s.Enabled, Priority: s.Priority, OnError: s.OnError,
		Config: string(plugin.HideSecrets(m, s.Config)), Installed: isInstalled(s),
	}
	if known {
		p.Version = m.Version
		p.Author = m.Author
		p.Description = m.Description
		p.ConfigSchema = string(m.ConfigSchema)
		p.Capabilities = m.Capabilities
		p.Hooks = hookNames(m)
	}
	for _, r := range v.reports {
		p.Members = append(p.Members, memberOf(r, name))
	}
	return p
}

// isInstalled reports whether a setting names a module that was sent to the cluster, which members can fetch from each
// other. The setting of a plugin from a directory or from the binary has no manifest.
func isInstalled(s *logpb.PluginSetting) bool { return len(s.Manifest) > 0 }

func hookNames(m sdk.Metadata) []string {
	names := make([]string, len(m.Hooks))
	for i, h := range m.Hooks {
		names[i] = string(h)
	}
	return names
}

func memberOf(r report, name string) *pb.PluginMember {
	status := r.plugins[name]
	m := &pb.PluginMember{
		NodeId: r.member.NodeID, State: status.GetState(), Digest: status.GetDigest(), Problem: status.GetProblem(),
	}
	switch {
	case r.err != nil:
		m.State, m.Problem = stateUnknown, "it does not answer: "+r.err.Error()
	case status.GetDigest() == "":
		m.State = stateMissing
	}
	return m
}

// defaults returns the settings of an unconfigured plugin, which come from its metadata.
func defaults(m sdk.Metadata, digest string) *logpb.PluginSetting {
	return &logpb.PluginSetting{
		Name: m.Name, Digest: digest, Priority: int32(m.Priority), OnError: string(cmp.Or(m.OnError, sdk.OnErrorRefuse)), Config: []byte("{}"),
	}
}

// List returns every plugin that is configured, or installed on a member.
func (f *Fleet) List(ctx context.Context) (*pb.ListPluginsResponse, error) {
	v, err := f.look(ctx)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, s := range v.settings {
		names = append(names, s.Name)
	}
	for _, r := range v.reports {
		for name, p := range r.plugins {
			if len(p.GetDigests()) > 0 {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	all := &pb.ListPluginsResponse{}
	for _, name := range slices.Compact(names) {
		all.Plugins = append(all.Plugins, f.plugin(v, name))
	}
	slices.SortStableFunc(all.Plugins, func(a, b *pb.Plugin) int { return cmp.Compare(a.Priority, b.Priority) })
	return all, nil
}

// Show returns the details of one plugin.
func (f *Fleet) Show(ctx context.Context, name string) (*pb.Plugin, error) {
	v, err := f.look(ctx)
	if err != nil {
		return nil, err
	}
	p := f.plugin(v, name)
	if p.Digest == "" {
		return nil, unknownPlugin(name)
	}
	return p, nil
}
