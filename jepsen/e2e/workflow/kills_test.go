//go:build unix

package workflow_test

import (
	"context"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// What the short form does, which CI runs, and the long one: MEMORY_GRAPH_FAULTS=long.
const (
	fewKills, manyKills       = 3, 200
	fewSessions, manySessions = 8, 40
)

// archivesOf calls ArchiveService of any node, once.
func (s *stage) archivesOf(call func(context.Context, graphgrpc.ArchiveServiceClient) error) error {
	addresses := s.cluster.Addresses()
	conn, err := s.cluster.Dial(addresses[rand.IntN(len(addresses))])
	if err != nil {
		return err
	}
	defer conn.Close()
	return call(s.t.Context(), graphgrpc.NewArchiveServiceClient(conn))
}

// TestLeadersDieWhileSessionsComeAndGo kills whoever leads while sessions are archived, restored and erased: none is lost, none is half there, and what was to be
// forgotten is.
func TestLeadersDieWhileSessionsComeAndGo(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: make test-long runs it")
	}
	kills, sessions := fewKills, fewSessions
	if os.Getenv("MEMORY_GRAPH_FAULTS") == "long" {
		kills, sessions = manyKills, manySessions
	}
	s := newStage(t)
	var ids []string
	for range sessions {
		id, _ := s.conversation("ada", "that stays")
		ids = append(ids, id)
	}
	before := exported(s.run("export"))
	gone, _ := s.conversation("bob", "a-planted-text")

	ctx, stop := context.WithCancel(t.Context())
	var working sync.WaitGroup
	for worker := range 4 {
		working.Go(func() {
			for ctx.Err() == nil {
				id := ids[rand.IntN(len(ids)/4)*4+worker]
				_ = s.archivesOf(func(ctx context.Context, c graphgrpc.ArchiveServiceClient) error { // the leader may die in the middle
					_, err := c.Archive(ctx, &pb.ArchiveSessionRequest{SessionId: id})
					return err
				})
				_ = s.archivesOf(func(ctx context.Context, c graphgrpc.ArchiveServiceClient) error {
					_, err := c.Restore(ctx, &pb.RestoreSessionRequest{SessionId: id})
					return err
				})
			}
		})
	}
	erasure := ""
	for kill := range kills {
		if kill == kills/2 {
			erasure = field(t, s.run("erase", "session", gone, "--wait=false", "-o", "json"), "erasure_id").(string)
		}
		leader, err := s.cluster.AwaitLeader(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if err := leader.Kill(); err != nil {
			t.Fatal(err)
		}
		if err := leader.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	stop()
	working.Wait()
	s.comeBack(ids)
	if after := exported(s.run("export")); !slices.Equal(before, slices.DeleteFunc(after, func(l string) bool { return strings.Contains(l, gone) })) {
		t.Errorf("the graph is another one, at\n%s", firstOther(before, after))
	}
	s.until("the erasure is done", func() bool {
		return field(t, s.run("erase", "show", erasure, "-o", "json"), "state") == "done"
	})
	s.deleteArchives(ids)
	if err := s.cluster.Stop(t.Context()); err != nil {
		t.Error(err)
	}
	if found := having(t, s.dir, "a-planted-text"); len(found) > 0 {
		t.Errorf("it is still there: %v", found)
	}
}

// deleteArchives deletes the archives that the graph knows. The vault has none then: a session that was stored twice would have one that nobody knows.
func (s *stage) deleteArchives(ids []string) {
	s.t.Helper()
	for _, id := range ids {
		s.until("the archives of session "+id+" are deleted", func() bool {
			err := s.archivesOf(func(ctx context.Context, c graphgrpc.ArchiveServiceClient) error {
				_, err := c.Delete(ctx, &pb.DeleteArchiveRequest{SessionId: id})
				return err
			})
			return err == nil || status.Code(err) == codes.NotFound
		})
	}
	if left := s.stored(); len(left) > 0 {
		s.t.Errorf("the vault has archives that the graph does not know: %q", left)
	}
}

// comeBack restores what is archived, however far it was.
func (s *stage) comeBack(ids []string) {
	s.t.Helper()
	for _, id := range ids {
		var last error
		s.until("session "+id+" is back", func() bool {
			last = s.archivesOf(func(ctx context.Context, c graphgrpc.ArchiveServiceClient) error {
				_, err := c.Restore(ctx, &pb.RestoreSessionRequest{SessionId: id})
				return err
			})
			return last == nil || status.Code(last) == codes.NotFound // it was never archived
		})
		got := call(s, graphgrpc.MemoryGraphServiceClient.GetSession, &pb.GetSessionRequest{SessionId: id})
		if got.Metadata["archive_id"] != "" {
			s.t.Errorf("session %s is still archived: %v", id, last)
		}
	}
}
