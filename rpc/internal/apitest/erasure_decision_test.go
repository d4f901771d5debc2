package apitest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

// listed returns the list of an incomplete erasure by id.
func (f *forgetful) listed(id string) map[string]*pb.ErasureRecord {
	f.t.Helper()
	req := &pb.PreviewErasureRequest{Erasure: &pb.EraseRequest{Finish: &pb.ErasureDecision{ErasureId: id}}}
	listed := map[string]*pb.ErasureRecord{}
	for _, r := range must[*pb.ErasurePreview](f.t)(f.Preview(f.ctx(), req)).Records {
		if r.Listed {
			listed[r.Id] = r
		}
	}
	return listed
}

func keepAll(id string) *pb.EraseRequest {
	return &pb.EraseRequest{Finish: &pb.ErasureDecision{ErasureId: id, KeepAll: true}}
}

func startForgetfulAt(t *testing.T, level uint32) *forgetful {
	a := startArchiveRigAt(t, level)
	f := &forgetful{archiveRig: a, ErasureServiceClient: graphgrpc.NewErasureServiceClient(a.conn)}
	f.company = &company{ids: []string{"n1"}, leader: "n1", catchUp: a.server.Engine.Indexer.CatchUp}
	f.worker = &erasure.Worker{Graph: a.server.Erasures.Graph(), Members: f.company, Interval: time.Millisecond, Now: time.Now, Logger: a.config.Logger}
	return f
}

func TestFinishingDeletesNothingUntilEveryRecordIsDecided(t *testing.T) {
	t.Parallel()
	q := startQuoted(t)
	id := q.eraseNow(eraseUser("ada")).Erasure
	d := &pb.ErasureDecision{ErasureId: id}
	for _, next := range []string{q.title.ResponseId, q.classified.ResponseId, q.summary.ResponseId} {
		_, err := q.Erase(q.ctx(), &pb.EraseRequest{Finish: d})
		wantRefusal(t, err, codes.InvalidArgument, "UNDECIDED", "erase_unnamed")
		d.Erase = append(d.Erase, next)
	}
	_, err := q.Erase(q.ctx(), &pb.EraseRequest{Finish: d})
	wantRefusal(t, err, codes.InvalidArgument, "UNDECIDED", q.nearMiss)
	q.wantInGraph("Coimbra", 3)
	q.wantState(id, "incomplete", 1)
	d.Keep = []string{q.nearMiss}
	q.eraseNow(&pb.EraseRequest{Finish: d})
	q.wantInGraph("Coimbra", 0)
	q.wantInGraph("giraffe", 1)
	q.wantState(id, "done", 0)
}

func TestTheListShowsHowARecordBeginsAndStoresNoText(t *testing.T) {
	t.Parallel()
	q := startQuoted(t)
	long := q.record(obj{"input": "タイトル：" + quotedQuestion + strings.Repeat("家", 500), "output": "敷金"})
	first := q.eraseNow(eraseUser("ada"))
	listed := q.listed(first.Erasure)
	if r := listed[q.title.ResponseId]; r.Action != "undecided" || r.Begins != "Write a title for: "+quotedQuestion {
		t.Errorf("the title call: %v", r)
	}
	if r := listed[q.nearMiss]; r.Begins != "giraffe" || r.Calls != 1 {
		t.Errorf("the session: %v", r)
	}
	if begins := listed[long.ResponseId].GetBegins(); len([]rune(begins)) != 201 || !strings.HasSuffix(begins, "家…") {
		t.Errorf("the long call begins with %q", begins)
	}
	kept := fmt.Sprint(q.nodesOf(stored.UndecidedType), string(q.showErasure(first.Erasure).Receipt))
	if strings.Contains(kept, "Coimbra") || strings.Contains(kept, "giraffe") {
		t.Errorf("the list or the receipt has a text: %s", kept)
	}
}

