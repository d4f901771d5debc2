package archives

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
)

// restoredGraph claims a restore if copiesFrom is not 0.
type restoredGraph struct {
	Graph
	copiesFrom uint64
}

func (g restoredGraph) CopiesFrom() uint64 { return g.copiesFrom }

// storeUnknown stores an archive of a session as another cluster would.
func (a *rig) storeUnknown(sessionID string, revision uint64) {
	claims := archive.Claims{ArchiveID: fmt.Sprintf("%s-%016x", sessionID, revision), SessionID: sessionID, ArchivedAt: time.Now()}
	export := func(io.Writer) (archive.Claims, error) { return claims, nil }
	sealed := txntest.Must(vault.Seal(a.T.Context(), a.T.TempDir(), a.config.Keys, export))(a.T)
	txntest.Must(a.config.Vault.Store(a.T.Context(), vault.Item{Manifest: sealed.Manifest, Payload: sealed}))(a.T)
	txntest.Must(0, sealed.Close())(a.T)
}

func TestOnlyARestoredGraphDeletesTheUnknownArchivesOfItsSessions(t *testing.T) {
	t.Parallel()
	const ofSource, ofCopy = 1 << 20, 1 << 30
	for copiesFrom, want := range map[uint64]int{0: 8, ofCopy: 4} {
		a := start(t)
		var paused error
		a.config.Graph = restoredGraph{a.Service.Graph(), copiesFrom}
		a.config.Vault = a.vault.Vault
		a.config.MayDelete = func() error { return paused }
		archiver := archival.New(a.config)
		a.SetArchiver(archiver)
		a.policy(&pb.RetentionPolicy{Name: "short", Days: 1, AutoDelete: true})
		live, evicted, held := a.under("short"), a.under("short"), a.under("short")
		deleted, neverArchived, kept := a.Session().Id, a.Session().Id, a.Session().Id
		a.archiveNow(evicted)
		a.archiveNow(deleted)
		a.hold(held, "case 12")
		for _, id := range []string{live, evicted, held, deleted, neverArchived, kept, noSuchSession} {
			a.storeUnknown(id, ofSource)
		}
		a.storeUnknown(evicted, ofCopy)

		a.Now = a.Now.Add(25 * time.Hour)
		retention := &archival.Retention{Sessions: a.Service.Graph(), Archiver: archiver, Logger: a.config.Logger}
		paused = errors.New("paused")
		if n, _, err := retention.Sweep(t.Context()); n != 1 || !errors.Is(err, paused) || a.archives() != 10 {
			t.Errorf("while paused: %d expired, %v, %d archives", n, err, a.archives())
		}
		paused = nil
		retention = &archival.Retention{Sessions: a.Service.Graph(), Archiver: archival.New(a.config), Logger: a.config.Logger} // a new leader's
		if n, _, err := retention.Sweep(t.Context()); n != 1 || err != nil {
			t.Errorf("%d expired, %v", n, err)
		}
		for id, succeeds := range map[string]bool{deleted: true, neverArchived: copiesFrom != 0, held: false} {
			if err := archiver.Delete(t.Context(), id); succeeds != (err == nil) {
				t.Errorf("copies from %d: delete the archives of %s: %v", copiesFrom, id, err)
			}
		}
		if a.archives() != want {
			t.Errorf("copies from %d: %d archives remain, want %d", copiesFrom, a.archives(), want)
		}
	}
}

// overlapVault holds back deletions and changes of manifests until two of them overlap.
type overlapVault struct {
	vault.Vault
	running    atomic.Int64
	once       sync.Once
	overlapped chan struct{}
}

func (v *overlapVault) await(ctx context.Context) error {
	defer v.running.Add(-1)
	if v.running.Add(1) > 1 {
		v.once.Do(func() { close(v.overlapped) })
	}
	select {
	case <-v.overlapped:
	case <-ctx.Done():
	}
	return ctx.Err()
}

func (v *overlapVault) Delete(ctx context.Context, id string) error {
	return errors.Join(v.await(ctx), v.Vault.Delete(ctx, id))
}

func (v *overlapVault) SetManifest(ctx context.Context, id string, m archive.Manifest) error {
	return errors.Join(v.await(ctx), v.Vault.SetManifest(ctx, id, m))
}

func TestRekeyingAndRetentionOverlapTheirRequests(t *testing.T) {
	t.Parallel()
	const sessions = 25
	a := start(t)
	a.policy(&pb.RetentionPolicy{Name: "short", Days: 1, AutoDelete: true})
	for range sessions {
		a.archiveNow(a.under("short"))
	}
	newArchiver := func() *archival.Archiver {
		a.config.Vault = &overlapVault{Vault: a.vault, overlapped: make(chan struct{})}
		return archival.New(a.config)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if p, err := newArchiver().Rekey(ctx, silent); p.Archived != sessions || p.Failed != 0 || err != nil {
		t.Errorf("rekey: %+v, %v", p, err)
	}
	a.Now = a.Now.Add(25 * time.Hour)
	retention := &archival.Retention{Sessions: a.Service.Graph(), Archiver: newArchiver(), Logger: a.config.Logger}
	if deleted, failed, err := retention.Sweep(ctx); deleted != sessions || failed != 0 || err != nil || a.archives() != 0 {
		t.Errorf("retention: %d deleted, %d failed, %v; %d archives", deleted, failed, err, a.archives())
	}
}
