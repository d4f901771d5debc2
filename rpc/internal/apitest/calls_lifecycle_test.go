package apitest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// zebraHistory has the word in every place that holds text: a system prompt, a chunked prompt, reasoning and a tool result.
func zebraHistory() []any {
	thought := callsTools("c1")
	thought["reasoning_content"] = "zebra thought"
	return say("s:zebra rules", strings.Repeat("zebra ", graph.MaxContentBytes/5), thought, toolResult("c1", "zebra found"), "a:zebra answer")
}

// wantContinued checks that the session of zebraHistory is whole, is found by its key, and recognizes its messages.
func (r *rig) wantContinued(first *pb.RecordCallResponse) {
	r.t.Helper()
	history := zebraHistory()
	r.wantContext(first.ResponseId, history[:4]...)
	if next := r.turn("zebra key", append(history, "more", "a:done")...); next.SessionId != first.SessionId {
		r.t.Errorf("the key leads to session %s, want %s", next.SessionId, first.SessionId)
	}
	r.wantCounts(1, 2, 3, 1)
}

//test:norace
func TestRecordedCallsSurviveExportAndImport(t *testing.T) {
	t.Parallel()
	source, other := start(t), startOtherCluster(t, fsm.FeatureLevel)
	first := source.turn("zebra key", zebraHistory()...)
	other.take(source.lines())
	other.take(source.lines())
	if !slices.Equal(source.lines(), other.lines()) {
		t.Error("the export of the import differs")
	}
	other.wantContinued(first)
}

//test:norace
func TestRecordedCallsSurviveArchival(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	first := f.turn("zebra key", zebraHistory()...)
	f.archiveNow(first.SessionId)
	f.sweep()
	if found := f.remains("zebra rules", "zebra zebra", "zebra thought"); len(found) > 0 {
		t.Errorf("archived text is in %v", found)
	}
	f.restoreNow(first.SessionId)
	f.wantContinued(first)
}

//test:norace
func TestRecordedCallsSurviveBackup(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	first := f.turn("zebra key", zebraHistory()...)
	restored, _ := restoreWith(t, f.backUp(), nil)
	restored.wantContinued(first)
}

// recordedRows lists the rows of nodes and of the lookup index, except those of lasting marks.
func (r *rig) recordedRows() (found []string) {
	snap := r.log.Machine.Store().Snapshot()
	defer snap.Close()
	var ofMarks []string
	for n, err := range stored.Walk(snap.View(graph.DefaultTenant), graph.Walk{Type: stored.MarksType}) {
		ofMarks = append(ofMarks, fmt.Sprint(" position ", must[stored.Node](r.t)(n, err).Record.Position))
	}
	err := snap.WalkRows(func(key, _ []byte) error {
		isOfMarks := slices.ContainsFunc(ofMarks, func(end string) bool { return strings.HasSuffix(store.Describe(key), end) })
		if space := store.Space(key); !isOfMarks && (space == "node" || space == "lookup index") {
			found = append(found, store.Describe(key))
		}
		return nil
	})
	if err != nil {
		r.t.Fatal(err)
	}
	return found
}

//test:norace
func TestDeletingARecordedSessionLeavesNothing(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	history := zebraHistory()
	for i := range 400 { // more rows than one command deletes
		history = append(history, say(fmt.Sprint("q", i), "a:r")...)
	}
	first := f.turn("zebra key", history...)
	if _, err := f.DeleteSession(f.ctx(), &pb.DeleteSessionRequest{SessionId: first.SessionId}); err != nil {
		t.Fatal(err)
	}
	again := f.turn("zebra key", "q", "a:r")
	if _, err := f.DeleteSession(f.ctx(), &pb.DeleteSessionRequest{SessionId: again.SessionId}); err != nil || again.SessionId == first.SessionId {
		t.Fatalf("the key of a deleted session leads to %s; %v", again.SessionId, err)
	}
	for sweeps, chore := 0, []byte{}; chore != nil; sweeps++ {
		if chore = must[[]byte](t)(f.log.Machine.GC(fsm.Retention{})); chore != nil {
			f.log.Apply(chore)
		}
		if sweeps%5 == 0 || chore == nil {
			f.checkState()
		}
	}
	if found := append(f.recordedRows(), f.remains("zebra")...); len(found) > 0 {
		t.Errorf("left: %v", found)
	}
}

//test:norace
func TestAnErasedKeyRefusesEarlierCallsForADay(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.changeUser(maskUser)
	late := obj{"session_key": "zebra key", "input": "zebra late", "start_time": f.server.cfg.Clock()}
	f.turn("zebra key", zebraHistory()...)
	f.record(obj{"session_key": "zebra key", "input": "zebra", "session_metadata": obj{"user": dave}})
	f.eraseNow(eraseUser(dave))
	_, err := f.tryRecord(late)
	wantRefusal(t, err, codes.FailedPrecondition, "SESSION_ERASED", "dated before")
	if found := append(f.recordedRows(), f.remains("zebra")...); len(found) > 0 || f.logged("zebra late") > 0 {
		t.Errorf("left: %v", found)
	}
	f.turn("zebra key", "a new conversation", "a:r")
	f.log.Set(func() { f.log.Stamp += int64(24 * time.Hour) })
	f.record(late)
	f.wantCounts(1, 2, 2, 0)
}

