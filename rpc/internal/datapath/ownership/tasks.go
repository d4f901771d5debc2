package ownership

// This file follows a dataset item into the calls and spans of the experiments that ran on it.

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// noteResult queues the task of a result whose item is erased.
func (f *finder) noteResult(n stored.Node) {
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
// tombstone with their ids.
func (f *finder) noteReplacedCalls(o *pb.Origin, isTombstone bool) {
	current := f.membersOfCalls(o.CallIds)
	for _, id := range o.SessionIds {
		if !slices.ContainsFunc(current, func(m recorded.Member) bool { return m.SessionID == id }) {
			f.replaced = append(f.replaced, f.session(id))
		} else if isTombstone {
			f.session(id).hasTombstone = true
		}
	}
}

func (f *finder) reviewReplacedCalls() {
	for _, s := range f.replaced {
		if s.GetSession() != nil && f.ByID[s.id] == nil && !s.hasTombstone {
			f.review(s, "holds an experiment on an item of the subject, whose result was replaced")
		}
	}
}

// loadArchivedTasks files the calls and spans of an archived session under its id, and under each id that a result may name.
func (f *finder) loadArchivedTasks(s *session) {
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

func (f *finder) searchTasks() {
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
	if result != nil && !s.result.Mixed {
		s.result = *result
	}
}

// membersOfTask returns the members of a trace at and below a span. If the trace has only one item and one session, it
// returns all: the spans around a task repeat its input.
func (f *finder) membersOfTask(traceID, spanID string) []recorded.Member {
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
func (f *finder) membersOfCalls(ids []string) (all []recorded.Member) {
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

// addCopy notes a member that holds the subject's words in a session that does not name the subject.
func (f *finder) addCopy(m recorded.Member) {
	if !f.erases(m.SessionID) && !f.copies[m.SessionID][m.ID] {
		insert(f.copies, m.SessionID, m.ID)
		f.session(m.SessionID).hasNewCopies = true
	}
}

// addCopies adds the copies to the findings: the whole session if it has nothing but copies, and otherwise only the
// copies.
func (f *finder) addCopies() {
	for _, id := range slices.Sorted(maps.Keys(f.copies)) {
		s := f.session(id)
		if !s.hasNewCopies || f.erases(id) {
			continue
		}
		s.hasNewCopies = false
		found := Finding{SessionID: id, Action: Erase, Reason: "belongs to a call of the subject", SourceID: s.result.ID, Mixed: s.result.Mixed}
		if s.result.ID != "" {
			found.Reason = "an experiment made it from a dataset item of the subject"
		}
		if f.hasOnlyCopies(s) && !f.keepsPartOf(s) {
			f.addDerivedSession(s, found.Reason, found.SourceID)
			f.ByID[id].Mixed = found.Mixed
			continue
		}
		if stored.IsEvicted(s.archive) {
			f.addMember(found)
			continue
		}
		scoreFinder{f}.addAsides(s)
		scoreFinder{f}.addAttached(s)
		nodes, err := record.Exclusive(f.st, id, f.copies[id])
		f.ok(err)
		for _, n := range nodes {
			found.ID = n.Id
			found.Type = n.Type
			f.addMember(found)
			traceMark := recorded.TraceMark(stored.TraceID(n)) // others may share the trace
			f.mark(n, slices.DeleteFunc(recorded.Marks(n), func(mark []byte) bool { return bytes.Equal(mark, traceMark) }))
		}
	}
}

// keepsPartOf reports whether the operator keeps a session, or one of its scores.
func (f *finder) keepsPartOf(s *session) bool {
	for n := range f.members(s, stored.ScoreType) {
		if f.Kept[n.Id] {
			return true
		}
	}
	return f.Kept[s.id]
}

// hasOnlyCopies reports whether a session would have no call or span left, apart from asides about the erased ones.
func (f *finder) hasOnlyCopies(s *session) bool {
	copies := f.copies[s.id]
	losesCall, keepsAside := false, false
	for n := range f.members(s, stored.ResponseType, stored.SpanType) {
		isAside := stored.Call(n.Node).GetAside()
		switch {
		case !isWork(n.Node):
		case copies[n.Id]:
			losesCall = losesCall || !isAside
		case isAside:
			keepsAside = true
		default:
			return false
		}
	}
	if keepsAside && !losesCall { // the session is that of the day's asides, which are about others
		return false
	}
	return !slices.ContainsFunc(f.archivedTasks[s.id], func(m recorded.Member) bool { return !copies[m.ID] })
}
