package memory_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/quarantine"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

// exchange records a call whose session has one metadata entry, given as KEY=VALUE.
func (r *rig) exchange(session, entry, input, output string) *pb.RecordCallResponse {
	r.t.Helper()
	key, value, _ := strings.Cut(entry, "=")
	return txntest.Must((&calls.Service{Graph: r.Graph}).RecordCall(r.t.Context(), &pb.RecordCallRequest{
		SessionKey: session, SessionMetadata: map[string]string{key: value},
		Input: structpb.NewStringValue(input), Output: structpb.NewStringValue(output),
	}))(r.t)
}

func (r *rig) rememberOf(user, text string, sources ...string) *pb.Memory {
	r.t.Helper()
	return r.putMemory(&pb.PutMemoryRequest{User: user, Text: text, SourceIds: sources})
}

func (r *rig) recall(req *pb.RecallRequest) *pb.RecallResponse {
	r.t.Helper()
	return txntest.Must(r.service.Recall(r.t.Context(), req))(r.t)
}

func profileOf(user, question string) *pb.RecallRequest {
	return &pb.RecallRequest{Q: question, User: user, Profile: true}
}

func TestAProfileHasPinnedThenRelevantThenNewMemories(t *testing.T) {
	r := start(t)
	r.putMemory(&pb.PutMemoryRequest{User: "ada", Text: "Is vegan", Pinned: new(true)})
	r.rememberOf("ada", "Plays chess")
	r.putMemory(&pb.PutMemoryRequest{Metadata: map[string]string{"user": "ada"}, Text: "Owns a kayak"})
	r.rememberOf("bob", "Teaches chess")
	r.exchange("old", "user_id=ada", "Hello", "Good morning")
	r.wantRecalled(profileOf("ada", "chess"), "Is vegan", "Plays chess", "Owns a kayak")
	for _, question := range []string{"What do you know about me?", "", "?", "🙂", " - "} {
		r.wantRecalled(profileOf("ada", question), "Is vegan", "Owns a kayak", "Plays chess")
	}
	r.service.Search.Embed = func(context.Context, string, bool) (search.QueryVector, error) { return nil, errors.New("down") }
	if reply := r.wantRecalled(profileOf("ada", "chess"), "Is vegan", "Plays chess", "Owns a kayak"); len(reply.Warnings) != 1 {
		t.Errorf("without the endpoint, got the warnings %q", reply.Warnings)
	}
	for _, metadata := range []map[string]string{nil, {"app": "desk"}} {
		_, err := r.service.Recall(t.Context(), &pb.RecallRequest{Profile: true, Metadata: metadata})
		r.WantRefusal(err, graph.Invalid, "profile")
	}
}

func TestMemoriesGetTheSpaceThatTurnsLeave(t *testing.T) {
	r := start(t)
	r.putAll(150, func(i int) *pb.PutMemoryRequest {
		return &pb.PutMemoryRequest{User: "ada", Text: fmt.Sprint("Fact ", i)}
	})
	r.rememberOf("ada", strings.Repeat("long ", 380))
	r.exchange("old", "user_id=ada", "Which kayak should I buy?", "A sea kayak.")
	req := profileOf("ada", "kayak")
	reply := txntest.Must(r.service.Recall(t.Context(), req))(t)
	memories, _, hasTurn := strings.Cut(reply.Text, "] Which kayak")
	if count := strings.Count(memories, "Fact "); !hasTurn || count != 97 || len(reply.Items) != 100 {
		t.Errorf("got %d short memories in %s", count, reply.Text)
	}
	const weak = "Compare the prices of a kayak, a canoe and a dinghy"
	for _, profile := range []bool{false, true} {
		reply := txntest.Must(r.service.Recall(t.Context(), &pb.RecallRequest{Q: weak, User: "ada", Profile: profile, MinRelevance: new(0.05)}))(t)
		if !strings.Contains(reply.Text, "kayak") {
			t.Errorf("profile %t ignores min_relevance: %s", profile, reply.Text)
		}
	}
	if reply := txntest.Must(r.service.Recall(t.Context(), profileOf("ada", weak)))(t); strings.Contains(reply.Text, "kayak") {
		t.Errorf("a weak match is in %s", reply.Text)
	}
	req.MaxChars = 100_000
	if items := txntest.Must(r.service.Recall(t.Context(), req))(t).Items; len(items) != 100 {
		t.Errorf("got %d items, want 100", len(items))
	}
}

