package routing

import (
	"cmp"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// A Route is the session of a call, and the merge that the call leads to, if any.
type Route struct {
	Session *txn.Session
	Merge   *Merge
}

// Call finds the candidates of a call, decides among them, and plans the decision. named is the result of [Named], and known
// the response of an earlier report of the call. Both may be nil. An error refuses the call.
func Call(d *txn.Draft, notes *request.Notes, c *request.Prepared, named *txn.Session, known *pb.Node) (Route, error) {
	candidates, err := withSuccessorToMergeInto(d, c, findCandidates(d, c, named, known))
	if err != nil {
		return Route{}, err
	}
	candidates, err = forDayOfCall(d, c, candidates)
	if err := cmp.Or(d.Err, err); err != nil {
		return Route{}, err
	}
	if !candidates.target().exists() && !c.IgnoreTrace { // read last, because each read is a condition of the plan
		candidates.Loose = candidateOf(d, Loose(d, c))
	}
	decision := Decide(candidates)
	route := Route{Session: d.Session(decision.SessionID)}
	if decision.Merge != (Merge{}) {
		route.Merge = new(decision.Merge)
	}
	if c.UserInMetadata && route.Session != nil && d.HasNamedUser(route.Session.ID) { // it may be another name of that user
		c = c.WithoutUserOfMetadata()
	}
	if decision.Action == JoinSession {
		return route, Annotate(d, route.Session, notes, c, decision.TakesKey)
	}
	route.Session, err = Create(d, c, route.Session)
	return route, err
}

func findCandidates(d *txn.Draft, c *request.Prepared, named *txn.Session, known *pb.Node) Candidates {
	found := Candidates{
		HasKey:    c.SessionKey != "",
		SessionID: c.SessionID,
		Stored:    candidateOf(d, d.Session(known.GetSessionId())),
		Named:     candidateOf(d, named),
	}
	switch {
	case known == nil:
		found.Related = candidateOf(d, related(d, c))
	case c.SpanID != "" && found.Stored.isUnclaimed():
		// A span whose messages come in log records gets its session before it has a history to join by.
		found.Related = candidateOf(d, relatedByHistory(d, c))
	}
	return withUsersCompared(d, found)
}

func candidateOf(d *txn.Draft, s *txn.Session) Candidate {
	if s == nil {
		return Candidate{}
	}
	return Candidate{ID: s.ID, Active: s.Active, Keyed: d.IsKeyed(s.ID)}
}

func withUsersCompared(d *txn.Draft, c Candidates) Candidates {
	c.UsersDiffer = false
	if m := c.merge(); m != (Merge{}) {
		c.UsersDiffer = HaveOtherUsers(d, d.Session(m.From), d.Session(m.Into))
	}
	return c
}

// withSuccessorToMergeInto plans the successor of a closed or archived session, if the call brings its key to a session that
// has none. That happens when the root of a trace arrives after its calls.
func withSuccessorToMergeInto(d *txn.Draft, c *request.Prepared, found Candidates) (Candidates, error) {
	from := cmp.Or(found.Stored, found.Related)
	isEnded := found.Named.exists() && !found.Named.Active
	isNamedByKey := found.HasKey && found.SessionID == ""
	if !isNamedByKey || !isEnded || !from.isUnclaimed() {
		return found, nil
	}
	successor, err := Create(d, c, d.Session(found.Named.ID))
	if err != nil {
		return found, err
	}
	found.Named = candidateOf(d, successor)
	return withUsersCompared(d, found), nil
}

// forDayOfCall applies a per-call retention policy to the candidates, and plans the session of the call's day if it is new.
func forDayOfCall(d *txn.Draft, c *request.Prepared, found Candidates) (Candidates, error) {
	before := d.Session(found.toRollOver().ID)
	after, refusal := RollOver(d, before, c, d.Session(found.Stored.ID))
	isOnlyForMerge := found.Stored.exists() && !found.Named.exists()
	switch {
	case refusal != nil && !isOnlyForMerge:
		return found, refusal
	case after == before:
		return found, nil
	case found.Named.exists():
		found.Named = candidateOf(d, after)
	case HasSessionKey(d, after, c): // the new day has taken the key, and the earlier day stays apart
		found.Named = candidateOf(d, after)
		found.Related = Candidate{}
	default:
		found.Related = candidateOf(d, after)
	}
	return withUsersCompared(d, found), nil
}

// A Merge names a session without a key, and the session that it belongs to.
type Merge struct {
	From, Into string
	// Anchor, if not empty, is a node of Into. If a concurrent merge has moved Into, the node shows the new session.
	Anchor string
}

// Mergeable returns the sessions of a merge, and whether it may be made.
func Mergeable(d *txn.Draft, m Merge) (from, into *txn.Session, ok bool) {
	from, into = d.Session(m.From), d.Session(m.Into)
	if from != nil && into == nil && m.Anchor != "" {
		into = d.Session(d.Node(m.Anchor).GetSessionId())
	}
	canMove := from != into && from.Rearrangeable() && into.Rearrangeable()
	return from, into, canMove && !d.IsKeyed(from.ID) && !HaveOtherUsers(d, from, into)
}

// Span returns the session for a span, or nil if the span is not kept. A closed session takes the late spans
// of its traces.
func Span(d *txn.Draft, notes *request.Notes, s *request.Span, c *request.Prepared, loose *txn.Session) (*txn.Session, error) {
	session := d.Session(d.Newest(recorded.ChoiceKey(s.TraceId, s.SpanId, 0)).GetSessionId())
	if session != nil || s.OfCall {
		return session, nil
	}
	ofTrace := OfTrace(d, c)
	if ofTrace == nil && s.Kind == "" && OfTrace(d, request.InTrace(s.TraceId)) == nil {
		return nil, nil
	}
	session = ofTrace
	if s.SessionKey != "" && !HasSessionKey(d, ofTrace, c) {
		own, err := RollOver(d, OfKey(d, c), c, nil)
		if err != nil {
			return nil, err
		}
		session = cmp.Or(own, loose)
	}
	if session == nil || session != ofTrace && !session.Active {
		return Create(d, c, session)
	}
	return session, Annotate(d, session, notes, c, session == loose)
}

// MergeOfLoose returns the merge of a loose session into the session of a later span of its trace, or nil. Both
// sessions may be nil.
func MergeOfLoose(d *txn.Draft, loose, into *txn.Session) *Merge {
	if loose == nil || into == nil || loose == into {
		return nil
	}
	if !into.Active || HaveOtherUsers(d, loose, into) {
		return nil
	}
	return &Merge{From: loose.ID, Into: into.ID}
}
