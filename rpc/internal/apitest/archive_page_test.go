package apitest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
)

// serverGraph lets a struct embed the graph, which has a method Archives.
type serverGraph = archives.Graph

// pagedGraph lists four sessions at a time, so that a few sessions make a page of several lists.
type pagedGraph struct {
	serverGraph
	ids []string
	// beforeList and beforeStep may be nil.
	beforeList func(first int)
	beforeStep func(*logpb.ArchiveState) error
}

func (g pagedGraph) Idle(_ context.Context, after graph.Place, _ time.Duration) ([]string, graph.Place, error) {
	first := int(after.Position)
	if g.beforeList != nil {
		g.beforeList(first)
	}
	if first+4 >= len(g.ids) {
		return g.ids[first:], graph.Place{}, nil
	}
	return g.ids[first : first+4], graph.Place{Position: graph.Position(first + 4)}, nil
}

func (g pagedGraph) Step(ctx context.Context, s *logpb.SetArchive) error {
	if g.beforeStep != nil {
		if err := g.beforeStep(s.State); err != nil {
			return err
		}
	}
	return g.serverGraph.Step(ctx, s)
}

// page creates sessions with a prompt each.
func (a *archiveRig) page(sessions int) pagedGraph {
	g := pagedGraph{serverGraph: a.server.Archives.Graph()}
	for i := range sessions {
		g.ids = append(g.ids, a.session().Id)
		a.prompt(g.ids[i], fmt.Sprint("question ", i))
	}
	return g
}

func (a *archiveRig) sweepOf(ctx context.Context, g archival.Graph) (archival.Progress, error) {
	c := a.config
	c.Graph = g
	return archival.New(c).Sweep(ctx, 0, func(archival.Progress) error { return nil })
}

// states counts the sessions at each step of their archival.
func (a *archiveRig) states() map[string]int {
	counts := map[string]int{}
	for _, s := range must[*pb.ListArchivesResponse](a.t)(a.ArchiveServiceClient.List(a.ctx(), &pb.ListArchivesRequest{})).Archives {
		counts[s.State]++
	}
	return counts
}

// finishAndRestore checks that a sweep archives the remaining sessions, and that all come back unchanged.
func (a *archiveRig) finishAndRestore(ids, want []string) {
	a.t.Helper()
	p, err := a.sweepOf(a.t.Context(), a.server.Archives.Graph())
	if err != nil || p.Failed != 0 || a.states()["removed"] != len(ids) || a.archives() != len(ids) {
		a.t.Errorf("the next sweep: %+v, %v; states %v, %d archives", p, err, a.states(), a.archives())
	}
	for _, id := range ids {
		a.restoreNow(id)
	}
	if !slices.Equal(want, a.graphNow()) {
		a.t.Error("the graph has changed")
	}
}

func TestAPageStopsWhenTheVaultFails(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	g := a.page(32)
	before := a.graphNow()
	errDown := errors.New("the vault is down")
	var attempts atomic.Int64
	g.beforeList = func(first int) {
		if first == 8 {
			a.vault.OnStore = func(vault.Item) (string, error) {
				attempts.Add(1)
				return "", errDown
			}
		}
	}
	p, err := a.sweepOf(t.Context(), g)
	if !errors.Is(err, errDown) || p.Archived != 8 || p.Failed != 10 || attempts.Load() != 12 {
		t.Errorf("%+v, %v, after %d failed uploads", p, err, attempts.Load())
	}
	if got := a.states(); got["removed"] != 8 || got["planned"] != 12 || len(got) != 2 {
		t.Errorf("states: %v", got)
	}
	a.vault.OnStore = nil
	a.finishAndRestore(g.ids, before)
}

func TestAPageEvictsOnlyWhatWasReadBack(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	g := a.page(8)
	before := a.graphNow()
	a.vault.OnOpen = func(m archive.Manifest, payload []byte) (archive.Manifest, []byte) {
		if m.SessionID == g.ids[5] {
			payload[len(payload)/2] ^= 1
		}
		return m, payload
	}
	p, err := a.sweepOf(t.Context(), g)
	if err != nil || p.Archived != 7 || p.Failed != 1 || p.Session != g.ids[5] || a.states()["stored"] != 1 {
		t.Errorf("%+v, %v; states %v", p, err, a.states())
	}
	a.vault.OnOpen = nil
	a.finishAndRestore(g.ids, before)
}

// The leader commits nothing more once half of the sessions have taken a step.
func TestALeaderDiesInTheMiddleOfAPage(t *testing.T) {
	t.Parallel()
	for step := logpb.ArchiveStep_ARCHIVE_STEP_PLANNED; step <= logpb.ArchiveStep_ARCHIVE_STEP_REMOVED; step++ {
		t.Run(step.String(), func(t *testing.T) {
			a := startArchiveRig(t)
			g := a.page(8)
			before := a.graphNow()
			ctx, die := context.WithCancel(t.Context())
			defer die()
			var taken atomic.Int64
			g.beforeStep = func(s *logpb.ArchiveState) error {
				if s.Step == step && taken.Add(1) > 4 {
					die()
				}
				return ctx.Err()
			}
			if _, err := a.sweepOf(ctx, g); !errors.Is(err, context.Canceled) {
				t.Errorf("the sweep returned %v", err)
			}
			a.finishAndRestore(g.ids, before)
		})
	}
}