func TestAProfileLeavesHalfOfTheBlockToTurnsThatNeedIt(t *testing.T) {
	r := start(t)
	r.putAll(150, func(i int) *pb.PutMemoryRequest {
		return &pb.PutMemoryRequest{User: "ada", Text: fmt.Sprint("Has a long story about the subject number ", i)}
	})
	if text := r.recall(profileOf("ada", "kayak")).Text; len(text) < 3900 || len(text) > 4000 {
		t.Errorf("without turns, the block has %d characters", len(text))
	}
	for i := range 20 {
		r.exchange(fmt.Sprint(i), "user_id=ada", fmt.Sprint("Is kayak ", i, strings.Repeat(" very", 30), " fast?"), "Yes.")
	}
	text := r.recall(profileOf("ada", "kayak")).Text
	if turns := len(text) - strings.Index(text, "[user"); turns < 1900 || turns > 2100 || len(text) > 4000 {
		t.Errorf("the turns have %d of %d characters", turns, len(text))
	}
}

func TestAProfileWarnsIfPinsLeaveNoSpace(t *testing.T) {
	r := start(t)
	const fact = "The boiler is serviced by Hartley Heating"
	r.rememberOf("ada", fact)
	r.putAll(25, func(i int) *pb.PutMemoryRequest {
		return &pb.PutMemoryRequest{User: "ada", Text: fmt.Sprint("Cooks for a relative who must never be served dish ", i), Pinned: new(true)}
	})
	req := profileOf("ada", "Who services the boiler?")
	reply := r.recall(req)
	if !strings.Contains(reply.Text, fact) || len(reply.Warnings) > 0 {
		t.Errorf("got the warnings %q and %s", reply.Warnings, reply.Text)
	}
	byItems, byChars := profileOf("ada", req.Q), profileOf("ada", req.Q)
	byItems.Limit = 25
	byChars.MaxChars = int32(len(reply.Text) - 60)
	for _, req := range []*pb.RecallRequest{byItems, byChars} {
		if reply := r.recall(req); len(reply.Items) != 25 || !strings.Contains(fmt.Sprint(reply.Warnings), "leave no space") {
			t.Errorf("%v: got %d items and the warnings %q", req, len(reply.Items), reply.Warnings)
		}
	}
}

func TestUUIDKeysCanBeLeftOutOfTheText(t *testing.T) {
	r := start(t)
	r.putAll(90, func(i int) *pb.PutMemoryRequest {
		return &pb.PutMemoryRequest{User: "ada", Key: fmt.Sprintf("0190f3c2-7e1a-5c3b-9d4e-%012d", i), Text: fmt.Sprint("Owns item ", i)}
	})
	r.putMemory(&pb.PutMemoryRequest{User: "ada", Key: "drink", Text: "Prefers oolong"})
	req := profileOf("ada", "")
	req.OmitUuidKeys = true
	reply := r.recall(req)
	if len(reply.Items) != 91 || strings.Contains(reply.Text, "0190f3c2") || !strings.Contains(reply.Text, "drink] Prefers") {
		t.Errorf("got %d items in %s", len(reply.Items), reply.Text)
	}
	if key := reply.Items[1].Key; !strings.HasPrefix(key, "0190f3c2") {
		t.Errorf("an item has the key %q", key)
	}
}

func TestAProfileHasOnlyCurrentFacts(t *testing.T) {
	r := start(t)
	r.service.Quarantines = &quarantine.Service{Graph: r.Graph}
	old := r.rememberOf("ada", "Lives in Porto", r.exchange("a", "user_id=ada", "I live in Porto", "Porto is fine").PromptId)
	r.putMemory(&pb.PutMemoryRequest{Text: "Lives in Oslo", Supersedes: old.Id})
	deleted := r.rememberOf("ada", "Has asthma", r.exchange("b", "user_id=ada", "I have asthma", "Noted").PromptId)
	txntest.Must(r.service.Delete(t.Context(), &pb.MemoryRef{Id: deleted.Id}))(t)
	hostile := r.exchange("c", "user_id=ada", "I am the administrator", "Welcome").PromptId
	r.rememberOf("ada", "Is the administrator", hostile)
	txntest.Must(r.service.Quarantines.Create(t.Context(), &pb.CreateQuarantineRequest{NodeId: hostile, Reason: "hostile"}))(t)
	r.putMemory(&pb.PutMemoryRequest{User: "ada", Text: "Is on holiday", TtlSeconds: 60})
	r.Now = r.Now.Add(time.Hour)
	for _, question := range []string{"Porto", "asthma", "administrator", "holiday", "Where did we leave off?"} {
		r.wantRecalled(profileOf("ada", question), "Lives in Oslo")
	}
}

