package apitest

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/mcp"
)

func (f *forgetful) importOptions(o importer.Options) importer.Options {
	o.Graph = graphgrpc.NewMemoryGraphServiceClient(f.conn)
	o.Memories = f.conn
	o.Namespace = []string{"facts"}
	return o
}

// importText imports a text, and returns how much it skipped.
func (f *forgetful) importText(text string, o importer.Options) int64 {
	f.t.Helper()
	return f.importSummary(text, o).Skipped
}

func (f *forgetful) importSummary(text string, o importer.Options) importer.Summary {
	f.t.Helper()
	source := importer.Source{Name: "file", Open: func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(text)), nil }}
	client := graphgrpc.NewGraphTransferServiceClient(f.conn)
	return must[importer.Summary](f.t)(importer.Import(f.t.Context(), client, []importer.Source{source}, f.importOptions(o)))
}

// passDays moves the clock past the marks that refuse late calls.
func (f *forgetful) passDays(days int) {
	f.log.Set(func() { f.log.Stamp = max(f.log.Stamp, time.Now().UnixNano()) + int64(days)*int64(24*time.Hour) })
	f.session()
}

func (f *forgetful) wantStored(when, text string, want bool) {
	f.t.Helper()
	export, _ := f.exportAs(&pb.ExportRequest{})
	if got := strings.Contains(fmt.Sprint(export), text); got != want {
		f.t.Errorf("%s: %q is stored: got %t, want %t", when, text, got, want)
	}
}

// filesOfAda returns files in which ada says a text. date is a JSON member with its comma, or empty.
func filesOfAda(text, date string) map[string]string {
	messages := fmt.Sprintf(`[{%[2]s"role":"user","content":%[1]q},{%[2]s"role":"assistant","content":"ok"}]`, text, date)
	chat := fmt.Sprintf(`{"thread_id":"t-%s","user_id":"ada","messages":%s}`, text, messages)
	return map[string]string{
		"chat":     chat,
		"as calls": chat,
		"memory":   fmt.Sprintf(`{%s"memory":%q,"user_id":"ada"}`, date, text),
		"log": fmt.Sprintf(`{%s"session_id":"s-%s","request":{"model":"m","user":"ada","messages":[{"role":"user","content":%[2]q}]},"response":"ok"}`,
			date, text),
	}
}

func TestAnImportDoesNotUndoAnErasureFortyDaysLater(t *testing.T) {
	t.Parallel()
	const before = `"timestamp":"2020-03-01T09:00:00Z",`
	for kind := range filesOfAda("", "") {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			f := startForgetful(t)
			o := importer.Options{AsCalls: kind == "as calls"}
			old := filesOfAda("walnut", before)[kind]
			f.importText(old, o)
			export, _ := f.exportAs(&pb.ExportRequest{})
			f.eraseNow(&pb.EraseRequest{User: "ada"})
			f.passDays(40)

			for name, file := range map[string]string{"the old file": old, "an undated file": filesOfAda("walnuts", "")[kind]} {
				s := f.importSummary(file, o)
				imported := s.Records() - s.SkippedMemories + s.Created + s.Unchanged
				if s.Skipped == 0 || s.SkippedErased != s.Skipped || imported != 0 {
					t.Errorf("%s: got %+v, want everything skipped as erased", name, s)
				}
				f.wantStored(name, "walnut", false)
			}
			_, err := f.importChunks(export...)
			wantRefusal(t, err, codes.NotFound, "SESSION_ERASED", "was erased")
			if marks := fmt.Sprint(f.nodesOf(stored.MarksType)); !strings.Contains(marks, "removed_at") || strings.Contains(marks, `"ada"`) {
				t.Errorf("got the marks %s, want some without her name", marks)
			}

			after := fmt.Sprintf(`"said_at":%q,"timestamp":%[1]q,`, f.log.Now().Format(time.RFC3339))
			f.importText(filesOfAda("pear", after)[kind], o)
			f.wantStored("dated after the erasure", "pear", true)
			f.record(obj{"session_metadata": asUser("ada"), "input": "plum", "output": "a", "start_time": "2020-03-01T09:00:00Z"})
			f.wantStored("a live call", "plum", true)
			f.importText(old, importer.Options{AsCalls: o.AsCalls, IncludeErased: true})
			f.importText(old, o)
			f.wantStored("included once", "walnut", true)
		})
	}
}

