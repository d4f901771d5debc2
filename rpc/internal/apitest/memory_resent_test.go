package apitest

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/types/known/emptypb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

const advice = "Skip the marzipan, and write to dave@example.com."

// adviseWith records a first turn of a user whose message has the block of a recall.
func (r *rig) adviseWith(user, word string) *pb.RecordCallResponse {
	r.t.Helper()
	block := must[*pb.RecallResponse](r.t)(r.memories().Recall(r.ctx(), &pb.RecallRequest{Q: word, User: user})).Text
	return r.record(obj{"session_key": user, "session_metadata": obj{"user": user}, "input": "Any snack?\n" + block, "output": advice})
}

func (r *rig) resendAdvice(user, key string) {
	r.t.Helper()
	r.record(obj{"session_key": key, "session_metadata": obj{"user": user}, "input": say("Any snack?", "a:"+advice, "Thanks"), "output": "Welcome"})
}

func TestACopyIsWithheldWithAnOriginalThatIsMaskedAndArchived(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	a.redact()
	var ids []string
	for i, user := range []string{"ada@example.com", "bob@example.com"} {
		put := &pb.PutMemoryRequest{User: user, Text: fmt.Sprint("Cannot eat almonds ", i)}
		ids = append(ids, must[*pb.Memory](t)(a.memories().Put(a.ctx(), put)).Id)
		a.archiveNow(a.adviseWith(user, "almonds").SessionId)
		a.resendAdvice(user, fmt.Sprint("next-", i))
		a.wantMentions(user, "marzipan", true)
	}
	must[*emptypb.Empty](t)(a.memories().Delete(a.ctx(), &pb.MemoryRef{Id: ids[0]}))
	a.wantMentions("ada@example.com", "marzipan", false)
	a.wantMentions("bob@example.com", "marzipan", true)
}

// The keys of another cluster find nothing, like those that an earlier release did not store.
func TestACopyIsWithheldWithAnOriginalThatHasNoKey(t *testing.T) {
	t.Parallel()
	r := start(t)
	m := must[*pb.Memory](t)(r.memories().Put(r.ctx(), &pb.PutMemoryRequest{User: "ada", Text: "Cannot eat almonds"}))
	r.adviseWith("ada", "almonds")
	r.resendAdvice("ada", "ada")
	imported := startOtherCluster(t, 9)
	imported.importFrom(r)
	imported.wantMentions("ada", "marzipan", true)
	must[*emptypb.Empty](t)(imported.memories().Delete(imported.ctx(), &pb.MemoryRef{Id: m.Id}))
	imported.wantMentions("ada", "marzipan", false)
}

func TestAnUnchangedPutHidesNothingAtEitherLevel(t *testing.T) {
	t.Parallel()
	for _, level := range []uint32{8, 9} {
		r := startOtherCluster(t, level)
		put := &pb.PutMemoryRequest{User: "ada", Key: "food", Text: "Cannot eat marzipan", TtlSeconds: 86400}
		must[*pb.Memory](t)(r.memories().Put(r.ctx(), put))
		link := r.nodeByID(r.adviseWith("ada", "marzipan").PromptId).Recording.Recalled[0]
		must[*pb.Memory](t)(r.memories().Put(r.ctx(), put))
		r.wantMentions("ada", "Skip", true)
		since := r.nodesOf(stored.MemoryType)[0].Recording.ValueSince
		if isStored := level == 9; (since != 0) != isStored || (link.ExpiresAt != 0) != isStored {
			t.Errorf("at level %d, the memory has its value since %d, and the link is %v", level, since, link)
		}
	}
}