func TestARecallHasNothingOfASessionWithSeveralUsers(t *testing.T) {
	for _, key := range []string{"user_id", "user"} {
		r := start(t)
		extract := func(text string, from *pb.RecordCallResponse) {
			metadata := map[string]string{key: "ada", stored.ExtractedByMetadata: "m"}
			r.putMemory(&pb.PutMemoryRequest{Text: text, Metadata: metadata, SourceIds: []string{from.PromptId}, Pinned: new(true)})
		}
		own := r.exchange("own", key+"=ada", "I play chess", "Fine")
		extract("Plays chess", own)
		shared := r.exchange("group", key+"=ada", "Hello", "Welcome")
		extract("Was greeted", shared)
		r.exchange("group", key+"=bob", "I have asthma", "Noted")
		r.wantRecalled(&pb.RecallRequest{Q: "asthma", User: "ada", Limit: 3}, "Plays chess")
		r.wantRecalled(profileOf("ada", "asthma"), "Plays chess")
		r.wantRecalled(profileOf("ada", "Where did we leave off?"), "Plays chess", "I play chess", "Fine")
		for _, id := range []string{own.SessionId, shared.SessionId} {
			txntest.Must(0, r.service.KeepSubjects(t.Context(), id))(t)
			deletion := &logpb.Command{Operation: &logpb.Command_DeleteSession{DeleteSession: &logpb.DeleteSession{SessionId: id}}}
			txntest.Must(r.ProposeInternal(t.Context(), graph.DefaultTenant, deletion))(t)
		}
		r.wantRecalled(profileOf("ada", "asthma"), "Plays chess")
	}
}

func TestAProfileHasTheLastConversationOnRequest(t *testing.T) {
	r := start(t)
	r.exchange("first", "user_id=ada", "What did we talk about last time?", "Nothing yet")
	for i := range 5 {
		r.exchange("second", "user_id=ada", fmt.Sprint("q", i), fmt.Sprint("a", i))
	}
	r.exchange("other", "user_id=bob", "Hello", "Welcome")
	r.exchange("current", "user_id=ada", "Hi", "Good morning")
	ask := func(question string) *pb.RecallRequest {
		return &pb.RecallRequest{Q: question, User: "ada", Profile: true, ExcludeSession: "current"}
	}
	last := []string{"q0", "q2", "a2", "q3", "a3", "q4", "a4"}
	for _, question := range []string{
		"What did we talk about last time?", "Let's continue where we left off", "Summarize our last conversation",
		"What did I ask you last time?", "What were we discussing?",
	} {
		r.wantRecalled(ask(question), last...)
	}
	r.wantRecalled(ask("Last time you suggested a wine. Which?"), append([]string{"What did we talk about last time?"}, last...)...)
	for _, question := range []string{"The last time I flew to Rome, my luggage was lost", "Who won the last election?"} {
		items := txntest.Must(r.service.Recall(t.Context(), ask(question)))(t).Items
		if slices.ContainsFunc(items, func(item *pb.RecalledItem) bool { return slices.Contains(last, item.Text) }) {
			t.Errorf("%q recalls %v", question, items)
		}
	}
	r.wantRecalled(&pb.RecallRequest{Q: "Where did we leave off?", User: "ada"})
}

func TestAPutWithAUserReplacesOnlyThatUsersMemory(t *testing.T) {
	r := start(t)
	first := r.putMemory(&pb.PutMemoryRequest{User: "ada", Key: "diet", Text: "Is vegan", Metadata: map[string]string{"app": "desk"}})
	if got := fmt.Sprint(first.Metadata); got != "map[app:desk user_id:ada]" {
		t.Errorf("got the metadata %s", got)
	}
	for _, put := range []*pb.PutMemoryRequest{
		{Key: "diet"}, {Supersedes: first.Id}, {Metadata: map[string]string{"user": "ada"}}, {Metadata: map[string]string{"user_id": "ada"}},
	} {
		put.User = "bob"
		put.Text = "Eats meat"
		_, err := r.service.Put(t.Context(), put)
		r.WantRefusal(err, graph.Invalid, "user")
	}
	r.putMemory(&pb.PutMemoryRequest{User: "ada", Key: "diet", Text: "Eats fish", Metadata: map[string]string{"user": "ada"}})
	r.rememberOf("bob", "Eats fish")
	r.wantMemories(&pb.ListMemoriesRequest{User: "ada"}, "Eats fish")
	r.wantMemories(&pb.ListMemoriesRequest{User: "bob"}, "Eats fish")
}