func TestTheErasureOfASuspendedTenantRefusesLateCalls(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.passDays(0) // the log's clock catches up with that of the erasure
	f.createTenant("acme", nil)
	acme := f.sending(keyTenant, "acme")
	call := obj{"session_metadata": asUser("ada"), "input": "walnut", "output": "a", "start_time": "2020-03-01T09:00:00Z"}
	acme.record(call)
	f.updateTenant(&pb.UpdateTenantRequest{Name: "acme", Suspended: new(true)})
	started := must[*pb.Erasure](t)(f.Erase(f.ctx(keyTenant, "acme"), &pb.EraseRequest{User: "ada"}))
	f.ErasureServiceClient = graphgrpc.NewErasureServiceClient(acme.conn)
	f.work(started.ErasureId, f.worker.Graph, isDone)
	f.updateTenant(&pb.UpdateTenantRequest{Name: "acme", Suspended: new(false)})

	_, err := acme.tryRecord(call)
	wantRefusal(t, err, codes.FailedPrecondition, "SESSION_ERASED", "was erased")
	f.record(call) // in another tenant
	f.passDays(2)
	acme.record(call)
}

func TestARestoreWritesTheLastingMarksOfAReceiptOnce(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.session()
	file := f.backUp()
	chat := filesOfAda("walnut", "")["chat"]
	f.importText(chat, importer.Options{})
	issued := f.eraseNow(&pb.EraseRequest{User: "ada"})
	issued.Started = issued.Started.Add(-40 * 24 * time.Hour)

	restored, _ := restoreWith(t, file, []receipt.Receipt{issued})
	restored, _ = restoreWith(t, restored.backUp(), []receipt.Receipt{issued})
	restored.importText(chat, importer.Options{})
	restored.wantStored("after the restore", "walnut", false)
	if marks := restored.nodesOf(stored.MarksType); len(marks) != 1 {
		t.Errorf("got %d nodes of marks, want 1", len(marks))
	}
}

func TestTheReplayOnABackupOfLevel7StoresNoMark(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.importText(filesOfAda("walnut", "")["chat"], importer.Options{})
	f.overwriteLevel(7)
	file := f.backUp()
	f.overwriteLevel(fsm.FeatureLevel)
	restored, _ := restoreWith(t, file, []receipt.Receipt{f.eraseNow(&pb.EraseRequest{User: "ada"})})
	restored.wantStored("after the restore", "walnut", false)
	if marks := restored.nodesOf(stored.MarksType); len(marks) > 0 {
		t.Errorf("got %v, want no marks", marks)
	}
}

func TestRepeatingAnErasureWithoutMarksStoresThem(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	chat := filesOfAda("walnut", "")["chat"]
	f.importText(chat, importer.Options{})
	f.eraseNow(&pb.EraseRequest{User: "ada"})
	f.dropNodes(stored.MarksType) // as below feature level 8

	f.eraseNow(&pb.EraseRequest{User: "ada", DeletedBefore: true})
	f.passDays(40)
	f.importText(chat, importer.Options{})
	f.wantStored("after a repeated erasure", "walnut", false)
}

