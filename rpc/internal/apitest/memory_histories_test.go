package apitest

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

func (f *forgetful) deleteSessionNow(id string) {
	f.t.Helper()
	must[*emptypb.Empty](f.t)(f.DeleteSession(f.ctx(), &pb.DeleteSessionRequest{SessionId: id}))
}

func (f *forgetful) wantItems(when string, want int64) {
	f.t.Helper()
	if got := int64(f.countKinds()[stored.MemoryType]); got != want {
		f.t.Errorf("%s: got %d items, want %d", when, got, want)
	}
}

func TestAHistoryIsDeletedWithTheLastSessionOfItsKey(t *testing.T) {
	t.Parallel()
	for _, masks := range []bool{false, true} {
		for _, prefix := range []string{"chat of ", strings.Repeat("long ", 60)} {
			f := startForgetful(t)
			if masks {
				f.usePlugins(maskingHost(t))
			}
			key, otherKey := prefix+"a@example.com", prefix+"b@example.com"
			converse := func(key, text string) string {
				return f.record(obj{"session_key": key, "input": text, "output": "a"}).SessionId
			}
			first := converse(key, "first")
			must[*pb.Session](t)(f.CloseSession(f.ctx(), &pb.CloseSessionRequest{SessionId: first}))
			last := converse(key, "last")
			converse(otherKey, "other")
			f.putHistory(key, "", 1, 300) // more than one command deletes
			f.putHistory(otherKey, "", 2, 1)

			f.deleteSessionNow(first)
			f.wantItems("while a session has the key", 301)
			f.hold(last, "case 12")
			_, err := f.DeleteSession(f.ctx(), &pb.DeleteSessionRequest{SessionId: last})
			wantRefusal(t, err, codes.FailedPrecondition, graph.ReasonHeld, "hold")
			f.wantItems("after a refused deletion", 301)
			f.hold(last, "")
			f.deleteSessionNow(last)
			f.wantItems("after the last session", 1)
			if marks := f.nodesOf(stored.MarksType); len(marks) != 1 || len(marks[0].Recording.GetRemovalMarks().Keys) != 1 {
				t.Errorf("got the marks %v, want one for the whole history", marks)
			}
		}
	}
}

func TestAHistoryExpiresWithItsSessionUnlessItIsStillWritten(t *testing.T) {
	t.Parallel()
	for _, archived := range []bool{false, true} {
		f := startForgetful(t)
		f.runOf(otherUser, "ended")
		f.runOf(otherUser, "in use")
		f.putHistory("ended", "", 1, 2)
		if archived {
			f.archiveEverySession()
		}
		f.log.Set(func() { f.log.Stamp += int64(48 * time.Hour) })
		f.putHistory("in use", "", 3, 1)
		f.expireEverySession()
		f.wantExport("", 3)
	}
}
