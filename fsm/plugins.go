package fsm

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// What becomes of a call whose hook fails.
const (
	onErrorRefuse = "refuse"
	onErrorAllow  = "allow"
)

// maxPluginDigestBytes bounds the digest of a plugin, a SHA-256 in hex or the version of what is compiled in.
const maxPluginDigestBytes = 128

// These tell that a row of the system is no longer what whoever changes it has seen.
const (
	reasonPluginChanged  = "PLUGIN_CHANGED"
	reasonJobChanged     = "JOB_CHANGED"
	reasonPolicyChanged  = "POLICY_CHANGED"
	reasonErasureChanged = "ERASURE_CHANGED"
)

// maxSystemNameBytes bounds the name of what has a row of the system.
const maxSystemNameBytes = graph.MaxPluginNameBytes

// CheckPlugin refuses a setting that no row may hold. Whether the configuration is JSON, and one that the plugin takes, is for those who
// propose it.
func CheckPlugin(p *logpb.PluginSetting) error {
	switch {
	case !isSystemName(p.GetName()):
		return graph.Invalidf("name", "is 1 to %d of a-z, 0-9, - and _", graph.MaxPluginNameBytes)
	case p.Digest == "" || len(p.Digest) > maxPluginDigestBytes:
		return graph.Invalidf("digest", "has %d bytes, 1 to %d", len(p.Digest), maxPluginDigestBytes)
	case p.OnError != onErrorRefuse && p.OnError != onErrorAllow:
		return graph.Invalidf("on_error", "is %s or %s", onErrorRefuse, onErrorAllow)
	case len(p.Config) > graph.MaxPluginConfigBytes:
		return graph.Invalidf("config", "has %d bytes, at most %d", len(p.Config), graph.MaxPluginConfigBytes)
	case len(p.Manifest) > graph.MaxManifestBytes:
		return graph.Invalidf("manifest", "has %d bytes, at most %d", len(p.Manifest), graph.MaxManifestBytes)
	case len(p.Hooks) > graph.MaxPluginHooks || slices.ContainsFunc(p.Hooks, func(h string) bool { return !isSystemName(h) }):
		return graph.Invalidf("hooks", "are at most %d names", graph.MaxPluginHooks)
	}
	return nil
}

func isSystemName(name string) bool {
	for i := range len(name) {
		if c := name[i]; (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' && c != '_' {
			return false
		}
	}
	return name != "" && len(name) <= maxSystemNameBytes
}

// setPlugin changes what is wanted of a plugin, or adds one.
func (a *applier) setPlugin(p *logpb.PluginSetting) error {
	if err := CheckPlugin(p); err != nil {
		return err
	}
	all := a.plugins()
	found, err := known(all, p, "plugin", reasonPluginChanged)
	switch {
	case err != nil:
		return err
	case !found && len(all) >= graph.MaxPlugins:
		return &graph.Error{Kind: graph.Exhausted, Reason: "PLUGINS", Message: fmt.Sprintf("there are %d plugins already, remove one first", len(all))}
	}
	p = proto.CloneOf(p)
	p.Change = a.batch.System().Commands
	a.batch.PutPlugin(p)
	return nil
}

// removePlugin forgets a plugin.
func (a *applier) removePlugin(r *logpb.RemovePlugin) error {
	found, err := known(a.plugins(), r, "plugin", reasonPluginChanged)
	if !found {
		return &graph.Error{Kind: graph.NotFound, Message: fmt.Sprintf("plugin %q has no setting", r.Name), ResourceType: "plugin", ResourceName: r.Name}
	}
	if err == nil {
		a.batch.RemovePlugin(r.Name)
	}
	return err
}

func (a *applier) plugins() []*logpb.PluginSetting {
	all, err := a.batch.Plugins()
	if err != nil {
		panic(fmt.Errorf("read plugin settings: %w", err))
	}
	return all
}

// A setting has a row of the system, which is replaced only by who has seen it.
type setting interface {
	GetName() string
	GetChange() uint64
}

// known reports whether there is one of the name of next, and refuses next when it is not that one which it would replace.
func known[S setting](all []S, next setting, kind, reason string) (found bool, err error) {
	seen := uint64(0)
	for _, s := range all {
		if s.GetName() == next.GetName() {
			found, seen = true, s.GetChange()
		}
	}
	if seen != next.GetChange() {
		err = &graph.Error{Kind: graph.Stale, Reason: reason, ResourceType: kind, ResourceName: next.GetName(),
			Message: fmt.Sprintf("the setting of %s %s was changed meanwhile; look at it and try again", kind, next.GetName())}
	}
	return found, err
}