func TestAnImportDoesNotUndoTheDeletionOfAMemory(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.usePlugins(maskingHost(t))
	const file = `{"id":"m","memory":"walnut for a@example.com"}`
	f.importText(file, importer.Options{})
	export, _ := f.exportAs(&pb.ExportRequest{})
	remove := func() {
		must[*emptypb.Empty](t)(f.memories().Delete(f.ctx(), &pb.MemoryRef{Namespace: []string{"facts"}, Key: "m"}))
	}
	remove()
	f.passDays(40)
	for _, again := range []string{file, `{"id":"other","memory":"walnut for a@example.com"}`, `{"id":"m","memory":"walnut, before an edit"}`} {
		if skipped := f.importText(again, importer.Options{}); skipped != 1 {
			t.Errorf("%s: got %d skipped, want 1", again, skipped)
		}
	}
	f.wantStored("imported again", "walnut", false)

	for name, restore := range map[string]func(){
		"our own export": func() { must[*pb.ImportResponse](t)(f.importChunks(export...)) },
		"included":       func() { f.importText(file, importer.Options{IncludeErased: true}) },
		"dated later": func() {
			f.importText(`{"id":"m","memory":"walnut","said_at":"2200-01-01T00:00:00Z"}`, importer.Options{})
		},
	} {
		restore()
		f.wantStored(name, "walnut", true)
		remove()
	}
}

func TestAnImportFindsAMemoryThatWasDeletedAndStoredAgain(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	const file = `{"id":"m","memory":"walnut"}`
	f.importText(file, importer.Options{})
	must[*emptypb.Empty](t)(f.memories().Delete(f.ctx(), &pb.MemoryRef{Namespace: []string{"facts"}, Key: "m"}))
	f.importText(file, importer.Options{IncludeErased: true})
	if s := f.importSummary(file, importer.Options{}); s.Unchanged != 1 || s.Skipped != 0 {
		t.Errorf("got %+v, want the memory unchanged", s)
	}
}

// followOnce follows a file with a text until the first import has ended.
func (f *forgetful) followOnce(path, text string, o importer.Options) {
	f.t.Helper()
	must[int](f.t)(0, os.WriteFile(path, []byte(text), 0o600))
	ctx, stop := context.WithCancel(f.t.Context())
	defer stop()
	client := graphgrpc.NewGraphTransferServiceClient(f.conn)
	must[int](f.t)(0, importer.Follow(ctx, client, []string{path}, f.importOptions(o), func(_ importer.Summary, err error) {
		must[int](f.t)(0, err)
		stop()
	}))
}

func TestFollowingStoresOnlyTheTurnsAfterADeletion(t *testing.T) {
	t.Parallel()
	for _, asCalls := range []bool{false, true} {
		f := startForgetful(t)
		o := importer.Options{AsCalls: asCalls}
		path := filepath.Join(t.TempDir(), "chats.csv")
		file := "conversation_id,role,content,timestamp\n"
		previous := "nothing"
		for _, word := range []string{"walnut", "pear", "plum"} {
			f.passDays(1)
			now := f.log.Now().UTC()
			file += fmt.Sprintf("ticket-7,user,%s,%s\nticket-7,assistant,answer %d,%s\n",
				word, now.Format(time.RFC3339), len(file), now.Add(time.Second).Format(time.RFC3339))
			f.followOnce(path, file, o)
			when := fmt.Sprintf("as calls %t", asCalls)
			f.wantStored(when, word, true)
			f.wantStored(when, previous, false)
			f.passDays(1)
			for _, session := range f.nodesOf(stored.SessionType) {
				f.deleteSessionNow(session.Id)
			}
			previous = word
		}
		f.importText(file, o)
		f.wantStored("imported without following", "walnut", true)
	}
}

