package apitest

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
)

// searchWorld changes a graph at random. Its words need no analysis, so the model splits texts at spaces.
type searchWorld struct {
	*archiveRig
	random   *rand.Rand
	agents   []*pb.Node
	archived []string
	// rare is the number of extra words in each text, from a large vocabulary. They give a segment many pages.
	rare int
}

func (w *searchWorld) word() string { return fmt.Sprint("w", w.random.IntN(1+w.random.IntN(30))) }

func (w *searchWorld) text() string {
	words := make([]string, 1+w.random.IntN(8))
	for i := range words {
		words[i] = w.word()
	}
	for range w.rare {
		words = append(words, fmt.Sprint("w", 100+w.random.IntN(100_000)))
	}
	return strings.Join(words, " ")
}

func (w *searchWorld) pick(t pb.NodeType) *pb.Node {
	nodes := slices.DeleteFunc(w.nodesOf(t), func(n *pb.Node) bool { return slices.Contains(w.archived, n.Id) })
	if len(nodes) == 0 {
		return nil
	}
	return nodes[w.random.IntN(len(nodes))]
}

func (w *searchWorld) addPrompts(session string, n int) error {
	batch := &pb.BatchCreateNodesRequest{}
	for range n {
		p := &pb.PromptNode{SessionId: session, Content: w.text(), Metadata: &pb.PromptMetadata{Model: fmt.Sprint("m", w.random.IntN(2))}}
		batch.Nodes = append(batch.Nodes, &pb.Node{NodeData: &pb.Node_Prompt{Prompt: p}})
	}
	_, err := w.BatchCreateNodes(w.ctx(), batch)
	return err
}

// write makes one change. A deletion leaves its tombstone until a later sweep.
func (w *searchWorld) write() (err error) {
	session, prompt, response := w.pick(sessionType), w.pick(pb.NodeType_NODE_TYPE_PROMPT), w.pick(pb.NodeType_NODE_TYPE_RESPONSE)
	switch op := w.random.IntN(16); {
	case op < 2 || prompt == nil:
		s := must[*pb.Session](w.t)(w.CreateSession(w.ctx(), &pb.CreateSessionRequest{Metadata: map[string]string{"user": fmt.Sprint(w.random.IntN(2))}}))
		return w.addPrompts(s.Id, 3)
	case op < 4:
		return w.addPrompts(prompt.SessionId, 1+w.random.IntN(20))
	case op < 6 || response == nil:
		w.response(prompt.Id, w.text())
	case op == 6:
		tool := &pb.ToolInvocationNode{ResponseId: response.Id, ToolName: w.word(), Parameters: w.text(), Status: "failed", Error: proto.String(w.text())}
		_, err = w.AddToolInvocation(w.ctx(), &pb.AddToolInvocationRequest{ToolInvocation: tool})
	case op == 7:
		prompt.GetPrompt().Content = w.text()
		_, err = w.UpdateNode(w.ctx(), &pb.UpdateNodeRequest{Node: prompt})
	case op == 8:
		if agent := w.agents[w.random.IntN(2)].Id; !slices.Contains(w.linked(response.Id, pb.EdgeType_EDGE_TYPE_HANDLED_BY), agent) {
			_, err = w.CreateEdge(w.ctx(), &pb.CreateEdgeRequest{Edge: &pb.Edge{FromNodeId: response.Id, ToNodeId: agent, Type: pb.EdgeType_EDGE_TYPE_HANDLED_BY}})
		}
	case op == 9:
		_, err = w.DeleteNode(w.ctx("memory-graph-cascade", "true"), &pb.DeleteNodeRequest{NodeId: prompt.Id})
	case op == 10:
		if w.random.IntN(2) == 0 { // too many to delete in one command
			err = w.addPrompts(prompt.SessionId, 600)
		}
		_, failed := w.DeleteSession(w.ctx(), &pb.DeleteSessionRequest{SessionId: prompt.SessionId})
		return errors.Join(err, failed)
	case op == 11:
		w.archiveNow(session.Id)
		w.archived = append(w.archived, session.Id)
	case op == 12 && len(w.archived) > 0:
		w.sweep()
		w.restoreNow(w.archived[0])
		w.archived = w.archived[1:]
	case op == 13:
		_, err = w.CreateTemplate(w.ctx(), &pb.CreateTemplateRequest{Template: &pb.TemplateNode{Name: fmt.Sprint("t", w.random.Uint32()), TemplateText: w.text()}})
	default:
		w.sweep()
	}
	return err
}

