// Package packing collects the remnants that stay in the graph when a session is archived. It only reads.
package packing

import (
	"bytes"
	"cmp"
	"iter"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/remnants"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// maxSearchedBytes bounds the inputs of a session that are searched for their documents. Each call has the whole
// conversation so far, so the work would be quadratic.
const maxSearchedBytes = 64 << 20

type packer struct {
	draft   *txn.Draft
	source  graph.View
	session stored.Node
	// spanKeys has the lookup keys by which the spans of the session find their calls and tool invocations.
	spanKeys map[string]bool
	// repeated has the ids of the calls and tool invocations that count in another session.
	repeated map[string]bool
	searched int
	inSeries bool
}

// PackRemnants returns the blocks of a session. source has its records: it is the snapshot's graph or, if the session is
// evicted already, a copy of its archive.
func PackRemnants(snap *txn.Snapshot, source graph.View, sessionID string, annotators ...recorded.Annotator) ([]*pb.ArchivedFacts, error) {
	stub, err := stored.Decode(snap.Graph.NodeByID(sessionID))
	session, otherErr := stored.Decode(source.NodeByID(sessionID))
	if err := cmp.Or(err, otherErr); err != nil || stub.Node == nil || session.Node == nil {
		return nil, cmp.Or(err, stored.NotFound("session", "Session", sessionID))
	}
	p := &packer{
		draft: snap.Draft(), source: recorded.WithRemnants(source), session: session, spanKeys: map[string]bool{}, repeated: map[string]bool{},
	}
	annotators = append(slices.Clip(annotators), recorded.KeepExchanges(p.source))
	days, err := recorded.SeriesDays(snap.Graph, stub)
	p.inSeries = p.draft.OK(err) && days != nil
	members := []remnants.Member{{Edges: p.edges(session)}}
	for _, t := range remnants.Types {
		for n, err := range stored.Walk(source, graph.Walk{Session: session.Record.Position, Type: t, OldestFirst: true}) {
			if !p.draft.OK(err) {
				return nil, p.draft.Err
			}
			if t == stored.ResponseType && source != snap.Graph {
				p.noteRepeat(n.Node)
			}
			kept := p.keep(n)
			for _, annotate := range annotators {
				p.draft.OK(annotate(n, kept))
			}
			members = append(members, remnants.Member{Node: kept, Position: n.Record.Position, Edges: p.edges(n)})
		}
	}
	blocks, err := remnants.Pack(stub, members, recorded.ImpliedKeys)
	return blocks, cmp.Or(p.draft.Err, err)
}

// noteRepeat finds out whether a call of an archive without remnants was recorded twice, because it could not be recognized.
func (p *packer) noteRepeat(n *pb.Node) {
	lookup := func(key []byte) iter.Seq2[graph.Position, error] { return recorded.RemnantsOf(p.draft).Lookup(0, key) }
	other := dedup.CountedCopy(p.draft, n, lookup)
	bothCount := other != nil && !n.Recording.Inferred
	if bothCount && (p.arrivedAfter(other, n.SessionId) || p.arrivedAfter(n, other.SessionId)) {
		for _, id := range append([]string{n.Id}, n.Recording.ToolInvocationIds...) {
			p.repeated[id] = true
		}
	}
}

// arrivedAfter reports whether a node was created after the last write to a session.
func (p *packer) arrivedAfter(n *pb.Node, sessionID string) bool {
	s, _, err := stored.GetSession(p.draft.View, sessionID)
	return p.draft.OK(err) && n.CreatedAt.AsTime().After(s.UpdatedAt.AsTime())
}

func (p *packer) keep(n stored.Node) *pb.Node {
	kept := recorded.KeptNode(n.Node)
	r := kept.Recording
	r.Inferred = r.Inferred || p.repeated[n.Id]
	if r.Entry != nil && p.inSeries {
		r.Entry.Digest = recorded.ResentDigest(n.Recording.Entry)
	}
	if s := r.Span; s != nil {
		for _, key := range [][]byte{
			recorded.ChoiceKey(s.TraceId, s.SpanId, 0), recorded.ExecutionKey(s.TraceId, s.SpanId),
			recorded.TraceKey(s.TraceId), recorded.ObservationKey(s.SpanId),
		} {
			p.spanKeys[string(key)] = true
		}
	}
	implied := recorded.ImpliedKeys(kept)
	var answerKeys [][]byte // by which an answer and its copies find each other
	if n.Type == stored.ResponseType {
		answerKeys = recorded.AnswerKeys(p.draft.Snap.Digester(), p.session.Node, n.Node)
	}
	isResentAnswer := n.Type == stored.ResponseType && recorded.IsHistory(n.Node) // a quarantine finds it by [recorded.CopyKey]
	for i, key := range n.Recording.GetKeys() {
		isNeeded := isResentAnswer || p.needsKey(n.Recording, i) || stored.ContainsKey(answerKeys, key)
		if isNeeded && !slices.ContainsFunc(implied, func(k []byte) bool { return bytes.Equal(k, key) }) {
			r.Keys = append(r.Keys, key)
		}
	}
	if t := n.GetToolInvocation(); t != nil && n.Recording.GetToolCallId() != "" {
		r.Keys = append(r.Keys, dedup.ToolCallKey(p.draft, n.Recording.ToolCallId, t.ToolName, t.Parameters))
	}
	if r.Call != nil {
		r.Archived.InContext, r.Archived.Altered = recorded.DocumentMarks(p.documents(n.Node))
	}
	return kept
}

// needsKey reports whether a reader may look for a node by one of its lookup keys. Most serve only the recorder.
func (p *packer) needsKey(r *pb.Recording, i int) bool {
	key := r.Keys[i]
	if d := r.Document; d != nil { // see DocumentKey; the digest of a name is needed if a plugin has masked the name
		isOfText := i == len(r.Keys)-1 && r.Text != ""
		isOfName := i > 1 && !isOfText
		isOfMaskedName := isOfName &&
			!bytes.Equal(key, p.draft.Digests().Sum("document source", d.Source)) &&
			!bytes.Equal(key, p.draft.Digests().Sum("document id", d.Id))
		return i == 0 || isOfMaskedName
	}
	identifiesCall := r.Call != nil && (i == 0 || len(r.Call.Reports) > 1)
	return p.spanKeys[string(key)] || identifiesCall
}

// documents returns the documents that were retrieved for a response, with their marks.
func (p *packer) documents(response *pb.Node) (found []*pb.Document) {
	if p.searched > maxSearchedBytes {
		return nil
	}
	uses, err := recorded.Retrieved(p.source, response)
	if !p.draft.OK(err) || len(uses) == 0 {
		return nil
	}
	c, err := recorded.ReadContext(p.source, response.Id)
	if !p.draft.OK(err) {
		return nil
	}
	input := c.NormalizedInput()
	p.searched += len(input) + c.Len()*txn.NodeOverhead
	for _, use := range uses {
		if n := c.Node(use.NodeId); n.GetType() == stored.DocumentType {
			found = append(found, c.Document(n, input))
		}
	}
	c.MarkAltered(found)
	p.draft.OK(c.Err)
	return found
}

// edges returns the edges from a node, and those to it from outside its session.
func (p *packer) edges(n stored.Node) (kept []*pb.Edge) {
	if graph.Hidden(n.Type) {
		return nil
	}
	for _, incoming := range []bool{false, true} {
		for rec, err := range p.source.Edges(graph.EdgeWalk{Node: n.Record.Position, Incoming: incoming}) {
			isKeptAtSource := incoming && rec.FromSession == p.session.Record.Position
			if !p.draft.OK(err) || rec.Type == pb.EdgeType_EDGE_TYPE_BELONGS_TO || isKeptAtSource {
				continue
			}
			if e, err := rec.Edge(); p.draft.OK(err) {
				kept = append(kept, recorded.KeptEdge(e))
			}
		}
	}
	return kept
}