func TestFollowingLeavesOutDeletedSpansAndLoggedCalls(t *testing.T) {
	t.Parallel()
	lines := map[string]string{
		"spans": `{"resourceSpans":[{"scopeSpans":[{"spans":[{"traceId":"%032[2]x","spanId":"%016[2]x","name":%[1]q,"attributes":[` +
			`{"key":"openinference.span.kind","value":{"stringValue":"CHAIN"}},{"key":"input.value","value":{"stringValue":%[1]q}}],` +
			`"startTimeUnixNano":"1600000000000000000","endTimeUnixNano":"1600000001000000000"}]}]}]}`,
		"logged calls": `{"request":{"model":"m%[2]d","messages":[{"role":"user","content":%[1]q}]},"response":"ok"}`,
	}
	for kind, line := range lines {
		for _, expires := range []bool{false, true} {
			f := startForgetful(t)
			path := filepath.Join(t.TempDir(), "file.jsonl")
			file := fmt.Sprintf(line+"\n", "walnut", 1)
			f.followOnce(path, file, importer.Options{})
			when := fmt.Sprintf("%s, expires %t", kind, expires)
			f.wantStored(when, "walnut", true)
			if expires {
				f.archiveEverySession()
				f.expireEverySession()
			} else {
				f.deleteSessionNow(f.nodesOf(stored.SessionType)[0].Id)
			}
			file += fmt.Sprintf(line+"\n", "pear", 2)
			f.followOnce(path, file, importer.Options{})
			f.wantStored(when, "walnut", false)
			f.wantStored(when, "pear", true)
			f.importText(file, importer.Options{})
			f.wantStored(when+", without following", "walnut", true)
		}
	}
}

func TestAnImportDoesNotUndoRemovalsFromAKnowledgeGraph(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	const file = `{"type":"entity","name":"walnut","entityType":"tree","observations":["a"]}
{"type":"entity","name":"pear","entityType":"tree","observations":["b"]}
{"type":"entity","name":"plum","entityType":"tree","observations":["c"]}
{"type":"relation","from":"plum","to":"quince","relationType":"shades"}`
	entity := func(name string) obj {
		return obj{"entities": []any{obj{"name": name, "entityType": "tree", "observations": []string{}}}}
	}
	f.callTool("ada", "create_entities", entity("walnut"))
	f.callTool("", "create_entities", entity("pear"))
	relation := obj{"relations": []any{obj{"from": "plum", "to": "quince", "relationType": "shades"}}}
	f.callTool("", "create_relations", relation)
	f.eraseNow(&pb.EraseRequest{User: "ada"})
	f.callTool("", "delete_entities", obj{"entityNames": []string{"pear"}})
	f.callTool("", "delete_relations", relation)
	f.passDays(40)

	for _, include := range []bool{false, true} {
		got := must[mcp.Merged](t)((&mcp.Client{Conn: f.conn}).Merge(importer.WithErased(t.Context(), include), []byte(file)))
		if want := map[bool]int{false: 3}[include]; got.Skipped != want {
			t.Errorf("include %t: got %+v, want %d skipped", include, got, want)
		}
		f.wantStored("a new entity", "plum", true)
		for _, text := range []string{"walnut", "pear", "quince"} {
			f.wantStored(fmt.Sprint("include ", include), text, include)
		}
	}

	f.importText(file, importer.Options{})
	must[*emptypb.Empty](t)(f.memories().Delete(f.ctx(), &pb.MemoryRef{Namespace: []string{"facts", "mcp", "entities"}, Key: "pear"}))
	if s := f.importSummary(file, importer.Options{}); s.SkippedErased != 1 || s.Unchanged != 3 {
		t.Errorf("got %+v, want one record skipped and three unchanged", s)
	}
}

