package apitest

import (
	"context"
	"fmt"

	"github.com/google/go-cmp/cmp"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
)

func (r *rig) calls() graphgrpc.CallServiceClient { return graphgrpc.NewCallServiceClient(r.conn) }

func (r *rig) tryRecord(call obj, headers ...string) (*pb.RecordCallResponse, error) {
	return r.calls().RecordCall(r.ctx(headers...), callRequest(r.t, call))
}

func (r *rig) record(call obj) *pb.RecordCallResponse {
	r.t.Helper()
	return must[*pb.RecordCallResponse](r.t)(r.tryRecord(call))
}

// turn records a call of a session whose last message is the output, and checks its context.
func (r *rig) turn(key string, messages ...any) *pb.RecordCallResponse {
	r.t.Helper()
	all := say(messages...)
	reply := r.record(obj{"session_key": key, "input": all[:len(all)-1], "output": all[len(all)-1:]})
	r.wantContext(reply.ResponseId, all[:len(all)-1]...)
	return reply
}

func (r *rig) contextMessages(id string) (got []any) {
	r.t.Helper()
	for _, m := range r.context(id).Messages {
		got = append(got, m.AsMap())
	}
	return got
}

func (r *rig) wantContext(id string, want ...any) {
	r.t.Helper()
	if got := r.contextMessages(id); !cmp.Equal(say(want...), got) {
		r.t.Errorf("context (-want +got):\n%.3000s", cmp.Diff(say(want...), got))
	}
}

// A recorder stores batches as OTLP ingestion does.
type recorder struct{ server *probedServer }

func (r recorder) Record(ctx context.Context, b record.Batch) (record.Results, error) {
	t, err := r.server.Engine.Begin(ctx, nil)
	if err != nil {
		return record.Results{}, err
	}
	return record.Run(t, b)
}

// recordScoredCalls records calls with a document into one session, and scores every 50th.
func (r *rig) recordScoredCalls(key string, count int) (last *pb.RecordCallResponse) {
	for i := range count {
		id := fmt.Sprint(key, i)
		last = r.record(obj{
			"session_key": key, "call_id": id, "model": "gpt-4o", "input": "zebra stripes " + id, "output": "zebra " + id, "agent": "guide",
			"usage": obj{"prompt_tokens": 2000 + i, "completion_tokens": 5}, "metadata": obj{"team": "blue"}, "tags": []string{"ada"},
			"session_metadata": obj{"user_id": "ada"}, "documents": []obj{{"source": "zoo.md", "text": "zebra stripes"}},
		})
		if i%50 == 0 {
			must[*pb.Score](r.t)(r.tryScore(&pb.Score{Id: id, CallId: id, Comment: "zebra"}))
		}
	}
	return last
}

func (r *rig) usage() graphgrpc.UsageServiceClient { return graphgrpc.NewUsageServiceClient(r.conn) }
