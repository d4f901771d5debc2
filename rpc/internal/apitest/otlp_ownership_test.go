package apitest

import (
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/jsonl"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// wantExport compares the markers in a user's export, or in the full one, with some numbers.
func (f *forgetful) wantExport(user string, want ...int) {
	f.t.Helper()
	chunks, _ := f.exportAs(&pb.ExportRequest{User: user})
	var got []int
	for _, marker := range markerPattern.FindAllString(fmt.Sprint(chunks), -1) {
		got = append(got, must[int](f.t)(strconv.Atoi(strings.Trim(marker, "zqx"))))
	}
	got = slices.Compact(slices.Sorted(slices.Values(got)))
	if !slices.Equal(got, want) {
		f.t.Errorf("the export of %q has the markers %v, want %v", user, got, want)
	}
}

// wantErasure erases the user, here and in a backup, and compares the markers that stay.
func (f *forgetful) wantErasure(stay ...int) receipt.Receipt {
	f.t.Helper()
	file := f.backUp()
	issued := f.eraseNow(&pb.EraseRequest{User: erasedUser})
	f.wantExport("", stay...)
	f.checkState()
	restored, _ := restoreWith(f.t, file, []receipt.Receipt{issued})
	restored.wantExport("", stay...)
	return issued
}

func (f *forgetful) runOf(user, key string) *pb.RecordCallResponse {
	return f.record(obj{"session_key": key, "call_id": key, "session_metadata": asUser(user), "input": "q", "output": "a"})
}

// sharedJob returns a trace whose root has the marker 9. The erased user has 1 to 3, and the other 4 to 6.
func sharedJob(keyed bool) []*tracepb.Span {
	all := []*tracepb.Span{chainSpan(1, 1, 0, numbered(9))}
	for i, user := range []string{erasedUser, otherUser} {
		id, first := byte(10+10*i), 1+3*i
		scope := obj{"user.id": user}
		if keyed {
			scope["session.id"] = fmt.Sprint("k", i)
		}
		all = append(all, testSpan(1, id, 1, scope), retrieverSpan(1, id+1, id, numbered(first)),
			chatSpan(1, id+2, id, "s:Be brief", numbered(first+1), "a:one"),
			chatSpan(1, id+3, id, "s:Be brief", numbered(first+1), "a:one", numbered(first+2), "a:two"))
	}
	return all
}

//test:norace
func TestUsersOfOneTraceStayApartInAnyOrder(t *testing.T) {
	t.Parallel()
	seeds := uint64(60)
	if testing.Short() {
		seeds = 12
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			f, random, job := startForgetful(t), rand.New(rand.NewPCG(seed, 59)), sharedJob(seed%2 == 0)
			if seed%3 == 0 {
				f.usePlugins(maskingHost(t))
			}
			random.Shuffle(len(job), func(i, j int) { job[i], job[j] = job[j], job[i] })
			for some := range slices.Chunk(job, 1+random.IntN(4)) {
				f.ingest(spans(some...))
				for _, s := range some {
					t.Log("span", s.SpanId[0], "of", len(some))
				}
			}
			f.wantExport(erasedUser, 1, 2, 3)
			f.wantExport(otherUser, 4, 5, 6)
			f.wantExport("", 1, 2, 3, 4, 5, 6, 9)
			f.wantErasure(4, 5, 6)
			if left := f.countKinds(); left[stored.SpanType] != 5 || left[stored.ResponseType] != 2 {
				t.Errorf("the root and the other user's 4 spans and 2 calls must stay: %v", left)
			}
		})
	}
}

