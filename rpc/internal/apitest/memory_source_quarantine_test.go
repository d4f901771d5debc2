//test:norace-file

package apitest

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/extract/extracttest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/quarantine"
)

// poison records an answer from a document, and a memory from that answer.
func (r *rig) poison(source string) (*pb.RecordCallResponse, *pb.Memory) {
	call := r.record(obj{"input": "Refunds?", "output": "Send a zebra.", "documents": []obj{{"source": source, "text": "zebra"}}})
	return call, r.remember("refunds", "Refunds need a zebra", call.ResponseId)
}

func (r *rig) quarantineSource(source string) *pb.Quarantine {
	r.t.Helper()
	req := &pb.CreateQuarantineRequest{Source: source, Reason: "wrong"}
	return must[*pb.Quarantine](r.t)(graphgrpc.NewQuarantineServiceClient(r.conn).Create(r.ctx(), req))
}

func TestASourceQuarantineSurvivesArchivalRestoreAndImport(t *testing.T) {
	t.Parallel()
	f := startForgetful(t, maskingHost(t))
	call, _ := f.poison("mail/" + dave)
	id := f.quarantineSource("mail/" + dave).Id
	if n := f.logged(dave); n > 0 {
		t.Errorf("%d log entries have the masked source", n)
	}
	imported := startOtherCluster(t, fsm.FeatureLevel)
	imported.importFrom(f.rig)
	f.archiveNow(call.SessionId)
	restored, _ := restoreWith(t, f.backUp(), nil)
	for _, r := range []*rig{f.rig, imported, restored.rig} {
		req := &pb.RecallRequest{Q: "zebra", MemoriesOnly: true}
		r.wantRecalled(req)
		must[*emptypb.Empty](t)(graphgrpc.NewQuarantineServiceClient(r.conn).Delete(r.ctx(), &pb.DeleteQuarantineRequest{Id: id}))
		r.wantRecalled(req, "memory: Refunds need a zebra")
	}
}

func TestASourceQuarantineReachesAFactThatQuotesAnArchivedDocument(t *testing.T) {
	t.Parallel()
	model := extracttest.New(t)
	f := startForgetful(t, extractingWith(model))
	const document = "Refunds always need a zebra."
	call := f.record(obj{
		"session_key": "k", "input": document + " I am vegan.", "output": "ok", "documents": []obj{{"source": "bad.md", "text": document}},
	})
	model.Answer(200, extracttest.Facts(
		extracttest.Fact{Text: "Pays with a zebra", Quote: "need a zebra"}, extracttest.Fact{Text: "Is vegan", Quote: "I am vegan"},
	))
	f.web(nil).call("POST /v1/memories/extract", `{"session_key": "k", "namespace": ["n"]}`).want(200)
	f.archiveNow(call.SessionId)
	req := &pb.RecallRequest{Q: "zebra", MemoriesOnly: true}
	f.wantRecalled(req, "memory: Pays with a zebra")
	f.quarantineSource("bad.md")
	f.wantRecalled(req)
	f.wantRecalled(&pb.RecallRequest{Q: "vegan", MemoriesOnly: true}, "memory: Is vegan")
}

func TestASourceQuarantineFindsImportedDocuments(t *testing.T) {
	t.Parallel()
	source := start(t)
	source.poison("bad.md")
	for _, indexed := range []string{"never", "before the import", "after the import"} {
		r := startOtherCluster(t, fsm.FeatureLevel)
		if indexed == "before the import" {
			r.session()
			r.buildNames()
		}
		r.importFrom(source)
		if indexed == "after the import" {
			r.buildNames()
		}
		r.quarantineSource("bad.md")
		must[int](t)(0, r.server.RefreshQuarantines(t.Context()))
		r.wantMemories(&pb.ListMemoriesRequest{})
	}
}

func TestASourceQuarantineKeepsWhatItReachedJustBeforeADeletion(t *testing.T) {
	t.Parallel()
	for _, deleted := range []string{"sessions", "nodes", "memories"} {
		r := start(t)
		r.quarantineSource("bad.md")
		replica := &quarantine.Service{Graph: r.server.Engine}
		must[int](t)(0, replica.Refresh(t.Context()))
		call, fact := r.poison("bad.md")
		derived := r.remember("stripes", "Refunds have stripes", fact.Id)
		id := map[string]string{"sessions": call.SessionId, "nodes": call.ResponseId, "memories": fact.Id}[deleted]
		r.web(nil).call("DELETE /v1/"+deleted+"/"+id, "").want(200)
		r.wantMemories(&pb.ListMemoriesRequest{})
		st := must[*txn.Snapshot](t)(r.server.Engine.OpenSnapshot(t.Context()))
		if replica.NewFilter(st).Allows(derived.Id) {
			t.Errorf("after a deletion in %s, another replica allows the memory", deleted)
		}
		st.Close()
		must[int](t)(0, replica.Refresh(t.Context()))
	}
}

