package memory_test

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/quarantine"
)

// answerWith records an answer to Ada whose call was given an item.
func (r *rig) answerWith(itemID, answer string) {
	r.t.Helper()
	txntest.Must((&calls.Service{Graph: r.Graph}).RecordCall(r.t.Context(), &pb.RecordCallRequest{
		SessionKey: answer, SessionMetadata: map[string]string{"user_id": "ada"}, MemoryIds: []string{itemID},
		Input: structpb.NewStringValue("Hello"), Output: structpb.NewStringValue(answer),
	}))(r.t)
}

func (r *rig) wantInBlock(req *pb.RecallRequest, text string, want bool) {
	r.t.Helper()
	if block := txntest.Must(r.service.Recall(r.t.Context(), req))(r.t).Text; strings.Contains(block, text) != want {
		r.t.Errorf("%v: want %q in the block: %t; got %s", req, text, want, block)
	}
}

func TestASupersededFactHidesOnlyTheAnswersWithOneOfItsWords(t *testing.T) {
	for _, givenAs := range []string{"memory", "message"} {
		r := start(t)
		source := r.exchange("home", "user_id=ada", "I live in Porto now", "Noted").PromptId
		old := r.rememberOf("ada", "Now lives in Porto", source)
		given := map[string]string{"memory": old.Id, "message": source}[givenAs]
		r.answerWith(given, "Porto has a gym.")
		r.answerWith(given, "Now rest in the gym.")
		r.putMemory(&pb.PutMemoryRequest{Text: "Lives in Oslo", Supersedes: old.Id})
		r.wantRecalled(profileOf("ada", "gym"), "Lives in Oslo", "Now rest in the gym.")
		txntest.Must(r.service.Delete(t.Context(), &pb.MemoryRef{Id: old.Id}))(t)
		r.wantRecalled(profileOf("ada", "gym"), "Lives in Oslo")
	}
}

func TestASupersededFactOfGeneralWordsHidesTheAnswersThatRepeatThem(t *testing.T) {
	r := start(t)
	old := r.rememberOf("ada", "Is 34")
	r.answerWith(old.Id, "At 34, join a gym.")
	r.answerWith(old.Id, "The gym is open.")
	r.putMemory(&pb.PutMemoryRequest{Text: "Is 35", Supersedes: old.Id})
	r.wantRecalled(profileOf("ada", "gym"), "Is 35", "The gym is open.")
}

func TestAWithdrawnFactDoesNotReturnAsATurn(t *testing.T) {
	for name, withdraw := range map[string]func(*rig, *pb.Memory){
		"quarantined": func(r *rig, m *pb.Memory) {
			txntest.Must(r.service.Quarantines.Create(r.t.Context(), &pb.CreateQuarantineRequest{NodeId: m.Id, Reason: "wrong"}))(r.t)
		},
		"replaced": func(r *rig, m *pb.Memory) {
			r.putMemory(&pb.PutMemoryRequest{User: "ada", Key: m.Key, Text: "Works at Globex"})
		},
		"edited": func(r *rig, m *pb.Memory) {
			r.putMemory(&pb.PutMemoryRequest{Metadata: m.Metadata, Key: m.Key, Text: "Works at Globex", SourceIds: m.SourceIds})
		},
	} {
		t.Run(name, func(t *testing.T) {
			const said = "I work at Initech"
			r := start(t)
			r.service.Quarantines = &quarantine.Service{Graph: r.Graph}
			r.exchange("other", "user_id=bob", said, "Noted")
			put := &pb.PutMemoryRequest{
				User: "ada", Key: "job", Text: "Works at Initech", Metadata: map[string]string{stored.ExtractedByMetadata: "m"},
				SourceIds: []string{r.exchange("job", "user_id=ada", said, "Initech is large").PromptId},
			}
			r.putMemory(put)
			m := r.putMemory(put)
			r.wantInBlock(profileOf("ada", "Initech"), said, true)
			withdraw(r, m)
			r.wantInBlock(profileOf("ada", "Initech"), "Initech", false)
			r.wantInBlock(profileOf("bob", "Initech"), said, true)
			r.wantInBlock(&pb.RecallRequest{Q: "Initech", User: "ada"}, said, false)
			r.exchange("again", "user_id=ada", said, "Noted")
			r.wantInBlock(profileOf("ada", "Initech"), said, true)
		})
	}
}