// A root that names a user is not moved, so it lies where earlier releases stored every shared span.
func TestASharedSpanInTheSessionOfEitherUserLosesItsContent(t *testing.T) {
	t.Parallel()
	for i, user := range []string{erasedUser, otherUser} {
		f, job := startForgetful(t), sharedJob(true)
		job[0] = testSpan(1, 1, 0, obj{"openinference.span.kind": "CHAIN", "input.value": numbered(9), "session.id": fmt.Sprint("k", i), "user.id": user})
		f.ingest(spans(job...))
		f.wantExport(erasedUser, 1, 2, 3)
		f.wantExport(otherUser, 4, 5, 6)
		f.wantErasure(4, 5, 6)
	}
}

func TestASharedSpanIsErasedFromItsArchive(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.ingest(spans(sharedJob(true)...))
	for _, s := range must[*pb.ListSessionsResponse](t)(f.ListSessions(f.ctx(), &pb.ListSessionsRequest{})).Sessions {
		f.archiveNow(s.Id)
	}
	f.eraseNow(&pb.EraseRequest{User: erasedUser})
	for _, s := range must[*pb.ListSessionsResponse](t)(f.ListSessions(f.ctx(), &pb.ListSessionsRequest{})).Sessions {
		must[*pb.RestoreSessionResponse](t)(f.Restore(f.ctx(), &pb.RestoreSessionRequest{SessionId: s.Id}))
	}
	f.wantExport("", 4, 5, 6)
}

func TestAnErasedTraceStillTakesTheCallsOfOtherUsers(t *testing.T) {
	t.Parallel()
	f, job := startForgetful(t), sharedJob(false)
	f.ingest(spans(job[1:5]...))
	f.wantErasure()
	if _, _, err := f.tryExport(spans(job...)); err != nil {
		t.Fatal(err)
	}
	f.finishErasures()
	f.wantExport("", 4, 5, 6)
}

func (f *forgetful) putStoreItem(marker int, metadata map[string]string, sources ...string) {
	put := putAt(fmt.Sprint("store/", marker), `{"text":"`+numbered(marker)+`"}`, sources...)
	put.Metadata = metadata
	must[*pb.BatchMemoriesResponse](f.t)(f.memories().Batch(f.ctx(), &pb.BatchMemoriesRequest{Puts: []*pb.PutMemoryRequest{put}}))
}

func (f *forgetful) readStoreItem(marker int, sessionKey string) {
	req := &pb.BatchGetMemoriesRequest{Refs: []*pb.MemoryRef{memoryAt(fmt.Sprint("store/", marker))}, SessionKey: sessionKey}
	must[*pb.BatchMemoriesResponse](f.t)(f.memories().BatchGet(f.ctx(), req))
}

//test:norace
func TestAStoreItemIsErasedUnlessOthersShareIt(t *testing.T) {
	t.Parallel()
	for _, event := range []string{"nothing", "masking", "import", "deletion and import"} {
		t.Run(event, func(t *testing.T) {
			f := startForgetful(t)
			if event == "masking" {
				f.usePlugins(maskingHost(t))
			}
			first, own, other := f.runOf(erasedUser, "first").SessionId, f.runOf(erasedUser, "own").SessionId, f.runOf(otherUser, "other").SessionId
			f.putStoreItem(1, nil, first)
			f.putStoreItem(2, asUser(erasedUser), other)
			f.putMemory(putAt("store/3", `{"text":"`+numbered(3)+`"}`, own)) // its source is stated
			f.putStoreItem(4, nil)
			f.putStoreItem(5, nil, other)
			f.putStoreItem(8, asUser(otherUser), own)
			for _, marker := range []int{1, 4, 5, 6, 7} {
				f.putStoreItem(marker, nil, own)
			}
			for marker, key := range map[int]string{1: "own later", 2: "other", 3: "other", 6: "other", 7: "other later"} {
				f.readStoreItem(marker, key)
			}
			f.runOf(erasedUser, "own later")
			f.runOf(otherUser, "other later")
			if strings.Contains(event, "deletion") {
				must[*emptypb.Empty](t)(f.DeleteSession(f.ctx(), &pb.DeleteSessionRequest{SessionId: own}))
			}
			if lines := f.lines(); strings.Contains(event, "import") {
				f = startForgetful(t)
				f.take(lines)
			}
			f.wantExport(erasedUser, 1, 2, 3)
			f.wantExport(otherUser, 8)
			if r := f.wantErasure(4, 5, 6, 7, 8); len(r.ToReview) != 5 || len(f.remains(erasedUser)) > 0 {
				t.Errorf("to review: %v; the name remains in %v", r.ToReview, f.remains(erasedUser))
			}
			imported := startForgetful(t)
			imported.take(f.lines())
			imported.wantExport(otherUser, 8)
			f.eraseNow(&pb.EraseRequest{User: erasedUser, IncludeShared: true})
			f.wantExport("")
		})
	}
}

