package apitest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

const quotedQuestion = "My landlord in Coimbra kept the deposit, can I sue?"

// A quoted has Ada's question, and the records that her erasure lists.
type quoted struct {
	*forgetful
	// title is alone in its session. classified shares a worker's session with a call about Bob. summary names a service.
	title, classified, summary *pb.RecordCallResponse
	nearMiss                   string
}

func startQuoted(t *testing.T) *quoted {
	q := &quoted{forgetful: startForgetful(t)}
	q.record(obj{"session_key": "chat", "session_metadata": obj{"user": "ada"}, "input": quotedQuestion, "output": "Perhaps."})
	q.title = q.record(obj{"session_key": "title", "input": "Write a title for: " + quotedQuestion, "output": "A title"})
	q.classified = q.record(obj{"session_key": "worker", "input": "Classify: " + quotedQuestion, "output": "legal"})
	q.record(obj{"session_key": "worker", "input": "Classify: How long does a sourdough starter last?", "output": "food"})
	q.summary = q.record(obj{"session_key": "job", "session_metadata": obj{"user": "job"}, "input": "Sum up: " + quotedQuestion, "output": "Rent."})
	q.nearMiss = q.record(obj{"session_key": "shop", "session_metadata": obj{"customer": "ada"}, "input": "giraffe", "output": "Yes."}).SessionId
	q.record(obj{"session_key": "bob", "session_metadata": obj{"user": "bob", "friend": "ada"}, "input": "Hello.", "output": "Hi."})
	return q
}

func (f *forgetful) showErasure(id string) *pb.Erasure {
	f.t.Helper()
	return must[*pb.Erasure](f.t)(f.ErasureServiceClient.Show(f.ctx(), &pb.ShowErasureRequest{ErasureId: id}))
}

// verdicts returns the action of a decision for each listed record.
func (f *forgetful) verdicts(d *pb.ErasureDecision) map[string]string {
	f.t.Helper()
	actions := map[string]string{}
	for _, r := range must[*pb.ErasurePreview](f.t)(f.Preview(f.ctx(), &pb.PreviewErasureRequest{Erasure: &pb.EraseRequest{Finish: d}})).Records {
		if r.Listed {
			actions[r.Id] = r.Action
		}
	}
	return actions
}

func (f *forgetful) wantState(id, state string, incomplete int) {
	f.t.Helper()
	got, count := f.showErasure(id).State, must[int](f.t)(f.server.Erasures.CountIncomplete())
	if got != state || count != incomplete {
		f.t.Errorf("the erasure is %s, and %d are incomplete; want %s and %d", got, count, state, incomplete)
	}
}

func (f *forgetful) wantInGraph(text string, want int) {
	f.t.Helper()
	if got := strings.Count(strings.Join(f.graphNow(), ""), text); got != want {
		f.t.Errorf("the graph has %q %d times, want %d", text, got, want)
	}
}

// evictErasures makes the cluster forget the erasures that have ended.
func (f *forgetful) evictErasures() {
	prefix := txn.NewID()
	for i := range graph.MaxErasures {
		done := &logpb.Erasure{Name: fmt.Sprint(prefix, i), OfTenant: uint32(graph.DefaultTenant), Step: logpb.ErasureStep_ERASURE_STEP_DONE, Memories: 1}
		must[*logpb.Erasure](f.t)(f.worker.Graph.Save(f.t.Context(), done))
	}
}

func eraseUnnamed(id string) *pb.EraseRequest {
	return &pb.EraseRequest{Finish: &pb.ErasureDecision{ErasureId: id, EraseUnnamed: true}}
}