func TestADeletionReachesTheChatsThatAreArchivedAtTheTime(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	chat := func(key, output string, input ...any) *pb.RecordCallResponse {
		return a.record(obj{"session_key": key, "session_metadata": obj{"user": "ada"}, "input": say(input...), "output": output})
	}
	said := chat("first", "Take care.", statement)
	m := a.remember("ada/", "Is on sertraline for anxiety", said.PromptId)
	chat("first", "Rarely.", statement, "a:Take care.", "Is wine safe with sertraline?")
	chat("next", "Often.", statement, "a:Take care.", "Is wine safe with sertraline?", "a:Rarely.", "Is coffee safe with sertraline?")
	chat("next", "Welcome.", "My cello needs strings.")
	reader := a.record(obj{
		"session_key": "reader", "session_metadata": obj{"user": "ada"}, "memory_ids": []string{m.Id}, "input": "Beer?", "output": "Not with sertraline.",
	})
	chat("reader", "Cider and sertraline do not mix.", "Beer?", "a:Not with sertraline.", "And the rest?")
	a.archiveNow(said.SessionId)
	a.archiveNow(reader.SessionId)
	must[*emptypb.Empty](t)(a.memories().Delete(a.ctx(), &pb.MemoryRef{Id: m.Id}))
	a.wantMentions("ada", "sertraline", false)
	a.restoreNow(said.SessionId)
	a.restoreNow(reader.SessionId)
	a.wantMentions("ada", "sertraline", false)
	a.wantMentions("ada", "cello", true)
}

func TestADeletionReachesAChatThatCarriesOnAnArchivedImport(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	imported := must[*pb.Session](t)(a.CreateSession(a.ctx(), &pb.CreateSessionRequest{
		Metadata: map[string]string{"user": "ada", recorded.ImportFormatMetadata: "openai"},
	}))
	said := must[*pb.PromptNode](t)(a.AddPrompt(a.ctx(), &pb.AddPromptRequest{SessionId: imported.Id, Content: statement}))
	m := a.remember("ada/", "Is on sertraline for anxiety", said.Id)
	const mention = "Is wine safe with sertraline?"
	a.record(obj{"session_key": "live", "input": "Which team should answer?", "output": "Health"}) // a step comes first
	a.converseAs("ada", "live", statement, mention, "Go on.")
	a.converseAs("ada", "other", "My cello needs strings.")
	a.archiveNow(imported.Id)
	a.wantMentions("ada", "wine", true)
	must[*emptypb.Empty](t)(a.memories().Delete(a.ctx(), &pb.MemoryRef{Id: m.Id}))
	a.converseAs("ada", "live", statement, mention, "Go on.", "My kayak leaks.")
	a.wantMentions("ada", "wine", false)
	a.wantMentions("ada", "kayak", true)
	a.wantMentions("ada", "cello", true)
}

func TestADeletedFactIsFollowedInABlockThatIsResentFromAnArchivedChat(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	m := must[*pb.Memory](t)(a.memories().Put(a.ctx(), &pb.PutMemoryRequest{User: "ada", Text: "Cannot eat almonds"}))
	first := a.adviseWith("ada", "almonds")
	sent := a.nodeByID(first.PromptId).GetPrompt().Content
	a.archiveNow(first.SessionId)
	must[*emptypb.Empty](t)(a.memories().Delete(a.ctx(), &pb.MemoryRef{Id: m.Id}))
	for key, answer := range map[string]string{"cake": "Bake without almonds.", "fruit": "Peel an orange."} {
		a.record(obj{"session_key": key, "session_metadata": obj{"user": "ada"}, "input": say(sent, "a:"+advice, "And then?"), "output": answer})
	}
	a.wantMentions("ada", "almonds", false)
	a.wantMentions("ada", "orange", true)
}

func TestAnAnswerThatIsResentFromAnArchivedChatStaysWithheld(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	ada := obj{"user": "ada"}
	a.record(obj{"session_key": "secret", "session_metadata": ada, "input": "I cannot eat almonds", "output": "Understood"})
	a.adviseWith("ada", "almonds")
	history := []any{"Any snack?", "a:" + advice, "And a cake?"}
	second := a.record(obj{"session_key": "ada", "session_metadata": ada, "input": say(history...), "output": "Bake without almonds."})
	a.record(obj{"session_key": "secret", "session_metadata": obj{"user": "ada", "memory": "off"}, "input": "Keep it private", "output": "Yes"})
	a.wantMentions("ada", "almonds", false)
	a.archiveNow(second.SessionId)
	history = append(history, "a:Bake without almonds.", "And fruit?")
	a.record(obj{"session_key": "ada", "session_metadata": ada, "input": say(history...), "output": "Peel an orange."})
	a.wantMentions("ada", "almonds", false)
	a.wantMentions("ada", "orange", true)
}

