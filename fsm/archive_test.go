package fsm_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// records holds the exported records of a session.
type records struct {
	nodes []*pb.Node
	edges []*pb.Edge
}

// setArchive returns a command that advances an archival. changed is the commit timestamp of the previous step.
func setArchive(session string, step logpb.ArchiveStep, changed int64) *logpb.Command {
	a := &logpb.ArchiveState{SessionId: uuidOf(session), Step: step, ArchiveId: "archive-" + session, Changed: changed}
	if step != logpb.ArchiveStep_ARCHIVE_STEP_PLANNED {
		a.VaultId, a.Digest = "v1", bytes.Repeat([]byte{7}, 32)
	}
	return command(func(c *logpb.Command) {
		c.Operation = &logpb.Command_SetArchive{SetArchive: &logpb.SetArchive{State: a}}
	})
}

// restoring returns a command that restores records. changed is the commit timestamp of the previous step.
func restoring(session string, r records, changed int64) *logpb.Command {
	c := importing(r.nodes, r.edges)
	c.GetImport().RestoredSession, c.GetImport().Changed = uuidOf(session), changed
	return c
}

// archiveOf returns the archival state of a session.
func (w *world) archiveOf(session string) (a *logpb.ArchiveState) {
	w.read(func(v graph.View) {
		rec, ok, err := v.NodeByID(uuidOf(session))
		if err == nil && ok {
			a, err = v.Archive(rec.Position)
		}
		if err != nil {
			w.t.Fatalf("%v", err)
		}
	})
	return a
}

// archive returns the command for the named archival step, or the next one. At STORED it saves the records for restore.
func (s *story) archive(a args) *logpb.Command {
	was := s.archiveOf(a["id"])
	step := was.GetStep() + 1
	if a.has("step") {
		step = logpb.ArchiveStep(logpb.ArchiveStep_value["ARCHIVE_STEP_"+strings.ToUpper(a["step"])])
	}
	if step == logpb.ArchiveStep_ARCHIVE_STEP_STORED {
		s.kept[a["id"]] = s.exported(a["id"])
	}
	return setArchive(a["id"], step, a.number("changed", was.GetChanged()))
}

// restore returns a command that restores the saved nodes, edges, or both.
func (s *story) restore(a args) *logpb.Command {
	r := s.kept[a["id"]]
	if a.has("nodes") {
		r.edges = nil
	}
	if a.has("edges") {
		r.nodes = nil
	}
	var again records
	for _, n := range r.nodes {
		again.nodes = append(again.nodes, proto.CloneOf(n))
	}
	for _, e := range r.edges {
		again.edges = append(again.edges, proto.CloneOf(e))
	}
	c := restoring(a["id"], again, a.number("changed", s.archiveOf(a["id"]).GetChanged()))
	c.GetImport().LeftOut = a.has("left-out")
	return c
}

// exported returns the records of a session in creation order.
func (w *world) exported(session string) (r records) {
	seen := map[string]bool{}
	w.read(func(v graph.View) {
		rec, ok, err := v.NodeByID(uuidOf(session))
		if err != nil || !ok {
			return
		}
		var all []graph.Position
		for e, err := range v.Walk(graph.Walk{Session: rec.Position}) {
			if err != nil {
				w.t.Fatalf("%v", err)
			}
			all = append(all, e.Position)
		}
		slices.Sort(all)
		edges := map[graph.Position]*pb.Edge{}
		for _, at := range all {
			rec, _, err := v.NodeAt(at)
			n, err2 := graph.Present(v, rec)
			if err != nil || err2 != nil {
				w.t.Fatalf("%v, %v", err, err2)
			}
			n.Revision = 0
			r.nodes = append(r.nodes, n)
			for _, incoming := range []bool{false, true} {
				for e, err := range v.Edges(graph.EdgeWalk{Node: at, Incoming: incoming}) {
					edge, err2 := e.Edge()
					if err != nil || err2 != nil {
						w.t.Fatalf("%v, %v", err, err2)
					}
					edge.Revision = 0
					edges[e.Position] = edge
				}
			}
		}
		var order []graph.Position
		for at := range edges {
			order = append(order, at)
		}
		slices.Sort(order)
		for _, at := range order {
			if !seen[edges[at].Id] {
				r.edges = append(r.edges, edges[at])
			}
		}
	})
	return r
}

