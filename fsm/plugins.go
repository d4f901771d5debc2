package fsm

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// Values of on_error, which decides whether a call proceeds when its hook fails.
const (
	onErrorRefuse = "refuse"
	onErrorAllow  = "allow"
)

// maxPluginDigestBytes limits a plugin's digest: a SHA-256 in hex, or the version of a built-in plugin.
const maxPluginDigestBytes = 128

// Reasons for a failed compare-and-set on a system row.
const (
	reasonPluginChanged  = "PLUGIN_CHANGED"
	reasonJobChanged     = "JOB_CHANGED"
	reasonPolicyChanged  = "POLICY_CHANGED"
	reasonErasureChanged = "ERASURE_CHANGED"
)

// maxSystemNameBytes limits the name in a system row, such as that of a plugin, job or policy.
const maxSystemNameBytes = graph.MaxPluginNameBytes

// CheckPlugin validates a plugin setting before it is stored. The proposer must check that the configuration is valid
// JSON and that the plugin accepts it.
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
		c := name[i]
		isLetter := 'a' <= c && c <= 'z'
		isDigit := '0' <= c && c <= '9'
		isSeparator := c == '-' || c == '_'
		if !isLetter && !isDigit && !isSeparator {
			return false
		}
	}
	return name != "" && len(name) <= maxSystemNameBytes
}

// setPlugin creates or updates a plugin setting.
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

// removePlugin deletes a plugin setting.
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

// A setting is a named system row that is updated by compare-and-set on its change number.
type setting interface {
	GetName() string
	GetChange() uint64
}

// known reports whether a setting with the name of next exists. It returns a Stale refusal unless the change number of
// next equals the stored one, or is 0 for a new setting.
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
