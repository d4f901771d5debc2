package apitest

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/events"
)

// optInEvents returns the type and the sorted payload of each opt-in event so far, without empty values, times and node
// types, and without the node ids of scores and labels.
func (r *rig) optInEvents() (lines []string) {
	r.t.Helper()
	req := &pb.StreamEventsRequest{FromBeginning: true}
	for number := range pb.EventType_name {
		if number != 0 {
			req.EventTypes = append(req.EventTypes, pb.EventType(number))
		}
	}
	stream, header := r.events(req)
	for at := ""; at < header.Get(events.HeaderLastEvent)[0]; {
		e := take(r.t, stream, 1)[0]
		at = e.Id
		var payload map[string]any
		if err := json.Unmarshal([]byte(e.Payload), &payload); err != nil {
			r.t.Fatal(err)
		}
		if payload["node_type"] != "NODE_TYPE_MEMORY" {
			delete(payload, "node_id")
		}
		line := types([]*pb.Event{e})[0]
		for _, key := range slices.Sorted(maps.Keys(payload)) {
			if payload[key] != "" && key != "timestamp" && key != "node_type" {
				line += fmt.Sprintf(" %s=%v", key, payload[key])
			}
		}
		if graph.IsOptIn(e.Type) {
			lines = append(lines, line)
		}
	}
	return lines
}

// wantOptInEvents also checks the state, with the digests and the chain of its events.
func (r *rig) wantOptInEvents(want ...string) {
	r.t.Helper()
	if diff := cmp.Diff(want, r.optInEvents()); diff != "" {
		r.t.Errorf("events (-want +got):\n%s", diff)
	}
	snap := r.log.Machine.Store().Snapshot()
	defer snap.Close()
	if _, err := check.State(snap, check.Options{Report: func(f store.Finding) { r.t.Error(f) }}); err != nil {
		r.t.Error(err)
	}
}

func (r *rig) putGoodScore(s *pb.Score) {
	r.t.Helper()
	s.Name = "good"
	s.Comment = "a comment"
	s.Value = structpb.NewBoolValue(true)
	must[*pb.Score](r.t)(graphgrpc.NewScoreServiceClient(r.conn).Put(r.ctx(), s))
}

