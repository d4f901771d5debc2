package fsm_test

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// deleteAll deletes everything with ordinary commands, and runs garbage collection to completion.
func deleteAll(w *world) {
	w.t.Helper()
	var all []*pb.Node
	w.read(func(v graph.View) {
		for _, req := range []*pb.QueryRequest{{}, {NodeType: pb.NodeType_NODE_TYPE_MEMORY.Enum()}} {
			q, err := graph.NewQuery(req)
			if err != nil {
				w.t.Fatalf("%v", err)
			}
			page, err := q.Page(v, graph.Paging{Limit: 10_000})
			if err != nil {
				w.t.Fatalf("%v", err)
			}
			all = append(all, page.Nodes...)
		}
	})
	for _, n := range all { // sessions first, because a legal hold also protects agents and templates
		if n.Type == sessionType {
			w.deleteWithArchive(n.Id)
		}
	}
	for _, n := range all {
		if n.Type == agentType || n.Type == templateType {
			w.must(deleteNode(n.Id, false))
		}
		if n.Type == pb.NodeType_NODE_TYPE_MEMORY { // it outlives its sources
			writes := &logpb.WriteRecords{Writes: []*logpb.RecordWrite{{Operation: &logpb.RecordWrite_Delete{Delete: n.Id}}}}
			w.must(command(func(c *logpb.Command) { c.Operation = &logpb.Command_WriteRecords{WriteRecords: writes} }))
		}
	}
	w.sweepAll()
	w.forgetArchives()
}

// deleteWithArchive deletes a session in any archival state, releasing its legal hold first.
func (w *world) deleteWithArchive(id string) {
	w.t.Helper()
	w.must(setHold(id, ""))
	a := w.archiveOf(id)
	if a.GetStep() == logpb.ArchiveStep_ARCHIVE_STEP_RESTORING {
		w.must(setArchive(id, logpb.ArchiveStep_ARCHIVE_STEP_REMOVED, a.Changed))
		a = w.archiveOf(id)
	}
	if a != nil {
		w.sweepAll()
		if a.Step != logpb.ArchiveStep_ARCHIVE_STEP_DELETING {
			w.must(setArchive(id, logpb.ArchiveStep_ARCHIVE_STEP_DELETING, a.Changed))
		}
		w.must(setArchive(id, logpb.ArchiveStep_ARCHIVE_STEP_DELETED, w.archiveOf(id).Changed))
	}
	if !w.gone(id) {
		w.must(deleteSession(id))
	}
}

// gone reports whether no node has the id.
func (w *world) gone(id string) (gone bool) {
	w.read(func(v graph.View) {
		_, ok, err := v.NodeByID(uuidOf(id))
		if err != nil {
			w.t.Fatalf("%v", err)
		}
		gone = !ok
	})
	return gone
}

// sweepAll runs garbage collection to completion.
func (w *world) sweepAll() {
	w.t.Helper()
	for range 10_000 {
		b, err := w.m.GC(fsm.Retention{})
		if err != nil {
			w.t.Fatalf("%v", err)
		}
		if b == nil {
			return
		}
		c := &logpb.Command{}
		if err := proto.Unmarshal(b, c); err != nil {
			w.t.Fatalf("%v", err)
		}
		w.must(c)
	}
	w.t.Fatalf("sweeping does not end")
}

// nothingRemains scans the store and fails on any row other than system rows (such as plugins, jobs, retention policies
// and erasures), the feed and idempotency records.
func nothingRemains(t T, w *world) {
	t.Helper()
	for _, row := range rows(t, w.m.Store()) {
		key, _, _ := strings.Cut(row, " [")
		if strings.HasPrefix(key, "tenant") {
			var whose string
			if whose, key, _ = strings.Cut(key, ", "); whose != "tenant 1" {
				continue
			}
		}
		switch {
		case key == "system", strings.HasPrefix(key, "plugin"), strings.HasPrefix(key, "job"), strings.HasPrefix(key, "retention policy"), strings.HasPrefix(key, "erasure"), strings.HasPrefix(key, "feed"), strings.HasPrefix(key, "outcome"), strings.HasPrefix(key, "count of outcomes"):
		case strings.Contains(key, "audit"), strings.HasPrefix(key, "row of tenant"), strings.HasPrefix(key, "API key"),
			strings.HasPrefix(key, "prices"), strings.HasPrefix(key, "aliases"): // settings and records outside the graph
		default:
			t.Errorf("left over: %s", row)
		}
	}
	for _, e := range events(t, w.m.Store(), w.system().Trimmed) {
		if e.Detail != nil && e.Tenant == uint32(tenant) {
			t.Errorf("an event tells of what is deleted: %v", e)
		}
	}
	w.read(func(v graph.View) {
		nodes, _ := v.CountNodes(0, 0)
		edges, _ := v.CountEdges()
		active, _ := v.CountActiveSessions()
		if nodes != 0 || edges != 0 || active != 0 {
			t.Errorf("counted %d nodes, %d edges, %d active sessions", nodes, edges, active)
		}
	})
	w.digest()
}

// TestDeletingLeavesNothing checks that after any history, deleting everything leaves no record, index entry, counter
// or event detail.
func TestDeletingLeavesNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(t)
		for _, c := range generated(3).Draw(t, "commands") {
			w.do(c)
		}
		deleteAll(w)
		nothingRemains(t, w)
	})
}

// TestDeletingMuchLeavesNothing does the same with overlapping deletions that are large enough to need sweeps.
func TestDeletingMuchLeavesNothing(t *testing.T) {
	w := furnished(t)
	for i := range 12 {
		var nodes []*pb.Node
		for j := range 100 {
			p, r := fmt.Sprint("p", i, "-", j), fmt.Sprint("r", i, "-", j)
			nodes = append(nodes, aPrompt(p, "s2"), aResponse(r, p), aTool("t"+r, r))
		}
		w.must(createNodes(nodes...))
	}
	w.must(createEdge(reference("b1", "p0-0", "p1")))
	w.must(createEdge(reference("b2", "p1", "p0-1")))
	w.must(createEdge(reference("b3", "x2", "p0-1")))
	w.must(deleteSession("s2"))
	w.must(deleteSession("s4"))
	w.must(sweep(500))
	w.must(deleteNode("a1", false))
	w.must(deleteNode("p1", true))
	w.digest()
	deleteAll(w)
	nothingRemains(t, w)
	closed := ""
	for _, e := range events(t, w.m.Store(), w.system().Trimmed) {
		if e.Reason == "deleted" {
			closed += aliases(e.SessionId) + " "
		} else if strings.Contains(closed, aliases(e.SessionId)+" ") && e.SessionId != "" {
			t.Errorf("%v comes after SESSION_CLOSED", e)
		}
	}
	if closed != "s1 s2 s4 " { // s1 is small and needs no sweep
		t.Errorf("closed %s", closed)
	}
}