func TestAnErasureIsDoneOnlyWhenItsLastFinisherIs(t *testing.T) {
	t.Parallel()
	for _, evicts := range []bool{false, true} {
		q := startQuoted(t)
		first := q.eraseNow(eraseUser("ada")).Erasure
		q.archiveNow(q.classified.SessionId)
		second := q.eraseNow(eraseUnnamed(first)).Erasure
		if evicts {
			q.evictErasures()
		}
		q.wantState(first, "incomplete", 1)
		if e := q.showErasure(first); e.Awaits != second || e.Undecided != 1 {
			t.Errorf("the first erasure: %v", e)
		}
		_, err := q.Erase(q.ctx(), &pb.EraseRequest{Finish: &pb.ErasureDecision{ErasureId: first, EraseAll: true}})
		wantRefusal(t, err, codes.FailedPrecondition, "NOT_INCOMPLETE", second)
		third := q.eraseNow(keepAll(second))
		if !slices.Equal(third.Earlier(), []string{second, first}) {
			t.Errorf("the third erasure finishes %v", third.Earlier())
		}
		q.wantState(third.Erasure, "done", 0)
		if !evicts {
			q.wantState(first, "done", 0)
			q.wantState(second, "done", 0)
		}
	}
}

// withUnmatched records a session of Ada, a call that quotes her, and a session whose user arrived masked.
func (f *forgetful) withUnmatched() {
	f.record(obj{"session_metadata": obj{"user": "ada"}, "input": quotedQuestion, "output": "Perhaps."})
	f.record(obj{"input": "Write a title for: " + quotedQuestion, "output": "A title"})
	f.importAbout("[mail]", true)
}

func TestUnmatchedRecordsKeepAnErasureIncompleteUntilTheyAreAccepted(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.withUnmatched()
	backup := f.backUp()
	first := f.eraseNow(eraseUser("ada"))
	if gap := f.listed(first.Erasure)["unmatched"]; first.Undecided != 2 || gap.GetKind() != "gap" {
		t.Fatalf("%d are undecided, with the gap %v", first.Undecided, gap)
	}
	_, err := f.Erase(f.ctx(), &pb.EraseRequest{Finish: &pb.ErasureDecision{ErasureId: first.Erasure, Erase: []string{"unmatched"}, KeepAll: true}})
	wantRefusal(t, err, codes.InvalidArgument, "INVALID_ARGUMENT", "can only be kept")
	second := f.eraseNow(eraseUnnamed(first.Erasure))
	f.wantInGraph("Coimbra", 0)
	f.wantState(first.Erasure, "incomplete", 1)
	_, err = f.Erase(f.ctx(), eraseUnnamed(second.Erasure))
	wantRefusal(t, err, codes.InvalidArgument, "UNDECIDED", "keep_all")
	third := f.eraseNow(keepAll(second.Erasure))
	f.wantState(first.Erasure, "done", 0)

	all := []receipt.Receipt{first, second, third}
	for count, state := range map[int]string{2: "incomplete", 3: "done"} {
		r, _ := restoreWith(t, backup, all[:count])
		r.ErasureServiceClient = graphgrpc.NewErasureServiceClient(r.conn)
		members := &company{ids: []string{"n1"}, leader: "n1", catchUp: r.server.Engine.Indexer.CatchUp}
		r.worker = &erasure.Worker{Graph: r.server.Erasures.Graph(), Members: members, Interval: time.Millisecond, Now: time.Now, Logger: f.worker.Logger}
		for _, repeated := range all[:count] {
			r.work(repeated.Erasure, r.worker.Graph, isDone)
		}
		r.wantState(first.Erasure, state, 3-count)
	}
}

