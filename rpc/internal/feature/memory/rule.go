package memory

// A fact is in more places than its memory. Ada says "I have asthma", a later answer says "Bring your inhaler", and her
// application resends both as history. If she deletes the memory, a model must get none of these, but Search must still
// find them all.
//
// This file has the one rule for every read that feeds a model. Recall applies it to what it finds, and CheckRecall to what
// MCP's tools have read. The table under "What a model gets" in docs/reference/rules/memory.md states its results.

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/quarantine"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

// A rule judges the nodes of one snapshot for one request. It needs no search index. Its results count only if err
// returns nil.
type rule struct {
	scope
	st          *txn.Snapshot
	now         time.Time
	lookup      *subject.Lookup
	quarantines *quarantine.Filter
	nodes       *stored.Cache
	prompts     *recorded.Prompts
	copies      *recorded.Copies

	// These cache the methods session, endedFacts, markersOf, carriedMarkers, hadWithdrawnText and withdrawnTextsOf.
	sessions       map[string]sessionTraits
	ended          map[string][]*pb.Node
	markers        map[string]turnMarkers
	carried        map[string][]*pb.Node
	exposed        map[string]bool
	withdrawnTexts map[string][]func(search.Terms) bool
	// These cache followsQuarantined and hasLostWithdrawnTurn by session.
	afterQuarantined, lostWithdrawn map[string]bool
}

func (m *Service) newRule(st *txn.Snapshot, req scopedRequest) (*rule, error) {
	s, err := newScope(req, m.IsOnePersons)
	if err != nil {
		return nil, err
	}
	return &rule{
		scope: s, st: st, now: m.Clock(), lookup: st.NewLookup(), quarantines: m.Quarantined(st), nodes: stored.NewCache(st.Graph),
		prompts: recorded.NewPrompts(st.Graph), copies: recorded.NewCopies(st.Graph, st.Digester()),
		sessions: map[string]sessionTraits{}, ended: map[string][]*pb.Node{}, markers: map[string]turnMarkers{},
		carried: map[string][]*pb.Node{}, exposed: map[string]bool{}, withdrawnTexts: map[string][]func(search.Terms) bool{},
		afterQuarantined: map[string]bool{}, lostWithdrawn: map[string]bool{},
	}, nil
}

func (r *rule) err() error {
	return cmp.Or(r.nodes.Err, r.prompts.Err, r.copies.Err, r.quarantines.Err())
}

// A verdict says how a model may get a node. The zero value means as it is.
type verdict struct {
	isWithheld bool
	// supersededBy is set if the node may be given only with a mark. It is the id of the successor, or of a lapsed fact.
	supersededBy string
}

func (v verdict) isCurrent() bool { return v == verdict{} }

// and returns the stricter of two verdicts.
func (v verdict) and(other verdict) verdict {
	return verdict{v.isWithheld || other.isWithheld, cmp.Or(v.supersededBy, other.supersededBy)}
}

// admits applies the checks that are cheap enough for every match of a search. [rule.judge] includes them.
func (r *rule) admits(n *pb.Node) bool {
	return isTurn(n) && r.quarantines.Allows(n.Id) && !r.isPrivate(n) && !r.isFromSharedSession(n)
}

// judge returns the verdict on a node in the scope. text is what the model would get of a turn.
func (r *rule) judge(n *pb.Node, text string) verdict {
	if stored.Memory(n) != nil {
		if !r.admits(n) {
			return verdict{isWithheld: true}
		}
		return r.judgeFact(n)
	}
	if r.prompts.IsNested(n) || r.mayResendWithdrawn(n) || r.mayCopyDeleted(n) {
		return verdict{isWithheld: true}
	}
	terms := sync.OnceValue(func() search.Terms { return search.TermsOf(text) })
	v := r.judgeTurn(n, terms)
	if seeded.CopyIgnoresOriginal {
		return v
	}
	for _, original := range r.copies.Originals(n) {
		v = v.and(r.judgeTurn(original, terms))
	}
	if response := r.nodes.Node(n.GetToolInvocation().GetResponseId()); response.GetResponse() != nil {
		v = v.and(r.judge(response, text))
	}
	return v
}

