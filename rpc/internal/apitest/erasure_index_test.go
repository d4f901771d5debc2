package apitest

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// A subjectSearch is the result of the search for a subject.
type subjectSearch struct {
	Findings  map[string]*ownership.Finding
	Waiting   map[string]bool
	Marks     [][]byte
	Unmatched int64
}

func searchSubject(t *testing.T, st *txn.Snapshot, source *ownership.Source, key, value string) subjectSearch {
	t.Helper()
	s := must[ownership.Subject](t)(ownership.Named(source, key, value))
	found := must[*ownership.Findings](t)(ownership.Find(st, s))
	marks := slices.Concat(found.CallMarks, found.LateMarks)
	slices.SortFunc(marks, bytes.Compare)
	return subjectSearch{found.ByID, s.Marks, marks, s.Matcher.Unmatched}
}

// compareWithScan requires that the subject index, in whatever state it is, finds what a scan finds.
func (r *rig) compareWithScan(key, value string) (found subjectSearch, indexed bool) {
	r.t.Helper()
	st := txn.NewSnapshot(r.t.Context(), r.log.Machine.Store().Snapshot(), graph.DefaultTenant)
	defer st.Close()
	source := must[*ownership.Source](r.t)(ownership.Open(st))
	found = searchSubject(r.t, st, source, key, value)
	if diff := cmp.Diff(searchSubject(r.t, st, ownership.Scan(st), key, value), found); diff != "" {
		r.t.Errorf("subject %q=%q (-scan +index):\n%s", key, value, diff)
	}
	r.compareExportedWithScan(st, must[ownership.Subject](r.t)(ownership.Named(source, key, value)))
	return found, source.Indexed()
}

// compareExportedWithScan requires that the findings list for an export what a scan selects, in the same order.
func (r *rig) compareExportedWithScan(st *txn.Snapshot, s ownership.Subject) {
	r.t.Helper()
	found := must[*ownership.Findings](r.t)(ownership.Find(st, s))
	for _, t := range append(stored.TypesOf(stored.Standalone), stored.SessionType) {
		var got, want []string
		for n, err := range found.Exported(t) {
			got = append(got, must[stored.Node](r.t)(n, err).Id)
		}
		for n, err := range stored.Walk(st.Graph, graph.Walk{Type: t, OldestFirst: true}) {
			if found.ByID[must[stored.Node](r.t)(n, err).Id].Exported() {
				want = append(want, n.Id)
			}
		}
		if !slices.Equal(got, want) {
			r.t.Errorf("exported records of %v: got %v, want %v", t, got, want)
		}
	}
}

func (r *rig) updateIndexes() {
	r.t.Helper()
	must[int](r.t)(0, r.server.Engine.Indexer.CatchUp())
}

func (r *rig) subjectIndexRows() (rows int) {
	r.updateIndexes()
	snap := r.log.Machine.Store().Snapshot()
	defer snap.Close()
	batch := must[*store.DerivedBatch](r.t)(snap.Derived())
	for kind := ownership.Consumer().FirstKind; kind <= ownership.Consumer().LastKind; kind++ {
		must[int](r.t)(0, batch.Scan(store.DerivedKey(kind, graph.DefaultTenant, nil), nil, nil, false, func(_, _ []byte) (bool, error) {
			rows++
			return true, nil
		}))
	}
	return rows
}

func TestALaggingSubjectIndexMissesNothing(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.usePlugins(maskingHost(t))
	f.runOf(otherUser, "shared")
	f.record(obj{"session_key": "unnamed", "input": "q", "output": "a"})
	deleted := f.runOf(erasedUser, "deleted").SessionId
	f.archiveNow(f.runOf(erasedUser, "archived").SessionId)
	must[*emptypb.Empty](t)(f.DeleteSession(f.ctx(), &pb.DeleteSessionRequest{SessionId: deleted}))
	f.updateIndexes()

	resume := sync.OnceFunc(f.log.Machine.Store().LockDerived())
	defer resume()
	for _, key := range []string{"shared", "unnamed", "new"} { // the first gains only a digest
		f.record(obj{"session_key": key, "session_metadata": asUser(erasedUser), "input": "more", "output": "a"})
	}
	f.ingest(spans(testSpan(1, 1, 0, obj{"user.id": erasedUser, "session.id": "waits"})))
	check := func(when string) {
		found, indexed := f.compareWithScan(subject.User, erasedUser)
		if !indexed || len(found.Findings) != 4 || len(found.Waiting) != 1 {
			t.Errorf("%s: indexed = %t, found %+v, want 4 sessions and a waiting trace", when, indexed, found)
		}
		if found, _ := f.compareWithScan(stored.SessionKeyMetadata, "waits"); len(found.Waiting) != 1 {
			t.Errorf("%s: found %+v by the session key, want a waiting trace", when, found)
		}
	}
	check("behind")
	resume()
	f.updateIndexes()
	check("current")

	before := f.subjectIndexRows()
	f.eraseNow(&pb.EraseRequest{User: erasedUser})
	if after := f.subjectIndexRows(); before == 0 || after != 0 {
		t.Errorf("the index has %d of %d rows after the erasure, want none", after, before)
	}
}

