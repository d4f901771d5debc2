package provenance_test

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi/graphtest"
)

const references = pb.EdgeType_EDGE_TYPE_REFERENCES

func (r *rig) sessionGraph(req *pb.GetSessionGraphRequest) *pb.SessionGraph {
	r.T.Helper()
	return txntest.Must(r.service.GetSessionGraph(r.T.Context(), req))(r.T)
}

// wantEdges compares the edges of a page, in any order. An end that is not one of the page's turns has its place.
func wantEdges(t *testing.T, page *pb.SessionGraph, want ...string) {
	t.Helper()
	names := map[string]string{}
	for _, n := range page.Nodes {
		names[n.Node.Id] = cmp.Or(n.Node.Name, n.Node.Text, "-")
		if n.Place != "turn" {
			names[n.Node.Id] += "@" + n.Place
		}
	}
	var got []string
	for _, e := range page.Edges {
		got = append(got, names[e.FromNodeId]+" "+e.Relation+" "+names[e.ToNodeId])
		if isStored := e.Relation[0] <= 'Z'; isStored != (e.Id != "") {
			t.Errorf("the edge %s has the id %q", e.Relation, e.Id)
		}
	}
	slices.Sort(got)
	slices.Sort(want)
	if diff := gocmp.Diff(want, got); diff != "" {
		t.Errorf("edges (-want +got):\n%s", diff)
	}
}

func turnTexts(page *pb.SessionGraph) (texts []string) {
	for _, n := range page.Nodes {
		if n.Place == "turn" {
			texts = append(texts, n.Node.Text)
		}
	}
	return texts
}

func TestSessionGraphHasEveryEdgeAndSharesNodes(t *testing.T) {
	t.Parallel()
	r := start(t)
	call := obj{"session_key": "k", "agent": "A", "template": obj{"name": "T", "text": "."}, "documents": []any{obj{"source": "d.md", "text": "d"}}}
	call["input"] = calltest.Say("s:rules", "q1")
	call["output"] = "a1"
	first := r.Record(call)
	call["input"] = calltest.Say("s:rules", "q1", "a:a1", "q2")
	call["output"] = calltest.CallsTools("x")
	second := r.Record(call)
	other := r.Record(obj{"session_key": "other", "agent": "A", "input": "elsewhere", "output": "unrelated"})
	r.Prompt(first.SessionId, "alone")
	agent := r.NodesOf(pb.NodeType_NODE_TYPE_AGENT)[0].Id
	r.link(second.ToolInvocationIds[0], references, first.ResponseId)
	r.link(first.ResponseId, pb.EdgeType_EDGE_TYPE_TRANSFERS_TO, r.Agent("B").Id)
	r.link(other.PromptId, references, first.PromptId)
	r.link(first.SessionId, references, other.SessionId)
	r.link(agent, references, r.Agent("C").Id)
	r.link(agent, references, other.ResponseId)
	want := []string{
		"a1 RESPONDS_TO q1", "- RESPONDS_TO q2", "q2 FOLLOWS q1", "alone FOLLOWS q2", "- INVOKES find", "find REFERENCES a1",
		"a1 HANDLED_BY A@shared", "- HANDLED_BY A@shared", "a1 TRANSFERS_TO B@shared", "A@shared REFERENCES C@shared",
		"q1 INSTANTIATES T@shared", "q2 INSTANTIATES T@shared", "a1 saw rules@shared", "- saw rules@shared",
		"a1 retrieved d.md@shared", "- retrieved d.md@shared",
	}
	req := &pb.GetSessionGraphRequest{SessionId: first.SessionId}
	leaving := []string{"elsewhere@other_session REFERENCES q1", "k@shared REFERENCES other@other_session"}
	wantEdges(t, r.sessionGraph(req), slices.Concat(want, leaving)...)

	txntest.Must(r.DeleteSession(t.Context(), &pb.DeleteSessionRequest{SessionId: other.SessionId}))(t)
	wantEdges(t, r.sessionGraph(req), want...)
}

func TestSessionGraphTiesAnAnswerToTheResultsThatItRead(t *testing.T) {
	t.Parallel()
	r := start(t)
	loop := []any{"q", calltest.CallsTools("x", "y"), calltest.ToolResult("x", "X"), calltest.ToolResult("y", "Y")}
	session := r.Turn("k", loop[:2]...).SessionId
	r.Turn("k", "q", "a:retry")
	r.Turn("k", append(loop, "a:answer")...)
	r.Turn("k", append(loop, "a:answer", "thanks", "a:later")...)
	wantReads(t, r.sessionGraph(&pb.GetSessionGraphRequest{SessionId: session}), "answer X", "answer Y")
}

func TestSessionGraphAssumesWhatAnAnswerWithoutInputRead(t *testing.T) {
	t.Parallel()
	r := start(t)
	session := r.Session().Id
	prompt := r.Prompt(session, "q").Id
	var want []string
	for i := range 7 { // the first page ends between the sixth answer and its tool
		answer := r.Response(prompt, fmt.Sprint("a", i)).Id
		for _, status := range []string{"success", "pending"}[:1+i/6] {
			tool := &pb.ToolInvocationNode{ResponseId: answer, ToolName: "find", Status: status, Result: new(fmt.Sprint("r", i))}
			txntest.Must(r.AddToolInvocation(t.Context(), &pb.AddToolInvocationRequest{ToolInvocation: tool}))(t)
		}
		want = append(want, fmt.Sprintf("a%d r%d", i+1, i))
	}
	r.Response(prompt, "a7")
	r.Response(prompt, "retry")
	wantReads(t, r.sessionGraph(&pb.GetSessionGraphRequest{SessionId: session}), want...)
	next := r.sessionGraph(&pb.GetSessionGraphRequest{SessionId: session, Limit: 1}).NextPageToken
	wantReads(t, r.sessionGraph(&pb.GetSessionGraphRequest{SessionId: session, Limit: 1, PageToken: next}), want[5:]...)
}

