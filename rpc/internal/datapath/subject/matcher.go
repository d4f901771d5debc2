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
}

// NewMatcher returns the matcher of a metadata entry. plugins are the cluster's plugin settings.
func NewMatcher(v graph.View, d Digester, plugins []*logpb.PluginSetting, key, value string) *Matcher {
	digests := map[string]string{}
	for _, key := range Keys(key) {
		digests[key] = d.Digest(key, value)
	}
	return &Matcher{
		view: v, value: value, digests: digests,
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
	mayBeMasked := m.unknownMasks && state.SubjectDigests == ""
	return m.matches(n.GetSession().Metadata, slices.Collect(Each(state.SubjectDigests)), mayBeMasked), nil
}

// CountUnmatched counts a record outside sessions if it cannot be compared with the subject.
func (m *Matcher) CountUnmatched(n *pb.Node) {
	m.matches(metadataOf(n), asStrings(n.GetRecording().GetSubjectDigests()), false)
}

// IsIn reports whether some metadata or digests have the subject's entry.
func (m *Matcher) IsIn(metadata map[string]string, digests []string) bool {
	for name, wanted := range m.digests {
		if value, has := metadata[name]; has && value == m.value || slices.Contains(digests, wanted) {
			return true
		}
	}
	return false
}

// matches compares the metadata and the digests of a record with the subject, and counts the record if that is not
// enough to decide. mayBeMasked is true if any value may be the work of a plugin.
func (m *Matcher) matches(metadata map[string]string, digests []string, mayBeMasked bool) bool {
	if m.IsIn(metadata, digests) {
		return true
	}
	undecided := false
	for name, wanted := range m.digests {
		key := keyOf(wanted)
		known := hasKey(digests, key)
		lost := slices.Contains(digests, lostMark(key)) || slices.Contains(digests, lostMark(anyKey))
		undecided = undecided || lost
		if !undecided && !known {
			undecided = mayBeMasked || mask.In(metadata[name])
		}
	}
	if undecided {
		m.Unmatched++
	}
	return false
}