//test:norace
func TestAWaitingRecordInSeveralPiecesIsFound(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	var all []*tracepb.Span
	for i := range uint64(1500) {
		span := testSpan(1, 2, 1, obj{"user.id": fmt.Sprintf("%0250d", i), "session.id": fmt.Sprintf("%0250d", i)})
		span.SpanId = binary.BigEndian.AppendUint64(nil, 1+i)
		span.Name = strings.Repeat("n", 200)
		all = append(all, span)
	}
	f.ingest(spans(all...))
	if pieces, rows := f.countKinds()[stored.PendingType], f.subjectIndexRows(); pieces < 2 || rows != pieces {
		t.Fatalf("%d pieces have %d rows, want several with one each", pieces, rows)
	}
	if found, indexed := f.compareWithScan(subject.User, fmt.Sprintf("%0250d", 7)); !indexed || len(found.Waiting) != 1 {
		t.Errorf("indexed = %t, found %+v, want a waiting trace", indexed, found)
	}
}

func TestTheIndexFindsTheDaysBeforeAGapInAConversationWithoutAKey(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	must[*pb.RetentionPolicy](t)(f.setPerCallPolicy())
	var history []any
	var ids []string
	for day, metadata := range []obj{{}, {}, {}, {"user_id": "ada"}} {
		if day == 3 { // or they would gain the user
			f.archiveNow(ids[0])
			f.archiveNow(ids[1])
		}
		history = append(history, fmt.Sprint("question ", day))
		answer := fmt.Sprint("a:answer ", day)
		call := f.record(obj{"input": say(history...), "output": say(answer), "start_time": noonOf(day), "end_time": noonOf(day), "session_metadata": metadata})
		history = append(history, answer)
		ids = append(ids, call.SessionId)
	}
	must[*emptypb.Empty](t)(f.DeleteSession(f.ctx(), &pb.DeleteSessionRequest{SessionId: ids[2]}))
	f.updateIndexes()
	found, _ := f.compareWithScan(subject.User, "ada")
	for _, id := range ids[:2] {
		if got := found.Findings[id]; got == nil || got.Action != ownership.Review {
			t.Errorf("session %s: got %+v, want it listed for review", id, got)
		}
	}
}

func TestAnOlderSessionThatGainsTheSubjectDuringItsErasureIsErased(t *testing.T) {
	t.Parallel()
	f := startForgetful(t, func(c *rpc.Config) { c.Clock = time.Now })
	f.usePlugins(maskingHost(t))
	before := time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
	f.record(obj{"session_key": lateText, "input": "q", "output": "a", "session_metadata": obj{"user": otherUser}})
	f.record(datedCallOf(dave, "first", before))
	f.updateIndexes()
	e := must[*pb.Erasure](t)(f.Erase(f.ctx(), eraseUser(dave)))
	f.record(datedCallOf(dave, lateText, before))
	f.work(e.ErasureId, f.worker.Graph, isDone)
	if found := f.remains(lateText); len(found) > 0 {
		t.Errorf("the late call remains in %v", found)
	}
}

// startCountingReads starts a server that masks, on a store that counts its reads.
func startCountingReads(t *testing.T) *forgetful {
	rows := must[*store.Store](t)(store.OpenPebble(t.TempDir(), store.Options{CacheBytes: 1 << 20, MemTableBytes: 4 << 20}))
	log := &fixture.Log{Machine: fsm.New(rows), Stamp: time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC).UnixNano()}
	t.Cleanup(func() { must[int](t)(0, log.Machine.Close()) })
	boot := &logpb.Bootstrap{ClusterId: txn.NewID(), Lineage: 1, Key: make([]byte, 32), FeatureLevel: fsm.FeatureLevel}
	log.Apply(must[[]byte](t)(fsm.EncodeCommand(&logpb.Command{Operation: &logpb.Command_Bootstrap{Bootstrap: boot}})))
	f := &forgetful{archiveRig: startArchiveRigOn(t, log)}
	f.usePlugins(maskingHost(t))
	return f
}