// wantReads compares the texts at the ends of the edges "read".
func wantReads(t *testing.T, page *pb.SessionGraph, want ...string) {
	t.Helper()
	texts := map[string]string{}
	for _, n := range page.Nodes {
		texts[n.Node.Id] = n.Node.Text
	}
	var got []string
	for _, e := range page.Edges {
		if e.Relation == "read" {
			got = append(got, texts[e.FromNodeId]+" "+texts[e.ToNodeId])
		}
	}
	slices.Sort(got)
	if diff := gocmp.Diff(want, got); diff != "" {
		t.Errorf("reads (-want +got):\n%s", diff)
	}
}

func TestSessionGraphPagesInBothDirections(t *testing.T) {
	t.Parallel()
	r := start(t)
	session := r.Session().Id
	var answers []string
	for i := range 5 {
		answers = append(answers, r.Response(r.Prompt(session, fmt.Sprint("q", i)).Id, fmt.Sprint("a", i)).Id)
	}
	read := func(token, nodeID, want string) *pb.SessionGraph {
		t.Helper()
		page := r.sessionGraph(&pb.GetSessionGraphRequest{SessionId: session, Limit: 2, PageToken: token, NodeId: nodeID})
		if got := fmt.Sprint(page.PreviousPageToken != "", turnTexts(page), page.NextPageToken != ""); got != want {
			t.Errorf("got the page %s, want %s", got, want)
		}
		return page
	}
	first := read("", "", "false [q0 a0 q1 a1] true")
	second := read(first.NextPageToken, "", "true [q2 a2 q3 a3] true")
	wantEdges(t, second, "q2 FOLLOWS q1@other_page", "q3 FOLLOWS q2", "q4@other_page FOLLOWS q3", "a2 RESPONDS_TO q2", "a3 RESPONDS_TO q3")
	last := read(second.NextPageToken, "", "true [q4 a4] false")
	read(last.PreviousPageToken, "", "true [q2 a2 q3 a3] true")
	read(second.PreviousPageToken, "", "false [q0 a0 q1 a1] true")
	read("", answers[3], "true [q3 a3 q4 a4] false")
	read("", answers[0], "false [q0 a0 q1 a1] true")
}

func TestSessionGraphCountsTheEdgesThatItOmits(t *testing.T) {
	t.Parallel()
	r := start(t)
	session := r.Session().Id
	prompt := r.Prompt(session, "q").Id
	for i := range 30 {
		r.Response(prompt, strconv.Itoa(i))
		r.link(prompt, references, r.Agent(strconv.Itoa(i)).Id)
	}
	// With one turn, the page has the prompt and 11 responses, and 12 of each relation beside them.
	page := r.sessionGraph(&pb.GetSessionGraphRequest{SessionId: session, Limit: 1})
	if n := page.Nodes[0]; len(turnTexts(page)) != 12 || len(page.Edges) != 35 || n.OmittedEdges != 25 || n.Node.Truncated {
		t.Errorf("got %d turn nodes, %d edges and the prompt %v", len(turnTexts(page)), len(page.Edges), n)
	}
	for range 1000 {
		r.link(prompt, references, session)
	}
	page = r.sessionGraph(&pb.GetSessionGraphRequest{SessionId: session})
	answers := slices.DeleteFunc(page.Edges, func(e *pb.SessionGraphEdge) bool { return e.Relation != "RESPONDS_TO" })
	if !page.Nodes[0].Node.Truncated || len(answers) != 30 {
		t.Errorf("got %d edges from responses and the prompt %v", len(answers), page.Nodes[0])
	}
}

func TestSessionGraphRefusesBadRequests(t *testing.T) {
	t.Parallel()
	r := start(t)
	call := r.Turn("k", "q", "a:a")
	other := r.Turn("other", "q2", "a:a2")
	for field, req := range map[string]*pb.GetSessionGraphRequest{
		"session_id": {},
		"limit":      {SessionId: call.SessionId, Limit: 101},
		"page_token": {SessionId: call.SessionId, PageToken: "x"},
	} {
		_, err := r.service.GetSessionGraph(t.Context(), req)
		graphtest.WantRefusal(t, err, graph.Invalid, "", field)
	}
	_, err := r.service.GetSessionGraph(t.Context(), &pb.GetSessionGraphRequest{SessionId: call.PromptId})
	graphtest.WantRefusal(t, err, graph.NotFound, "Session not found: "+call.PromptId, "")
	_, err = r.service.GetSessionGraph(t.Context(), &pb.GetSessionGraphRequest{SessionId: call.SessionId, NodeId: other.PromptId})
	graphtest.WantRefusal(t, err, graph.NotFound, "Node not found: "+other.PromptId, "")
}
