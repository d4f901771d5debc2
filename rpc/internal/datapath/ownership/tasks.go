package ownership

// An experiment repeats the text of its dataset items in calls that name no user. If an item was made from Ada's question, each
// run on it has her words. This file follows an item through its results into their tasks: the calls and spans that were made for it.

import (
	"cmp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// A taskFinder adds the calls and spans of experiments to a search.
type taskFinder struct{ *finder }

// noteResult queues the task of a result whose item is erased.
func (f taskFinder) noteResult(n stored.Node) {
	o := graph.OriginOf(n.Node)
	result := n.Recording.GetDatasetRunItem()
	if len(f.itemsOfTrace[o.GetTraceId()]) < 2 {
		insert(f.itemsOfTrace, o.GetTraceId(), result.ItemId)
	}
	if f.followed[n.Id] || !f.erases(n.Id) || !slices.ContainsFunc(o.GetSourceIds(), f.isErasedRecord) {
		return
	}
	f.followed[n.Id] = true
	f.Tasks = append(f.Tasks, &pb.DatasetRunItem{Id: n.Id, ItemId: result.ItemId, TraceId: o.TraceId, SpanId: result.SpanId, CallIds: o.CallIds})
	for _, id := range o.SessionIds {
		if s := f.session(id); stored.IsEvicted(s.archive) && !f.erases(id) && f.archivedTasks[id] == nil {
			f.loadArchivedTasks(s)
		}
	}
	if o.TraceId == "" {
		f.noteReplacedCalls(o, result.RunId == "")
	}
}

// noteReplacedCalls notes the sessions of the calls that a result named before it was replaced. Release 0.3.0 left no
// stand-in with their ids.
func (f taskFinder) noteReplacedCalls(o *pb.Origin, isStandIn bool) {
	current := f.membersOfCalls(o.CallIds)
	for _, id := range o.SessionIds {
		if !slices.ContainsFunc(current, func(m recorded.Member) bool { return m.SessionID == id }) {
			f.replaced = append(f.replaced, f.session(id))
		} else if isStandIn {
			f.session(id).hasStandIn = true
		}
	}
}

func (f taskFinder) reviewReplacedCalls() {
	for _, s := range f.replaced {
		if s.GetSession() != nil && f.ByID[s.id] == nil && !s.hasStandIn {
			f.review(s, "holds an experiment on an item of the subject, whose result was replaced")
		}
	}
}

// loadArchivedTasks files the calls and spans of an archived session under its id, and under each id that a result may name.
func (f taskFinder) loadArchivedTasks(s *session) {
	complete := f.eachMember(s, func(n stored.Node) {
		m := recorded.MemberOf(n)
		for _, id := range []string{s.id, m.TraceID, m.CallID, m.ID} {
			if id != "" && isWork(n.Node) {
				f.archivedTasks[id] = append(f.archivedTasks[id], m)
			}
		}
	})
	if !complete {
		f.review(s, "holds an experiment on an item of the subject, but its archive was not read")
	}
}

// isWork reports whether a member is a span, or a call of the application.
func isWork(n *pb.Node) bool {
	if n.Type == stored.ResponseType {
		return !n.Recording.GetInferred() && stored.Call(n).GetService() != stored.ExtractionService
	}
	return n.Type == stored.SpanType
}

func (f taskFinder) searchTasks() {
	for _, task := range f.Tasks {
		var members []recorded.Member
		if task.TraceId != "" {
			insert(f.itemsOfTrace, task.TraceId, task.ItemId)
			members = append(f.membersOfTask(task.TraceId, task.SpanId), f.membersOfTask(task.TraceId+stored.EvaluatorsSuffix, "")...)
		}
		for _, m := range append(members, f.membersOfCalls(task.CallIds)...) {
			f.addCopy(m)
			f.session(m.SessionID).addResult(f.ByID[task.Id])
		}
	}
	f.Tasks = nil
}

// addResult notes a result whose task the session holds. Among several, it prefers a result with the words of others.
func (s *session) addResult(result *Finding) {
	if result != nil && !s.result.Shared {
		s.result = *result
	}
}

// membersOfTask returns the members of a trace at and below a span. If the trace has only one item and one session, it
// returns all: the spans around a task repeat its input.
func (f taskFinder) membersOfTask(traceID, spanID string) []recorded.Member {
	members := append(f.traceMembers(traceID), f.archivedTasks[traceID]...)
	if len(members) == 0 {
		for n := range f.each(recorded.Trace{View: f.st.Graph, ID: strings.ToLower(traceID)}.Responses()) { // also those of a turn
			members = append(members, recorded.MemberOf(n))
		}
	}
	parents := map[string]string{}
	sessions := map[string]bool{}
	for _, m := range members {
		sessions[m.SessionID] = true
		parents[m.SpanID] = cmp.Or(parents[m.SpanID], m.ParentSpanID)
	}
	if spanID == "" || len(f.itemsOfTrace[traceID]) < 2 && len(sessions) < 2 {
		f.LateMarks = append(f.LateMarks, recorded.TaskMark(traceID))
		return members
	}
	above := slices.Collect(recorded.Ancestry(parents, parents[spanID]))
	for _, m := range members {
		if m.HasContent && slices.Contains(above, m.SpanID) {
			f.addMember(Finding{
				ID: m.ID, Type: m.Type, SessionID: m.SessionID, MoveTo: m.SessionID,
				Action: Clear, Reason: "is above the experiments on several items",
			})
		}
	}
	return slices.DeleteFunc(members, func(m recorded.Member) bool {
		return !slices.Contains(slices.Collect(recorded.Ancestry(parents, m.SpanID)), spanID)
	})
}

// membersOfCalls returns the responses and spans of some calls, and the rest of each trace that has no other call.
func (f taskFinder) membersOfCalls(ids []string) (all []recorded.Member) {
	for _, id := range ids {
		responses, err := recorded.ResponsesOf(f.st.Graph, id)
		f.ok(err)
		for _, n := range responses {
			all = append(all, recorded.MemberOf(stored.Node{Node: n}))
		}
		all = append(all, f.archivedTasks[id]...)
		if len(responses) == 0 {
			f.LateMarks = append(f.LateMarks, recorded.TaskMark(id))
		}
	}
	named := map[string]map[string]bool{}
	for _, m := range all {
		insert(named, m.TraceID, m.ID)
		insert(named, m.TraceID, cmp.Or(m.SpanID, m.ID))
	}
	delete(named, "")
	for traceID, ids := range named {
		members := append(f.traceMembers(traceID), f.archivedTasks[traceID]...)
		hasOthers := slices.ContainsFunc(members, func(m recorded.Member) bool { return m.Type == stored.ResponseType && !ids[m.ID] })
		all = append(all, slices.DeleteFunc(members, func(m recorded.Member) bool { return hasOthers && !ids[m.SpanID] })...)
	}
	return all
}
