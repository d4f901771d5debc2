//test:norace-file

package apitest

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// wantPrivate checks the number of private sessions and of the others.
func (r *rig) wantPrivate(private, others int) {
	r.t.Helper()
	count := map[bool]int{}
	var metadata []map[string]string
	for _, n := range r.nodesOf(stored.SessionType) {
		count[stored.IsPrivate(n.GetSession())]++
		metadata = append(metadata, n.GetSession().Metadata)
	}
	if count[true] != private || count[false] != others {
		r.t.Errorf("want %d private sessions and %d others, got %v", private, others, metadata)
	}
	r.checkState()
}

func (r *rig) recordWithMemory(key, input, value string) *pb.RecordCallResponse {
	return r.record(obj{"session_key": key, "input": input, "output": "ok", "session_metadata": obj{"memory": value}})
}

func TestAPrivateMarkReplacesAnotherValueAndStays(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.recordWithMemory("other", "q", "offline")
	for _, mark := range []string{"off", "OFF", "false", "False"} {
		for i, value := range []string{"on", mark, "on", ""} {
			r.recordWithMemory(mark, fmt.Sprint(mark, i), value)
		}
	}
	r.wantPrivate(4, 1)
}

func TestAPrivateMarkFitsIntoFullMetadata(t *testing.T) {
	t.Parallel()
	manyEntries := map[string]string{"user_id": "ada", "largest": "entry to replace"}
	for i := range 62 {
		manyEntries[fmt.Sprint("k", i)] = "v"
	}
	manyBytes := map[string]string{"user_id": "ada", "largest": strings.Repeat("x", 16<<10-17)}
	for _, full := range []map[string]string{manyEntries, manyBytes} {
		r := start(t)
		id := must[*pb.Session](t)(r.CreateSession(r.ctx(), &pb.CreateSessionRequest{Metadata: full})).Id
		call := r.record(obj{"session_id": id, "input": "q", "output": "a", "session_metadata": obj{"memory": "off"}})
		want := stored.WithPrivateMark(full)
		delete(want, "largest")
		if got := r.nodeByID(id).GetSession().Metadata; !maps.Equal(got, want) || len(call.Warnings) != 1 {
			t.Errorf("got the metadata %.20v and the warnings %v", got, call.Warnings)
		}
		must[*pb.Session](t)(r.CloseSession(r.ctx(), &pb.CloseSessionRequest{SessionId: id}))
		r.record(obj{"session_id": id, "input": "next", "output": "a", "session_metadata": obj{"memory": "on"}})
		r.wantPrivate(2, 0)
	}
}

func TestAPrivateMarkReachesEveryDayOfAChat(t *testing.T) {
	t.Parallel()
	for marked := range 4 {
		r := start(t)
		must[*pb.RetentionPolicy](t)(r.setPerCallPolicy())
		r.putCheckpoints(checkpointOf("k", "1", "one"))
		for i, day := range []int{0, 1, 2, 1, 3} {
			value := map[bool]string{true: "off", false: "on"}[i == marked]
			r.recordAt(noonOf(day), obj{"input": fmt.Sprint("q", i), "output": "a", "session_metadata": obj{"memory": value}})
		}
		r.wantPrivate(5, 0)
	}
}

func TestAPrivateMarkReachesEverySessionOfALongChat(t *testing.T) {
	t.Parallel()
	r := start(t)
	must[*pb.RetentionPolicy](t)(r.setPerCallPolicy())
	const days = 410
	var calls []obj
	for day := range days {
		calls = append(calls, obj{"session_key": "k", "input": fmt.Sprint("zebra ", day), "output": "a", "start_time": noonOf(-day)})
	}
	r.web(nil).call("POST /v1/calls:batch", message.JSONText(obj{"calls": calls})).want(200)
	if n := len(r.nodesOf(stored.SessionType)); n != days {
		t.Fatalf("got %d sessions, want %d", n, days)
	}
	r.wantMentions("", "zebra", true)
	r.recordAt(noonOf(0), obj{"input": "q", "output": "a", "session_metadata": obj{"memory": "off"}})
	r.wantMentions("", "zebra", false)
	r.checkState()
}

func TestAPrivateMarkSurvivesArchivalAndExport(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id := a.recordWithMemory("k", "q", "off").SessionId
	a.archiveNow(id)
	a.record(obj{"session_key": "k", "input": "next", "output": "ok"})
	a.wantPrivate(2, 0)
	a.restoreNow(id)
	a.wantPrivate(2, 0)
	other := start(t)
	other.importFrom(a.rig)
	other.wantPrivate(2, 0)

	chunks, _, _ := a.export(id)
	for _, chunk := range chunks {
		for _, n := range chunk.Nodes {
			delete(n.GetSession().GetMetadata(), "memory")
		}
	}
	if _, err := other.importChunks(chunks...); err == nil {
		t.Error("an import of the session without its mark was accepted")
	}
	other.wantPrivate(2, 0)
}

func TestPluginsCannotMaskAPrivateMark(t *testing.T) {
	t.Parallel()
	masksAll := on("masks-all", func(_ context.Context, c *sdk.Call) error {
		for name := range c.Texts() {
			if c.Hook == sdk.BeforeCreateSession {
				c.Set(name, "***")
			}
		}
		return nil
	})
	r := start(t, with(plugged(t, masksAll)))
	metadata := map[string]string{"memory": "off", "title": "secret"}
	created := must[*pb.Session](t)(r.CreateSession(r.ctx(), &pb.CreateSessionRequest{Metadata: metadata}))
	if created.Metadata["title"] != "***" {
		t.Fatalf("the plugin masked nothing: %v", created.Metadata)
	}
	r.recordWithMemory("first", "q", "off")
	r.turn("late", "q", "a:r")
	r.recordWithMemory("late", "next", "false")
	source := start(t)
	source.recordWithMemory("imported", "other", "off")
	r.importFrom(source)
	r.wantPrivate(4, 0)
}