func TestASecondUserKeyDoesNotClaimTheItemsOfOthers(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	own := f.record(obj{"session_key": "own", "session_metadata": obj{"user_id": erasedUser, "user": otherUser}, "input": "q", "output": "a"})
	other := f.runOf(otherUser, "other")
	f.putStoreItem(2, nil, other.SessionId)
	for _, marker := range []int{1, 2, 3} {
		f.putStoreItem(marker, nil, own.SessionId)
	}
	f.putStoreItem(3, nil, other.SessionId)
	f.wantExport(erasedUser, 1)
	if r := f.wantErasure(2, 3); len(r.ToReview) != 2 {
		t.Errorf("to review: %v", r.ToReview)
	}
}

func TestSharedItemsWithoutAnOwnershipAreFound(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.putStoreItem(2, nil)
	own := f.runOf(erasedUser, "own").SessionId
	f.putStoreItem(3, nil, f.runOf(otherUser, "other").SessionId)
	for marker := range 4 {
		f.putStoreItem(marker, nil, own)
	}
	f.rewrite(f.nodesOf(stored.MemoryType), func(n *pb.Node) { n.Recording.Ownership = nil }) // as below feature level 4
	f.wantExport(erasedUser, 0, 1)
}

func (f *forgetful) putItemOf(user string) {
	must[*pb.Dataset](f.t)(f.datasets().PutDataset(f.ctx(), &pb.Dataset{Name: "d"}))
	item := &pb.DatasetItem{Dataset: "d", Id: user, SourceResponseId: f.runOf(user, user).ResponseId}
	must[*pb.DatasetItem](f.t)(f.datasets().PutItem(f.ctx(), item))
}

func (f *forgetful) tryResult(result *pb.DatasetRunItem) error {
	result.Output = structpb.NewStringValue("done")
	_, err := f.datasets().PutRun(f.ctx(), &pb.PutDatasetRunRequest{Run: &pb.DatasetRun{Dataset: "d", Name: "r"}, Items: []*pb.DatasetRunItem{result}})
	return err
}

func TestAnExperimentLosesOnlyTheTasksOnAnErasedItem(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.ingest(spans(chainSpan(1, 1, 0, numbered(9))))
	for i, user := range []string{erasedUser, otherUser} {
		f.putItemOf(user)
		id, first, trace := byte(10+10*i), 1+4*i, traceID(byte(2+i))
		task := chainSpan(1, id, 1, numbered(first))
		err := errors.Join(f.tryResult(&pb.DatasetRunItem{ItemId: user, TraceId: trace}),
			f.tryResult(&pb.DatasetRunItem{ItemId: user, TraceId: traceID(1), SpanId: hex.EncodeToString(task.SpanId)}))
		if err != nil {
			t.Fatal(err)
		}
		f.ingest(spans(task, chatSpan(1, id+1, id, "s:Be brief", numbered(first), "a:"+numbered(first+1))))
		f.record(obj{"session_key": "run", "session_metadata": asUser("tester"), "trace_id": trace, "input": numbered(first + 2), "output": "a"})
		f.record(obj{"trace_id": trace + stored.EvaluatorsSuffix, "input": numbered(first + 3), "output": "a"})
	}
	f.wantExport(erasedUser, 1, 2, 3, 4)
	chunks, _ := f.exportAs(&pb.ExportRequest{User: erasedUser, SelfContained: true})
	imported := startForgetful(t)
	imported.take(slices.Collect(strings.Lines(string(jsonl.AppendRecords(nil, chunks[0].Nodes, chunks[0].Edges)))))
	imported.checkState()
	f.wantErasure(5, 6, 7, 8)
	_, err := f.tryRecord(obj{"session_key": "run", "trace_id": traceID(2), "input": "late", "output": "a"})
	wantRefusal(t, err, codes.FailedPrecondition, "SESSION_ERASED", "dataset item")
}