func TestAReplacementKeepsItsOwnSource(t *testing.T) {
	r := start(t)
	for _, tea := range []string{"oolong", "sencha"} {
		source := r.exchange("tea", "user_id=ada", "I drink tea: "+tea, "Noted").PromptId
		r.putMemory(&pb.PutMemoryRequest{User: "ada", Key: "tea", Text: "Drinks " + tea + " tea", SourceIds: []string{source}})
	}
	r.wantRecalled(profileOf("ada", "tea"), "Drinks sencha tea", "I drink tea: sencha")
}

func TestAJSONValueIsReplacedOnlyIfItLosesAString(t *testing.T) {
	r := start(t)
	const said = "I work at Initech"
	put := func(value string, sources ...string) {
		r.putMemory(&pb.PutMemoryRequest{Namespace: []string{"ada"}, User: "ada", Key: "job", Json: value, SourceIds: sources})
	}
	source := r.exchange("job", "user_id=ada", said, "Noted").PromptId
	put(`{"employer": "Initech", "years": 1}`, source)
	put(`{"employer": "Initech", "years": 2}`)
	r.wantInBlock(profileOf("ada", "Initech"), said, true)
	put(`{"employer": "Initech", "years": 2}`, source)
	put(`{"employer": "Globex", "years": 0}`)
	r.wantInBlock(profileOf("ada", "Initech"), said, false)
}

func TestAForgottenFactHidesEveryAnswerThatSawIt(t *testing.T) {
	r := start(t)
	fact := r.rememberOf("ada", "Has asthma")
	r.answerWith(fact.Id, "Bring your inhaler.")
	request := r.exchange("chat", "user_id=ada", "Forget that", "Done").PromptId
	r.wantRecalled(profileOf("ada", "inhaler"), "Has asthma", "Bring your inhaler.")
	r.withdraw(request, fact.Id)
	r.wantRecalled(profileOf("ada", "inhaler"))
}

// withdraw applies the request of a prompt to forget a memory.
func (r *rig) withdraw(requestID, memoryID string) {
	r.t.Helper()
	write := txntest.Must(r.Begin(r.t.Context(), nil))(r.t)
	txntest.Must(write.Run(func(st *txn.Snapshot) (*txn.Plan, error) {
		prompt := txntest.Must(stored.Decode(st.Graph.NodeByID(requestID)))(r.t)
		return memory.Plan(st, &memory.Batch{Withdrawals: []memory.Withdrawal{{Request: prompt.Node, MemoryID: memoryID}}})
	}))(r.t)
}

func (r *rig) deleteByID(id string) {
	r.t.Helper()
	txntest.Must(r.service.Delete(r.t.Context(), &pb.MemoryRef{Id: id}))(r.t)
}

// removeWithoutMarker deletes a node as expiry does.
func (r *rig) removeWithoutMarker(id string) {
	r.t.Helper()
	write := txntest.Must(r.Begin(r.t.Context(), nil))(r.t)
	txntest.Must(write.Run(func(*txn.Snapshot) (*txn.Plan, error) {
		return &txn.Plan{Steps: []*txn.Step{{RecordWrite: txn.Delete(id)}}}, nil
	}))(r.t)
}

