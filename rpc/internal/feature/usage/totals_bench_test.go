package usage

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

var benchNodes = flag.Int("nodes", 20_000, "nodes in the graph of BenchmarkUsage")

var monthStart = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

const benchMonth = 31 * 24 * time.Hour

// fillMonth stores a month of sessions with 8 turns and 4 tool invocations of 1 kB each. They draw independently from 5
// models, 8 agents, 5 templates, 20 tools and 10 teams.
func fillMonth(b *testing.B, s *store.Store) {
	r, text := rand.New(rand.NewPCG(1, 1)), strings.Repeat("some text ", 100)
	batch := s.Begin()
	batch.System().FeatureLevel = 2
	put := func(session graph.Position, typ pb.NodeType, n *pb.Node) graph.Position {
		tx := batch.Tx(graph.DefaultTenant)
		at := tx.NextPosition()
		if n.Id, n.Type = fmt.Sprint(at), typ; typ == sessionType {
			session = at
			defer tx.PutSession(graph.SessionRecord{Position: at, State: graph.SessionActive})
		}
		tx.PutNode(graph.NodeRecord{Position: at, Session: session}, n)
		return at
	}
	link := func(from, to graph.Position, typ pb.EdgeType) {
		tx := batch.Tx(graph.DefaultTenant)
		at := tx.NextPosition()
		tx.PutEdge(graph.EdgeRecord{Position: at, From: from, To: to, Type: typ}, &pb.Edge{Id: fmt.Sprint(at), Type: typ})
	}
	var agents, templates []graph.Position
	for i := range 8 {
		agents = append(agents, put(0, agentType, &pb.Node{NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{Name: fmt.Sprint("agent-", i)}}}))
		templates = append(templates, put(0, templateType, &pb.Node{NodeData: &pb.Node_Template{Template: &pb.TemplateNode{Name: fmt.Sprint("template-", i)}}}))
	}
	sessions := *benchNodes / 21
	for i := range sessions {
		at, model := timestamppb.New(monthStart.Add(benchMonth/time.Duration(sessions)*time.Duration(i))), fmt.Sprint("model-", r.IntN(5))
		metadata := map[string]string{"team": fmt.Sprint(r.IntN(10)), "user": fmt.Sprint(r.IntN(1000))}
		session := put(0, sessionType, &pb.Node{CreatedAt: at, NodeData: &pb.Node_Session{Session: &pb.Session{CreatedAt: at, Metadata: metadata}}})
		agent, template := agents[r.IntN(8)], templates[r.IntN(5)]
		for turn := range 8 {
			ms := int64(math.Exp(7 + r.NormFloat64()))
			prompt := put(session, promptType, &pb.Node{NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{Content: text, Timestamp: at}}})
			response := put(session, responseType, &pb.Node{NodeData: &pb.Node_Response{Response: &pb.ResponseNode{
				Content: text, Timestamp: at, Metadata: &pb.ResponseMetadata{Model: model, LatencyMs: ms},
				TokenUsage: &pb.TokenUsage{PromptTokens: 1 + r.Int64N(9000), CompletionTokens: r.Int64N(900)},
			}}})
			link(response, prompt, respondsTo)
			link(response, agent, handledBy)
			link(prompt, template, instantiates)
			if turn%2 == 0 {
				link(response, put(session, toolType, &pb.Node{NodeData: &pb.Node_ToolInvocation{ToolInvocation: &pb.ToolInvocationNode{
					ToolName: fmt.Sprint("tool-", r.IntN(20)), Result: &text, Timestamp: at, DurationMs: ms / 10,
					Status: map[bool]string{true: "failed", false: "success"}[r.IntN(50) == 0],
				}}}), invokes)
			}
		}
		if i%50 == 0 || i == sessions-1 {
			batch.System().Applied++
			succeed(b, batch.Commit())
			batch = s.Begin()
		}
	}
	batch.Discard()
}

func succeed(b testing.TB, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// BenchmarkUsage times queries over a month on Pebble, without the RPC.
func BenchmarkUsage(b *testing.B) {
	s, err := store.OpenPebble(b.TempDir(), store.Options{})
	succeed(b, err)
	defer func() { succeed(b, s.Close()) }()
	fillMonth(b, s)
	keys, began := []string{"team"}, time.Now()
	indexer := derived.New(s, hclog.NewNullLogger(), Consumer(keys))
	succeed(b, indexer.CatchUp())
	indexing := time.Since(began)
	succeed(b, s.Flush())
	run := func(name string, query func(*Reader) error) {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				rows, err := indexer.Read(b.Context(), Name, graph.DefaultTenant)
				succeed(b, err)
				r := readerOf(b, rows)
				r.MetadataKeys = keys
				succeed(b, query(r))
				rows.Close()
			}
			b.ReportMetric(float64(b.Elapsed().Microseconds())/1000/float64(b.N), "ms/op")
			b.ReportMetric(float64(indexing.Microseconds())/float64(*benchNodes), "index-µs/node")
		})
	}
	for _, c := range [][2]string{{"model,day"}, {"agent,template"}, {"tool"}, {"agent,tool"}, {"model,hour"}, {"model,day", "Europe/Berlin"}, {"metadata.team,day"}, {"metadata.user"}} {
		q, err := NewQuery(&pb.UsageRequest{GroupBy: c[:1], TimeZone: c[1], After: timestamppb.New(monthStart.Add(90 * time.Minute))})
		succeed(b, err)
		run(strings.TrimSpace(c[0]+" "+c[1]), func(r *Reader) error { _, err := r.Usage(b.Context(), q); return err })
	}
	filter, err := NewSessionFilter(&pb.ListSessionSummariesRequest{HasFailure: true, Model: new("model-1"), Metadata: map[string]string{"team": "3"}})
	succeed(b, err)
	run("100 sessions by 3 filters", func(r *Reader) error {
		_, _, err := r.sessionPage(b.Context(), filter, &top{limit: filter.limit})
		return err
	})
}