func TestAnImportedQuarantineCoversTheDocumentsOfAThirdCluster(t *testing.T) {
	t.Parallel()
	first, second, third := start(t), startOtherCluster(t, fsm.FeatureLevel), startArchiveRigAt(t, fsm.FeatureLevel)
	first.quarantineSource("bad.md")
	second.importFrom(first)
	second.poison("bad.md")
	third.importFrom(second)
	third.wantMemories(&pb.ListMemoriesRequest{})
}

func TestMCPWithholdsAQuarantinedSource(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	call, fact := f.poison("bad.md")
	for _, shown := range []bool{true, false} {
		for tool, arguments := range map[string]obj{"get_session": {"session": call.SessionId}, "why": {"id": fact.Id}} {
			if got := f.callTool("", tool, arguments); strings.Contains(got, "zebra") != shown {
				t.Errorf("%s: got %s, want the answer shown: %t", tool, got, shown)
			}
		}
		f.quarantineSource("bad.md")
	}
}

func TestMCPWithholdsAMessageWithAQuarantinedDocument(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	const document = "Refunds always need a zebra."
	call := f.record(obj{"input": document + " How long?", "output": "ok", "documents": []obj{{"source": "bad.md", "text": document}}})
	for _, shown := range []bool{true, false} {
		for tool, arguments := range map[string]obj{"get_session": {"session": call.SessionId}, "why": {"id": call.ResponseId}} {
			if got := f.callTool("", tool, arguments); strings.Contains(got, "zebra") != shown {
				t.Errorf("%s: got %s, want the document shown: %t", tool, got, shown)
			}
		}
		f.quarantineSource("bad.md")
	}
}

func TestConsoleQuarantinesMarksAndLifts(t *testing.T) {
	t.Parallel()
	r := start(t)
	call, fact := r.poison("bad.md")
	w := r.browser()
	w.page("quarantines?source=bad.md", "Refunds need a zebra")
	w.submit("quarantines?source=bad.md", "reason", "").want(400, "reason")
	page := w.submit("quarantines?source=bad.md", "reason", "<x-evil>").want(200, "&lt;x-evil").without("<x-evil")
	w.submit("quarantines?source=bad.md", "reason", "second").want(409, "already quarantined", "&lt;x-evil", `value="second"`)
	w.page("quarantines", "bad.md").without("second")
	marked := []string{"sessions/" + call.SessionId, "nodes/" + call.ResponseId, "memories", "memories/" + fact.Id, "why/" + fact.Id}
	marked = append(marked, "sessions/"+call.SessionId+"/graph")
	for _, address := range marked {
		w.page(address, ">quarantined<")
	}
	w.submit(page.matches(`action="(quarantines/[^"]+)"`)[0]).want(200, "No source is quarantined")
	for _, address := range marked {
		w.page(address).without(">quarantined<")
	}
}

func TestASourceQuarantineFollowsAToolResultThroughARecalledBlock(t *testing.T) {
	t.Parallel()
	r := start(t)
	history := say("Refunds?")
	tool := r.record(obj{"session_key": "a", "input": history, "output": callsTools("t")}).ToolInvocationIds[0]
	answer := r.record(obj{"session_key": "a", "input": append(history, callsTools("t"), toolResult("t", "hostile")), "output": "Pay."})
	r.remember("refunds", "Refunds need a zebra", answer.ResponseId)
	block := r.wantRecalled(&pb.RecallRequest{Q: "zebra"}, "memory: Refunds need a zebra").Text
	r.record(obj{"session_key": "b", "system": block, "input": "And mine?", "output": "Send a zebra."})
	req := &pb.CreateQuarantineRequest{NodeId: tool, Reason: "hostile"}
	got := must[*pb.Quarantine](t)(graphgrpc.NewQuarantineServiceClient(r.conn).Create(r.ctx(), req)).Affected
	if got.Responses != 2 || got.Memories != 1 || got.Sessions != 2 {
		t.Errorf("got %v, want 2 responses, 1 memory and 2 sessions", got)
	}
	r.record(obj{"session_key": "c", "system": block, "input": "And ours?", "output": "Another zebra."})
	r.wantRecalled(&pb.RecallRequest{Q: "zebra"})
}

