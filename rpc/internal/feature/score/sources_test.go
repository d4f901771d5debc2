package score_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/score"
)

// wantSources also requires the same reply with the index and without it.
func (f *fixture) wantSources(fields, want string) {
	f.t.Helper()
	req := parse(f.t, &pb.ScoreSourcesRequest{}, "%s", fields)
	reply := txntest.Must(f.scores.Sources(f.t.Context(), req))(f.t)
	got := fmt.Sprintf("%d/%d", reply.LowResponses, reply.OtherResponses)
	for _, s := range reply.Sources {
		got += fmt.Sprintf(" %s %d/%d", s.Node.Name, s.Low, s.Others)
	}
	if got != want {
		f.t.Errorf("%s: got %q, want %q", fields, got, want)
	}
	if scanned := txntest.Must((&score.Service{Graph: f}).Sources(f.t.Context(), req))(f.t); !proto.Equal(reply, scanned) {
		f.t.Errorf("%s: the index gives %v, and the graph %v", fields, reply, scanned)
	}
}

// change commits a write to the newest node of a type.
func (f *fixture) change(of pb.NodeType, write func(*pb.Node) *logpb.RecordWrite) {
	f.t.Helper()
	t := txntest.Must(f.Begin(f.t.Context(), nil))(f.t)
	txntest.Must(t.Run(func(st *txn.Snapshot) (*txn.Plan, error) {
		for n, err := range stored.Walk(st.Graph, graph.Walk{Type: of}) {
			return &txn.Plan{Steps: []*txn.Step{{RecordWrite: write(n.Node)}}}, err
		}
		return nil, fmt.Errorf("there is no %v", of)
	}))(f.t)
}

func TestSourcesSelectByTheTimeOfTheScoreOrOfTheCall(t *testing.T) {
	f := newFixture(t)
	f.call("c", `"session_key": "k", "environment": "test", "end_time": "2026-02-01T12:00:00Z", "documents": [{"source": "a.md"}]`)
	f.put(`"name": "n", "value": 0.1, "call_id": "c", "timestamp": "2026-02-03T12:00:00Z"`)
	const found, none = "1/0 a.md 1/0", "0/0"
	for fields, want := range map[string]string{
		`"before": "2026-02-02T00:00:00Z"`:                    none,
		`"after": "2026-02-02T00:00:00Z", "time_of": "score"`: found,
		`"after": "2026-02-01T12:00:00Z", "time_of": "call"`:  found,
		`"before": "2026-02-01T12:00:00Z", "time_of": "call"`: none,
		`"before": "2026-02-02T00:00:00Z", "time_of": "call"`: found,
		`"after": "2026-02-02T00:00:00Z", "time_of": "call"`:  none,
		`"exclude_environment": "test"`:                       none,
		`"below": 0.1`:                                        "0/1",
	} {
		f.wantSources(`"name": "n", `+fields, want)
		f.wantSources(`"name": "n", "session_key": "k", `+fields, want)
	}
	_, err := f.scores.Sources(t.Context(), &pb.ScoreSourcesRequest{Name: "n", TimeOf: "trace"})
	f.WantRefusal(err, graph.Invalid, "time_of")
}