// forgetArchives records that the vault has deleted the archives of deleted sessions.
func (w *world) forgetArchives() {
	snap := w.m.Store().Snapshot()
	defer snap.Close()
	for row, err := range snap.Archives(tenant, 0) {
		if err != nil {
			w.t.Fatalf("%v", err)
		}
		w.must(command(func(c *logpb.Command) {
			c.Operation = &logpb.Command_SetArchive{SetArchive: &logpb.SetArchive{Position: uint64(row.Session), State: row.State}}
		}))
	}
}

// archives formats all archival states.
func (s *story) archives() (text string) {
	snap := s.m.Store().Snapshot()
	defer snap.Close()
	for row, err := range snap.Archives(tenant, 0) {
		if err != nil {
			s.t.Fatalf("%v", err)
		}
		a := row.State
		text += fmt.Sprintf("  %s %s as %s, %d nodes, %d edges%s\n", a.SessionId, strings.TrimPrefix(a.Step.String(), "ARCHIVE_STEP_"), a.ArchiveId, a.Nodes, a.Edges,
			map[bool]string{true: ", outdated"}[a.Outdated])
	}
	return "archives\n" + text
}

// archiving generates scripts that interleave archival and restore steps with other commands.
func archiving(most int) *rapid.Generator[script] {
	return rapid.Custom(func(t *rapid.T) script {
		var out script
		for _, line := range scripts(most).Draw(t, "script") {
			out = append(out, line)
			for range rapid.IntRange(0, 2).Draw(t, "steps") {
				out = append(out, rapid.SampledFrom([]string{
					"archive id=s1", "archive id=s1", "archive id=s1", "archive id=s1", "archive id=s2", "restore id=s1", "restore id=s1 nodes", "restore id=s1 edges",
					"archive id=s1 step=removed", "archive id=s1 step=deleting", "archive id=s1 step=deleted", "hold id=s1 reason=case", "hold id=s1", "archive id=s1 step=planned", "archive id=s1 changed=5", "sweep",
				}).Draw(t, "step"))
			}
		}
		return out
	})
}

// TestWhatWasArchivedComesBack checks that archiving any session leaves only its stub, and that restoring it recovers
// the original state.
func TestWhatWasArchivedComesBack(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := newStory(t)
		for _, line := range scripts(60).Draw(t, "script") {
			s.brief(line)
		}
		s.do(createSession("s1"))
		before, told := s.known(), s.system().Events
		for range 5 {
			s.must(s.archive(args{"id": "s1"}))
		}
		if r := s.exported("s1"); len(r.nodes) != 1 || len(r.edges) != 0 || r.nodes[0].GetSession().Metadata[graph.ArchiveKey] != "archive-s1" {
			t.Fatalf("left of the session: %v", r)
		}
		s.must(s.archive(args{"id": "s1"}))
		away := s.known()
		s.must(s.restore(args{"id": "s1"}))
		if diff := cmp.Diff(away, s.known()); diff != "" {
			t.Fatalf("seen before it is whole: %s", diff)
		}
		s.clean("in the middle of a restore")
		s.must(s.restore(args{"id": "s1"}))
		s.must(s.archive(args{"id": "s1"}))
		if diff := cmp.Diff(before, s.known()); diff != "" {
			t.Fatalf("-before +after\n%s", diff)
		}
		if n := s.system().Events - told; n != 2 {
			t.Fatalf("%d events were told of an archival and a restore", n)
		}
		s.clean("after a restore")
		s.digest()
	})
}

// known returns all readable records as text. It is sorted, because a restore changes the commit order of edges.
func (s *story) known() []string {
	var out []string
	s.read(func(v graph.View) {
		for _, n := range s.nodes(v, &pb.QueryRequest{}) {
			n.Revision = 0
			out = append(out, fmt.Sprintf("%x", graph.Encode(n)))
			for _, line := range s.joined(v, n.Id) {
				out = append(out, n.Id+strings.NewReplacer(" true", "", " false", "").Replace(line))
			}
		}
		edges, err1 := v.CountEdges()
		active, err2 := v.CountActiveSessions()
		out = append(out, fmt.Sprint(edges, active, err1, err2))
	})
	slices.Sort(out)
	return out
}