func TestAnImportDoesNotBringAnObservationBack(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	merge := func(include bool, observations string, want mcp.Merged) {
		t.Helper()
		file := `{"type":"entity","name":"Ada","entityType":"person","observations":[` + observations + `]}`
		want.Entities = 1
		if got := must[mcp.Merged](t)((&mcp.Client{Conn: f.conn}).Merge(importer.WithErased(t.Context(), include), []byte(file))); got != want {
			t.Errorf("%s: got %+v, want %+v", observations, got, want)
		}
	}
	want := func(observations string) {
		t.Helper()
		if got := f.callTool("", "read_graph", obj{}); !strings.Contains(got, `"name":"Ada","observations":[`+observations+`]`) {
			t.Errorf("got %s, want the observations %s", got, observations)
		}
	}
	add := func(user, text string) {
		f.callTool(user, "add_observations", obj{"observations": []any{obj{"entityName": "Ada", "contents": []string{text}}}})
	}
	merge(false, `"kept","deleted"`, mcp.Merged{ChangedEntities: 1, NewEntities: 1})
	f.callTool("", "delete_observations", obj{"deletions": []any{obj{"entityName": "Ada", "observations": []string{"deleted"}}}})
	add("bob", "added")
	additions := must[*pb.ListMemoriesResponse](t)(f.memories().List(f.ctx(), &pb.ListMemoriesRequest{Namespace: []string{"mcp", "additions"}}))
	f.callTool("bob", "forget", obj{"id": additions.Memories[0].Id})
	f.passDays(40)

	merge(false, `"kept","deleted","added"`, mcp.Merged{Skipped: 1})
	want(`"kept"`)
	merge(false, `"first","kept","deleted","added","last"`, mcp.Merged{ChangedEntities: 1})
	want(`"kept","first","last"`)
	add("", "deleted") // a live write is not refused, and does not hinder an import
	merge(false, `"deleted","newer"`, mcp.Merged{ChangedEntities: 1})
	merge(true, `"added"`, mcp.Merged{ChangedEntities: 1})
	want(`"kept","first","last","deleted","newer","added"`)

	const other = `{"type":"entity","name":"Eve","entityType":"person","observations":["deleted"]}`
	if got := must[mcp.Merged](t)((&mcp.Client{Conn: f.conn}).Merge(t.Context(), []byte(other))); got.NewEntities != 1 {
		t.Errorf("the same text in another entity: got %+v", got)
	}
}

func TestAnImportDoesNotBringAMaskedObservationBackOnAnotherNode(t *testing.T) {
	t.Parallel()
	const file = `{"type":"entity","name":"Ada","entityType":"person","observations":["kept","walnut for ` + dave + `"]}`
	first := startForgetful(t, maskingHost(t))
	other := startOn(t, first.log, maskingHost(t))
	merge := func(node *rig) mcp.Merged {
		return must[mcp.Merged](t)((&mcp.Client{Conn: node.conn}).Merge(t.Context(), []byte(file)))
	}
	merge(first.rig)
	first.wantStored("imported", "walnut for [mail]", true)
	deletion := obj{"entityName": "Ada", "observations": []string{"walnut for [mail]"}}
	first.callTool("", "delete_observations", obj{"deletions": []any{deletion}})
	first.passDays(40)

	if got := merge(other); got != (mcp.Merged{Entities: 1, Skipped: 1}) {
		t.Errorf("got %+v, want the entity skipped", got)
	}
	first.wantStored("imported again", "walnut", false)
	first.wantStored("imported again", "kept", true)
}

func TestAnImportDoesNotBringAHistoryBack(t *testing.T) {
	t.Parallel()
	namespace := []string{"openai-agents", "chat"}
	for name, remove := range map[string]func(f *forgetful, sessionID string){
		"erased":           func(f *forgetful, _ string) { f.eraseNow(&pb.EraseRequest{User: "ada"}) },
		"with its session": (*forgetful).deleteSessionNow,
		"cleared": func(f *forgetful, _ string) {
			must[*emptypb.Empty](t)(f.memories().Delete(f.ctx(), &pb.MemoryRef{Namespace: namespace, Key: "000000000001"}))
		},
	} {
		f := startForgetful(t)
		session := f.record(obj{"session_key": "chat", "session_metadata": asUser("ada"), "input": "q", "output": "a"}).SessionId
		f.putHistory("chat", "", 1, 1)
		remove(f, session)
		f.passDays(40)
		put := &pb.PutMemoryRequest{Namespace: namespace, Key: "000000000001", Text: "walnut"}
		for _, imported := range []bool{true, false} {
			_, err := f.memories().Batch(f.ctx(), &pb.BatchMemoriesRequest{Puts: []*pb.PutMemoryRequest{put}, Imported: imported})
			f.wantStored(fmt.Sprintf("%s, imported %t: %v", name, imported, err), "walnut", !imported)
		}
	}
}