func TestAChangeOfAMemoryGivesOneEvent(t *testing.T) {
	t.Parallel()
	r := start(t)
	old := r.remember("u/city", "Oslo").Id
	r.remember("u/city", "Oslo, Norway")
	must[*pb.BatchMemoriesResponse](t)(r.memories().Batch(r.ctx(), &pb.BatchMemoriesRequest{Pins: []*pb.MemoryRef{{Id: old}}}))
	next := r.putMemory(&pb.PutMemoryRequest{Namespace: []string{"u"}, Key: "city", Text: "Bergen", Supersedes: old}).Id
	r.remember("u/city", "Bergen, Norway")
	must[*emptypb.Empty](t)(r.DeleteNode(r.ctx(), &pb.DeleteNodeRequest{NodeId: next}))
	brief := r.putMemory(&pb.PutMemoryRequest{Text: "away", TtlSeconds: 60}).Id
	r.putMemory(&pb.PutMemoryRequest{Text: "away", TtlSeconds: 120})
	r.log.Set(func() { r.log.Stamp += int64(time.Hour) })
	if err := r.server.Expire(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.wantOptInEvents("MEMORY_PUT node_id="+old, "MEMORY_PUT node_id="+old, "MEMORY_CORRECTED node_id="+next+" supersedes="+old,
		"MEMORY_PUT node_id="+next, "MEMORY_DELETED node_id="+next, "MEMORY_PUT node_id="+brief, "MEMORY_EXPIRED node_id="+brief)
}

func TestAScoreGivesOneEventOnceItsTargetExists(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.putGoodScore(&pb.Score{Id: "s", CallId: "c"})
	r.wantOptInEvents()
	call := r.record(obj{"call_id": "c", "input": "q", "output": "a"})
	r.putGoodScore(&pb.Score{Id: "s", CallId: "c"})
	must[*emptypb.Empty](t)(graphgrpc.NewScoreServiceClient(r.conn).Delete(r.ctx(), &pb.ScoreRequest{Id: "s"}))
	ids := fmt.Sprintf(" response_id=%s score_id=s session_id=%s", r.nodesOf(pb.NodeType_NODE_TYPE_RESPONSE)[0].Id, call.SessionId)
	r.wantOptInEvents("SCORE_PUT"+ids, "SCORE_PUT"+ids, "SCORE_DELETED"+ids)
}

func TestEachMovedLabelGivesOneEvent(t *testing.T) {
	t.Parallel()
	r := start(t)
	prompts := graphgrpc.NewPromptServiceClient(r.conn)
	must[*pb.Prompt](t)(prompts.CreatePrompt(r.ctx(), &pb.Prompt{Name: "p", Text: "one", Labels: []string{"live", "test"}}))
	must[*pb.Prompt](t)(prompts.CreatePrompt(r.ctx(), &pb.Prompt{Name: "p", Text: "two"}))
	for range 2 {
		must[*pb.Prompt](t)(prompts.LabelPrompt(r.ctx(), &pb.LabelPromptRequest{Name: "p", Version: 2, Labels: []string{"live"}}))
	}
	must[*pb.Prompt](t)(prompts.LabelPrompt(r.ctx(), &pb.LabelPromptRequest{Name: "p", Version: 1, RemoveLabels: []string{"test"}}))
	must[*emptypb.Empty](t)(prompts.DeletePrompt(r.ctx(), &pb.PromptRequest{Name: "p"}))
	moved := func(label string, from, to int) string {
		return fmt.Sprintf("LABEL_MOVED from_version=%d label=%s prompt_name=p to_version=%d", from, label, to)
	}
	r.wantOptInEvents(moved("live", 0, 1), moved("test", 0, 1), moved("live", 1, 2), moved("test", 1, 0), moved("live", 2, 0))
}

func TestOnlyAStreamThatNamesOptInEventsGetsThem(t *testing.T) {
	t.Parallel()
	r := start(t)
	s := r.session()
	r.putGoodScore(&pb.Score{SessionId: s.Id})
	r.remember("k", "x")
	all, header := r.events(&pb.StreamEventsRequest{FromBeginning: true})
	ofSession := must[grpc.ServerStreamingClient[pb.SessionEvent]](t)(r.SubscribeToSession(r.ctx(), &pb.SubscribeRequest{SessionId: s.Id, FromBeginning: true}))
	scores, _ := r.events(&pb.StreamEventsRequest{SessionId: &s.Id, FromBeginning: true, EventTypes: []pb.EventType{pb.EventType_EVENT_TYPE_SCORE_PUT}})
	r.prompt(s.Id, "q")

	got := take(t, all, 2)
	if last := header.Get(events.HeaderLastEvent)[0]; last != got[0].Id {
		t.Errorf("the header names %s, but the stream's newest event was %s", last, got[0].Id)
	}
	for range 2 {
		got = append(got, must[*pb.SessionEvent](t)(ofSession.Recv()).Event)
	}
	got = append(got, take(t, scores, 1)...)
	if diff := cmp.Diff([]string{"SESSION_CREATED", "NODE_CREATED", "SESSION_CREATED", "NODE_CREATED", "SCORE_PUT"}, types(got)); diff != "" {
		t.Errorf("events (-want +got):\n%s", diff)
	}
}

func TestAnErasureRemovesTheIDsFromItsOptInEventsOnly(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	call := f.record(obj{"session_metadata": obj{"user_id": "ada"}, "input": "q", "output": "a"})
	f.putGoodScore(&pb.Score{Id: "s", SessionId: call.SessionId})
	old := f.remember("ada/city", "Oslo", call.PromptId).Id
	f.putMemory(&pb.PutMemoryRequest{Namespace: []string{"ada"}, Text: "Bergen", Supersedes: old})
	other := f.remember("bob/city", "Rome").Id
	must[*emptypb.Empty](t)(f.memories().Delete(f.ctx(), &pb.MemoryRef{Id: other}))
	backup := f.backUp()

	issued := f.eraseNow(&pb.EraseRequest{User: "ada"})
	restored, _ := restoreWith(t, backup, []receipt.Receipt{issued})
	for _, g := range []*forgetful{f, restored} {
		want := "SCORE_PUT, MEMORY_PUT, MEMORY_CORRECTED, MEMORY_PUT node_id=ID, MEMORY_DELETED node_id=ID, SCORE_DELETED, MEMORY_DELETED, MEMORY_DELETED"
		g.wantOptInEvents(strings.Split(strings.ReplaceAll(want, "=ID", "="+other), ", ")...)
	}
}