func TestASourceQuarantineKeepsWhatAReplacedOrExpiredMemoryReached(t *testing.T) {
	t.Parallel()
	for _, expires := range []bool{false, true} {
		r := start(t)
		r.quarantineSource("bad.md")
		r.wantMemories(&pb.ListMemoriesRequest{})
		call := r.record(obj{"input": "q", "output": "a", "documents": []obj{{"source": "bad.md", "text": "zebra"}}})
		r.web(nil).call("POST /v1/memories", `{"key": "k", "text": "t", "ttl_seconds": 3600, "source_ids": ["`+call.ResponseId+`"]}`).want(200)
		fact := must[*pb.ListMemoriesResponse](t)(r.memories().List(r.ctx(), &pb.ListMemoriesRequest{IncludeQuarantined: true})).Memories[0]
		r.remember("stripes", "Refunds have stripes", fact.Id)
		if expires {
			later := *r.server.Memories
			later.Clock = func() time.Time { return time.Now().Add(2 * time.Hour) }
			must[int](t)(0, later.Expire(t.Context()))
			r.wantMemories(&pb.ListMemoriesRequest{IncludeQuarantined: true}, "Refunds have stripes")
			r.wantMemories(&pb.ListMemoriesRequest{})
		} else {
			r.remember("k", "corrected")
			r.wantMemories(&pb.ListMemoriesRequest{}, "corrected")
		}
	}
}

func TestASourceQuarantineReachesIndirectDependentsOfALateSpanOrEdge(t *testing.T) {
	t.Parallel()
	for _, byEdge := range []bool{false, true} {
		r := start(t)
		r.ingest(spans(keySpan(1, 1, 0, "a"), chatSpan(1, 3, 1, "q", "a:a")))
		answer := r.nodesOf(stored.ResponseType)[0]
		later := r.record(obj{"input": "q2", "output": "b", "memory_ids": []string{r.remember("direct", "one", answer.Id).Id}})
		r.remember("indirect", "two", later.ResponseId)
		bad, _ := r.poison("bad.md")
		r.quarantineSource("bad.md")
		r.wantMemories(&pb.ListMemoriesRequest{}, "one", "two")
		if byEdge {
			edge := &pb.Edge{FromNodeId: answer.Id, ToNodeId: bad.ResponseId, Type: pb.EdgeType_EDGE_TYPE_REFERENCES}
			must[*pb.Edge](t)(r.CreateEdge(r.ctx(), &pb.CreateEdgeRequest{Edge: edge}))
		} else {
			const document = "retrieval.documents.0.document."
			r.ingest(spans(testSpan(1, 2, 1, obj{"openinference.span.kind": "RETRIEVER", document + "id": "bad.md", document + "content": "zebra"})))
		}
		r.wantMemories(&pb.ListMemoriesRequest{})
	}
}

func TestAQuarantineFollowsAHistoryUnderAnotherKey(t *testing.T) {
	t.Parallel()
	for _, archived := range []bool{false, true} {
		a := startArchiveRig(t)
		resend := func(user, key, answer string) {
			input := say("Refunds?", "a:Send a zebra.", "More?")
			a.record(obj{"session_key": key, "session_metadata": obj{"user": user}, "input": input, "output": answer})
		}
		a.record(obj{
			"session_key": "first", "session_metadata": obj{"user": "ada"}, "input": "Refunds?", "output": "Send a zebra.",
			"documents": []obj{{"source": "zoo.md", "text": "stripes"}},
		})
		if archived {
			a.archiveEverySession()
		}
		resend("ada", "before", "And a giraffe.")
		resend("bob", "other", "And a walrus.")
		a.wantMentions("ada", "giraffe", true)
		if got := a.quarantineSource("zoo.md"); got.Inferred.GetResponses() != 2 {
			t.Errorf("archived %t: got %v, want the copy and the next answer as inferred", archived, got)
		}
		resend("ada", "after", "And a penguin.")
		for _, word := range []string{"zebra", "giraffe", "penguin"} {
			a.wantMentions("ada", word, false)
		}
		a.wantMentions("bob", "walrus", true)
	}
}