func TestArchivedAndUnfinishedExperimentsAreErased(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.putItemOf(erasedUser)
	if err := f.tryResult(&pb.DatasetRunItem{ItemId: erasedUser, CallIds: []string{"early"}}); err != nil {
		t.Fatal(err)
	}
	archived := f.record(obj{"call_id": "early", "input": numbered(1), "output": "a"}).SessionId
	f.archiveNow(archived)
	f.record(obj{"call_id": "running", "input": numbered(2), "output": "a"})
	if r := f.wantErasure(2); !slices.Contains(r.Sessions, archived) {
		t.Errorf("the archived experiment is not among %v", r.Sessions)
	}
	if err := f.tryResult(&pb.DatasetRunItem{ItemId: erasedUser, CallIds: []string{"running"}}); status.Code(err) != codes.NotFound {
		t.Errorf("the result of an erased item: %v", err)
	}
	f.finishErasures()
	f.wantExport("")
}

func TestTheCallsOfAReplacedResultAreErased(t *testing.T) {
	t.Parallel()
	for _, trace := range []string{"", traceID(7)} {
		f := startForgetful(t)
		f.putItemOf(erasedUser)
		f.record(obj{"session_key": "a", "input": numbered(9), "output": "a"})
		for i, key := range []string{"a", "b", "b"} {
			id := fmt.Sprint("call", i)
			put := func() {
				must[int](t)(0, f.tryResult(&pb.DatasetRunItem{ItemId: erasedUser, TraceId: trace, CallIds: []string{id}}))
			}
			put()
			f.record(obj{"session_key": key, "call_id": id, "input": numbered(i), "output": "a"})
			if i == 0 { // only this call arrives before a result that names it
				put()
			}
		}
		f.wantExport(erasedUser, 0, 1, 2)
		if r := f.wantErasure(9); len(r.ToReview) > 0 {
			t.Errorf("to review: %v, want nothing", r.ToReview)
		}
	}
}

//test:norace
func TestASessionOfTwoUsersIsListedUnderTheFirst(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.runOf("ada", "room")
	f.runOf("bob", "room")
	for user, want := range map[string]int{"ada": 1, "bob": 0, "cy": 0} {
		reply, err := graphgrpc.NewUsageServiceClient(f.conn).ListSessionSummaries(f.ctx(), &pb.ListSessionSummariesRequest{User: user})
		if err != nil || len(reply.Sessions) != want {
			t.Errorf("the sessions of %s: %v, %v", user, reply, err)
		}
	}
}

func TestAResultIsErasedByTheLastOfManyLateCalls(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.putItemOf(otherUser)
	result := &pb.DatasetRunItem{ItemId: otherUser, Error: numbered(1)}
	for i := range 64 {
		result.CallIds = append(result.CallIds, fmt.Sprint("call", i))
	}
	must[int](t)(0, f.tryResult(result))
	for user, id := range map[string]string{erasedUser: "call63", "cy": "unrelated"} {
		f.web(nil).call("DELETE /v1/sessions/"+f.runOf(user, id).SessionId, "").want(200)
	}
	f.runOf("cy", "kept")
	f.wantExport("cy")
	f.wantExport(erasedUser, 1)
	f.wantErasure()
}