//test:norace
func TestFindingASubjectTakesTheSameReadsAtTenTimesTheSessions(t *testing.T) {
	t.Parallel()
	f := startCountingReads(t)
	var users byte
	growTo := func(total byte) {
		for users < total {
			users++
			user := fmt.Sprintf("u%d@example.com", users)
			call := f.runOf(user, fmt.Sprint("k", users))
			must[*pb.Score](t)(f.tryScore(&pb.Score{ResponseId: call.ResponseId}))
			f.ingest(spans(testSpan(users, 1, 0, obj{"user.id": user})))
		}
		f.updateIndexes()
	}
	growTo(10)
	f.putStoreItem(1, nil, f.runOf("u1@example.com", "writer").SessionId)
	f.readStoreItem(1, "k2")
	f.updateIndexes()
	indexed, scanned := f.readsToFind("u1@example.com")
	growTo(110)
	indexedLater, scannedLater := f.readsToFind("u1@example.com")
	t.Logf("reads with the index: %d, then %d; with a scan: %d, then %d", indexed, indexedLater, scanned, scannedLater)
	if indexedLater != indexed {
		t.Errorf("%d reads among 111 sessions, want %d as among 11", indexedLater, indexed)
	}
	if scannedLater < scanned+300 {
		t.Errorf("a scan takes only %d more reads, so they are not all counted", scannedLater-scanned)
	}
}

// readsToFind counts the point reads and seeks of the searches for a user, with the index and with a scan.
func (r *rig) readsToFind(user string) (indexed, scanned uint64) {
	rows := r.log.Machine.Store()
	defer rows.LockDerived()() // the indexer's reads would count too
	count := func(open func(*txn.Snapshot) *ownership.Source) uint64 {
		st := txn.NewSnapshot(r.t.Context(), rows.Snapshot(), graph.DefaultTenant)
		defer st.Close()
		before := must[store.Operations](r.t)(rows.Operations())
		source := open(st)
		if found := searchSubject(r.t, st, source, subject.User, user); len(found.Findings) != 3 || len(found.Waiting) != 1 {
			r.t.Errorf("found %+v, want two sessions, a store item and a waiting trace", found)
		}
		for n, err := range source.SessionsChangedAfter(st.Revision) {
			must[stored.Node](r.t)(n, err)
		}
		after := must[store.Operations](r.t)(rows.Operations())
		return after.PointReads + after.Seeks - before.PointReads - before.Seeks
	}
	indexed = count(func(st *txn.Snapshot) *ownership.Source { return must[*ownership.Source](r.t)(ownership.Open(st)) })
	return indexed, count(ownership.Scan)
}

//test:norace
func TestTheExportOfAUserIgnoresTheSessionsOfOthers(t *testing.T) {
	t.Parallel()
	f := startCountingReads(t)
	f.archiveNow(f.runOf(erasedUser, "archived").SessionId)
	f.putStoreItem(1, nil, f.runOf(erasedUser, "writer").SessionId)
	f.runOf(erasedUser, "reader")
	f.readStoreItem(1, "reader")
	rows := f.log.Machine.Store()
	exportAfter := func(others int) ([]*pb.ImportRequest, uint64) {
		for i := range others {
			call := f.runOf(otherUser, fmt.Sprint("other-", others, "-", i))
			must[*pb.Score](t)(f.tryScore(&pb.Score{ResponseId: call.ResponseId}))
			if i%2 == 0 {
				f.archiveNow(call.SessionId)
			}
		}
		f.updateIndexes()
		defer rows.LockDerived()() // the indexer's reads would count too
		before := must[store.Operations](t)(rows.Operations())
		chunks, _ := f.exportAs(&pb.ExportRequest{User: erasedUser})
		after := must[store.Operations](t)(rows.Operations())
		return chunks, after.PointReads + after.Seeks - before.PointReads - before.Seeks
	}
	want, reads := exportAfter(4)
	got, readsLater := exportAfter(36)
	if reads == 0 || readsLater > reads {
		t.Errorf("%d reads behind 40 sessions, want %d as behind 4", readsLater, reads)
	}
	if diff := cmp.Diff(want, got, protocmp.Transform()); diff != "" {
		t.Errorf("the export changed (-before +after):\n%s", diff)
	}
	kinds := map[pb.NodeType]int{}
	for _, n := range got[0].Nodes {
		kinds[n.Type]++
	}
	if kinds[stored.SessionType] != 3 || kinds[stored.MemoryType] != 1 {
		t.Errorf("the export has %v, want three sessions and a store item", kinds)
	}
}