func TestAWriteAHoldAndAnErasureArriveInTheMiddleOfAPage(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	g := f.page(8)
	written, held, erased := g.ids[0], g.ids[1], g.ids[2]
	g.beforeList = func(first int) {
		if first == 0 {
			return
		}
		if got := f.states(); got["stored"] != 4 || len(got) != 1 {
			t.Errorf("in the middle of the page: %v", got)
		}
		f.prompt(written, "late")
		f.hold(held, "case 12")
		e := must[*pb.Erasure](t)(f.Erase(f.ctx(), &pb.EraseRequest{SessionId: erased}))
		f.work(e.ErasureId, f.worker.Graph, isDone) // while the page waits
	}
	p, err := f.sweepOf(t.Context(), g)
	if err != nil || p.Archived != 5 || p.Failed != 3 || f.archives() != 7 {
		t.Errorf("%+v, %v; %d archives", p, err, f.archives())
	}
	live := strings.Join(f.graphNow(), "")
	for _, text := range []string{"question 0", "late", "question 1"} {
		if !strings.Contains(live, text) {
			t.Errorf("%q has left the graph", text)
		}
	}
	if left := f.remains("question 2"); len(left) > 0 || strings.Contains(live, erased) {
		t.Errorf("the erased session is still in the graph, or in %v", left)
	}
}

func TestOneSweepArchivesLinkedSessions(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	g := f.page(8)
	for i, id := range g.ids[4:] { // each is linked to a session of the page's first list
		edge := &pb.Edge{FromNodeId: f.prompt(id, "more").Id, ToNodeId: f.prompt(g.ids[i], "source").Id, Type: pb.EdgeType_EDGE_TYPE_REFERENCES}
		must[*pb.Edge](t)(f.CreateEdge(f.ctx(), &pb.CreateEdgeRequest{Edge: edge}))
	}
	if p, err := f.sweepOf(t.Context(), g); err != nil || p.Archived != 8 || p.Failed != 0 {
		t.Errorf("%+v, %v", p, err)
	}
}

func TestTwoSweepsDoNotDisturbEachOther(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	c := a.config
	c.Graph = a.page(12)
	archiver := archival.New(c)
	var sweeps sync.WaitGroup
	for range 2 {
		sweeps.Go(func() {
			if p, err := archiver.Sweep(t.Context(), 0, func(archival.Progress) error { return nil }); err != nil || p.Failed > 0 {
				t.Errorf("%+v, %v", p, err)
			}
		})
	}
	sweeps.Wait()
	if got := a.states(); got["removed"] != 12 {
		t.Errorf("states: %v", got)
	}
}

// prefixVault lists by prefix, and counts its full listings.
type prefixVault struct {
	vault.Vault
	fullListings atomic.Int64
}

func (v *prefixVault) List(ctx context.Context) iter.Seq2[string, error] {
	v.fullListings.Add(1)
	return v.Vault.List(ctx)
}

func (v *prefixVault) ListPrefixes(ctx context.Context, prefixes []string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for id, err := range v.Vault.List(ctx) {
			matches := slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(id, prefix) })
			if (matches || err != nil) && !yield(id, err) {
				return
			}
		}
	}
}

func TestAnErasureListsAndTidiesOnlyItsSessions(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	v := &prefixVault{Vault: f.vault.Vault}
	f.config.Vault = v
	archiver := archival.New(f.config)
	f.server.Archives.SetArchiver(archiver)
	erased, deleted := f.session().Id, f.session().Id
	for _, id := range []string{erased, deleted} {
		f.archiveNow(id)
		f.restoreNow(id)
	}
	must[*emptypb.Empty](t)(f.DeleteSession(f.ctx(), &pb.DeleteSessionRequest{SessionId: deleted}))
	stray := must[*vault.Sealed](t)(vault.Seal(t.Context(), t.TempDir(), f.config.Keys, func(io.Writer) (archive.Claims, error) {
		return archive.Claims{ArchiveID: erased + "-0000000000000001", SessionID: erased, ArchivedAt: time.Now()}, nil
	}))
	defer func() { _ = stray.Close() }()
	must[string](t)(v.Store(t.Context(), vault.Item{Manifest: stray.Manifest, Payload: stray}))

	e := must[*pb.Erasure](t)(f.Erase(f.ctx(), &pb.EraseRequest{SessionId: erased}))
	f.work(e.ErasureId, f.worker.Graph, isDone)
	if v.fullListings.Load() != 0 || f.archives() != 1 || f.states()["deleting"] != 1 {
		t.Errorf("%d full listings, %d archives, states %v", v.fullListings.Load(), f.archives(), f.states())
	}
	many := map[string]bool{deleted: true}
	for i := range 500 {
		many[fmt.Sprint(i)] = true
	}
	if err := archiver.Sought(t.Context(), many); err != nil || v.fullListings.Load() != 1 || f.archives() != 0 {
		t.Errorf("many sessions: %v, %d full listings, %d archives", err, v.fullListings.Load(), f.archives())
	}
}

// A session that is too large for one command leaves a tombstone when it is evicted.
func TestAnErasureWaitsOnlyForEarlierEvictions(t *testing.T) {
	t.Parallel()
	for _, earlier := range []bool{true, false} {
		f := startForgetful(t)
		large, erased := f.session().Id, f.session().Id
		var nodes []*pb.Node
		for i := range 1300 {
			nodes = append(nodes, &pb.Node{
				Id: fmt.Sprint("p", i), NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: large, Content: "text"}},
			})
		}
		for chunk := range slices.Chunk(nodes, 500) {
			must[*pb.ImportResponse](t)(f.importChunks(&pb.ImportRequest{Nodes: chunk}))
		}
		if earlier {
			f.archiveNow(large)
		}
		if err := f.erase(erased); err != nil {
			t.Fatal(err)
		}
		f.archiveNow(large)
		of := must[[]*logpb.Erasure](t)(f.worker.Graph.All())[0]
		if gone, err := f.worker.Graph.Gone(t.Context(), of); err != nil || gone == earlier {
			t.Errorf("evicted earlier: %v; gone: %v, %v", earlier, gone, err)
		}
	}
}