func (w *searchWorld) restart(configure ...func(*rpc.Config)) {
	if err := w.server.Close(); err != nil {
		w.t.Fatal(err)
	}
	w.rig = startOn(w.t, w.log, configure...)
	w.ArchiveServiceClient, w.config.Graph = graphgrpc.NewArchiveServiceClient(w.conn), w.server.Archives.Graph()
	w.server.Archives.SetArchiver(archival.New(w.config))
}

// install replaces the state with a checkpoint: its own, or that of a replica without an index.
func (w *searchWorld) install(withIndex bool) {
	w.log.Set(func() {
		source := w.log.Machine
		if !withIndex {
			source = fsm.New(store.OpenMemory())
			source.Apply(w.log.Applied)
		}
		checkpoint := must[*store.Checkpoint](w.t)(source.Store().OpenCheckpoint())
		staged := must[*store.Staged](w.t)(w.log.Machine.Store().Stage(checkpoint))
		if err := errors.Join(checkpoint.Close(), w.log.Machine.Install(staged, w.log.Index, 1)); err != nil {
			w.t.Fatal(err)
		}
	})
}

func textsOf(n *pb.Node) []string {
	t := n.GetToolInvocation()
	return []string{
		n.GetPrompt().GetContent(), n.GetResponse().GetContent(), t.GetToolName(), t.GetParameters(), t.GetError(),
		n.GetTemplate().GetName(), n.GetTemplate().GetTemplateText(),
	}
}

// modelQuery is a request with the test that a node must pass.
type modelQuery struct {
	*pb.SearchRequest
	words   []string
	accepts func(*pb.Node) bool
}

func (w *searchWorld) query() modelQuery {
	words := slices.Compact(slices.Sorted(slices.Values([]string{w.word(), w.word()})))
	q := modelQuery{&pb.SearchRequest{Q: strings.Join(words, " "), MatchesOnly: true, Limit: 25}, words, func(*pb.Node) bool { return true }}
	has := func(n *pb.Node, phrase string) bool {
		return slices.ContainsFunc(textsOf(n), func(text string) bool { return strings.Contains(" "+text+" ", " "+phrase+" ") })
	}
	switch some, word := w.pick(pb.NodeType_NODE_TYPE_PROMPT), w.word(); w.random.IntN(10) {
	case 0:
		phrase := q.Q
		q.Q, q.accepts = `"`+phrase+`"`, func(n *pb.Node) bool { return has(n, phrase) }
	case 1:
		q.Q, q.accepts = q.Q+" -"+word, func(n *pb.Node) bool { return !has(n, word) }
	case 2:
		q.SessionId, q.accepts = some.GetSessionId(), func(n *pb.Node) bool { return some == nil || n.SessionId == some.SessionId }
	case 3:
		q.SessionMetadata = map[string]string{"user": "1"}
		q.accepts = func(n *pb.Node) bool {
			return n.SessionId != "" && w.nodeByID(n.SessionId).GetSession().Metadata["user"] == "1"
		}
	case 4:
		q.Model, q.accepts = "m1", func(n *pb.Node) bool { return n.GetPrompt().GetMetadata().GetModel() == "m1" }
	case 5:
		q.Status, q.accepts = "FAILED", func(n *pb.Node) bool { return n.GetToolInvocation() != nil }
	case 6:
		q.Types, q.After = []pb.NodeType{pb.NodeType_NODE_TYPE_PROMPT}, graph.Timestamp(graph.Time(some))
		q.accepts = func(n *pb.Node) bool { return n.GetPrompt() != nil && graph.Time(n) >= graph.Time(some) }
	case 7:
		q.Agent, q.accepts = "ada", func(n *pb.Node) bool {
			id := n.Id
			if t := n.GetToolInvocation(); t != nil {
				id = t.ResponseId
			}
			return n.GetPrompt() == nil && slices.Contains(w.linked(id, pb.EdgeType_EDGE_TYPE_HANDLED_BY), w.agents[0].Id)
		}
	}
	return q
}