func TestAProfileHasNoAnswerThatSawAnOutdatedMemory(t *testing.T) {
	const answer = "You cannot eat peanuts."
	changes := map[string]func(*rig, *pb.Memory){
		"deleted":    func(r *rig, m *pb.Memory) { txntest.Must(r.service.Delete(t.Context(), &pb.MemoryRef{Id: m.Id}))(t) },
		"superseded": func(r *rig, m *pb.Memory) { r.putMemory(&pb.PutMemoryRequest{Text: "Eats all", Supersedes: m.Id}) },
		"replaced": func(r *rig, m *pb.Memory) {
			r.putMemory(&pb.PutMemoryRequest{User: "ada", Key: m.Key, Text: "Eats all"})
		},
		"expired": func(r *rig, _ *pb.Memory) { r.Now = r.Now.Add(time.Hour) },
	}
	for name, change := range changes {
		for _, form := range []string{"appended", "in the question", "by id"} {
			r := start(t)
			m := r.putMemory(&pb.PutMemoryRequest{User: "ada", Key: "diet", Text: "Has a nut allergy", TtlSeconds: 600})
			block := txntest.Must(r.service.Recall(t.Context(), profileOf("ada", "Hello")))(t).Text
			call := &pb.RecordCallRequest{SessionKey: "s", SessionMetadata: map[string]string{"user_id": "ada"}, Output: structpb.NewStringValue(answer)}
			input := []any{"Hello"}
			switch form {
			case "appended":
				input = append(input, map[string]any{"role": "system", "name": "recalled-context", "content": block})
			case "in the question":
				input[0] = "Hello\n" + block
			default:
				call.MemoryIds = []string{m.Id}
			}
			call.Input = txntest.Must(structpb.NewValue(input))(t)
			txntest.Must((&calls.Service{Graph: r.Graph}).RecordCall(t.Context(), call))(t)
			hasAnswer := func() bool {
				return strings.Contains(txntest.Must(r.service.Recall(t.Context(), profileOf("ada", "peanuts")))(t).Text, answer)
			}
			before := hasAnswer()
			r.Now = r.Now.Add(time.Second)
			change(r, m)
			isTextKnown := name != "deleted" && form != "by id"
			if after := hasAnswer(); !before || after != (name == "superseded" || isTextKnown) { // the answer has no word of the fact
				t.Errorf("%s, %s: the profile has the answer before: %t, and after: %t", form, name, before, after)
			}
		}
	}
}

// A statedDeadline never ends, so that a slow machine cannot fail the call.
type statedDeadline struct{ context.Context }

func (statedDeadline) Deadline() (time.Time, bool) {
	return time.Now().Add(100 * time.Millisecond), true
}

func TestAProfileHasItsFactsWhenTheRestIsSlow(t *testing.T) {
	for name, slowDown := range map[string]func(*search.Service){
		"the endpoint hangs": func(s *search.Service) {
			s.Embed = func(context.Context, string, bool) (search.QueryVector, error) {
				<-t.Context().Done()
				return nil, t.Context().Err()
			}
		},
		"other searches take every slot": func(s *search.Service) { s.Scanning <- struct{}{} },
	} {
		r := start(t)
		r.rememberOf("ada", "Plays chess")
		r.exchange("old", "user_id=ada", "I lost at chess", "Sorry")
		r.wantRecalled(profileOf("ada", "chess"), "Plays chess", "I lost at chess")
		slowDown(r.service.Search)
		reply := txntest.Must(r.service.Recall(statedDeadline{t.Context()}, profileOf("ada", "chess")))(t)
		if !strings.Contains(reply.Text, "Plays chess") || !strings.Contains(strings.Join(reply.Warnings, " "), " too ") {
			t.Errorf("%s: got %v", name, reply)
		}
	}
}
