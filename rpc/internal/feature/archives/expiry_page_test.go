package archives

import (
	"context"
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/structpb"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/score"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// call records a call in the session with a key, and returns the id of the session.
func (a *rig) call(key, callID string) string {
	a.T.Helper()
	req := &pb.RecordCallRequest{
		SessionKey: key, CallId: callID, Model: "m", Input: structpb.NewStringValue(callID), Output: structpb.NewStringValue("Yes."),
	}
	return txntest.Must((&calls.Service{Graph: a.Service.Engine}).RecordCall(a.T.Context(), req))(a.T).SessionId
}

// score sets a call's score without restarting its retention period.
func (a *rig) score(callID string, value *structpb.Value) {
	a.T.Helper()
	s := &pb.Score{Id: "of " + callID, Name: "quality", CallId: callID, Value: value, KeepsRetention: true}
	txntest.Must((&score.Service{Graph: a.Service.Engine}).Put(a.T.Context(), s))(a.T)
}

// sessions records one call in each of some sessions. The key of a session and the id of its call are its number.
func (a *rig) sessions(count int) (ids []string) {
	for i := range count {
		ids = append(ids, a.call(fmt.Sprint(i), fmt.Sprint(i)))
	}
	return ids
}

func TestChangesDuringAPageConcernOnlyTheirSessions(t *testing.T) {
	t.Parallel()
	a := start(t)
	a.policy(&pb.RetentionPolicy{Name: "short", Days: 1, AutoDelete: true, IsDefault: true})
	ids := a.sessions(8)
	a.score("4", structpb.NewNumberValue(1))
	a.archiveNow(ids[6])
	a.Now = a.Now.Add(25 * time.Hour)
	expiries := 0
	change := func() {
		expiries++
		if expiries != 2 { // the first has read the page
			return
		}
		a.hold(ids[1], "case 12")
		a.call("2", "late")
		a.score("3", structpb.NewNumberValue(10))
		a.score("4", structpb.NewNumberValue(100))
		txntest.Must(a.DeleteSession(t.Context(), &pb.DeleteSessionRequest{SessionId: ids[5]}))(t)
	}
	r := &archival.Retention{Sessions: racingWriter{a.Service.Graph(), change}, Archiver: archival.New(a.config), Logger: a.config.Logger}
	if deleted, failed, err := r.Sweep(t.Context()); deleted != 5 || failed != 3 || err != nil {
		t.Errorf("%d are deleted, %d are not: %v; want 5 and 3", deleted, failed, err)
	}
	for i, id := range ids {
		_, err := a.GetSession(t.Context(), &pb.GetSessionRequest{SessionId: id})
		if stays := i == 1 || i == 2; stays != (err == nil) {
			t.Errorf("session %d: %v", i, err)
		}
	}
	total := txntest.Must((&usage.Service{Graph: a.Service.Engine}).Usage(t.Context(), &pb.UsageRequest{}))(t).Total
	if got := total.GetCalls(); got != 8 {
		t.Errorf("usage counts %d calls, want 8: all but that of the deleted session", got)
	}
	scores := total.GetScores()["quality"]
	if scores.GetCount() != 2 || scores.GetMean() != 55 {
		t.Errorf("the scores are %v, want the late ones: 10 and 100", scores)
	}
}

// indexReads counts the reads of a derived index.
type indexReads struct {
	*txn.Engine
	count int
}

func (g *indexReads) OpenDerived(ctx context.Context, consumer string) (*txn.Snapshot, *derived.Reader, error) {
	g.count++
	return g.Engine.OpenDerived(ctx, consumer)
}

func TestThePageOfASweepSharesOneReadOfTheIndex(t *testing.T) {
	t.Parallel()
	a := start(t)
	a.policy(&pb.RetentionPolicy{Name: "short", Days: 1, AutoDelete: true, IsDefault: true})
	ids := a.sessions(6)
	a.score("2", structpb.NewStringValue("rare")) // its users must be counted
	a.archiveNow(ids[3])
	var due []archival.Due
	for _, id := range ids {
		due = append(due, archival.Due{SessionID: id, Policy: &logpb.RetentionPolicy{AutoDelete: true}})
	}
	ctx := a.Service.Graph().WithPage(t.Context(), due)
	reads := &indexReads{Engine: a.Service.Engine}
	for _, id := range ids {
		writes, _, err := (&usage.Service{Graph: reads}).Fold(ctx, id)
		if err != nil || len(writes.Writes) < 2 {
			t.Fatalf("the fold lacks a total or the digests: %v, %v", writes, err)
		}
	}
	if reads.count != 2 {
		t.Errorf("%d reads of the index, want one for the page and one for the label", reads.count)
	}
}
