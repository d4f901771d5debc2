package subject

import (
	"regexp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// maskedValue matches what redactors leave in place of a value: the placeholders of the built-in plugins, such as
// [mail] and [mail:TOKEN], and the usual ones of other tools.
var maskedValue = regexp.MustCompile(`(?i)\[(mail|phone|card|iban|secret)(:[^\]]*)?\]|[\[<](redacted|masked|hidden)[^\]>]*[\]>]|^redacted$|\*\*\*`)

// A Matcher selects the sessions of one subject, and counts those for which it cannot decide.
type Matcher struct {
	view       graph.View
	key, value string
	// Digest is that of the subject's entry.
	Digest string
	// unknownMasks is true if a plugin whose placeholders are unknown may have changed the metadata of older sessions.
	unknownMasks bool
	// Unmatched counts the sessions whose original value is unknown.
	Unmatched int64
}

// NewMatcher returns the matcher of a metadata entry. plugins are the cluster's plugin settings.
func NewMatcher(v graph.View, d Digester, plugins []*logpb.PluginSetting, key, value string) *Matcher {
	return &Matcher{
		view: v, key: key, value: value, Digest: d.Digest(key, value),
		unknownMasks: slices.ContainsFunc(plugins, func(p *logpb.PluginSetting) bool {
			return !strings.HasPrefix(p.Digest, "built-in") && slices.Contains(p.Hooks, string(sdk.BeforeCreateSession))
		}),
	}
}

// Matches reports whether the session at a position has the subject's entry, or had it before plugins ran.
func (m *Matcher) Matches(at graph.Position) (bool, error) {
	n, err := stored.Decode(m.view.NodeAt(at))
	if err != nil || n.GetSession() == nil {
		return false, err
	}
	value, has := n.GetSession().Metadata[m.key]
	if has && value == m.value {
		return true, nil
	}
	state, _, err := m.view.Session(at)
	if err != nil {
		return false, err
	}
	known := false
	for digest := range Each(state.SubjectDigests) {
		if digest == m.Digest {
			return true, nil
		}
		known = known || digest[:keyBytes] == m.Digest[:keyBytes]
	}
	if !known && (maskedValue.MatchString(value) || m.unknownMasks && state.SubjectDigests == "") {
		m.Unmatched++
	}
	return false, nil
}

// MatchesMemory reports whether a memory has the subject's entry, had it before plugins ran, or has a source that did.
func (m *Matcher) MatchesMemory(n *pb.Node) bool {
	value, has := stored.Memory(n).GetMetadata()[m.key]
	return has && value == m.value ||
		slices.ContainsFunc(n.GetRecording().GetSubjectDigests(), func(d []byte) bool { return string(d) == m.Digest })
}
