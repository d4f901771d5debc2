package server

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/backups/depot"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/s3"
)

func TestReceiptsLeaveOutTheBackupsOfUnrelatedClusters(t *testing.T) {
	dir := t.TempDir()
	// backedUp returns a store with a lineage, a secret and a revision base, after writing its backup to dir.
	backedUp := func(lineage uint32, secret byte, base uint64) *store.Store {
		rows := store.OpenMemory()
		t.Cleanup(func() { _ = rows.Close() })
		batch := rows.Begin()
		sys := batch.System()
		sys.ClusterID, sys.Lineage, sys.Key[0], sys.Base, sys.Applied = "cluster", lineage, secret, base, 1
		if err := batch.Commit(); err != nil {
			t.Fatal(err)
		}
		snap := rows.Snapshot()
		defer snap.Close()
		var file bytes.Buffer
		_, err := backup.Full(&file, snap, backup.About{})
		name := fmt.Sprintf("backup-20260301T120000Z-%08x-%016x.mgb", lineage, base+1)
		if err := errors.Join(err, os.WriteFile(filepath.Join(dir, name), file.Bytes(), 0o600)); err != nil {
			t.Fatal(err)
		}
		return rows
	}
	source, restored := backedUp(1, 'a', 0), backedUp(2, 'a', fsm.RevisionLeap)
	backedUp(3, 'b', 0)
	backedUp(4, 'b', fsm.RevisionLeap)
	repository, err := depot.Open("file://"+filepath.ToSlash(dir), s3.Access{})
	if err != nil {
		t.Fatal(err)
	}
	for name, rows := range map[string]*store.Store{"source": source, "restored": restored} {
		all, err := erasureBackups{Depot: repository, rows: rows}.Backups(t.Context())
		var lineages []string
		for _, b := range all {
			lineages = append(lineages, b.Lineage)
		}
		if want := []string{"00000001", "00000002"}; err != nil || !slices.Equal(lineages, want) {
			t.Errorf("%s: lineages %q (%v), want %q", name, lineages, err, want)
		}
	}
}

func TestABackupYieldsToThePurgeOfItsNode(t *testing.T) {
	for purgeTakes, want := range map[time.Duration]time.Duration{0: 0, time.Minute: time.Minute, time.Hour: maxPurgeWait} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			awaitOwnPurge(t.Context(), func() ([]*logpb.Erasure, error) {
				e := &logpb.Erasure{Step: logpb.ErasureStep_ERASURE_STEP_PURGING, Members: []*logpb.ErasureMember{{NodeId: "n2"}}}
				if time.Since(began) >= purgeTakes {
					e.Members = append(e.Members, &logpb.ErasureMember{NodeId: "n1"})
				}
				return []*logpb.Erasure{e}, nil
			}, "n1")
			if got := time.Since(began); got != want {
				t.Errorf("with a purge of %v the backup waited %v, want %v", purgeTakes, got, want)
			}
		})
	}
}

func TestReceiptsNameTheModelEndpointsWithoutCredentials(t *testing.T) {
	j := &leaderJobs{}
	if got := j.erasureListeners(); len(got) != 0 {
		t.Errorf("without an endpoint: %v", got)
	}
	j.embedding.URL = "https://ann:secret@models.example:8443/secret/v1?key=secret"
	if got := j.erasureListeners(); len(got) != 1 || got[0].Name != "embedding endpoint https://models.example:8443" || got[0].Forget != nil {
		t.Errorf("with an endpoint: %v", got)
	}
	j.extraction.URL = "https://chat.example/secret/v1"
	if got := j.erasureListeners(); len(got) != 2 || got[1].Name != "extraction endpoint https://chat.example" {
		t.Errorf("with both endpoints: %v", got)
	}
	j.evaluation.URL = "https://judge.example/secret/v1"
	if got := j.erasureListeners(); len(got) != 3 || got[2].Name != "evaluation endpoint https://judge.example" {
		t.Errorf("with an evaluation endpoint: %v", got)
	}
}