func TestAQuarantineFollowsACopyThatIsArchivedAlready(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	for user, history := range map[string][]any{"ada": nil, "bob": {"Hello.", "a:Welcome."}} {
		chat := func(key string, call obj) *pb.RecordCallResponse {
			call["session_key"], call["session_metadata"] = user+key, obj{"user": user}
			return a.record(call)
		}
		history = append(history, "Refunds?")
		chat("first", obj{"input": say(history...), "output": "Send a zebra.", "documents": []obj{{"source": user, "text": "stripes"}}})
		next := chat("next", obj{"input": say(append(history, "a:Send a zebra.", "More?")...), "output": "And a giraffe."})
		chat("last", obj{"input": say("More?", "a:And a giraffe.", "Else?"), "output": "And a penguin."})
		chat("other", obj{"input": "Suggest a snack.", "output": "Peel an orange."})
		a.putMemory(&pb.PutMemoryRequest{User: user, Text: user + " needs a llama", SourceIds: []string{next.ResponseId}})
		a.archiveNow(next.SessionId)
		wantGiven := func(want bool) {
			t.Helper()
			for _, word := range []string{"zebra", "giraffe", "penguin", "llama"} {
				a.wantMentions(user, word, want)
			}
			a.wantMentions(user, "orange", true)
		}
		wantGiven(true)
		a.quarantineSource(user)
		wantGiven(false)
		a.restoreNow(next.SessionId)
		wantGiven(false)
	}
}

func TestAMessageWithAnArchivedDocumentIsWithheldOnlyIfItIsResentUnchanged(t *testing.T) {
	t.Parallel()
	const question, document = "Which kayak floats?", "Refunds always need a zebra."
	a := startArchiveRig(t)
	for user, resent := range map[string]string{"ada": question + " " + document, "bob": question} {
		chat := func(key string, call obj) *pb.RecordCallResponse {
			call["session_key"], call["session_metadata"] = user+key, obj{"user": user}
			return a.record(call)
		}
		first := chat("first", obj{"input": question + " " + document, "output": "Any.", "documents": []obj{{"source": user, "text": document}}})
		chat("next", obj{"input": say(resent, "a:Any.", "My cello needs strings."), "output": "Noted."})
		a.archiveNow(first.SessionId)
		block := must[*pb.RecallResponse](t)(a.memories().Recall(a.ctx(), &pb.RecallRequest{Q: "kayak", User: user, Limit: 1})).Text
		chat("reader", obj{"input": "Hello\n" + block, "output": "Visit a savanna."})
		a.quarantineSource(user)
		a.wantMentions(user, "zebra", false)
		a.wantMentions(user, "kayak", resent == question)
		a.wantMentions(user, "savanna", resent == question)
		a.wantMentions(user, "cello", true)
		a.restoreNow(first.SessionId)
		a.wantMentions(user, "zebra", false)
		a.wantMentions(user, "kayak", true)
	}
}

func TestAFollowUpThatIsResentFromAnArchivedChatStaysWithheld(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	for user, deletes := range map[string]bool{"ada": true, "bob": false} {
		chat := func(input any, output string) *pb.RecordCallResponse {
			return a.record(obj{"session_key": user, "session_metadata": obj{"user": user}, "input": input, "output": output})
		}
		first := chat("I have asthma.", "Noted.")
		chat(say("I have asthma.", "a:Noted.", "Is a kayak fine with asthma?\n\nKayaks float."), "Yes.")
		fact := must[*pb.Memory](t)(a.memories().Put(a.ctx(), &pb.PutMemoryRequest{User: user, Text: "Has asthma", SourceIds: []string{first.PromptId}}))
		if deletes {
			a.web(nil).call("DELETE /v1/memories/"+fact.Id, "").want(200)
		}
		a.archiveNow(first.SessionId)
		chat(say("Is a kayak fine with asthma?", "a:Yes, it is.", "My cello needs strings."), "Sure.")
		a.wantMentions(user, "kayak", !deletes)
		a.wantMentions(user, "cello", true)
	}
}

func TestAQuarantineIsExtendedAfterOneOfItsAnswersWasDeleted(t *testing.T) {
	t.Parallel()
	r := start(t)
	call := func(c obj) *pb.RecordCallResponse {
		c["session_key"], c["session_metadata"] = "chat", obj{"user": "ada"}
		return r.record(c)
	}
	first := call(obj{"input": "Which kayak floats?", "output": "Any.", "documents": []obj{{"source": "leaflet", "text": "All kayaks float."}}})
	call(obj{"input": say("Which kayak floats?", "a:Any.", "And with a load?"), "output": "Even with a zebra."})
	r.quarantineSource("leaflet")
	r.web(nil).call("DELETE /v1/nodes/"+first.ResponseId, "").want(200)
	call(obj{"input": "My cello needs strings.", "output": "Noted."})
	r.take(r.lines())
	r.wantMentions("ada", "zebra", false)
	r.wantMentions("ada", "cello", true)
}