func TestADeletionReachesAContinuationThatIsArchivedAtTheTime(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	chat := func(key, output string, input ...any) *pb.RecordCallResponse {
		return a.record(obj{"session_key": key, "session_metadata": obj{"user": "ada"}, "input": say(input...), "output": output})
	}
	m := a.remember("ada/", "Is on sertraline for anxiety", chat("first", "Take care.", statement).PromptId)
	next := chat("next", "Rarely.", statement, "a:Take care.", "Is wine safe with sertraline?")
	chat("other", "Noted.", "My cello needs strings.")
	a.archiveNow(next.SessionId)
	must[*emptypb.Empty](t)(a.memories().Delete(a.ctx(), &pb.MemoryRef{Id: m.Id}))
	a.restoreNow(next.SessionId)
	a.wantMentions("ada", "sertraline", false)
	a.wantMentions("ada", "cello", true)
}

func TestAQuarantineReachesAnArchivedAnswerThatRecalledTheDocument(t *testing.T) {
	t.Parallel()
	const document = "Refunds always need a zebra."
	a := startArchiveRig(t)
	ada := obj{"user": "ada"}
	a.record(obj{
		"session_key": "first", "session_metadata": ada, "input": "Which kayak floats? " + document, "output": "Any.",
		"documents": []obj{{"source": "leaflet", "text": document}},
	})
	read := func(key, answer string) string {
		block := must[*pb.RecallResponse](t)(a.memories().Recall(a.ctx(), &pb.RecallRequest{Q: "kayak", User: "ada", Limit: 1})).Text
		id := a.record(obj{"session_key": key, "session_metadata": ada, "input": "Hello\n" + block, "output": answer}).SessionId
		a.archiveNow(id)
		return id
	}
	before := read("before", "Visit a savanna.")
	a.quarantineSource("leaflet")
	after := read("after", "Peel an orange.")
	a.restoreNow(before)
	a.restoreNow(after)
	a.wantMentions("ada", "savanna", false)
	a.wantMentions("ada", "orange", true)
}

func TestAQuarantineFollowsAnArchivedAnswerThroughTwoHistories(t *testing.T) {
	t.Parallel()
	const document = "Refunds always need a zebra."
	a := startArchiveRig(t)
	ada := obj{"user": "ada"}
	first := a.record(obj{
		"session_key": "first", "session_metadata": ada, "input": "Which kayak floats? " + document, "output": "Ask a zebra.",
		"documents": []obj{{"source": "leaflet", "text": document}},
	})
	a.archiveNow(first.SessionId)
	call := func(key, answer string, messages ...any) {
		a.record(obj{"session_key": key, "session_metadata": ada, "input": say(messages...), "output": answer})
	}
	call("second", "In a savanna.", "Which kayak floats?", "a:Ask a zebra.", "Where?")
	call("third", "Book a safari.", "Where?", "a:In a savanna.", "How do I get there?")
	call("other", "Peel an orange.", "Suggest a snack.")
	block := must[*pb.RecallResponse](t)(a.memories().Recall(a.ctx(), &pb.RecallRequest{Q: "savanna", User: "ada", Limit: 1})).Text
	call("reader", "Pack binoculars.", "Hello\n"+block)
	a.restoreNow(first.SessionId)
	a.wantMentions("ada", "binoculars", true)
	a.wantMentions("ada", "safari", true)

	a.quarantineSource("leaflet")
	a.wantMentions("ada", "savanna", false)
	a.wantMentions("ada", "safari", false)
	a.wantMentions("ada", "binoculars", false)
	a.wantMentions("ada", "orange", true)
}
