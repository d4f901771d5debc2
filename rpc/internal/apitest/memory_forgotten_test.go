package apitest

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
)

const statement = "I take sertraline every morning."

// converseAs records a conversation whose user messages are texts.
func (r *rig) converseAs(user, key string, texts ...string) *pb.RecordCallResponse {
	r.t.Helper()
	var input []obj
	for _, text := range texts {
		input = append(input, obj{"role": "assistant", "content": "Noted."}, obj{"role": "user", "content": text})
	}
	return r.record(obj{"session_key": key, "session_metadata": obj{"user": user}, "input": input[1:], "output": "Noted."})
}

func (r *rig) wantMentions(user, word string, want bool) {
	r.t.Helper()
	text := must[*pb.RecallResponse](r.t)(r.memories().Recall(r.ctx(), &pb.RecallRequest{Q: word, User: user})).Text
	if strings.Contains(text, word) != want {
		r.t.Errorf("a recall of %q for %s gives %q; should it have the word: %t", word, user, text, want)
	}
}

//test:norace
func TestADeletedMemoryIsNotRecalledAsATurn(t *testing.T) {
	t.Parallel()
	r := start(t)
	for user, source := range map[string]func(*pb.RecordCallResponse) string{
		"prompt": (*pb.RecordCallResponse).GetPromptId, "response": (*pb.RecordCallResponse).GetResponseId,
		"session": (*pb.RecordCallResponse).GetSessionId,
	} {
		m := r.remember(user+"/", "Takes sertraline", source(r.converseAs(user, user, statement)))
		r.converseAs(user, user, statement, "My cello needs strings.")
		r.record(obj{
			"session_key": user + "-reader", "session_metadata": obj{"user": user}, "memory_ids": []string{m.Id},
			"input": "Wine?", "output": "Not with sertraline.",
		})
		r.wantMentions(user, "sertraline", true)
		if user == "prompt" {
			must[*emptypb.Empty](t)(r.DeleteNode(r.ctx(), &pb.DeleteNodeRequest{NodeId: m.Id}))
		} else {
			must[*emptypb.Empty](t)(r.memories().Delete(r.ctx(), &pb.MemoryRef{Id: m.Id}))
		}
		r.converseAs(user, user+"-resent", statement, "Go on.")
		r.wantMentions(user, "sertraline", false)
		r.wantMentions(user, "cello", true)
		found := must[*pb.SearchResponse](t)(graphgrpc.NewSearchServiceClient(r.conn).Search(r.ctx(), &pb.SearchRequest{Q: "sertraline", User: user}))
		if len(found.Hits) != 3 {
			t.Errorf("with the %s as source, search finds %v", user, found.Hits)
		}
		r.converseAs(user, user+"-anew", statement)
		r.wantMentions(user, "sertraline", true)
	}
	r.converseAs("bob", "bob", statement, "Go on.")
	r.wantMentions("bob", "sertraline", true)
	if markers := r.nodesOf(stored.ForgottenType); len(markers) != 3 || strings.Contains(fmt.Sprint(markers), "sertraline") {
		t.Errorf("the markers are %v", markers)
	}
	r.checkState()
}

//test:norace
func TestAMemoryIsForgottenWhileItsSourceIsArchived(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	said := a.converseAs("ada", "first", statement)
	m := a.remember("ada/", "Is on an antidepressant", said.PromptId)
	a.archiveNow(said.SessionId)
	must[*emptypb.Empty](t)(a.memories().Delete(a.ctx(), &pb.MemoryRef{Id: m.Id}))
	a.converseAs("ada", "resent", statement, "Go on.")
	a.wantMentions("ada", "sertraline", false)
	a.restoreNow(said.SessionId)
	a.wantMentions("ada", "sertraline", false)
}

