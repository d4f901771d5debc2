package archives

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
)

func TestASessionThatIsWrittenToMeanwhileStays(t *testing.T) {
	t.Parallel()
	a := start(t)
	id, _ := a.conversation()
	a.vault.OnStore = func(i vault.Item) (string, error) {
		a.vault.OnStore = nil
		a.Prompt(id, "late")
		return a.vault.Keep(t.Context(), i)
	}
	_, err := a.Archive(t.Context(), &pb.ArchiveSessionRequest{SessionId: id})
	if !errors.Is(err, graph.Precondition) || !strings.Contains(err.Error(), "written to") {
		t.Errorf("got %v", err)
	}
	if !strings.Contains(strings.Join(a.graphNow(), ""), "late") {
		t.Error("what was written is gone")
	}
	txntest.Must(a.Archive(t.Context(), &pb.ArchiveSessionRequest{SessionId: id}))(t)
	txntest.Must(a.Restore(t.Context(), &pb.RestoreSessionRequest{SessionId: id}))(t)
	if all := strings.Join(a.graphNow(), ""); !strings.Contains(all, "late") || a.archives() != 1 {
		t.Errorf("what was written late did not come back, or there are %d archives", a.archives())
	}
}

// crashingGraph simulates a crash of the archiver at a step, before or after the step commits.
type crashingGraph struct {
	archival.Graph
	at, steps int
	after     bool
}

var errDied = errors.New("killed")

func (d *crashingGraph) Step(ctx context.Context, s *logpb.SetArchive) error {
	d.steps++
	if d.steps < d.at {
		return d.Graph.Step(ctx, s)
	}
	if d.steps == d.at && d.after {
		_ = d.Graph.Step(ctx, s)
	}
	return errDied
}

func (d *crashingGraph) Restore(ctx context.Context, i *logpb.Import) (int64, error) {
	if d.steps >= d.at {
		return 0, errDied
	}
	return d.Graph.Restore(ctx, i)
}

// Archival and restore are interrupted at each step.
func TestACrashAtAnyArchivalStepLosesNothing(t *testing.T) {
	t.Parallel()
	a := start(t)
	id, _ := a.conversation()
	before := a.graphNow()
	for at := 1; at <= 6; at++ {
		for _, after := range []bool{false, true} {
			c := a.config
			c.Graph = &crashingGraph{Graph: c.Graph, at: at, after: after}
			_ = archival.New(c).Archive(t.Context(), id) // there is no sixth step
			txntest.Must(a.Archive(t.Context(), &pb.ArchiveSessionRequest{SessionId: id}))(t)
			if err := archival.New(a.config).Tidy(t.Context()); err != nil {
				t.Error(err)
			}
			if n := a.archives(); n != 1 {
				t.Errorf("killed at step %d: the vault has %d archives", at, n)
			}
			c.Graph = &crashingGraph{Graph: a.config.Graph, at: at, after: after}
			_, _ = archival.New(c).Restore(t.Context(), id)
			a.sweep() // collects the rows of an abandoned restore
			a.restoreNow(id)
			if !slices.Equal(before, a.graphNow()) {
				t.Fatalf("killed at step %d: the graph has changed", at)
			}
		}
	}
}

func TestIdleSessionsAreArchivedOldestFirst(t *testing.T) {
	t.Parallel()
	a := start(t)
	var ids []string
	for range 3 {
		ids = append(ids, a.Session().Id)
	}
	a.Prompt(ids[1], "still at it") // each write advances the log's clock by a second
	c := a.config
	c.Idle = 3 * time.Second / 2 // and one more for the sweep
	archiver := archival.New(c)
	if p, err := archiver.Sweep(t.Context(), c.Idle, silent); p.Archived != 2 || p.Failed != 0 || err != nil {
		t.Errorf("%+v: %v", p, err)
	}
	r := txntest.Must(a.List(t.Context(), &pb.ListArchivesRequest{Limit: 1}))(t)
	if len(r.Archives) != 1 || r.Archives[0].SessionId != ids[0] || r.NextPageToken == "" {
		t.Errorf("first page: %v", r)
	}
	r = txntest.Must(a.List(t.Context(), &pb.ListArchivesRequest{PageToken: r.NextPageToken}))(t)
	if len(r.Archives) != 1 || r.Archives[0].SessionId != ids[2] || r.NextPageToken != "" {
		t.Errorf("second page: %v", r)
	}
	txntest.Must(a.Restore(t.Context(), &pb.RestoreSessionRequest{SessionId: ids[0]}))(t)
	if p, err := archiver.Sweep(t.Context(), c.Idle, silent); p.Archived+p.Failed != 1 || err != nil { // the session that was still in use, but not the one just restored
		t.Errorf("then %+v: %v", p, err)
	}
	if _, err := a.Archive(t.Context(), &pb.ArchiveSessionRequest{SessionId: "x"}); !errors.Is(err, graph.Invalid) {
		t.Errorf("got %v", err)
	}
}

// interleaver runs a function once: between listing archives and acting on them, or before records are restored.
type interleaver struct {
	archival.Graph
	happens func()
}

func (m *interleaver) now() {
	if do := m.happens; do != nil {
		m.happens = nil
		do()
	}
}

func (m *interleaver) Archives(ctx context.Context, behind graph.Position) ([]archival.Archived, graph.Position, error) {
	defer m.now()
	return m.Graph.Archives(ctx, behind)
}

func (m *interleaver) Restore(ctx context.Context, i *logpb.Import) (int64, error) {
	m.now()
	return m.Graph.Restore(ctx, i)
}

// Another caller finishes the deletion that Tidy is about to finish, and the session is archived again.
func TestTidyingUpTakesNoNewerArchive(t *testing.T) {
	t.Parallel()
	a := start(t)
	id, _ := a.conversation()
	before := a.graphNow()
	a.archiveNow(id)
	a.restoreNow(id)
	c := a.config
	c.Vault = deadVault{a.vault}
	if err := archival.New(c).Delete(t.Context(), id); err == nil {
		t.Fatal("a dead vault has deleted it")
	}
	c = a.config
	c.Graph = &interleaver{c.Graph, func() {
		txntest.Must(a.Delete(t.Context(), &pb.DeleteArchiveRequest{SessionId: id}))(t)
		a.archiveNow(id)
	}}
	if err := archival.New(c).Tidy(t.Context()); err != nil {
		t.Error(err)
	}
	a.restoreNow(id)
	if !slices.Equal(before, a.graphNow()) {
		t.Error("the graph has changed")
	}
}

// The slow restore was abandoned, and a new one has begun.
func TestASlowRestoreLeavesTheNextOneAlone(t *testing.T) {
	t.Parallel()
	a := start(t)
	id, _ := a.conversation()
	a.archiveNow(id)
	c := a.config
	c.Graph = &interleaver{c.Graph, func() {
		for _, step := range []logpb.ArchiveStep{logpb.ArchiveStep_ARCHIVE_STEP_REMOVED, logpb.ArchiveStep_ARCHIVE_STEP_RESTORING} {
			state := txntest.Must(a.config.Graph.State(t.Context(), id))(t).Archive
			state.Step = step
			if err := a.config.Graph.Step(t.Context(), &logpb.SetArchive{State: state}); err != nil {
				t.Fatal(err)
			}
		}
	}}
	_, err := archival.New(c).Restore(t.Context(), id)
	if now := txntest.Must(a.Show(t.Context(), &pb.ShowArchiveRequest{SessionId: id}))(t); !errors.Is(err, graph.Stale) || now.State != "restoring" {
		t.Errorf("%v, and then %v", err, now)
	}
}
