package record

// This file places a score in the session of its target, when the score is put or when the target arrives.

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/erased"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/folded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// A ScorePlanner plans the writes of scores. The plan does not depend on other writes to their sessions, so a busy
// session cannot starve a batch.
type ScorePlanner struct {
	draft *txn.Draft
	// KeepsRetention makes the following puts leave the updated_at of their sessions as it is.
	KeepsRetention bool
}

// NewScorePlanner begins a plan.
func NewScorePlanner(t *txn.Txn, snap *txn.Snapshot) *ScorePlanner {
	return &ScorePlanner{draft: txn.NewDraft(t, snap)}
}

// Plan returns what has been planned, or the first error of a read.
func (p *ScorePlanner) Plan() (*txn.Plan, error) {
	folded.MarkPlanned(p.draft)
	plan := p.draft.Plan()
	plan.Sessions = nil
	plan.Atomic = len(plan.Steps) > 0
	return plan, p.draft.Err
}

// Full reports whether the plan should be committed before another score is added.
func (p *ScorePlanner) Full() bool {
	return p.draft.Bytes >= planBytes || len(p.draft.Steps) >= planWrites/4 || p.draft.Err != nil
}

// Versions returns the nodes of the score with an id, the latest first. There are several only after an import, or after
// the restore of a session whose score was put again while it was archived.
func (p *ScorePlanner) Versions(id string) []*pb.Node {
	all := slices.Collect(p.draft.Lookup(recorded.ScoreKey("id", id), txn.MaxCandidates))
	all = slices.DeleteFunc(all, func(n *pb.Node) bool { return n.Type != stored.ScoreType })
	slices.SortStableFunc(all, func(a, b *pb.Node) int {
		return b.Recording.GetScore().UpdatedAt.AsTime().Compare(a.Recording.GetScore().UpdatedAt.AsTime())
	})
	return all
}

// Put plans a score in place of any with its id, or returns its refusal. It sets the node's id, session and lookup keys.
// sessionKey is the target as it was sent, if that is a session key. A plan may put an id once.
func (p *ScorePlanner) Put(n *pb.Node, sessionKey string) error {
	s := n.Recording.GetScore()
	sessionKeys := p.draft.Digests().SessionKeys(sessionKey)
	if err := p.place(n, sessionKeys); err != nil {
		return err
	}
	if err := erased.CheckScore(p.draft, n, sessionKeys); err != nil {
		return err
	}
	return p.replace(p.Versions(s.Id), n)
}

// Delete plans the deletion of a score's node.
func (p *ScorePlanner) Delete(n *pb.Node) {
	p.requireUnchanged(n)
	p.draft.Append(txn.Delete(n.Id))
	p.draft.Nodes[n.Id] = nil
}

func (p *ScorePlanner) requireUnchanged(n *pb.Node) {
	rec, _, err := p.draft.View.NodeByID(n.Id)
	p.draft.OK(err)
	p.draft.RequireUnchanged(n.Id, rec)
}

// replace plans a placed score instead of its earlier versions. A node cannot change its session, so a move makes a new one.
func (p *ScorePlanner) replace(versions []*pb.Node, n *pb.Node) error {
	for _, old := range versions {
		if s := p.draft.Session(old.SessionId); s != nil && s.Held {
			return &graph.Error{Kind: graph.Precondition, Reason: graph.ReasonHeld, Field: "id",
				Message: "the score cannot be replaced: session " + s.ID + " is under a legal hold"}
		}
	}
	write := txn.Create(n)
	n.Id = txn.NewID()
	n.Revision = 0
	for i, old := range versions {
		n.Recording.GetScore().CreatedAt = old.Recording.GetScore().CreatedAt
		if i == 0 && old.SessionId == n.SessionId {
			n.Id = old.Id
			write = txn.Replace(n)
			p.requireUnchanged(old)
		} else {
			p.Delete(old)
		}
	}
	if n.SessionId != "" {
		p.draft.RequireNode(n.SessionId)
	}
	write.KeepsUpdatedAt = p.KeepsRetention
	p.draft.Append(write)
	p.draft.Bytes += txn.NodeOverhead + proto.Size(n)
	return nil
}