func TestFinishingErasesTheListedRecordsThatNameNoUser(t *testing.T) {
	t.Parallel()
	q := startQuoted(t)
	first := q.eraseNow(eraseUser("ada"))
	q.wantState(first.Erasure, "incomplete", 1)
	q.wantInGraph("Coimbra", 3)
	decision := &pb.ErasureDecision{ErasureId: first.Erasure, EraseUnnamed: true}
	want := map[string]string{q.title.ResponseId: "erase", q.classified.ResponseId: "erase", q.summary.ResponseId: "keep", q.nearMiss: "keep"}
	if got := q.verdicts(decision); fmt.Sprint(got) != fmt.Sprint(want) || first.Undecided != 4 {
		t.Fatalf("%d are undecided: %v, want %v", first.Undecided, got, want)
	}
	second := q.eraseNow(&pb.EraseRequest{Finish: decision})
	if second.Finishes != first.Erasure || second.KeptCount != 2 || second.Memories != 0 || !slices.Contains(second.Kept, q.nearMiss) {
		t.Errorf("the second receipt: %+v", second)
	}
	q.wantState(first.Erasure, "done", 0)
	q.wantInGraph("Coimbra", 1)
	q.wantInGraph("sourdough", 1)
	q.wantInGraph("giraffe", 1)
	if left := q.nodesOf(stored.UndecidedType); len(left) > 0 {
		t.Errorf("the list remains: %v", left)
	}
	if _, err := q.Erase(q.ctx(), &pb.EraseRequest{Finish: decision}); status.Code(err) != codes.FailedPrecondition {
		t.Errorf("finishing again: %v", err)
	}
}

func TestADecisionNamesSingleRecords(t *testing.T) {
	t.Parallel()
	q := startQuoted(t)
	id := q.eraseNow(eraseUser("ada")).Erasure
	title := []string{q.title.ResponseId}
	for _, bad := range []*pb.EraseRequest{
		{Finish: &pb.ErasureDecision{ErasureId: id, Keep: []string{"unlisted"}}},
		{Finish: &pb.ErasureDecision{ErasureId: id, Keep: title, Erase: title}},
		{Finish: &pb.ErasureDecision{ErasureId: id, KeepAll: true, EraseAll: true}},
		{Finish: &pb.ErasureDecision{ErasureId: id, KeepAll: true, EraseUnnamed: true}},
		{Finish: &pb.ErasureDecision{ErasureId: id}, User: "bob"},
	} {
		if _, err := q.Erase(q.ctx(), bad); status.Code(err) != codes.InvalidArgument {
			t.Errorf("%v: %v", bad, err)
		}
	}
	q.eraseNow(&pb.EraseRequest{Finish: &pb.ErasureDecision{ErasureId: id, EraseAll: true, Keep: title}})
	q.wantInGraph("Write a title for: My landlord in Coimbra", 1)
	q.wantInGraph("Coimbra", 1)
	q.wantInGraph("giraffe", 0)
}

func TestFinishingErasesListedMemoriesAndTemplates(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.record(obj{"session_metadata": obj{"user": "ada"}, "input": quotedQuestion, "output": "Perhaps."})
	f.web(nil).postJSON("/v1/memories", obj{"text": "Asked: " + quotedQuestion})
	template := &pb.TemplateNode{Name: "example", TemplateText: "Example: " + quotedQuestion}
	must[*pb.TemplateNode](t)(f.CreateTemplate(f.ctx(), &pb.CreateTemplateRequest{Template: template}))
	id := f.eraseNow(eraseUser("ada")).Erasure
	f.wantInGraph("Coimbra", 2)
	f.eraseNow(&pb.EraseRequest{Finish: &pb.ErasureDecision{ErasureId: id, EraseAll: true}})
	if left := f.remains("Coimbra"); len(left) > 0 {
		t.Errorf("the rows %q remain", left)
	}
}