// TestALargeSessionIsArchived checks that a session large enough to need sweeps disappears atomically and is fully
// restored, and that the state stays consistent throughout.
func TestALargeSessionIsArchived(t *testing.T) {
	s := newStory(t)
	s.must(createSession("s1"))
	s.must(createSession("s2"))
	s.must(createNodes(anAgent("a1"), aPrompt("q1", "s2")))
	for i := range 9 {
		var nodes []*pb.Node
		for j := range 100 {
			nodes = append(nodes, aPrompt(fmt.Sprint("p", i, "-", j), "s1"))
		}
		s.must(createNodes(nodes...))
	}
	s.must(createEdge(reference("e1", "q1", "p3-3")))
	s.must(createEdge(reference("e2", "p3-3", "a1")))
	before := s.known()
	for range 5 {
		s.must(s.archive(args{"id": "s1"}))
	}
	away := s.known()
	if r := s.exported("s1"); len(r.nodes) != 1 || len(r.edges) != 0 {
		t.Fatalf("%d nodes and %d edges are seen of what is archived", len(r.nodes), len(r.edges))
	}
	s.clean("before a sweep")
	s.must(sweep(500))
	s.clean("in the middle of sweeps")
	if r := s.do(s.archive(args{"id": "s1"}))[0]; !errors.Is(r.Err, graph.Precondition) {
		t.Fatalf("a restore begins while sweeps are at it: %v", r.Err)
	}
	s.sweepAll()
	s.clean("after the sweeps")
	if diff := cmp.Diff(away, s.known()); diff != "" {
		t.Fatalf("a sweep shows: %s", diff)
	}
	s.must(s.archive(args{"id": "s1"}))
	s.must(s.restore(args{"id": "s1"}))
	s.clean("in the middle of a restore")
	if diff := cmp.Diff(away, s.known()); diff != "" {
		t.Fatalf("a restore shows: %s", diff)
	}
	s.must(s.archive(args{"id": "s1"}))
	s.clean("after the restore")
	if diff := cmp.Diff(before, s.known()); diff != "" {
		t.Fatalf("-before +after\n%s", diff)
	}
}

// TestArchivingIsClean checks the state after each command of a random history in which sessions are archived and restored; forgetting the
// archives and deleting the rest leaves nothing.
func TestArchivingIsClean(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: make test-long runs it")
	}
	rapid.Check(t, func(t *rapid.T) {
		s := newStory(t)
		for _, line := range archiving(40).Draw(t, "script") {
			s.brief(line)
			s.clean("after " + line)
		}
		deleteAll(s.world)
		nothingRemains(t, s.world)
	})
}

// TestARestoreThatIsGivenUpForgetsNoEdge checks that an edge restored from an older archive can be restored again after
// an aborted restore has removed it.
func TestARestoreThatIsGivenUpForgetsNoEdge(t *testing.T) {
	s := newStory(t)
	step := func(id string, steps ...string) {
		t.Helper()
		for _, to := range steps {
			s.must(s.archive(args{"id": id, "step": to}))
		}
		s.sweepAll()
	}
	away := []string{"planned", "stored", "verified", "archived", "removed"}
	for _, id := range []string{"s1", "s2"} {
		s.must(createSession(id))
		s.must(createNodes(aPrompt("p"+id, id)))
	}
	s.must(createEdge(reference("e1", "ps1", "ps2")))
	step("s1", away...)
	first := s.kept["s1"]
	step("s2", away...)
	step("s1", "restoring")
	s.must(restoring("s1", first, s.archiveOf("s1").Changed))
	step("s1", "restored")
	step("s1", away...) // the new archive lacks the edge
	step("s2", "restoring")
	s.must(s.restore(args{"id": "s2"}))
	step("s2", "restored")

	old := records{edges: first.edges}
	for _, end := range []string{"removed", "restored"} {
		step("s1", "restoring")
		s.must(s.restore(args{"id": "s1"}))
		back := restoring("s1", old, s.archiveOf("s1").Changed)
		back.GetImport().LeftOut = true
		s.must(back)
		step("s1", end)
	}
	if edges := s.exported("s1").edges; !slices.ContainsFunc(edges, func(e *pb.Edge) bool { return e.Id == "e1" }) {
		t.Errorf("the session came back with edges %v, without the one to the other session", edges)
	}
	if left := s.archiveOf("s1").LeftOut; len(left) != 0 {
		t.Errorf("%v are still missing", left)
	}
}