func TestRecordedCallsBelongToTheirTenant(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	acme := f.forgetfulTwin("acme")
	call := obj{"session_key": "k", "call_id": "c", "input": "q", "output": "r"}
	own, theirs := f.record(call), acme.record(call)
	acme.turn("zebra key", zebraHistory()...)
	_, err := f.calls().GetContext(f.ctx(), &pb.GetContextRequest{ResponseId: theirs.ResponseId})
	if wantRefusal(t, err, codes.NotFound, "NOT_FOUND", "not found"); own.SessionId == theirs.SessionId {
		t.Error("two tenants share a session")
	}
	id := must[*logpb.Tenant](t)(f.server.Tenants.RowByName("acme")).Id
	e := must[*pb.Erasure](t)(f.tenants().Delete(f.ctx(), &pb.DeleteTenantRequest{Name: "acme"}))
	f.receiptOf(e)
	if found := append(f.rowsOfTenant(id), f.remains("zebra")...); len(found) > 0 {
		t.Errorf("left: %v", found)
	}
	f.wantContext("c", "q")
}

//test:norace
func TestPluginsSeeOnlyNewMessagesWhole(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var seen []string
	after := 0
	r := start(t, with(plugged(t, on("mask", func(_ context.Context, c *sdk.Call) error {
		mu.Lock()
		defer mu.Unlock()
		if c.Hook == sdk.AfterCreateNode {
			after++
		}
		for _, field := range []string{"content", "result", "metadata.session_key"} {
			if text := c.Value(field); c.Hook.Before() && strings.Contains(text, "zebra") {
				seen = append(seen, fmt.Sprintf("%.13s %d", text, len(text)))
				c.Set(field, strings.ReplaceAll(text, "zebra", "horse"))
			}
		}
		return nil
	}))))
	history := zebraHistory()
	call := func(messages ...any) *pb.RecordCallResponse {
		return r.record(obj{"session_key": "zebra key", "input": say(messages[:len(messages)-1]...), "output": say(messages[len(messages)-1])})
	}
	first, second := call(history...), call(append(history, "more", "a:done")...)
	want := []string{"zebra key 9", "zebra rules 11", "zebra zebra z 1200000", "zebra thought 13", "zebra found 11", "zebra answer 12"}
	if !slices.Equal(seen, want) || after != 6 || first.SessionId != second.SessionId || r.logged("zebra") > 0 {
		t.Errorf("plugins saw %q and %d stored nodes; sessions %s and %s", seen, after, first.SessionId, second.SessionId)
	}
	for i, m := range r.contextMessages(second.ResponseId) {
		if m := m.(obj); (m["changed"] == true) != (i < 5) || strings.Contains(fmt.Sprint(m), "horse") != (i < 5) {
			t.Errorf("message %d is %.200s", i, fmt.Sprint(m))
		}
	}
	r.wantCounts(1, 2, 3, 1)
}

func TestARefusedMessageDoesNotBlockLaterCalls(t *testing.T) {
	t.Parallel()
	r := start(t, with(plugged(t, on("guard", func(_ context.Context, c *sdk.Call) error {
		switch text := c.Value("content") + c.Value("result") + c.Value("metadata.user"); {
		case text == "crash":
			return errors.New("crashed")
		case strings.Contains(text, "secret") && c.Hook.Before():
			return sdk.Refuse("content", "holds a secret")
		}
		return nil
	}))))
	history := say("secret 1", callsTools("c1"), toolResult("c1", "secret 2"))
	first := r.record(obj{"session_key": "k", "input": history, "output": "secret 3", "usage": obj{"prompt_tokens": 9}})
	if len(first.Refused) != 3 || first.Refused[1].Field != "input[2]" || !strings.Contains(first.Refused[0].Reason, "guard: holds a secret") ||
		r.nodeByID(first.ResponseId).GetResponse().TokenUsage.PromptTokens != 9 {
		t.Errorf("reply %v", first)
	}
	second := r.record(obj{"session_key": "k", "input": append(history, say("a:secret 3", "q")...), "output": "r"})
	refused := func(role string) obj { return obj{"role": role, "content": "", "refused": true} }
	result := refused("tool")
	result["tool_call_id"] = "c1"
	r.wantContext(second.ResponseId, refused("user"), callsTools("c1"), result, refused("assistant"), "q")
	if len(second.Refused) > 0 || r.logged("secret") > 0 {
		t.Errorf("refused again: %v", second.Refused)
	}
	_, err := r.tryRecord(obj{"input": "q", "session_metadata": obj{"user": "secret"}})
	wantRefusal(t, err, codes.InvalidArgument, fixture.InfoOf(err).Reason, "holds a secret")
	if _, err := r.tryRecord(obj{"session_key": "k", "input": "crash"}); err == nil {
		t.Error("a message that a plugin could not check was stored")
	}
	r.wantCounts(1, 1, 3, 1)

	source := start(t)
	source.turn("k", "s:secret 4", "q", "a:r")
	chunks, _ := source.exportAs(&pb.ExportRequest{})
	if _, err := r.importChunks(chunks...); err == nil || r.logged("secret") > 0 {
		t.Errorf("an imported system prompt passed the plugins: %v", err)
	}
}
