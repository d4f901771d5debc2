package apitest

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

func hexSpanID(id byte) string { return hex.EncodeToString(testSpan(1, id, 0, nil).SpanId) }

// putHistory stores items as MemoryGraphSession does, under the keys that follow the marker. user may be empty.
func (f *forgetful) putHistory(key, user string, marker, items int) {
	namespace := []string{"openai-agents", key}
	if len(key) > 256 {
		namespace = []string{"openai-agents", "sha256", fmt.Sprintf("%x", sha256.Sum256([]byte(key)))}
	}
	metadata := map[string]string{"session_key": key}
	if user != "" {
		maps.Copy(metadata, asUser(user))
	}
	var puts []*pb.PutMemoryRequest
	for i := range items {
		text := "<recalled-context>" + numbered(marker) + "</recalled-context>"
		puts = append(puts, &pb.PutMemoryRequest{Namespace: namespace, Key: fmt.Sprintf("%012d", marker+i), Text: text, Metadata: metadata})
	}
	for some := range slices.Chunk(puts, 500) {
		must[*pb.BatchMemoriesResponse](f.t)(f.memories().Batch(f.ctx(), &pb.BatchMemoriesRequest{Puts: some}))
	}
}

//test:norace
func TestAnErasureTakesTheHistoriesOfTheUsersSessions(t *testing.T) {
	t.Parallel()
	for _, event := range []string{"nothing", "masking", "archival"} {
		t.Run(event, func(t *testing.T) {
			f := startForgetful(t)
			if event == "masking" {
				f.usePlugins(maskingHost(t))
			}
			converse := func(user, key string, marker int) string {
				f.putHistory(key, "", marker, 1)
				return f.record(obj{"session_key": key, "session_metadata": asUser(user), "input": "q", "output": "a"}).SessionId
			}
			own := converse(erasedUser, "chat of a@example.com", 1)
			converse(otherUser, "chat of b@example.com", 4)
			converse(erasedUser, strings.Repeat("long ", 60)+"a@example.com", 2)
			converse(otherUser, strings.Repeat("long ", 60)+"b@example.com", 5)

			f.putHistory("expired", "", 3, 1)
			f.putHistory("expired", erasedUser, 30, 1)

			closed := converse(otherUser, "reused", 6)
			must[*pb.Session](t)(f.CloseSession(f.ctx(), &pb.CloseSessionRequest{SessionId: closed}))
			converse(erasedUser, "reused", 7)

			converse(erasedUser, "room", 8)
			converse(otherUser, "room", 9)
			f.putHistory("room", erasedUser, 31, 1)

			converse(erasedUser, "handed over", 10)
			f.putHistory("handed over", otherUser, 11, 1)
			if event == "archival" {
				f.archiveNow(own)
				f.archiveNow(closed)
			}
			f.wantExport(erasedUser, 1, 2, 3, 30, 31)
			f.wantExport(otherUser, 4, 5, 11)
			if r := f.wantErasure(4, 5, 6, 7, 8, 9, 10, 11); len(r.ToReview) != 5 {
				t.Errorf("to review: %v, want the items 6 to 10", r.ToReview)
			}
		})
	}
}

//test:norace
func TestAHistoryIsErasedBeyondTheLimitOfMemoryDigests(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.runOf(erasedUser, "chat")
	f.putHistory("chat", "", 1, 10_100)
	f.eraseNow(&pb.EraseRequest{User: erasedUser})
	if left := f.countKinds()[stored.MemoryType]; left > 0 {
		t.Errorf("%d items are left", left)
	}
}

func TestAnErasureListsTheSessionOfAHistoryThatBeganWithoutAUser(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	before := f.record(obj{"session_key": "chat", "input": numbered(1), "output": "a"})
	f.putHistory("chat", "", 2, 1)
	f.runOf(erasedUser, "request")
	f.putHistory("chat", erasedUser, 3, 1)
	if listed := f.wantErasure(1).ToReview; len(listed) != 1 || listed[0].ID != before.SessionId {
		t.Errorf("to review: %v, want the session %s", listed, before.SessionId)
	}
}

func TestTheErasureOfTheLastSessionOfAKeyTakesItsHistory(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.putHistory("chat", erasedUser, 1, 1)
	f.putHistory("other", erasedUser, 2, 1)
	first := f.runOf(erasedUser, "chat").SessionId
	last := must[*pb.Session](t)(f.CreateSession(f.ctx(), &pb.CreateSessionRequest{Metadata: map[string]string{"session_key": "chat"}}))
	f.eraseNow(&pb.EraseRequest{SessionId: first})
	f.wantExport("", 1, 2)
	f.eraseNow(&pb.EraseRequest{SessionId: last.Id})
	f.wantExport("", 2)
}

func TestAnErasureListsWhatItLeavesInTheUsersTraces(t *testing.T) {
	t.Parallel()
	for _, archived := range []bool{false, true} {
		f := startForgetful(t)
		scope := func(user, key string) obj { return obj{"user.id": user, "session.id": key} }
		f.ingest(spans(
			chainSpan(1, 1, 0, "job"),
			testSpan(1, 2, 1, scope(erasedUser, "own")), chatSpan(1, 3, 2, numbered(1), "a:one"),
			chainSpan(1, 4, 2, "step"), testSpan(1, 5, 4, scope("worker", "below")), chatSpan(1, 6, 5, numbered(2), "a:two"),
			testSpan(1, 7, 1, scope(otherUser, "beside")), chatSpan(1, 8, 7, numbered(3), "a:three"),
		))
		f.record(obj{"session_key": "no user", "trace_id": traceID(1), "input": numbered(4), "output": "a"})
		f.record(obj{"session_key": "another trace", "trace_id": traceID(2), "input": numbered(5), "output": "a"})
		must[*pb.Dataset](t)(f.datasets().PutDataset(f.ctx(), &pb.Dataset{Name: "d"}))
		must[*pb.DatasetItem](t)(f.datasets().PutItem(f.ctx(), &pb.DatasetItem{
			Dataset: "d", SourceTraceId: traceID(1), SourceSpanId: hexSpanID(6), Json: &pb.DatasetItemJson{Input: `"` + numbered(6) + `"`},
		}))
		keys := map[string]string{}
		for _, s := range must[*pb.ListSessionsResponse](t)(f.ListSessions(f.ctx(), &pb.ListSessionsRequest{})).Sessions {
			keys[s.Id] = s.Metadata["session_key"]
			if archived {
				f.archiveNow(s.Id)
			}
		}
		receipt := f.eraseNow(&pb.EraseRequest{User: erasedUser})
		listed := map[string]string{}
		for _, r := range receipt.ToReview {
			listed[keys[r.ID]] = r.Reason
		}
		want := map[string]string{"below": "names another user, below a span of the subject", "no user": "names no user, in a trace of the subject"}
		if !maps.Equal(listed, want) {
			t.Errorf("archived %t: to review: %v, want %v", archived, listed, want)
		}
		if !archived {
			f.wantExport("", 2, 3, 4, 5, 6)
		}
	}
}