func TestALateMarkReachesASessionThatCannotBeChanged(t *testing.T) {
	t.Parallel()
	for name, freeze := range map[string]func(a *archiveRig, id string){
		"held":     func(a *archiveRig, id string) { a.hold(id, "case 7") },
		"archived": func(a *archiveRig, id string) { a.archiveNow(id) },
	} {
		a := startArchiveRig(t)
		call := a.turn("k", "I keep bees", "a:Noted")
		memories := graphgrpc.NewMemoryServiceClient(a.conn)
		must[*pb.Memory](t)(memories.Put(a.ctx(), &pb.PutMemoryRequest{Text: "Keeps bees", SourceIds: []string{call.PromptId}}))
		recalled := func() string {
			return must[*pb.RecallResponse](t)(memories.Recall(a.ctx(), &pb.RecallRequest{Q: "bees"})).Text
		}
		freeze(a, call.SessionId)
		if text := recalled(); !strings.Contains(text, "Keeps bees") {
			t.Fatalf("%s: before the mark, a recall has %q", name, text)
		}
		a.recordWithMemory("k", "next", "off")
		a.recordWithMemory("k", "last", "off")
		if text := recalled(); text != "" {
			t.Errorf("%s: after the mark, a recall has %q", name, text)
		}
		if markers := a.nodesOf(stored.ForgottenType); len(markers) != 1 {
			t.Errorf("%s: got %d markers, want 1", name, len(markers))
		}
		a.checkState()
	}
}

func TestSpansMarkAPrivateChatInAnyOrder(t *testing.T) {
	t.Parallel()
	for _, mark := range []obj{
		{"metadata.memory": "off"}, {"metadata": `{"memory": false}`}, {"langfuse.trace.metadata.memory": `"off"`},
		{"ai.telemetry.metadata.memory": "off"}, {"traceloop.association.properties.memory": "False"},
	} {
		all := []*tracepb.Span{chatSpan(1, 3, 2, "q", "a:r"), calltest.Span(1, 2, 1, mark), keySpan(1, 1, 0, "k")}
		for _, order := range [][]int{{0, 1, 2}, {2, 1, 0}, {1, 0, 2}, {0, 2, 1}, {1, 2, 0}, {2, 0, 1}} {
			r := start(t)
			r.ingest(spans(chatSpan(2, 2, 1, "other", "a:r"), keySpan(2, 1, 0, "other")))
			for _, i := range order {
				r.ingest(spans(all[i]))
			}
			r.wantPrivate(1, 1)
		}
	}
}

func TestAPrivateMarkSurvivesAMerge(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.recordWithMemory("k", "first", "on")
	r.ingest(spans(calltest.ChatSpanWith(obj{"metadata.memory": "off"})))
	r.wantPrivate(1, 1)
	r.ingest(spans(keySpan(1, 9, 0, "k")))
	r.wantPrivate(1, 0)
}

func TestAPrivateMarkSurvivesASplit(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.ingest(spans(chatSpan(1, 3, 2, "q", "a:r"), calltest.Span(1, 2, 1, obj{"user.id": "ada"})))
	r.ingest(spans(chatSpan(1, 5, 4, "other", "a:r")))
	r.record(obj{"session_id": r.nodesOf(stored.SessionType)[0].Id, "input": "x", "output": "y", "session_metadata": obj{"memory": "off"}})
	r.wantPrivate(1, 0)
	r.ingest(spans(calltest.Span(1, 4, 1, obj{"user.id": "bob"})))
	r.wantPrivate(2, 0)
}

func TestAnUpdateOfALangfuseTraceMarksItsChat(t *testing.T) {
	t.Parallel()
	r := start(t)
	send := func(id, kind, body string) {
		event := fmt.Sprintf(`{"batch": [{"id": %q, "type": %q, "timestamp": "2025-03-01T12:00:00Z", "body": %s}]}`, id, kind, body)
		r.web(nil).call("POST /api/public/ingestion", event).want(207, `"errors":[]`)
	}
	send("1", "trace-create", `{"id": "t", "sessionId": "k", "userId": "ada"}`)
	send("2", "generation-create", `{"id": "g", "traceId": "t", "model": "m", "input": "q", "output": "a"}`)
	r.wantPrivate(0, 1)
	send("3", "trace-create", `{"id": "t", "metadata": {"memory": false}}`)
	r.wantPrivate(1, 0)
}

func TestImportedChatsAndCallsKeepAPrivateMark(t *testing.T) {
	t.Parallel()
	members := ""
	for i := range 70 {
		members += fmt.Sprintf(`"a%d": "v", `, i)
	}
	const chat = `"messages": [{"role": "user", "content": "q"}, {"role": "assistant", "content": "a"}]`
	const call = `"request": {"model": "m", "messages": [{"role": "user", "content": "q"}]}, "response": {"id": "chatcmpl-1", ` +
		`"object": "chat.completion", "model": "m", "choices": [{"message": {"role": "assistant", "content": "a"}}]}`
	for _, mark := range []string{`"memory": "off"`, `"metadata": {"memory": false}`} {
		for _, content := range []string{chat, call} {
			for _, asCalls := range []bool{false, true} {
				r := chatRig{startNodes(t, 1)[0]}
				r.importChats(`{"conversation_id": "c", `+members+mark+", "+content+"}", importer.Options{AsCalls: asCalls})
				r.wantPrivate(1, 0)
			}
		}
	}
}
