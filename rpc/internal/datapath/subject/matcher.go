package subject

import (
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// A Matcher selects the sessions and memories of one subject, and counts those for which it cannot decide.
type Matcher struct {
	view  graph.View
	value string
	// digests has the digest of the subject's entry under each of its keys.
	digests map[string]string
	// unknownMasks is true if a plugin whose placeholders are unknown may have changed the metadata of older sessions.
	unknownMasks bool
	// Unmatched counts the sessions and memories whose original value is unknown.
	Unmatched int64
	// sessions has the ids of the sessions that matched.
	sessions map[string]bool
}

// NewMatcher returns the matcher of a metadata entry. plugins are the cluster's plugin settings.
func NewMatcher(v graph.View, d Digester, plugins []*logpb.PluginSetting, key, value string) *Matcher {
	digests := map[string]string{}
	for _, key := range Keys(key) {
		digests[key] = d.Digest(key, value)
	}
	return &Matcher{
		view: v, value: value, digests: digests, sessions: map[string]bool{},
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
	state, _, err := m.view.Session(at)
	if err != nil {
		return false, err
	}
	if m.matches(n.GetSession().Metadata, slices.Collect(Each(state.SubjectDigests)), m.unknownMasks && state.SubjectDigests == "") {
		m.sessions[n.Id] = true
	}
	return m.sessions[n.Id], nil
}

// MatchesMemory reports whether a memory has the subject's entry, once had it, or has a source that does or did. Call it
// after Matches has seen the sessions.
func (m *Matcher) MatchesMemory(n *pb.Node) bool {
	origin := graph.OriginOf(n)
	return slices.ContainsFunc(origin.GetSessionIds(), func(id string) bool { return m.sessions[id] }) ||
		m.matches(origin.GetMetadata(), asStrings(n.GetRecording().GetSubjectDigests()), false)
}

// matches compares the metadata and the digests of a record with the subject, and counts the record if that is not
// enough to decide. mayBeMasked is true if any value may be the work of a plugin.
func (m *Matcher) matches(metadata map[string]string, digests []string, mayBeMasked bool) bool {
	undecided := false
	for name, wanted := range m.digests {
		value, has := metadata[name]
		if has && value == m.value || slices.Contains(digests, wanted) {
			return true
		}
		key := keyOf(wanted)
		known := slices.ContainsFunc(digests, func(digest string) bool { return keyOf(digest) == key })
		lost := slices.Contains(digests, lostMark(key)) || slices.Contains(digests, lostMark(anyKey))
		undecided = undecided || lost || !known && (mayBeMasked || mask.In(value))
	}
	if undecided {
		m.Unmatched++
	}
	return false
}
