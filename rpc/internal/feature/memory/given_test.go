package memory_test

import (
	"fmt"
	"testing"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

// What a model gets of a turn.
const (
	asItIs  = ""
	marked  = "superseded"
	leftOut = "withheld"
)

// The cases are the rows of the table under "What a model gets" in docs/reference/rules/memory.md.
func TestWhatAModelGets(t *testing.T) {
	type row struct{ statement, mention, repeating, other string }
	expire := func(r *rig) {
		r.Now = r.Now.Add(2 * time.Hour)
		txntest.Must(0, r.service.Expire(r.t.Context()))(r.t)
	}
	for name, tt := range map[string]struct {
		end func(*rig, *pb.PutMemoryRequest, *pb.Memory)
		// known applies if the text that the calls were given is known, and unknown if they sent only memory_ids.
		known, unknown row
	}{
		"put again": {func(r *rig, put *pb.PutMemoryRequest, _ *pb.Memory) {
			r.putMemory(put)
			r.putMemory(put)
		}, row{}, row{}},
		"superseded": {func(r *rig, _ *pb.PutMemoryRequest, m *pb.Memory) {
			r.putMemory(&pb.PutMemoryRequest{Text: "Moved to Oslo", Supersedes: m.Id})
		}, row{marked, asItIs, marked, asItIs}, row{marked, asItIs, marked, asItIs}},
		"replaced": {func(r *rig, _ *pb.PutMemoryRequest, m *pb.Memory) {
			r.putMemory(&pb.PutMemoryRequest{Key: m.Key, Text: "Moved to Oslo"})
			r.putMemory(&pb.PutMemoryRequest{Key: m.Key, Text: "Moved to Oslo"})
		}, row{leftOut, asItIs, leftOut, asItIs}, row{leftOut, asItIs, leftOut, leftOut}},
		"expired": {func(r *rig, _ *pb.PutMemoryRequest, _ *pb.Memory) {
			expire(r)
		}, row{asItIs, asItIs, leftOut, asItIs}, row{asItIs, asItIs, leftOut, leftOut}},
		"deleted before its expiry": {func(r *rig, _ *pb.PutMemoryRequest, m *pb.Memory) {
			r.deleteByID(m.Id)
			expire(r)
		}, row{leftOut, leftOut, leftOut, leftOut}, row{leftOut, leftOut, leftOut, leftOut}},
		"forgotten before its expiry": {func(r *rig, _ *pb.PutMemoryRequest, m *pb.Memory) {
			r.withdraw(r.chat("ada", "request").say("Forget that", "", "Done").PromptId, m.Id)
			expire(r)
		}, row{leftOut, leftOut, leftOut, leftOut}, row{leftOut, leftOut, leftOut, leftOut}},
		"quarantined, and put again": {func(r *rig, put *pb.PutMemoryRequest, m *pb.Memory) {
			txntest.Must(r.service.Quarantines.Create(r.t.Context(), &pb.CreateQuarantineRequest{NodeId: m.Id, Reason: "wrong"}))(r.t)
			r.putMemory(put)
		}, row{leftOut, asItIs, leftOut, leftOut}, row{leftOut, asItIs, leftOut, leftOut}},
		"private": {func(r *rig, _ *pb.PutMemoryRequest, _ *pb.Memory) {
			r.exchange("home", "memory=off", "Keep this private", "Certainly")
		}, row{leftOut, leftOut, leftOut, leftOut}, row{leftOut, leftOut, leftOut, leftOut}},
	} {
		for isKnown, want := range map[bool]row{true: tt.known, false: tt.unknown} {
			t.Run(fmt.Sprint(name, ", text known: ", isKnown), func(t *testing.T) {
				r := start(t)
				home := r.chat("ada", "home")
				statement := home.say("I rent a flat in Porto", "", "Noted").PromptId
				mention := home.say("Is Porto rainy?", "", "Sometimes").PromptId
				put := &pb.PutMemoryRequest{User: "ada", Key: "city", Text: "Rents a flat in Porto", SourceIds: []string{statement}, TtlSeconds: 3600}
				m := r.putMemory(put)
				answer := func(text string) string {
					c := r.chat("ada", text)
					if !isKnown {
						c.memoryIDs = []string{m.Id}
						return c.say("Hello", "", text).ResponseId
					}
					return c.say("Hello", r.recall(&pb.RecallRequest{Q: "Porto", User: "ada", MemoriesOnly: true}).Text, text).ResponseId
				}
				ids := []string{statement, mention, answer("Porto has a gym."), answer("Boil quinoa gently.")}
				r.Now = r.Now.Add(time.Second)
				tt.end(r, put, m)
				checked := txntest.Must(r.service.CheckRecall(t.Context(), &pb.CheckRecallRequest{User: "ada", NodeIds: ids}))(t)
				reason := func(i int) string { return checked.Restrictions[ids[i]].GetReason() }
				if got := (row{reason(0), reason(1), reason(2), reason(3)}); got != want {
					t.Errorf("got %q, want %q", got, want)
				}
				r.wantInBlock(profileOf("ada", "gym"), "gym", want.repeating == asItIs)
				r.wantInBlock(profileOf("ada", "quinoa"), "quinoa", want.other == asItIs)
			})
		}
	}
}

func TestAReplacedFactHidesOnlyTheAnswersThatRepeatItsRecalledStatement(t *testing.T) {
	r := start(t)
	m := r.rememberOf("ada", "Lives by the sea", r.chat("ada", "home").say("I rent a flat in Porto", "", "Noted").PromptId)
	block := r.blockFor("flat")
	r.chat("ada", "sport").say("Hello", block, "Porto has a gym.")
	r.chat("ada", "food").say("Hello", block, "Boil quinoa gently.")
	r.putMemory(&pb.PutMemoryRequest{Key: m.Key, Text: "Moved to Oslo"})
	r.wantGiven("ada", "Porto has a gym.", false)
	r.wantGiven("ada", "Boil quinoa gently.", true)
}

func TestAReplacedValueThatAConversationReadHidesAllAnswersUnlessItsTextIsKnown(t *testing.T) {
	const value = `{"city": "Rents a flat in Porto", "pet": "parrot"}`
	for pasted, isWhole := range map[string]bool{value: true, "Rents a flat in Porto, with a parrot": false} {
		r := start(t)
		r.putMemory(&pb.PutMemoryRequest{User: "ada", Key: "profile", Json: value})
		for _, answer := range []string{"Feed your parrot.", "Boil quinoa gently."} {
			txntest.Must(r.service.List(t.Context(), &pb.ListMemoriesRequest{User: "ada", SessionKey: answer}))(t)
			r.chat("ada", answer).say("Hello", pasted, answer)
		}
		r.Now = r.Now.Add(time.Second)
		r.putMemory(&pb.PutMemoryRequest{User: "ada", Key: "profile", Json: `{"city": "Oslo"}`})
		r.wantGiven("ada", "Feed your parrot.", false)
		r.wantGiven("ada", "Boil quinoa gently.", isWhole)
	}
}