func TestAListedCallThatWasArchivedIsNotGone(t *testing.T) {
	t.Parallel()
	q := startQuoted(t)
	id := q.eraseNow(eraseUser("ada")).Erasure
	q.archiveNow(q.title.SessionId)
	q.archiveNow(q.classified.SessionId)
	second := q.eraseNow(eraseUnnamed(id))
	if !slices.Equal(second.Sessions, []string{q.title.SessionId}) || q.archives() != 1 {
		t.Errorf("%d archives remain after %+v", q.archives(), second)
	}
	q.wantState(second.Erasure, "incomplete", 1)
	if got := q.verdicts(eraseUnnamed(second.Erasure).Finish); len(got) != 1 || got[q.classified.SessionId] != "keep" {
		t.Errorf("the worker's session is not listed as shared: %v", got)
	}
	if calls := q.listed(second.Erasure)[q.classified.SessionId].GetCalls(); calls != 2 {
		t.Errorf("the archived session has %d calls, want 2", calls)
	}
}

func TestALongListSurvivesTheEvictionOfItsErasure(t *testing.T) {
	t.Parallel()
	const copies = 1005
	f := startForgetful(t)
	f.record(obj{"session_metadata": obj{"user": "ada"}, "input": quotedQuestion, "output": "Perhaps."})
	web := f.web(nil)
	for i := range copies {
		web.postJSON("/v1/memories", obj{"key": fmt.Sprint(i), "text": quotedQuestion})
	}
	first := f.eraseNow(eraseUser("ada"))
	if first.Undecided != copies || first.ToReviewCount != copies || len(first.ToReview) != 1000 {
		t.Fatalf("%d undecided, %d to review, %d in the receipt", first.Undecided, first.ToReviewCount, len(first.ToReview))
	}
	f.evictErasures()
	if e := f.showErasure(first.Erasure); e.Undecided != copies || e.Receipt != nil {
		t.Errorf("after the eviction: %v", e)
	}
	f.wantState(first.Erasure, "incomplete", 1)
	f.eraseNow(eraseUnnamed(first.Erasure))
	f.wantInGraph("Coimbra", 0)
}

func TestARestoreRepeatsAnErasureAndItsFinish(t *testing.T) {
	t.Parallel()
	q := startQuoted(t)
	before := q.backUp()
	first := q.eraseNow(eraseUser("ada"))
	between := q.backUp()
	second := q.eraseNow(&pb.EraseRequest{Finish: &pb.ErasureDecision{ErasureId: first.Erasure, Erase: []string{q.summary.ResponseId}, EraseUnnamed: true}})
	for _, c := range []struct {
		file       []byte
		receipts   []receipt.Receipt
		state      string
		copies     int
		incomplete int
	}{
		{before, []receipt.Receipt{first, second}, "done", 0, 0},
		{between, []receipt.Receipt{first, second}, "done", 0, 0},
		{before, []receipt.Receipt{first}, "incomplete", 3, 1},
	} {
		r, _ := restoreWith(t, c.file, c.receipts)
		r.wantInGraph("Coimbra", c.copies)
		r.wantInGraph("sourdough", 1)
		r.ErasureServiceClient = graphgrpc.NewErasureServiceClient(r.conn)
		members := &company{ids: []string{"n1"}, leader: "n1", catchUp: r.server.Engine.Indexer.CatchUp}
		r.worker = &erasure.Worker{Graph: r.server.Erasures.Graph(), Members: members, Interval: q.worker.Interval, Now: q.worker.Now, Logger: q.worker.Logger}
		for _, repeated := range c.receipts {
			r.work(repeated.Erasure, r.worker.Graph, isDone)
		}
		r.wantState(first.Erasure, c.state, c.incomplete)
		if got := r.showErasure(first.Erasure).Undecided; got != int64(4*c.incomplete) {
			t.Errorf("%d records are undecided", got)
		}
	}
}

