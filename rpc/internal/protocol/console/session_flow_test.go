package console

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// flowOf draws a page that is given as edges "FROM RELATION TO", in the order of time. The first letter of an id is its
// type: a question, an answer, a tool call, or a shared node. A tool call whose id ends in ! has failed.
func flowOf(edges string, opened ...string) (shown []string) {
	types := map[byte]pb.NodeType{
		'q': pb.NodeType_NODE_TYPE_PROMPT, 'a': pb.NodeType_NODE_TYPE_RESPONSE, 't': pb.NodeType_NODE_TYPE_TOOL_INVOCATION,
		'@': pb.NodeType_NODE_TYPE_AGENT,
	}
	reply := &pb.SessionGraph{}
	nodes := map[string]*pb.SessionGraphNode{}
	for edge := range strings.SplitSeq(edges, ",") {
		words := strings.Fields(edge)
		from, relation, to := words[0], words[1], words[2]
		for _, id := range []string{to, from} {
			if nodes[id] != nil {
				continue
			}
			n := &pb.SessionGraphNode{Node: &pb.ProvenanceNode{Id: id, Type: types[id[0]]}, Place: "turn"}
			if !strings.Contains("qat", id[:1]) {
				n.Place = "shared"
				n.Node.Name = id
			}
			if strings.HasSuffix(id, "!") {
				n.Node.Status = "failed"
			}
			nodes[id] = n
			reply.Nodes = append(reply.Nodes, n)
		}
		switch relation {
		case "RESPONDS_TO":
			nodes[from].ParentId = to
		case "INVOKES":
			nodes[to].ParentId = from
		}
		reply.Edges = append(reply.Edges, &pb.SessionGraphEdge{FromNodeId: from, ToNodeId: to, Relation: relation})
	}
	f := newFlow(graphCards(reply))
	f.fold(opened)
	for _, c := range f.takeShared() {
		shown = append(shown, c.Id+" for "+c.SharedBy)
	}
	p := drawFlow(f)
	for _, c := range p.Cards {
		if c.Folded > 0 {
			shown = append(shown, fmt.Sprint(c.Folded, " in ", c.Id))
		}
	}
	for _, w := range p.Lines {
		shown = append(shown, w.From.Id+">"+w.To.Id)
	}
	slices.Sort(shown)
	return shown
}

func TestTheFlowOfASession(t *testing.T) {
	t.Parallel()
	const first = "a1 RESPONDS_TO q, a1 INVOKES t1, a2 RESPONDS_TO q"
	const loop = first + ", a2 read t1, a2 INVOKES t2, a3 RESPONDS_TO q, a3 read t2, a3 INVOKES t3, a4 RESPONDS_TO q, a4 read t3"
	const unfolded = "q>a1, a1>t1, t1>a2, a2>t2, t2>a3, a3>t3, t3>a4"
	const agents = "a1 RESPONDS_TO q, a2 RESPONDS_TO q, a1 HANDLED_BY @A, a2 HANDLED_BY @B"
	for name, c := range map[string]struct{ edges, opened, want string }{
		"a loop":           {edges: first + ", a2 read t1", want: "q>a1, a1>t1, t1>a2"},
		"a retry":          {edges: first, want: "q>a1, a1>t1, q>a2"},
		"a fold":           {edges: loop, want: "3 in t1, q>a1, a1>t1, t1>a4"},
		"an opened fold":   {edges: loop, opened: "t1", want: unfolded},
		"a failed call":    {edges: strings.ReplaceAll(loop, "t2", "t2!"), want: strings.ReplaceAll(unfolded, "t2", "t2!")},
		"an edge in a run": {edges: loop + ", a4 REFERENCES t2", want: unfolded + ", a4>t2"},
		"parallel calls": {
			edges: first + ", a1 INVOKES t2, a1 INVOKES t3, a1 INVOKES t4!, a2 read t1, a2 read t2, a2 read t3, a2 read t4!",
			want:  "3 in t1, q>a1, a1>t1, a1>t4!, t1>a2, t4!>a2",
		},
		"shared inputs": {
			edges: first + ", a1 saw S, a2 saw S, a1 retrieved D, a2 retrieved D, a2 retrieved E",
			want:  "S for all calls, D for all calls, E>a2, q>a1, a1>t1, q>a2",
		},
		"a hand-off":            {edges: agents + ", a1 TRANSFERS_TO @B, a1 saw S, a2 saw R", want: "S for @A, R for @B, q>a1, a1>a2"},
		"a hand-off not taken":  {edges: agents + ", a2 TRANSFERS_TO @C", want: "q>a1, q>a2, a1>a2, a2>@C"},
		"an edge between roles": {edges: agents + ", @A REFERENCES @B", want: "q>a1, q>a2, a1>a2, @A>@B"},
	} {
		want := slices.Sorted(strings.SplitSeq(c.want, ", "))
		if diff := cmp.Diff(want, flowOf(c.edges, c.opened)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

func TestAFoldCountsOverlappingCallsOnce(t *testing.T) {
	t.Parallel()
	first, second := &graphCard{}, &graphCard{}
	call := func(answer *graphCard, start int64) *graphCard {
		at := timestamppb.New(time.UnixMilli(start))
		return &graphCard{card: card{ProvenanceNode: &pb.ProvenanceNode{Timestamp: at}}, parent: answer, Millis: 500}
	}
	for want, tools := range map[float64][]*graphCard{
		500:  {call(first, 0), call(first, 0), call(first, 0)},
		520:  {call(first, 20), call(first, 0), call(first, 10)},
		1500: {call(first, 0), call(first, 500), call(first, 2000)},
		1000: {call(first, 0), call(first, 0), call(second, 0)},
	} {
		if isMerged := (folder{into: map[*graphCard]*graphCard{}}).merge(tools, nil); !isMerged || tools[0].Millis != want {
			t.Errorf("got %v ms, want %v", tools[0].Millis, want)
		}
	}
}
