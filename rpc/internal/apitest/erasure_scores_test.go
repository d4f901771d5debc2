package apitest

import (
	"testing"

	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
)

func (f *forgetful) putScore(s *pb.Score) {
	f.t.Helper()
	must[*pb.Score](f.t)(f.tryScore(s))
}

// judged returns the metadata with which a judge names the answer that it has read.
func judged(responseID string) *structpb.Value {
	return structpb.NewStructValue(&structpb.Struct{Fields: map[string]*structpb.Value{"response_id": structpb.NewStringValue(responseID)}})
}

// recordTitles records Ada's question, and a worker's session with a title call for her and one for Bob.
func (f *forgetful) recordTitles(hers, his obj) (ada, bob *pb.RecordCallResponse) {
	f.record(obj{"session_metadata": obj{"user": "ada"}, "input": quotedQuestion, "output": "Perhaps."})
	title := func(call obj, question string) *pb.RecordCallResponse {
		call["session_key"] = "titles"
		call["input"] = "Write a title for: " + question
		call["output"] = "A title"
		return f.record(call)
	}
	return title(hers, quotedQuestion), title(his, "How long does a sourdough starter last?")
}

func TestAScoreGoesWithItsCallWhateverItNames(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	ada, bob := f.recordTitles(obj{"call_id": "a"}, obj{"call_id": "b"})
	asides := graphgrpc.NewCallServiceClient(f.conn)
	for name, call := range map[string]*pb.RecordCallResponse{"ada": ada, "bob": bob} {
		f.putScore(&pb.Score{ResponseId: call.ResponseId, Comment: name + " response"})
		f.putScore(&pb.Score{CallId: name[:1], Comment: name + " call"})
		f.putScore(&pb.Score{TraceId: call.PromptId, Comment: name + " turn"})
		f.putScore(&pb.Score{TraceId: call.PromptId, Comment: name + " judge", Metadata: judged(call.ResponseId)})
		must[*pb.RecordAsideResponse](t)(asides.RecordAside(f.ctx(), &pb.RecordAsideRequest{About: call.ResponseId, Agent: "judge", Model: "judge-of-" + name}))
	}
	backup := f.backUp()
	first := f.eraseNow(eraseUser("ada"))
	second := f.eraseNow(eraseUnnamed(first.Erasure))
	f.wantState(first.Erasure, "done", 0)
	restored, _ := restoreWith(t, backup, []receipt.Receipt{first, second})
	for _, graph := range []*forgetful{f, restored} {
		graph.wantScores(&pb.ListScoresRequest{}, "bob call", "bob judge", "bob response", "bob turn")
		graph.wantInGraph("judge-of-ada", 0)
		graph.wantInGraph("judge-of-bob", 1)
		graph.wantInGraph("sourdough", 1)
	}
}

func TestTheScoresOfATraceThatLosesACallAreErasedOrListed(t *testing.T) {
	t.Parallel()
	const trace = "0123456789abcdef0123456789abcdef"
	f := startForgetful(t)
	ada, bob := f.recordTitles(obj{"trace_id": trace, "span_id": "00000000000000aa"}, obj{"trace_id": trace, "span_id": "00000000000000bb"})
	f.putScore(&pb.Score{TraceId: trace, Comment: "of her answer", Metadata: judged(ada.ResponseId)})
	f.putScore(&pb.Score{TraceId: trace, Comment: "of his answer", Metadata: judged(bob.ResponseId)})
	f.putScore(&pb.Score{TraceId: trace, Comment: "of both"})
	first := f.eraseNow(eraseUser("ada")).Erasure
	second := f.eraseNow(eraseUnnamed(first)).Erasure
	f.wantScores(&pb.ListScoresRequest{}, "of both", "of his answer")
	f.wantState(first, "incomplete", 1)
	f.eraseNow(eraseUnnamed(second))
	f.wantScores(&pb.ListScoresRequest{}, "of his answer")
	f.wantState(first, "done", 0)
	f.wantInGraph("sourdough", 1)
}

func TestTheScoreOfAConversationIsListedWithItsCall(t *testing.T) {
	t.Parallel()
	for _, keeps := range []bool{false, true} {
		f := startForgetful(t)
		ada, _ := f.recordTitles(obj{}, obj{})
		f.putScore(&pb.Score{SessionKey: "titles", Comment: "The title about a rent dispute is good."})
		id := f.eraseNow(eraseUser("ada")).Erasure
		if listed := f.listed(id); len(listed) != 2 {
			t.Fatalf("the list: %v", listed)
		}
		f.eraseNow(&pb.EraseRequest{Finish: &pb.ErasureDecision{ErasureId: id, Erase: []string{ada.ResponseId}, KeepAll: keeps, EraseAll: !keeps}})
		f.wantState(id, "done", 0)
		f.wantInGraph("rent dispute", map[bool]int{true: 1}[keeps])
		f.wantInGraph("Coimbra", 0)
		f.wantInGraph("sourdough", 1)
	}
}

func TestAQuotingScoreIsErasedWithoutItsSession(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.record(obj{"session_metadata": obj{"user": "ada"}, "input": quotedQuestion, "output": "Perhaps."})
	session := must[*pb.Session](t)(f.CreateSession(f.ctx(), &pb.CreateSessionRequest{Metadata: map[string]string{"topic": "ferries"}}))
	f.putScore(&pb.Score{SessionId: session.Id, Comment: "Like: " + quotedQuestion})
	f.eraseNow(eraseUnnamed(f.eraseNow(eraseUser("ada")).Erasure))
	f.wantInGraph("Coimbra", 0)
	f.wantInGraph("ferries", 1)
}

func TestAKeptScoreKeepsTheSessionOfAnErasedCall(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.record(obj{"session_metadata": obj{"user": "ada"}, "input": quotedQuestion, "output": "Perhaps."})
	title := f.record(obj{"input": "Write a title for: " + quotedQuestion, "output": "A title"})
	f.putScore(&pb.Score{SessionId: title.SessionId, Comment: "reviewed on Monday"})
	id := f.eraseNow(eraseUser("ada")).Erasure
	f.eraseNow(&pb.EraseRequest{Finish: &pb.ErasureDecision{ErasureId: id, Erase: []string{title.ResponseId}, KeepAll: true}})
	f.wantInGraph("Coimbra", 0)
	f.wantScores(&pb.ListScoresRequest{}, "reviewed on Monday")
}