//test:norace
func TestAFullBatchOfDeletionsLeavesItsMarkers(t *testing.T) {
	t.Parallel()
	r := start(t)
	source := r.converseAs("ada", "first", statement).PromptId
	puts, deletes := &pb.BatchMemoriesRequest{}, &pb.BatchMemoriesRequest{}
	for i := range memory.MaxBatch {
		puts.Puts = append(puts.Puts, putAt(fmt.Sprint("n/", i), "Takes sertraline", source))
		deletes.Deletes = append(deletes.Deletes, memoryAt(fmt.Sprint("n/", i)))
	}
	must[*pb.BatchMemoriesResponse](t)(r.memories().Batch(r.ctx(), puts))
	must[*pb.BatchMemoriesResponse](t)(r.memories().Batch(r.ctx(), deletes))
	r.wantMentions("ada", "sertraline", false)
}

//test:norace
func TestADeletionReachesEveryRepetition(t *testing.T) {
	t.Parallel()
	r := start(t)
	texts := []string{statement}
	for i := range graph.MaxForgottenKeys + 10 {
		texts = append(texts, fmt.Sprint("Takes sertraline, dose ", i))
	}
	m := r.remember("n/", "Takes sertraline", r.converseAs("ada", "long", texts...).PromptId)
	for i := range 70 {
		r.record(obj{
			"session_key": fmt.Sprint(i), "session_metadata": obj{"user": "ada"}, "memory_ids": []string{m.Id},
			"input": fmt.Sprint("Who takes sertraline in week ", i), "output": "Noted.",
		})
	}
	r.wantMentions("ada", "sertraline", true)
	must[*emptypb.Empty](t)(r.memories().Delete(r.ctx(), &pb.MemoryRef{Id: m.Id}))
	r.wantMentions("ada", "week", false)
	r.wantMentions("ada", "dose", false)
}

//test:norace
func TestDeletionsThatCannotSearchEveryTurnAreRefusedTogether(t *testing.T) {
	t.Parallel()
	r := start(t)
	batch := &pb.BatchMemoriesRequest{}
	for _, user := range []string{"ada", "bob"} {
		m := r.remember(user+"/", "Takes sertraline", r.converseAs(user, user, statement).PromptId)
		batch.Deletes = append(batch.Deletes, &pb.MemoryRef{Id: m.Id})
		for i := range 40 {
			r.record(obj{"session_key": user, "input": fmt.Sprint(i), "output": fmt.Sprint(i, strings.Repeat(" ", 900_000), i)})
		}
	}
	_, err := r.memories().Batch(r.ctx(), batch)
	wantRefusal(t, err, codes.ResourceExhausted, "REQUEST_TOO_LARGE", "before deletes[1]")
	for _, ref := range batch.Deletes {
		must[*emptypb.Empty](t)(r.memories().Delete(r.ctx(), ref))
	}
	r.wantMentions("ada", "sertraline", false)
	r.wantMentions("bob", "sertraline", false)
}

func TestAnErasureRemovesAMarkerThatOutlivedItsSession(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.usePlugins(maskingHost(t))
	said := f.converseAs(dave, "first", statement)
	must[*emptypb.Empty](t)(f.memories().Delete(f.ctx(), &pb.MemoryRef{Id: f.remember("n/", "Takes sertraline", said.PromptId).Id}))
	must[*emptypb.Empty](t)(f.DeleteSession(f.ctx(), &pb.DeleteSessionRequest{SessionId: said.SessionId}))
	resent := f.converseAs(dave, "resent", statement, "Go on.")
	f.converseAs("eve@example.com", "other", statement, "Go on.")
	f.wantMentions(dave, "sertraline", false)
	f.wantMentions("eve@example.com", "sertraline", true)
	must[*emptypb.Empty](t)(f.DeleteSession(f.ctx(), &pb.DeleteSessionRequest{SessionId: resent.SessionId}))
	f.eraseNow(eraseUser(dave))
	if left := f.nodesOf(stored.ForgottenType); len(left) > 0 {
		t.Errorf("left: %v", left)
	}
}