func TestAnErasureThatEndedWithoutAStoredListCanBeFinished(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.record(obj{"session_key": "chat", "session_metadata": obj{"user": "ada"}, "input": quotedQuestion, "output": "Perhaps."})
	f.record(obj{"session_key": "title", "input": "Write a title for: " + quotedQuestion, "output": "A title"})
	id := f.eraseNow(eraseUser("ada")).Erasure
	f.dropNodes(stored.UndecidedType) // as below feature level 8
	f.wantState(id, "incomplete", 1)
	f.eraseNow(&pb.EraseRequest{Finish: &pb.ErasureDecision{ErasureId: id, EraseAll: true}})
	f.wantState(id, "done", 0)
	f.wantInGraph("Coimbra", 0)
}

func TestTheWordsOfAnArchiveAreSearchedAfterAnOutage(t *testing.T) {
	t.Parallel()
	o := startOutage(t)
	o.archiveNow(o.record(obj{"session_key": "chat", "session_metadata": obj{"user": "ada"}, "input": quotedQuestion, "output": "No."}).SessionId)
	title := o.record(obj{"session_key": "title", "input": "Write a title for: " + quotedQuestion, "output": "A title"})
	o.vault.failWith(errors.New("access denied"))
	id := must[*pb.Erasure](t)(o.Erase(o.ctx(), eraseUser("ada"))).ErasureId
	o.work(id, o.worker.Graph, func(e *pb.Erasure) bool { return e.Problem != "" })
	o.vault.fault.Store(nil)
	if r := o.receiptOf(id); r.Undecided != 1 || len(r.ToReview) != 1 || r.ToReview[0].ID != title.ResponseId {
		t.Errorf("%d are undecided: %+v", r.Undecided, r.ToReview)
	}
}

func TestTheConsoleFinishesAnErasure(t *testing.T) {
	t.Parallel()
	q := startQuoted(t)
	w := q.web(nil)
	w.submit("erasures", "kind", "user", "subject", "ada").want(200, "quotes the subject")
	id := q.eraseNow(eraseUser("ada")).Erasure
	w.page("erasures", "incomplete", "Decide the listed records (4)")
	list := w.page("erasures/"+id, "<bdi>job</bdi>", "near miss", "Write a title for: My landlord", "Calls: 1", `href="context/`+q.title.ResponseId)
	if ticked := list.matches(`value="([^"]+)" checked`); len(ticked) > 0 {
		t.Errorf("ticked at first: %v", ticked)
	}
	w.page("context/"+q.title.ResponseId, "Coimbra")
	keepTitle, eraseSummary := "record-"+q.title.ResponseId, "record-"+q.summary.ResponseId
	w.submit("erasures/"+id, keepTitle, "keep", eraseSummary, "erase").want(400, "Nothing was erased", `value="erase" checked`)
	q.wantInGraph("Coimbra", 3)
	w.submit("erasures/"+id, keepTitle, "keep", eraseSummary, "erase", "others", "unnamed").want(200, "Finishes")
	q.work(id, q.worker.Graph, func(e *pb.Erasure) bool { return e.State == "done" })
	w.page("erasures/"+id, "<h1>Erasures", id+"/kept")
	kept := w.page("erasures/"+id+"/kept", `href="context/`+q.title.ResponseId, q.nearMiss)
	if got := kept.matches(`href="context/([^"]+)"`); !slices.Equal(got, []string{q.title.ResponseId}) {
		t.Errorf("the calls %v are shown as kept", got)
	}
	q.wantInGraph("Write a title for: My landlord in Coimbra", 1)
	q.wantInGraph("Coimbra", 1)
}

func TestTheConsoleShowsNothingAsKeptAfterAllWasErased(t *testing.T) {
	t.Parallel()
	q := startQuoted(t)
	w := q.web(nil)
	id := q.eraseNow(eraseUser("ada")).Erasure
	w.submit("erasures/"+id, "others", "erase").want(200, "Finishes")
	q.work(id, q.worker.Graph, func(e *pb.Erasure) bool { return e.State == "done" })
	if links := w.page("erasures").matches(`href="([^"]+/kept)"`); len(links) > 0 {
		t.Errorf("links to kept records: %v", links)
	}
}