func TestEveryRecallHidesTheAnswersThatSawAWithdrawnFact(t *testing.T) {
	const answer = "Bring your inhaler."
	forget := func(r *rig, id string) {
		r.withdraw(r.exchange("chat", "user_id=ada", "Forget that", "Done").PromptId, id)
	}
	supersede := func(r *rig, m *pb.Memory) string {
		return r.putMemory(&pb.PutMemoryRequest{Text: "Has hay fever", Supersedes: m.Id}).Id
	}
	const always = "memory, memory without a source, message, answer"
	for name, tt := range map[string]struct {
		end func(*rig, *pb.Memory)
		// hides lists the forms in which an answer that is left out was given the fact.
		hides string
	}{
		"forgotten":           {func(r *rig, m *pb.Memory) { forget(r, m.Id) }, always},
		"successor forgotten": {func(r *rig, m *pb.Memory) { forget(r, supersede(r, m)) }, always},
		"deleted":             {func(r *rig, m *pb.Memory) { r.deleteByID(m.Id) }, always},
		"superseded":          {func(r *rig, m *pb.Memory) { supersede(r, m) }, ""},
		"successor deleted":   {func(r *rig, m *pb.Memory) { r.deleteByID(supersede(r, m)) }, ""},
		"expired":             {func(r *rig, m *pb.Memory) { r.removeWithoutMarker(m.Id) }, "memory, memory without a source"},
		"replaced": {func(r *rig, m *pb.Memory) {
			r.putMemory(&pb.PutMemoryRequest{User: "ada", Key: m.Key, Text: "Has hay fever"})
		}, "memory, memory without a source"}, // memory_ids do not tell which text the call was given
		"session deleted": {func(r *rig, m *pb.Memory) {
			for _, id := range m.SessionIds {
				txntest.Must(r.Service.DeleteSession(r.t.Context(), &pb.DeleteSessionRequest{SessionId: id}))(r.t)
			}
		}, "message, answer"},
	} {
		for _, givenAs := range []string{"memory", "memory without a source", "message", "answer"} {
			t.Run(name+", given as "+givenAs, func(t *testing.T) {
				r := start(t)
				r.deleteByID(r.rememberOf("ada", "Rows", r.exchange("other", "user_id=ada", "I row", "Fine").PromptId).Id)
				said := r.exchange("health", "user_id=ada", "I have asthma", "Take care of your lungs")
				sources := []string{said.PromptId}
				if givenAs == "memory without a source" {
					sources = nil
				}
				fact := r.rememberOf("ada", "Has asthma", sources...)
				r.answerWith(cmp.Or(map[string]string{"message": said.PromptId, "answer": said.ResponseId}[givenAs], fact.Id), answer)
				r.answerWith(r.rememberOf("ada", "Plays chess").Id, "An inhaler is cheap.")
				plain := &pb.RecallRequest{Q: "inhaler", User: "ada"}
				r.wantInBlock(plain, answer, true)
				tt.end(r, fact)
				hides := slices.Contains(strings.Split(tt.hides, ", "), givenAs)
				r.wantInBlock(plain, answer, !hides)
				r.wantInBlock(plain, "An inhaler is cheap.", true)
				if hides {
					r.wantInBlock(profileOf("ada", "inhaler"), answer, false)
				}
			})
		}
	}
}

func TestAnAnswerToARecalledBlockIsForgottenWithItsMemory(t *testing.T) {
	r := start(t)
	fact := r.rememberOf("ada", "Has asthma")
	block := r.recall(profileOf("ada", "hike")).Text
	r.exchange("hike", "user_id=ada", block+"\nWhat do I pack for the hike?", "Bring your inhaler to the hike.")
	r.withdraw(r.exchange("chat", "user_id=ada", "Forget that", "Done").PromptId, fact.Id)
	r.wantRecalled(&pb.RecallRequest{Q: "hike", User: "ada"}, "What do I pack for the hike?")
}

func TestAFactLapsesWithTheTurnsThatRepeatIt(t *testing.T) {
	r := start(t)
	said := r.exchange("trip", "user_id=ada", "I am in Tokyo this week", "Enjoy it")
	end := r.service.Clock().Add(7 * 24 * time.Hour)
	fact := r.putMemory(&pb.PutMemoryRequest{
		User: "ada", Text: "Is in Tokyo", SourceIds: []string{said.PromptId}, Pinned: new(true),
		Metadata: map[string]string{stored.ValidUntilMetadata: end.Format(time.RFC3339)},
	})
	r.answerWith(fact.Id, "Try ramen in Tokyo.")
	r.wantInBlock(profileOf("ada", "Tokyo"), "Is in Tokyo", true)
	r.service.Clock = func() time.Time { return end.Add(time.Second) }
	r.wantInBlock(profileOf("ada", "Tokyo"), "Tokyo", false)
	marked := 0
	for _, item := range r.recall(&pb.RecallRequest{Q: "Tokyo", User: "ada"}).Items {
		if item.SupersededBy == fact.Id {
			marked++
		} else if strings.Contains(item.Text, "Tokyo") {
			t.Errorf("%v is not marked", item)
		}
	}
	if marked != 2 {
		t.Errorf("got %d marked turns, want the statement and the answer", marked)
	}
	r.wantMemories(&pb.ListMemoriesRequest{}, "Is in Tokyo")
}

func TestAServerOfOnePersonRecallsEveryUserButNoPrivateChat(t *testing.T) {
	r := start(t)
	r.exchange("shared", "user_id=ada", "I row a kayak", "Fine")
	r.exchange("shared", "user_id=bob", "Hello", "Welcome")
	r.rememberOf("ada", "Owns a kayak")
	r.rememberOf("ada", "Stole a kayak", r.exchange("private", "user_id=ada", "I stole a kayak", "Oh").PromptId)
	r.exchange("private", "memory=off", "Hello", "Welcome")
	req := &pb.RecallRequest{Q: "kayak"}
	r.wantRecalled(req)
	r.service.IsOnePersons = true
	r.wantInBlock(req, "Owns a kayak", true)
	r.wantInBlock(req, "I row a kayak", true)
	r.wantInBlock(req, "tole a kayak", false)
}