func TestAnUnsearchedArchiveKeepsAnErasureIncompleteUntilItIsAccepted(t *testing.T) {
	t.Parallel()
	o := startOutage(t)
	o.record(obj{"session_metadata": obj{"user": "bob"}, "input": quotedQuestion, "output": "Perhaps."})
	o.archiveNow(o.record(obj{"input": "Write a title for: " + quotedQuestion, "output": "A title"}).SessionId)
	o.vault.failWith(archive.ErrDamaged)
	first := o.eraseNow(eraseUser("bob"))
	if gap := o.listed(first.Erasure)["unsearched"]; first.Unsearched == 0 || first.Undecided != 1 || gap.GetKind() != "gap" {
		t.Fatalf("%d are unsearched and %d undecided, with the gap %v", first.Unsearched, first.Undecided, gap)
	}
	o.wantState(first.Erasure, "incomplete", 1)
	o.eraseNow(keepAll(first.Erasure))
	o.wantState(first.Erasure, "done", 0)
}

func TestAnErasureAtLevel8HasGapsButNoFieldOfLevel9(t *testing.T) {
	t.Parallel()
	f := startForgetfulAt(t, 8)
	f.withUnmatched()
	first := f.eraseNow(eraseUser("ada"))
	if first.Unmatched == nil || len(first.Gaps) != 1 || len(first.ToReview) != 1 || first.ToReview[0].Cause != "" || !first.ToReview[0].IsQuote() {
		t.Errorf("the receipt: %+v", first)
	}
	second := f.eraseNow(eraseUnnamed(first.Erasure))
	f.wantState(first.Erasure, "incomplete", 1)
	f.eraseNow(keepAll(second.Erasure))
	f.wantState(first.Erasure, "done", 0)
	f.checkState()
}

func TestTheErasureOfASessionKeepsTheMarkerForItsCopies(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	said := f.converseAs("ada", "first", statement)
	f.converseAs("ada", "resent", statement, "Go on.")
	m := f.remember("n/", "Takes sertraline", said.PromptId)
	must[*pb.BatchMemoriesResponse](t)(f.memories().Batch(f.ctx(), &pb.BatchMemoriesRequest{Deletes: []*pb.MemoryRef{{Id: m.Id}}}))
	f.wantState(f.eraseNow(&pb.EraseRequest{SessionId: said.SessionId}).Erasure, "done", 0)
	f.wantMentions("ada", "sertraline", false)
	f.eraseNow(eraseUser("ada"))
	if left := f.nodesOf(stored.ForgottenType); len(left) > 0 {
		t.Errorf("her erasure has left %v", left)
	}
}

func TestADecisionKeepsTheMarkerOfAUserWhoHasASessionLeft(t *testing.T) {
	t.Parallel()
	for user, want := range map[string]int{"bob": 1, "Ada": 0} { // the second is a near miss, whose sessions are all erased
		f := startForgetful(t)
		f.converseAs("ada", "own", quotedQuestion)
		said := f.converseAs(user, "first", statement+" "+quotedQuestion)
		f.converseAs(user, "resent", statement, "Go on.")
		m := f.remember("n/", "Takes sertraline", said.PromptId)
		must[*pb.BatchMemoriesResponse](t)(f.memories().Batch(f.ctx(), &pb.BatchMemoriesRequest{Deletes: []*pb.MemoryRef{{Id: m.Id}}}))
		id := f.eraseNow(eraseUser("ada")).Erasure
		f.eraseNow(&pb.EraseRequest{Finish: &pb.ErasureDecision{ErasureId: id, EraseAll: true}})
		f.wantState(id, "done", 0)
		f.wantInGraph("Coimbra", 0)
		f.wantMentions(user, "sertraline", false)
		if got := len(f.nodesOf(stored.ForgottenType)); got != want {
			t.Errorf("%s has %d markers, want %d", user, got, want)
		}
		if want > 0 {
			f.eraseNow(eraseUser(user))
		}
		if left := f.nodesOf(stored.ForgottenType); len(left) > 0 {
			t.Errorf("the erasure of %s has left %v", user, left)
		}
	}
}