// judgeTurn returns the verdict on a turn itself, without that on its originals. terms are the words of its text.
func (r *rule) judgeTurn(turn *pb.Node, terms func() search.Terms) verdict {
	if !r.admits(turn) || !r.quarantines.AllowsMessage(turn) || r.isWithdrawn(turn) {
		return verdict{isWithheld: true}
	}
	v := r.judgeStatement(turn, terms).and(r.judgeGiven(turn, terms))
	if v.isWithheld || r.followsQuarantined(turn) || r.repeatsHistory(turn, terms) {
		return verdict{isWithheld: true}
	}
	return v
}

// judgeFact returns the verdict on a memory, whoever reads it.
func (r *rule) judgeFact(n *pb.Node) verdict {
	if stored.Expired(stored.Memory(n), r.now) {
		return verdict{isWithheld: true}
	}
	return r.judgeStanding(n)
}

// judgeStanding returns the verdict on a memory as if it never expired. A forgotten text is superseded by itself.
func (r *rule) judgeStanding(n *pb.Node) verdict {
	m := stored.Memory(n)
	isForgotten := m.SupersededBy == m.Id || m.SupersededBy != "" && r.wasDeletedOrForgotten(m.Id)
	switch {
	case isForgotten, stored.HasForgottenStrings(m), r.isPrivate(n), !r.quarantines.Allows(n.Id):
		return verdict{isWithheld: true}
	case m.SupersededBy == "" && IsLapsed(m, r.now):
		return verdict{supersededBy: m.Id}
	}
	return verdict{supersededBy: m.SupersededBy}
}

// wasDeletedOrForgotten reports whether a request to forget has reached a memory or a turn, or a memory was deleted.
func (r *rule) wasDeletedOrForgotten(id string) bool { return r.hasMarker(withdrawnKey(id)) }

func (r *rule) hasMarker(key []byte) bool {
	for _, err := range r.st.Graph.Lookup(0, key) {
		return r.nodes.OK(err)
	}
	return false
}

// turnMarkers are the markers that mark a turn. Each may be nil.
type turnMarkers struct{ forgotten, replaced *pb.Node }

func (r *rule) markersOf(turn *pb.Node) turnMarkers {
	markers, known := r.markers[turn.Id]
	if known {
		return markers
	}
	var err error
	markers.forgotten, err = findMarker(r.st, turn, forgottenKey)
	if r.nodes.OK(err) && markers.forgotten == nil {
		markers.forgotten = r.inheritedMarker(turn)
	}
	if r.nodes.OK(err) {
		markers.replaced, err = findMarker(r.st, turn, replacedKey)
		r.nodes.OK(err)
	}
	r.markers[turn.Id] = markers
	return markers
}

// isWithdrawn reports whether a turn stated a fact that was deleted, forgotten or replaced.
func (r *rule) isWithdrawn(turn *pb.Node) bool { return r.markersOf(turn) != turnMarkers{} }

// endedFacts returns the memories from a session that are superseded, forgotten, lapsed or quarantined, newest first.
func (r *rule) endedFacts(sessionID string) []*pb.Node {
	ended, known := r.ended[sessionID]
	if known || sessionID == "" {
		return ended
	}
	for n, err := range stored.Lookup(r.st.Graph, graph.ReferenceKey(sessionID)) {
		m := stored.Memory(n.Node)
		if !r.nodes.OK(err) || m == nil {
			continue
		}
		if m.SupersededBy != "" || IsLapsed(m, r.now) || !r.quarantines.Allows(n.Id) {
			ended = append(ended, n.Node)
		}
	}
	r.ended[sessionID] = ended
	return ended
}

// judgeStatement passes the verdict on each ended fact to the turns that stated it. A fact whose source is the turn's
// prompt or its whole session counts only if the turn has one of its words. The same holds for a previous answer.
func (r *rule) judgeStatement(turn *pb.Node, terms func() search.Terms) (v verdict) {
	promptID := turn.GetResponse().GetPromptId()
	for _, fact := range r.endedFacts(turn.SessionId) {
		m := stored.Memory(fact)
		isSource := slices.Contains(m.SourceIds, turn.Id)
		isNear := isSource || slices.Contains(m.SourceIds, promptID) || slices.Contains(m.SourceIds, turn.SessionId)
		isStatement := isSource && !isPreviousAnswer(m, promptID)
		statesFact := isStatement && !r.quotesQuarantined(m, turn)
		mentionsFact := !isStatement && isNear && overlapWith(m)(terms()) > 0
		if statesFact || mentionsFact {
			v = v.and(r.judgeFact(fact))
		}
	}
	return v
}
