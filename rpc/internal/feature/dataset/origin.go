package dataset

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/lasting"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// maxSubjectBytes bounds a metadata value by which an erasure finds an item.
const maxSubjectBytes = 1024

// maxOriginKeys leaves five lookup keys for the lists of a record.
const maxOriginKeys = graph.MaxLookupKeys - 5

func originOf(n *pb.Node) *pb.Origin {
	n.Recording.Origin = cmp.Or(n.Recording.Origin, &pb.Origin{})
	return n.Recording.Origin
}

// addOnce appends an id that a list lacks, and reports whether it did.
func addOnce(ids *[]string, id string) bool {
	if slices.Contains(*ids, id) {
		return false
	}
	*ids = append(*ids, id)
	return true
}

// belongTo links a node to a stored node, so that it is deleted and erased with that node.
func (p *planner) belongTo(n *pb.Node, ownerID string) {
	p.need(ownerID)
	addOnce(&originOf(n).SourceIds, ownerID)
}

// deriveFrom links a node to a session, if there is one. The node is then erased with the session or, after the
// session's deletion, by the session's subjects.
func (p *planner) deriveFrom(n *pb.Node, sessionID string) {
	if sessionID == "" || !addOnce(&originOf(n).SessionIds, sessionID) {
		return
	}
	p.need(sessionID)
	digests, err := p.Digester().Of(p.Graph, p.node(sessionID, stored.SessionType))
	p.ok(err)
	n.Recording.SubjectDigests = subject.Union(n.Recording.SubjectDigests, digests, nil)
}

// deriveFromTrace links a node to a trace, so that it is erased with the trace. Any part of the trace may arrive later.
func (p *planner) deriveFromTrace(n *pb.Node, traceID string) {
	if traceID == "" {
		return
	}
	p.refuseErased(recorded.TraceMark(traceID), "trace "+traceID)
	originOf(n).TraceId = traceID
	trace := recorded.Trace{View: p.withRemnants, ID: traceID}
	for member := range p.each(trace.Responses()) {
		p.deriveFrom(n, member.SessionId)
	}
	for member := range p.each(trace.Spans("")) {
		p.deriveFrom(n, member.SessionId)
	}
}

func (r *reader) isErased(mark []byte) bool {
	d := r.Draft()
	at := lasting.RecentErasure(d, mark)
	return r.ok(d.Err) && !at.IsZero()
}

func (p *planner) refuseErased(mark []byte, what string) {
	if p.isErased(mark) {
		p.ok(&graph.Error{Kind: graph.Precondition, Reason: recorded.ReasonErased, Message: what + " was erased"})
	}
}

// setSubjects gives a node the subjects of its stored metadata, and digests of the subjects that it had before or was
// sent with.
func (p *planner) setSubjects(n *pb.Node, sent, kept string) {
	origin := originOf(n)
	current := subjectsIn(kept)
	d := p.Digester()
	masked := d.Dropped(subjectsIn(sent), current)
	former := d.Dropped(origin.Metadata, current)
	origin.Metadata = current
	n.Recording.SubjectDigests = subject.Union(n.Recording.SubjectDigests, masked, former)
}

// subjectsIn returns the short strings and the numbers among the members of a JSON object.
func subjectsIn(metadata string) map[string]string {
	var members map[string]any
	decoder := json.NewDecoder(strings.NewReader(metadata))
	decoder.UseNumber()
	_ = decoder.Decode(&members) // any other value has no subjects
	subjects := map[string]string{}
	for key, value := range members {
		switch value.(type) {
		case string, json.Number:
			if text := fmt.Sprint(value); len(text) <= maxSubjectBytes {
				subjects[key] = text
			}
		}
	}
	return subjects
}

// originKeys returns the lookup keys by which a session finds the records that named its traces and calls.
func (r *reader) originKeys(o *pb.Origin) (keys [][]byte) {
	for _, id := range append([]string{o.GetTraceId()}, o.GetCallIds()...) {
		switch {
		case id == "":
		case len(keys) < maxOriginKeys:
			keys = append(keys, naming.of(id))
		case !slices.Contains(o.SessionIds, r.response(id).GetSessionId()):
			return append(keys, awaiting.of(""))
		}
	}
	return keys
}

// KeepOrigins adds a session to the origin of the records that named one of its traces or calls before the trace or
// call arrived. Call KeepOrigins before the session is deleted or archived: until then an erasure finds those records
// through the session.
func (s *Service) KeepOrigins(ctx context.Context, sessionID string) error {
	t, err := s.Graph.Begin(ctx, nil)
	for more := true; more && err == nil; {
		_, err = t.Run(func(st *txn.Snapshot) (*txn.Plan, error) {
			p := &planner{reader: newReader(ctx, st), txn: t, plan: &txn.Plan{}}
			p.keepOrigins(p.node(sessionID, stored.SessionType))
			more = p.full()
			p.plan.Atomic = len(p.plan.Steps) > 0
			return p.plan, p.err
		})
	}
	return err
}

func (p *planner) keepOrigins(session stored.Node) {
	if session.Node == nil {
		return
	}
	if !p.hasAny(stored.ItemType) && !p.hasAny(stored.RunItemType) {
		return
	}
	names, planned := map[string]bool{}, map[string]bool{}
	for _, t := range []pb.NodeType{stored.ResponseType, stored.SpanType} {
		for member := range p.each(stored.Walk(p.Graph, graph.Walk{Session: session.Record.Position, Type: t})) {
			names[strings.TrimSuffix(stored.TraceID(member), stored.EvaluatorsSuffix)] = true
			names[stored.Call(member).GetCallId()] = true
		}
	}
	keys := [][]byte{awaiting.of("")}
	delete(names, "")
	for name := range names {
		keys = append(keys, naming.of(name))
	}
	isNamed := func(id string) bool { return names[id] }
	for _, key := range keys {
		for found := range p.lookup(key) {
			if p.full() {
				return
			}
			o := originOf(found)
			if planned[found.Id] || slices.Contains(o.SessionIds, session.Id) {
				continue
			}
			if !names[o.TraceId] && !slices.ContainsFunc(o.CallIds, isNamed) {
				continue
			}
			_, n := p.edit(found.Id, found.Type)
			p.deriveFrom(n, session.Id)
			if graph.CheckImport("", n) == nil { // a record at its limits must not block the deletion
				p.add(txn.Replace(n), n)
			}
			planned[n.Id] = true
		}
	}
}

func (r *reader) hasAny(t pb.NodeType) bool {
	count, err := r.Graph.CountNodes(0, t)
	return r.ok(err) && count > 0
}

// eraseLate erases the calls of the results whose items were erased while their tasks ran, and returns the other results.
func eraseLate(ctx context.Context, t *txn.Txn, results []*pb.DatasetRunItem) (others []*pb.DatasetRunItem, err error) {
	if possible, err := t.MayBeErased(); err != nil || !possible {
		return results, err
	}
	var late []*pb.DatasetRunItem
	err = t.View(func(st *txn.Snapshot) error {
		r := newReader(ctx, st)
		for _, result := range results {
			id := stored.ItemNodeID(result.ItemId)
			switch {
			case !r.isErased(recorded.NodeMark(id)) || r.node(id, stored.ItemType).Node != nil:
				others = append(others, result)
			case len(result.CallIds) > 0:
				late = append(late, result)
			case result.TraceId != "" && !r.isErased(recorded.TaskMark(result.TraceId)):
				late = append(late, result)
			}
		}
		return r.err
	})
	if err == nil && len(late) > 0 {
		err = t.EraseTasks(late)
	}
	return others, err
}
