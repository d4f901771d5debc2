//go:build unix

package workflow_test

import (
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/samples"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func bytesBelow(t *testing.T, folder string) (sum int64) {
	t.Helper()
	err := filepath.WalkDir(folder, func(_ string, entry fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = entry.Info()
		}
		if errors.Is(err, fs.ErrNotExist) { // a running server deletes files
			return nil
		}
		if err == nil && !info.IsDir() {
			sum += info.Size()
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return sum
}

func TestFixturesComeBackAsTheyWere(t *testing.T) {
	archiveAndRestore(t, samples.Fixtures(t))
}

// The short form takes three of the data sets: traces, agent runs, and answers that refer to other sessions.
func TestRealDataComesBackAsItWas(t *testing.T) {
	if testing.Short() {
		archiveAndRestore(t, samples.Published(t, "langfuse-traces"), samples.Published(t, "swe-agent"), samples.Published(t, "mt-bench"))
		return
	}
	archiveAndRestore(t, samples.Published(t))
}

// archiveAndRestore imports files, archives and restores every session, and compares the exports. It logs the rates.
func archiveAndRestore(t *testing.T, paths ...string) {
	s := &stage{t: t, dir: t.TempDir()}
	s.prepare()
	node := s.alone("data", "--archive-after", "0") // the job would archive old sessions during a slow import
	s.command(node, append([]string{"import"}, paths...)...)
	before := exported(s.command(node, "export"))
	plain := int64(len(strings.Join(before, "\n")))

	began := time.Now()
	done := s.command(node, "archive", "run", "--idle", "0s", "-o", "json")
	sessions := sessionsOf(before)
	if n := strings.Count(strings.Join(exported(s.command(node, "export")), "\n"), `"prompt":{`); n != 0 {
		t.Errorf("%d prompts have stayed: %s", n, done)
	}
	t.Logf("%d sessions archived, %.0f a second; %d bytes are %d in the vault", len(sessions), float64(len(sessions))/time.Since(began).Seconds(), plain, bytesBelow(t, s.path("vault")))

	archives := graphgrpc.NewArchiveServiceClient(dial(t, node))
	began = time.Now()
	again := restoreAll(t, archives, sessions)
	t.Logf("%.0f sessions a second restored", float64(len(sessions))/time.Since(began).Seconds())
	restoreAll(t, archives, again) // edges to sessions that came back later
	after := exported(s.command(node, "export"))
	if !slices.Equal(before, after) {
		t.Errorf("%d lines of the export became %d, the first other one is\n%s", len(before), len(after), firstOther(before, after))
	}
}

// sessionsOf are the ids of the sessions in an export.
func sessionsOf(lines []string) (ids []string) {
	for _, l := range lines {
		if strings.HasPrefix(l, `{"node":{"id":"`) && strings.Contains(l, `"session":{`) {
			ids = append(ids, l[len(`{"node":{"id":"`):][:36])
		}
	}
	return ids
}

// restoreAll restores sessions, some at once, and tells which of them had to leave out edges.
func restoreAll(t *testing.T, client graphgrpc.ArchiveServiceClient, ids []string) (lacking []string) {
	t.Helper()
	next := make(chan string)
	var mu sync.Mutex
	var working sync.WaitGroup
	for range 8 {
		working.Go(func() {
			for id := range next {
				r, err := client.Restore(t.Context(), &pb.RestoreSessionRequest{SessionId: id})
				if err != nil {
					t.Errorf("session %s: %v", id, err)
				}
				if r.GetEdgesLeftOut() > 0 {
					mu.Lock()
					lacking = append(lacking, id)
					mu.Unlock()
				}
			}
		})
	}
	for _, id := range ids {
		next <- id
	}
	close(next)
	working.Wait()
	return lacking
}

func firstOther(before, after []string) string {
	for i := range min(len(before), len(after)) {
		if before[i] != after[i] {
			return before[i] + "\n" + after[i]
		}
	}
	return "behind the end of one of them"
}