// find returns the newest node under the first key that has a node. Only the keys without a node stay conditions of the
// plan.
func (p *ScorePlanner) find(keys ...[]byte) *pb.Node {
	for _, key := range keys {
		if n := p.draft.Newest(key); n != nil {
			p.draft.ReleaseKey(key)
			return n
		}
	}
	return nil
}

// checkCallID refuses a score whose target is a call id that the answers of several chats have.
func (p *ScorePlanner) checkCallID(s *pb.StoredScore) error {
	callID := cmp.Or(s.CallId, s.ResponseId)
	if callID == "" || s.SpanId != "" || p.draft.Node(s.ResponseId) != nil {
		return nil
	}
	_, err := recorded.ResponseOfCall(p.draft.Snap.Graph, callID)
	return err
}

// target returns the session of a score's target, or nil, and the response if the target is one.
func (p *ScorePlanner) target(r *pb.Recording, sessionKeys [][]byte) (_ *txn.Session, response *pb.Node) {
	s := r.GetScore()
	response = p.draft.Node(s.ResponseId)
	switch {
	case response != nil: // the score names the node of its response
	case s.SpanId != "":
		response = p.draft.Node(s.SpanId) // a call without a stored span is shown as a span with the id of its response
		if response.GetResponse() == nil || stored.TraceOrTurnID(response) != s.TraceId {
			response = p.find(recorded.ChoiceKey(s.TraceId, s.SpanId, 0))
		}
	case s.CallId != "" || s.ResponseId != "": // providers call their own id a response id
		response = p.find(recorded.CallKey(cmp.Or(s.CallId, s.ResponseId), 0))
	}
	switch ids := r.GetOrigin().GetSessionIds(); {
	case response != nil:
		return p.draft.Session(response.SessionId), response
	case s.TraceId != "":
		member := p.find(recorded.SpanKey(s.TraceId, s.SpanId), recorded.TraceKey(s.TraceId), recorded.TraceSpansKey(s.TraceId))
		if turn := p.draft.Node(s.TraceId); turn.GetPrompt() != nil || turn.GetResponse() != nil {
			member = cmp.Or(member, turn)
		}
		return p.draft.Session(member.GetSessionId()), nil
	case len(ids) > 0:
		return p.draft.Session(ids[0]), nil
	}
	return routing.ByKey(p.draft, sessionKeys), nil
}

func (p *ScorePlanner) hasArchivedVersion(id string) bool {
	n, err := recorded.ArchivedScore(recorded.RemnantsOf(p.draft), id)
	return p.draft.OK(err) && n != nil
}

func (p *ScorePlanner) awaitedRestore(score *pb.Node) string {
	id, err := recorded.AwaitedRestore(recorded.RemnantsOf(p.draft), score)
	p.draft.OK(err)
	return id
}

// place sets the session, the response and the lookup keys of a score. The key of an awaited session key comes last.
func (p *ScorePlanner) place(n *pb.Node, sessionKeys [][]byte) error {
	r := n.Recording
	s := n.Recording.GetScore()
	if err := p.checkCallID(s); err != nil {
		return err
	}
	session, response := p.target(r, sessionKeys)
	switch {
	case response != nil && response.Type != stored.ResponseType:
		return graph.Invalidf("response_id", "%s is %v, not a response", response.Id, response.Type)
	case session != nil && !session.Guarded:
		return &graph.Error{Kind: graph.Precondition, Reason: graph.ReasonSessionArchived, ResourceType: "session", ResourceName: session.ID,
			Message: "session " + session.ID + " is archived: restore it before scoring it"}
	case session != nil && n.SessionId == "" && p.hasArchivedVersion(s.Id): // attached now, both versions would count
		r.Origin.SessionIds = []string{session.ID} // an erasure must find it while it waits
	case session != nil:
		n.SessionId = session.ID
		s.ResponseId = response.GetId()
		r.Origin = nil
		r.SubjectDigests = nil
		r.LostKeys = nil
		r.Ownership = nil
	}
	r.Keys = recorded.ScoreKeys(s)
	if s.SpanId != "" { // a span may become a call or change its session later
		stored.AddKey(n, recorded.AwaitKey(recorded.SpanKey(s.TraceId, s.SpanId)))
	}
	if n.SessionId != "" || s.RunId != "" {
		return nil
	}
	if id := p.awaitedRestore(n); id != "" {
		stored.AddKey(n, recorded.RestoreScoresKey(""))
		stored.AddKey(n, recorded.RestoreScoresKey(id))
	} else {
		stored.AddKey(n, recorded.WaitingScoresKey())
	}
	switch ids := r.GetOrigin().GetSessionIds(); {
	case s.TraceId != "":
		stored.AddKey(n, recorded.AwaitKey(recorded.TraceKey(s.TraceId)))
	case len(ids) > 0:
		stored.AddKey(n, recorded.ScoreKey("session", ids[0]))
	case len(sessionKeys) > 0:
		stored.AddKey(n, recorded.AwaitKey(sessionKeys[0]))
	default:
		stored.AddKey(n, recorded.AwaitKey(recorded.CallKey(cmp.Or(s.CallId, s.ResponseId), 0)))
	}
	return nil
}

