package usage

// This file keeps the header of each session: its start, and the metadata under which its rows are filed.

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// A header holds the properties under which the rows of a session are indexed. A session that is not in the graph has
// the zero header, and its members count under that until they are removed too.
type header struct {
	started int64
	// values has the value of each configured metadata key.
	values []string
	// terms has anySession and the terms of the metadata.
	terms []term
}

func (h *header) encode() []byte {
	if len(h.terms) == 0 {
		return nil
	}
	b := appendOrdered(nil, h.started)
	for _, value := range h.values {
		b = appendText(b, value)
	}
	for _, t := range h.terms {
		b = appendText(b, string(t))
	}
	return b
}

// staleHeaders returns the sessions whose metadata or start may have changed.
func (s *step) staleHeaders(changes []derived.Change) []graph.Position {
	stale := map[graph.Position]bool{}
	markIfIndexed := func(session graph.Position) {
		if !stale[session] {
			stale[session] = !s.removed[session] && len(s.header(session).terms) > 0
		}
	}
	for _, c := range changes {
		isUpdate := c.Old != nil && c.New != nil
		switch typ := cmp.Or(c.New, c.Old).Type; {
		case typ == sessionType:
			stale[c.Position] = c.New != nil
		case typ != promptType && typ != responseType: // only turns decide the start
		case isUpdate && !s.moved(c): // the start stays as it is
		case c.Old != nil: // a turn has moved or is removed
			markIfIndexed(c.Old.Session)
			markIfIndexed(cmp.Or(c.New, c.Old).Session)
		case !stale[c.New.Session]: // a new turn may precede the start
			if n, err := c.New.Node(); s.ok(err) && graph.Time(n) < s.header(c.New.Session).started {
				markIfIndexed(c.New.Session)
			}
		}
	}
	maps.DeleteFunc(stale, func(_ graph.Position, isStale bool) bool { return !isStale })
	return slices.Sorted(maps.Keys(stale))
}

// moved reports whether an update gives a node another session or time, or makes history a call.
func (s *step) moved(c derived.Change) bool {
	before, err := c.Old.Node()
	after, otherErr := c.New.Node()
	if !s.ok(cmp.Or(err, otherErr)) {
		return false
	}
	hasOtherPlace := c.Old.Session != c.New.Session || graph.Time(before) != graph.Time(after)
	return hasOtherPlace || recorded.IsHistory(before) != recorded.IsHistory(after)
}

func (s *step) emptyHeader() *header { return &header{values: make([]string, len(s.keys))} }

func (s *step) header(session graph.Position) *header {
	if h := s.headers[session]; h != nil {
		return h
	}
	h := s.emptyHeader()
	if value, err := s.tx.Get(kindSession, sessionKey(session)); s.ok(err) && value != nil {
		d := decoder{rest: value}
		h.started = d.ordered()
		for i := range h.values {
			h.values[i] = d.text()
		}
		for len(d.rest) > 0 {
			h.terms = append(h.terms, term(d.text()))
		}
		s.ok(d.err)
	}
	s.headers[session] = h
	return h
}

func (s *step) deriveHeader(session graph.Position) *header {
	h := s.emptyHeader()
	n, _ := s.node(session)
	if n == nil {
		return h
	}
	h.terms = []term{anySession}
	members := recorded.WithRemnants(s.tx.View) // live and archived, whichever this step applies
	if lacks, err := lacksRemnants(s.tx.View, session, n.Id); s.ok(err) && lacks {
		h.terms = append(h.terms, noRemnantsTerm)
	}
	started, err := startOf(members, session, n, s.removed)
	s.ok(err)
	h.started = started
	metadata, err := resolveSession(s.tx, s.view, n.GetSession())
	s.ok(err)
	for i, key := range s.keys {
		h.values[i] = metadata[key]
	}
	for key, value := range metadata {
		h.terms = append(h.terms, metadataTerms(key, value)...)
	}
	h.terms = append(h.terms, s.unlistedTerms(n, metadata)...)
	slices.Sort(h.terms)
	return h
}

// setHeader files the stored hours of a session under another header.
func (s *step) setHeader(session graph.Position, h *header) {
	old := s.header(session)
	value := h.encode()
	if bytes.Equal(old.encode(), value) {
		return
	}
	s.put(kindSession, sessionKey(session), value)
	s.unranked.mark(session)
	s.headers[session] = h
	s.countTerms(graph.Place{Time: old.started, Position: session}, -1, old.terms...)
	s.countTerms(graph.Place{Time: h.started, Position: session}, 1, h.terms...)
	var none, t totals
	s.ok(s.tx.Scan(derived.Range{Kind: kindSessionHour, Prefix: sessionKey(session)}, func(key, value []byte) (bool, error) {
		err := t.decode(value)
		s.spread(old, key, &t, &none) // removes the hour
		s.spread(h, key, &none, &t)   // adds it
		return true, err
	}))
}

// isComplete reports whether a header exists, and was derived from all members of its session, live or archived.
func (h *header) isComplete() bool {
	return len(h.terms) > 0 && !slices.Contains(h.terms, noRemnantsTerm)
}

func digesterOf(tx *derived.Tx) subject.Digester {
	return subject.Digester{Key: tx.Secret, Tenant: tx.Tenant}
}

func resolveSession(tx *derived.Tx, v graph.View, s *pb.Session) (subject.Resolved, error) {
	return digesterOf(tx).Resolve(v, &pb.Node{Id: s.GetId(), NodeData: &pb.Node_Session{Session: s}})
}

// metadataTerms returns the terms of an entry of resolved metadata.
func metadataTerms(key, resolved string) []term {
	value, _, _ := subject.Split(resolved)
	if alias, masked := subject.Alias(resolved); masked {
		return []term{metadataTerm(key, value), metadataTerm(key, alias)}
	}
	return []term{metadataTerm(key, value)}
}

// startOf returns the time of a session's first turn, or of its creation if that is earlier. It skips the removed nodes, and
// the history that was resent from a previous session.
func startOf(v graph.View, at graph.Position, session *pb.Node, removed map[graph.Position]bool) (int64, error) {
	start := graph.Time(session)
	continues := recorded.ContinuedSession(session) != ""
	for _, typ := range []pb.NodeType{promptType, responseType} { // a call without text has no prompt
		for e, err := range v.Walk(graph.Walk{Session: at, Type: typ, OldestFirst: true}) {
			var turn *pb.Node
			if err == nil && continues {
				turn, _, err = nodeAt(v, e.Position)
			}
			if err != nil {
				return 0, err
			}
			if !removed[e.Position] && !recorded.IsHistory(turn) {
				start = min(start, e.Time)
				break
			}
		}
	}
	return start, nil
}

// unlistedTerms returns continuesTerm if it applies, and a term for each entry that a session was sent but does not show.
func (s *step) unlistedTerms(n *pb.Node, metadata subject.Resolved) (terms []term) {
	if holdsNoCalls(n) {
		return nil
	}
	if recorded.ContinuedSession(n) != "" {
		terms = append(terms, continuesTerm)
	}
	_, digests, err := subject.Entries(s.view, n)
	s.ok(err)
	for _, digest := range metadata.Unlisted(digests) {
		terms = append(terms, unlistedTerm(digest))
	}
	return terms
}

// holdsNoCalls reports whether the server created a session for shared spans or for checkpoints.
func holdsNoCalls(n *pb.Node) bool {
	rollover := n.GetRecording().GetRollover()
	isForCheckpoints := rollover != nil && rollover.Day == ""
	return recorded.HoldsSharedSpans(n) || isForCheckpoints
}