func TestAToolsCallStaysTheApplicationsWhenADecisionErasesItsCaller(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.converseAs("ada", "own", quotedQuestion)
	call := func(input, output any) {
		f.record(obj{"session_key": "other", "session_metadata": obj{"user": "bob"}, "input": input, "output": output})
	}
	call("My cello needs strings.", "Noted.")
	call(quotedQuestion, callsTools("c"))
	call("Is this review helpful? I keep a zebra.", "Yes.")
	call(say(quotedQuestion, callsTools("c"), toolResult("c", "1")), "Ask a lawyer.")
	f.wantMentions("bob", "zebra", false)
	id := f.eraseNow(eraseUser("ada")).Erasure
	f.eraseNow(&pb.EraseRequest{Finish: &pb.ErasureDecision{ErasureId: id, EraseAll: true}})
	f.wantInGraph("Coimbra", 0)
	f.wantInGraph("zebra", 1)
	f.wantMentions("bob", "zebra", false)
	f.wantMentions("bob", "cello", true)
}

func TestWhatASharedChatRecalledForAnotherUserListsNoneOfHisChats(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.converseAs("bob", "own", quotedQuestion)
	block := must[*pb.RecallResponse](t)(f.memories().Recall(f.ctx(), &pb.RecallRequest{Q: "Coimbra", User: "bob"})).Text
	f.converseAs("ada", "channel", "My cello needs new strings before the concert.")
	f.converseAs("bob", "channel", "Any news?\n\n"+block)
	title := f.record(obj{"input": "Write a title for: My cello needs new strings before the concert.", "output": "Cello"})
	if listed := f.listed(f.eraseNow(eraseUser("ada")).Erasure); len(listed) != 1 || listed[title.ResponseId] == nil {
		t.Errorf("got %v, want only the title", listed)
	}
}

func TestTheCopyOfAnAnswerIsWithheldWhenADecisionErasesItsOriginal(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.converseAs("ada", "own", quotedQuestion)
	call := func(input any, output string) {
		f.record(obj{"session_key": "other", "session_metadata": obj{"user": "bob"}, "input": input, "output": output})
	}
	call("Any advice?\n\n"+quotedQuestion, "Buy a zebra.")
	call(say("Any advice?", "a:Buy a zebra.", "My cello needs strings."), "Noted.")
	id := f.eraseNow(eraseUser("ada")).Erasure
	f.eraseNow(&pb.EraseRequest{Finish: &pb.ErasureDecision{ErasureId: id, EraseAll: true}})
	f.wantInGraph("zebra", 1)
	f.wantMentions("bob", "zebra", false)
	f.wantMentions("bob", "cello", true)
	f.eraseNow(eraseUser("bob"))
	if left := f.nodesOf(stored.ForgottenType); len(left) > 0 {
		t.Errorf("his erasure has left %v", left)
	}
}

func TestANearMissThatAlsoQuotesHerHasBothReasons(t *testing.T) {
	t.Parallel()
	q := startQuoted(t)
	both := q.record(obj{"session_metadata": obj{"customer": "ada"}, "input": "Forward: " + quotedQuestion, "output": "Sent."}).SessionId
	q.archiveNow(both) // so that the session is listed for the quote, and not its call
	id := q.eraseNow(eraseUser("ada")).Erasure
	listed := q.listed(id)
	if got, want := listed[both].GetReason(), listed[q.nearMiss].Reason+"; also "+receipt.QuoteReason; got != want {
		t.Errorf("got the reason %q, want %q", got, want)
	}
	q.eraseNow(eraseUnnamed(id))
	q.wantState(id, "done", 0)
	kept := q.web(nil).page("erasures/" + id + "/kept")
	if reason := kept.matches(both + `</small></td><td class="wrap">([^<]*)`); len(reason) != 1 ||
		!strings.Contains(reason[0], receipt.QuoteReason) || !strings.Contains(reason[0], "customer") {
		t.Errorf("it is shown as kept for the reasons %q", reason)
	}
}
