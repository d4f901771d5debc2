package apitest

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

func datedCallOf(user, text string, start time.Time) obj {
	return obj{"session_key": text, "input": text, "output": "a", "start_time": start, "session_metadata": obj{"user": user}}
}

func TestAQueuedCallThatCommitsBeforeTheMarksIsErased(t *testing.T) {
	t.Parallel()
	f := startForgetful(t, func(c *rpc.Config) { c.Clock = time.Now }) // an erasure starts by the wall clock
	before := time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
	f.record(datedCallOf(dave, "first", before))
	e := must[*pb.Erasure](t)(f.Erase(f.ctx(), eraseUser(dave)))
	f.record(datedCallOf(dave, lateText, before))
	f.record(datedCallOf(dave, "comes back", time.Now().Add(time.Minute)))
	f.record(datedCallOf("erin", "another user", before))
	f.record(obj{"input": "has no date", "output": "a", "session_metadata": obj{"user": dave}})
	f.work(e.ErasureId, f.worker.Graph, isDone)
	for text, want := range map[string]bool{lateText: false, "comes back": true, "another user": true, "has no date": true} {
		if got := len(f.remains(text)) > 0; got != want {
			t.Errorf("%q is stored: got %t, want %t", text, got, want)
		}
	}
	if entry := f.lastEntryWith(lateText); f.company.padded < entry {
		t.Errorf("the log is purged up to entry %d, and the text is in entry %d", f.company.padded, entry)
	}
}

// queueDuringErasure plans a call that begins a new session, and lets its last message reach a log only once its user's
// erasure is done. history is the number of earlier messages, of 10 kB each.
func (f *forgetful) queueDuringErasure(log rpc.Log, history int) (erasure string, _ error) {
	f.t.Helper()
	before := time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
	f.record(datedCallOf(dave, "first", before))
	proposing := make(chan struct{})
	resume := make(chan struct{})
	f.server.Engine.Log = &delayedLog{Log: log, before: func() {
		close(proposing)
		<-resume
	}}
	var input []any
	for i := range history {
		input = append(input, obj{"role": "user", "content": strconv.Itoa(i) + strings.Repeat(" padding.", 1100)})
	}
	call := datedCallOf(dave, "queued", before)
	call["input"] = append(input, obj{"role": "user", "content": lateText})
	refused := make(chan error)
	go func() {
		_, err := f.tryRecord(call)
		refused <- err
	}()
	<-proposing
	erasure = f.eraseNow(eraseUser(dave)).Erasure
	close(resume)
	return erasure, <-refused
}

func TestAQueuedCallThatCommitsAfterTheMarksIsErased(t *testing.T) {
	t.Parallel()
	for _, level := range []uint32{8, txn.Level9} {
		f := startForgetfulAt(t, level)
		_, err := f.queueDuringErasure(f.log, 0)
		wantRefusal(t, err, codes.FailedPrecondition, "SESSION_ERASED", "a subject of the session")
		f.wantCounts(0, 0, 0, 0)
	}
}

func TestAQueuedCallIsErasedAlthoughItsNodeCrashes(t *testing.T) {
	t.Parallel()
	for name, history := range map[string]int{"one commit": 0, "between two commits": 300} {
		t.Run(name, func(t *testing.T) {
			f := startForgetful(t)
			erasure, err := f.queueDuringErasure(crashingLog{f.log}, history)
			if err == nil {
				t.Fatal("the queued call was recorded")
			}
			f.wantCounts(0, 0, 0, 0)
			f.work(erasure, f.worker.Graph, func(e *pb.Erasure) bool { return len(e.Members) == len(f.company.ids) })
			if entry := f.lastEntryWith(lateText); entry == 0 || f.company.padded < entry {
				t.Errorf("the log is purged up to entry %d, and the text is in entry %d", f.company.padded, entry)
			}
		})
	}
}

func TestAQueuedImportOfASharedChatIsErasedWithItsSecondUser(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.record(obj{"input": "first", "output": "a", "session_metadata": obj{"user_id": dave}})
	proposing := make(chan struct{})
	resume := make(chan struct{})
	f.server.Engine.Log = &delayedLog{Log: crashingLog{f.log}, before: func() {
		close(proposing)
		<-resume
	}}
	answer := &pb.ImportAnswer{
		Id: "answer",
		Call: &pb.RecordCallRequest{
			SessionKey:      "channel",
			SessionMetadata: map[string]string{"user_id": "erin"},
			StartTime:       timestamppb.New(time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)),
			Input:           structpb.NewStringValue(lateText),
			Output:          structpb.NewStringValue("a"),
		},
		OtherUsers: []string{dave},
	}
	failed := make(chan error)
	go func() {
		_, err := f.importChunks(&pb.ImportRequest{Traffic: &pb.ImportTraffic{Answers: []*pb.ImportAnswer{answer}}})
		failed <- err
	}()
	<-proposing
	f.eraseNow(&pb.EraseRequest{User: dave})
	close(resume)
	if err := <-failed; err == nil {
		t.Fatal("the import succeeded")
	}
	f.wantStored("after the crash", lateText, false)
}