// bruteForce returns the BM25 of every node that matches, from a scan.
func (w *searchWorld) bruteForce(q modelQuery) map[string]float64 {
	words, docsWith, total := map[*pb.Node][]string{}, map[string]float64{}, 0.0
	for _, n := range w.nodesOf(0) {
		if all := strings.Fields(strings.Join(textsOf(n), " ")); len(all) > 0 {
			words[n], total = all, total+float64(len(all))
			for _, word := range slices.Compact(slices.Sorted(slices.Values(all))) {
				docsWith[word]++
			}
		}
	}
	scores, docs := map[string]float64{}, float64(len(words))
	for n, all := range words {
		for _, word := range q.words {
			if count := float64(len(slices.DeleteFunc(slices.Clone(all), func(s string) bool { return s != word }))); count > 0 && q.accepts(n) {
				idf := math.Log(1 + (docs-docsWith[word]+0.5)/(docsWith[word]+0.5))
				scores[n.Id] += idf * count * 2.2 / (count + 1.2*(0.25+0.75*float64(len(all))*docs/total))
			}
		}
	}
	return scores
}

func (w *searchWorld) compare(q modelQuery) {
	got, want, hits := map[string]float64{}, w.bruteForce(q), w.searchAll(q.SearchRequest)
	for i, h := range hits {
		if got[h.Node.Id] = h.Signals["words"] * want[hits[0].Node.Id] / hits[0].Signals["words"]; i > 0 && h.Score > hits[i-1].Score || len(got) != i+1 {
			w.t.Fatalf("%v: hit %d is out of order or repeated", q.SearchRequest, i)
		}
	}
	tolerance := cmpopts.EquateApprox(1e-9, 0)
	if chore := must[[]byte](w.t)(w.log.Machine.GC(fsm.Retention{})); chore != nil { // statistics include nodes until they are swept
		tolerance = cmpopts.EquateApprox(0, math.MaxFloat64)
	}
	if diff := cmp.Diff(want, got, tolerance); diff != "" {
		w.t.Fatalf("%v (-model +search):\n%s", q.SearchRequest, diff)
	}
}

//test:norace
func TestSearchAgreesWithABruteForceModel(t *testing.T) {
	t.Parallel()
	for seed := range uint64(4) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w, step := &searchWorld{random: rand.New(rand.NewPCG(seed, 28))}, 0
			if seed == 3 {
				w.rare, step = 50, 256<<10
			}
			configure := func(c *rpc.Config) { c.IndexStepBytes = step }
			w.archiveRig = startArchiveRig(t, configure)
			w.agents = []*pb.Node{w.agent("ada"), w.agent("bob")}
			if w.rare > 0 { // a segment that is large enough for removals to look up their terms
				if err := w.addPrompts(w.session().Id, 300); err != nil {
					t.Fatal(err)
				}
			}
			for range 80 {
				if err := w.write(); err != nil {
					t.Fatal(err)
				}
				switch op := w.random.IntN(24); {
				case op == 0:
					w.restart(configure)
				case op < 3:
					w.install(op == 1)
				case op < 16:
					w.compare(w.query())
				}
			}
			w.sweep()
			q := &pb.SearchRequest{Q: "w0 w3 w20 ada"}
			before := w.searchAll(q)
			w.install(false)
			if diff := cmp.Diff(before, w.searchAll(q), protocmp.Transform()); diff != "" || len(before) == 0 {
				t.Errorf("%d hits; a rebuilt index differs:\n%s", len(before), diff)
			}
			w.checkState()
			if failures := w.server.Engine.Indexer.Failures.Load(); failures > 0 {
				t.Errorf("%d steps of the indexer failed", failures)
			}
			grouped := map[string]bool{}
			for _, h := range before {
				grouped[h.Node.SessionId] = true
			}
			delete(grouped, "")
			q.GroupBySession, q.Limit = true, 2
			if got := w.searchSessions(q); !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(maps.Keys(grouped))) {
				t.Errorf("sessions = %v, want those of the hits, %v", got, grouped)
			}
		})
	}
}