// TestARetryFindsWhatWasArchivedAndRestored checks that a retry finds restored records despite their new positions.
func TestARetryFindsWhatWasArchivedAndRestored(t *testing.T) {
	s := newStory(t)
	s.do(createSession("s1"))
	prompt := func(id string) *pb.Node {
		return &pb.Node{Id: id, NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: uuidOf("s1"), Content: id}}}
	}
	nodes := func() *logpb.Command { return keyed(createNodes(prompt("p1"), prompt("p2")), "nodes", "nodes") }
	edge := func() *logpb.Command {
		return keyed(createEdge(&pb.Edge{Id: "e1", FromNodeId: "p2", ToNodeId: "p1", Type: pb.EdgeType_EDGE_TYPE_REFERENCES}), "edge", "edge")
	}
	s.must(nodes())
	s.must(edge())
	for range 6 {
		s.must(s.archive(args{"id": "s1"}))
	}
	s.must(s.restore(args{"id": "s1"}))
	s.must(s.restore(args{"id": "s1"}))
	s.must(s.archive(args{"id": "s1"}))
	if r := s.must(nodes()); !r.Replayed || len(r.Nodes) != 2 {
		t.Errorf("nodes: %+v", r)
	}
	if r := s.must(edge()); !r.Replayed || r.Edge.GetId() != "e1" {
		t.Errorf("edge: %+v", r)
	}
}

// TestLargeRecordsGoBitByBit checks that a 50 MB session gets a tombstone and is swept, because every replica holds the
// rows that a command removes in memory until the command ends.
func TestLargeRecordsGoBitByBit(t *testing.T) {
	s := newStory(t)
	s.must(createSession("s1"))
	text := strings.Repeat("x", 990_000)
	for i := range 17 {
		var nodes []*pb.Node
		for j := range 3 {
			n := aPrompt(fmt.Sprintf("p%d-%d", i, j), "s1")
			n.GetPrompt().Content = text
			nodes = append(nodes, n)
		}
		s.must(createNodes(nodes...))
	}
	s.must(deleteSession("s1"))
	s.clean("after the deletion")
	sweeps := 0
	for ; ; sweeps++ {
		chore, err := s.m.GC(fsm.Retention{})
		if err != nil {
			t.Fatal(err)
		}
		if chore == nil {
			break
		}
		s.must(sweep(graph.SweepRows))
	}
	s.clean("when all is swept")
	if r := s.exported("s1"); sweeps == 0 || len(r.nodes) != 0 {
		t.Errorf("%d sweeps, and %d nodes are left", sweeps, len(r.nodes))
	}
}

// TestAHoldIsFoundBehindLargeEdges checks that the byte limit on the edges that a deletion loads does not cut short its
// check for legal holds.
func TestAHoldIsFoundBehindLargeEdges(t *testing.T) {
	s := newStory(t)
	s.must(createSession("s1"))
	s.must(createSession("s2"))
	s.must(createNodes(anAgent("a"), aPrompt("p1", "s1"), aPrompt("p2", "s2")))
	large := strings.Repeat("x", 1_000_000)
	for i := range 18 {
		e := reference(fmt.Sprint("e", i), "a", "p1")
		e.Properties = map[string]string{"k": large}
		s.must(createEdge(e))
	}
	s.must(createEdge(reference("held", "a", "p2")))
	s.must(setHold("s2", "case"))
	if r := s.do(deleteNode("a", false))[0]; !errors.Is(r.Err, graph.Precondition) {
		t.Errorf("got %v, want a refusal", r.Err)
	}
	s.must(setHold("s2", ""))
	s.must(deleteNode("a", false))
}

// TestARestoreRemembersSoManyEdges checks that the list of skipped edges is capped, which bounds the size of its row.
func TestARestoreRemembersSoManyEdges(t *testing.T) {
	s := newStory(t)
	s.must(createSession("s1"))
	for range 6 {
		s.must(s.archive(args{"id": "s1"}))
	}
	for i := range graph.MaxEdgesLeftOut/graph.MaxImportRecords + 1 {
		var r records
		for j := range graph.MaxImportRecords {
			r.edges = append(r.edges, reference(fmt.Sprint("e", i, "-", j), "gone", "gone too"))
		}
		s.must(restoring("s1", r, s.archiveOf("s1").Changed))
	}
	if n := len(s.archiveOf("s1").LeftOut); n != graph.MaxEdgesLeftOut {
		t.Errorf("%d edges are remembered", n)
	}
}