// attach plans to move a stored score to its target, and reports whether it did.
func (p *ScorePlanner) attach(old *pb.Node) bool {
	n := proto.CloneOf(old)
	r := n.Recording
	s := n.Recording.GetScore()
	var sessionKeys [][]byte
	for _, key := range r.GetOrigin().GetMetadata() { // its one entry is the session key
		sessionKeys = append([][]byte{recorded.AwaitKey(r.Keys[len(r.Keys)-1])}, p.draft.Digests().SessionKeys(key)...)
	}
	if err := p.place(n, sessionKeys); err != nil {
		return false
	}
	if n.SessionId == old.SessionId && s.ResponseId == old.Recording.GetScore().ResponseId {
		return false
	}
	versions := p.Versions(s.Id)
	return len(versions) > 0 && versions[0].Id == old.Id && p.replace(versions, n) == nil
}

// AttachScores moves each given score whose target has arrived into the target's session, and deletes the others if
// they have expired.
func AttachScores(t *txn.Txn, scores []graph.Position) error {
	scores = slices.Compact(slices.Sorted(slices.Values(scores)))
	for len(scores) > 0 {
		done := 0
		_, err := t.Run(func(snap *txn.Snapshot) (*txn.Plan, error) {
			p := NewScorePlanner(t, snap)
			for done = 0; done < min(len(scores), planWrites) && !p.Full(); done++ {
				n := p.draft.NodeAt(scores[done])
				if n.GetType() != stored.ScoreType {
					continue
				}
				attached := p.attach(n)
				if !attached && recorded.ScoreExpired(n, snap.Now) && p.awaitedRestore(n) == "" {
					p.Delete(n)
				}
			}
			return p.Plan()
		})
		if err != nil {
			return err
		}
		scores = scores[done:]
	}
	return nil
}

// AttachScores attaches the scores that await a committed batch. A concurrent put is either visible here, or planned again
// because its target has appeared.
func (b Batch) AttachScores(t *txn.Txn) error {
	var scores []graph.Position
	err := t.View(func(snap *txn.Snapshot) error {
		if count, err := snap.Graph.CountNodes(0, stored.ScoreType); err != nil || count == 0 {
			return err
		}
		d := txn.NewDraft(t, snap)
		for key := range b.awaitKeys(d) {
			scores = append(scores, d.Positions(0, []byte(key), math.MaxInt)...)
		}
		return d.Err
	})
	if err != nil {
		return err
	}
	return AttachScores(t, scores)
}

// awaitKeys returns the lookup keys of the scores that may await a batch.
func (b Batch) awaitKeys(d *txn.Draft) map[string]bool {
	keys := map[string]bool{}
	add := func(traceID, spanID, sessionKey string) {
		if traceID != "" {
			keys[string(recorded.AwaitKey(recorded.TraceKey(traceID)))] = true
			keys[string(recorded.AwaitKey(recorded.SpanKey(traceID, spanID)))] = true
		}
		if sessionKey != "" {
			keys[string(recorded.AwaitKey(d.Digests().SessionKeys(sessionKey)[0]))] = true
		}
	}
	for _, c := range b.Calls {
		add(c.TraceID, c.SpanID, c.SessionKey)
		if c.CallID != "" {
			keys[string(recorded.AwaitKey(recorded.CallKey(c.CallID, 0)))] = true
		}
		if c.SessionID != "" {
			keys[string(recorded.ScoreKey("session", strings.ToLower(c.SessionID)))] = true
		}
	}
	for _, s := range b.Spans {
		add(s.TraceId, s.SpanId, s.SessionKey)
	}
	return keys
}
