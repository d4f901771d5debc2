// Package promptcache explains why a provider's prompt cache missed, and estimates the tokens that this lost.
//
// A cause is a function of the calls that a session holds now, whatever their order of arrival, and is not stored in the
// graph. Calls are compared by the digests of their messages. Any text in a result is stored text, after masking.
// The package knows no prices and no rollups: package usage has both, and calls an [Analyzer] for each call.
package promptcache

import (
	"cmp"
	"iter"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

const (
	// maxCandidates is how many earlier responses of its session can affect the cause of a call.
	maxCandidates = 128
	// maxRefreshed is how many responses are diagnosed again when a system message is deleted. The sweep of a session
	// deletes its system messages in many steps, each of which would otherwise read all of the session.
	maxRefreshed = 1000
	// maxCachedTexts bounds the system messages in memory, each of at most 1 MB.
	maxCachedTexts = 2 * maxRecent
)

// An Analyzer diagnoses the calls of one snapshot, and caches what it reads. It is not safe for concurrent use.
type Analyzer struct {
	view    graph.View
	removed map[graph.Position]bool
	// calls caches the calls by position. The value is nil for a response that cannot have filled a cache.
	calls   map[graph.Position]*call
	asides  map[graph.Position]bool
	entries map[string]*pb.ContextEntry
	texts   map[string]string
	// unrecorded has the responses that were not recorded as calls.
	unrecorded       map[graph.Position]*call
	importedSessions map[graph.Position]bool
	// returned has the results of Dependents, and the sessions that it has refreshed. For each session, the results
	// include every response after returnedAfter.
	returned      map[graph.Position]bool
	returnedAfter map[graph.Position]graph.Place
	err           error
}

// NewAnalyzer returns an analyzer that treats the removed nodes as absent. That map may be nil.
func NewAnalyzer(view graph.View, removed map[graph.Position]bool) *Analyzer {
	return &Analyzer{
		view: view, removed: removed, calls: map[graph.Position]*call{}, entries: map[string]*pb.ContextEntry{},
		texts: map[string]string{}, returned: map[graph.Position]bool{}, returnedAfter: map[graph.Position]graph.Place{},
		unrecorded: map[graph.Position]*call{}, importedSessions: map[graph.Position]bool{}, asides: map[graph.Position]bool{},
	}
}

// Err returns the first error of the view. The results since then are not valid.
func (a *Analyzer) Err() error { return a.err }

func (a *Analyzer) ok(err error) bool {
	a.err = cmp.Or(a.err, err)
	return a.err == nil
}

// Cause returns the cause for the response at a position, and the tokens that it lost. The rollups of usage store causes,
// so a change to a rule needs a new format there.
func (a *Analyzer) Cause(session, at graph.Position, response *pb.Node) (cause string, lostTokens int64) {
	if kept := response.GetRecording().GetArchived(); kept != nil {
		return kept.CacheCause, kept.LostTokens
	}
	c := a.newCall(session, at, response)
	if c.hits(c.promptTokens) { // no earlier call can change that
		return hit, 0
	}
	d := a.diagnose(c)
	return d.cause, d.lostTokens
}

// KeepCause stores the cause of a response in its remnants, because those lack the texts
// from which the cause is derived.
func (a *Analyzer) KeepCause(n stored.Node, kept *pb.Node) error {
	if to := kept.Recording.Archived; n.GetResponse() != nil && !kept.Recording.Inferred {
		to.CacheCause, to.LostTokens = a.Cause(n.Record.Session, n.Record.Position, n.Node)
	}
	return a.err
}

// Dependents returns the responses whose cause may change when a node is added, changed or removed. It leaves out the
// responses that it has returned before.
func (a *Analyzer) Dependents(session, at graph.Position, n *pb.Node) (dependents []graph.Position) {
	place := graph.Place{Time: graph.Time(n), Position: at}
	walk, limit := graph.Walk{Session: session, From: &place, OldestFirst: true}, maxCandidates
	after, isKnown := a.returnedAfter[session]
	switch {
	case stored.IsArchived(n), stored.Call(n).GetAside():
		return nil
	case message.Role(n.GetRecording().GetRole()).IsInstruction() && !a.returned[session]:
		a.returned[session] = true
		walk, limit = graph.Walk{Session: session}, maxRefreshed
	case n.GetResponse() == nil, isKnown && after.Time <= place.Time && after.Position <= at:
		return nil
	}
	for other := range a.responses(walk) {
		if !a.returned[other] {
			a.returned[other] = true
			dependents = append(dependents, other)
		}
		limit--
		if limit == 0 {
			return dependents
		}
	}
	a.returnedAfter[session] = place
	return dependents
}

// responses yields the responses of a walk within one session.
func (a *Analyzer) responses(w graph.Walk) iter.Seq[graph.Position] {
	w.Type = pb.NodeType_NODE_TYPE_RESPONSE
	return func(yield func(graph.Position) bool) {
		if w.Session == 0 {
			return
		}
		for e, err := range a.view.Walk(w) {
			if !a.ok(err) {
				return
			}
			if !a.removed[e.Position] && !a.isAside(e.Position) && !yield(e.Position) {
				return
			}
		}
	}
}

// isAside reports whether a response is a replay or a judge's call, which must not displace the calls that are compared.
func (a *Analyzer) isAside(at graph.Position) bool { return a.candidateAt(at) == nil && a.asides[at] }

// candidateAt returns the call at a position, or nil if it cannot have filled a cache.
func (a *Analyzer) candidateAt(at graph.Position) *call {
	if _, isCached := a.calls[at]; !isCached {
		if n, err := stored.Decode(a.view.NodeAt(at)); a.ok(err) && n.Node != nil {
			a.newCall(n.Record.Session, at, n.Node)
		}
	}
	return a.calls[at]
}

// node returns nil for an absent node.
func (a *Analyzer) node(id string) *pb.Node {
	if id == "" {
		return nil
	}
	n, err := stored.Decode(a.view.NodeByID(id))
	if !a.ok(err) || a.removed[n.Record.Position] {
		return nil
	}
	return n.Node
}

func (a *Analyzer) entry(id string) *pb.ContextEntry {
	e, isCached := a.entries[id]
	if !isCached {
		e = stored.Entry(a.node(id))
		a.entries[id] = e
	}
	return e
}

func (a *Analyzer) systemText(entryID string) string {
	text, isCached := a.texts[entryID]
	if !isCached {
		if len(a.texts) == maxCachedTexts {
			clear(a.texts)
		}
		text = a.node(a.entry(entryID).GetNodeId()).GetRecording().GetText()
		a.texts[entryID] = text
	}
	return text
}