func TestSourcesFollowChangesAfterTheScore(t *testing.T) {
	f := newFixture(t)
	remember := func(key string) string {
		return txntest.Must((&memory.Service{Graph: f}).Put(t.Context(), &pb.PutMemoryRequest{Key: key, Text: key}))(t).Id
	}
	remove := func(n *pb.Node) *logpb.RecordWrite { return txn.Delete(n.Id) }
	const all = `"name": "n"`
	quoted := remember("quoted")
	f.call("c", `"session_key": "k", "trace_id": "t", "memory_ids": ["`+remember("listed")+`"]`)
	f.put(`"name": "n", "value": 0, "trace_id": "t"`)
	f.wantSources(all, "1/0 listed 1/0")
	f.change(pb.NodeType_NODE_TYPE_MEMORY, remove)
	f.wantSources(all, "1/0")

	earlier := timestamppb.New(f.Now.Add(-time.Hour))
	retrieval := &request.Span{
		StoredSpan: &pb.StoredSpan{TraceId: "t", SpanId: "s", Kind: "retriever", StartTime: earlier, EndTime: earlier},
		Documents:  []*pb.Document{{Source: "late.md", Text: "Late."}}, SessionKey: "k",
	}
	txntest.Must(record.Run(txntest.Must(f.Begin(t.Context(), nil))(t), record.Batch{Spans: []*request.Span{retrieval}}))(t)
	f.wantSources(all, "1/0 late.md 1/0")

	f.change(pb.NodeType_NODE_TYPE_PROMPT, func(n *pb.Node) *logpb.RecordWrite {
		n.Recording.Recalled = []*pb.RecalledPassage{{NodeId: quoted, Version: 1}}
		return txn.Replace(n)
	})
	f.wantSources(all, "1/0 late.md 1/0 quoted 1/0")
	f.change(pb.NodeType_NODE_TYPE_MEMORY, remove)
	f.wantSources(all, "1/0 late.md 1/0  1/0")
	f.change(stored.DocumentType, remove)
	f.wantSources(all, "1/0  1/0  1/0")

	f.call("later", `"session_key": "k", "trace_id": "t", "documents": [{"source": "last.md"}]`)
	f.wantSources(all, "1/0  1/0 last.md 1/0")
}

func TestSourcesCostTheSameWithLongerContextsAndOlderScores(t *testing.T) {
	var costs []float64
	for _, size := range []int{1, 10} {
		f := newFixture(t)
		history := strings.Repeat(`{"role": "user", "content": "q"}, {"role": "assistant", "content": "a"}, `, size)
		for i := range 10 * size {
			call := parse(t, &pb.RecordCallRequest{}, `"call_id": %q, "session_key": %[1]q, "documents": [{"source": "a.md"}],
				"input": [%s{"role": "user", "content": "q"}], "output": "a"`, strconv.Itoa(i), history)
			txntest.Must((&calls.Service{Graph: f}).RecordCall(t.Context(), call))(t)
			f.put(`"name": "n", "value": 0, "call_id": "%d", "timestamp": "2026-02-%dT12:00:00Z"`, i, 20-i/10)
		}
		const lastDay = `"name": "n", "after": "2026-02-20T00:00:00Z"`
		f.wantSources(lastDay, "10/0 a.md 10/0")
		req := parse(t, &pb.ScoreSourcesRequest{}, lastDay)
		costs = append(costs, testing.AllocsPerRun(5, func() { txntest.Must(f.scores.Sources(t.Context(), req))(t) }))
	}
	if costs[1] > 1.5*costs[0] {
		t.Errorf("allocations grow from %.0f to %.0f", costs[0], costs[1])
	}
}

func TestSourcesFollowTheDefinitionUnlessTheRequestOverridesIt(t *testing.T) {
	f := newFixture(t)
	f.call("c", `"session_key": "k", "documents": [{"source": "a.md"}]`)
	f.put(`"name": "n", "value": 0.9, "call_id": "c"`)
	f.put(`"name": "tone", "value": "rude", "call_id": "c"`)
	f.wantSources(`"name": "n"`, "0/1")
	for _, d := range []*pb.ScoreDefinition{{Name: "n", Direction: "lower"}, {Name: "tone", Labels: []*pb.ScoreLabel{{Label: "kind", Good: true}}}} {
		txntest.Must(f.scores.SetDefinition(t.Context(), d))(t)
		f.wantSources(`"name": "`+d.Name+`"`, "1/0 a.md 1/0")
	}
	f.wantSources(`"name": "n", "below": 0.5`, "0/1")
	f.wantSources(`"name": "tone", "labels": ["curt"]`, "0/1")
}
