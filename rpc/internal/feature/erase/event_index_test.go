package erase

import (
	"math"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// A feed is a graph whose first session has events at its start, in its middle and at its end, and is then deleted.
type feed struct {
	*txntest.Graph
	t        *testing.T
	sessions map[graph.Position]bool
}

func newFeed(t *testing.T, otherPrompts int) *feed {
	f := &feed{Graph: txntest.New(t, EventIndex()), t: t}
	erased := f.addSession()
	snap := f.Machine.Store().Snapshot()
	defer snap.Close()
	record, _, err := snap.View(graph.DefaultTenant).NodeByID(erased)
	if err != nil {
		t.Fatal(err)
	}
	f.sessions = map[graph.Position]bool{record.Position: true}
	for range 2 {
		f.addOthers(otherPrompts / 2)
		f.addPrompts(erased, 3)
	}
	f.propose(&logpb.Command{Operation: &logpb.Command_DeleteSession{DeleteSession: &logpb.DeleteSession{SessionId: erased}}})
	f.propose(&logpb.Command{Operation: &logpb.Command_Sweep{Sweep: &logpb.Sweep{Limit: graph.MaxRowsPerApply}}})
	return f
}

func (f *feed) propose(c *logpb.Command) {
	f.t.Helper()
	txntest.Must(f.NewUnkeyedWrite(f.t.Context()).Propose(f.t.Context(), c))(f.t)
	if err := f.Indexer.CatchUp(); err != nil {
		f.t.Fatal(err)
	}
}

func (f *feed) addSession() string {
	s := &pb.Session{Id: txn.NewID(), IsActive: true}
	f.propose(&logpb.Command{Operation: &logpb.Command_CreateSession{CreateSession: &logpb.CreateSession{Session: s}}})
	return s.Id
}

func (f *feed) addOthers(prompts int) {
	for range prompts / 100 {
		f.addPrompts(f.addSession(), 100)
	}
}

func (f *feed) addPrompts(session string, count int) {
	create := &logpb.CreateNodes{}
	for range count {
		prompt := &pb.PromptNode{Id: txn.NewID(), SessionId: session, Content: "x"}
		node := &pb.Node{Id: prompt.Id, Type: pb.NodeType_NODE_TYPE_PROMPT, NodeData: &pb.Node_Prompt{Prompt: prompt}}
		if err := graph.CheckNode("node", node); err != nil {
			f.t.Fatal(err)
		}
		create.Nodes = append(create.Nodes, node)
	}
	f.propose(&logpb.Command{Operation: &logpb.Command_CreateNodes{CreateNodes: create}})
}

// eventsIn returns the deleted session's events in some ranges.
func (f *feed) eventsIn(ranges ...fsm.Revisions) (events []*logpb.EventPlace) {
	for found, err := range f.Machine.TracesIn(graph.DefaultTenant, f.sessions, ranges) {
		events = append(events, txntest.Must(found, err)(f.t).Events...)
	}
	return events
}

//test:norace
func TestTheEventIndexFindsWhatAScanFindsInAFewBlocks(t *testing.T) {
	for _, prompts := range []int{0, 1600, 16000} {
		f := newFeed(t, prompts)
		ranges := txntest.Must(revisionsOf(f.Machine.Store(), graph.DefaultTenant, f.sessions, 0))(t)
		want := f.eventsIn(fsm.Revisions{Last: math.MaxUint64})
		if diff := cmp.Diff(want, f.eventsIn(ranges...), protocmp.Transform()); diff != "" || len(want) < 7 {
			t.Errorf("%d prompts: a scan finds %d events; -scan +index:\n%s", prompts, len(want), diff)
		}
		snap := f.Machine.Store().Snapshot()
		read := 0
		for event, err := range snap.Events(graph.DefaultTenant, store.EventKey{}, 0) {
			revision := txntest.Must(event, err)(t).Key.Revision
			for _, r := range ranges {
				if r.First <= revision && revision <= r.Last {
					read++
				}
			}
		}
		snap.Close()
		if read > 7*blockEvents/2 {
			t.Errorf("%d prompts: the ranges hold %d events, want about three blocks", prompts, read)
		}
	}
}

//test:norace
func TestTheEventIndexFindsTheEventsOfAnErasedMemory(t *testing.T) {
	f := &feed{Graph: txntest.New(t, EventIndex()), t: t}
	id := txn.NewID()
	put := func() *pb.Node {
		return &pb.Node{Id: id, Type: pb.NodeType_NODE_TYPE_MEMORY, Recording: &pb.Recording{Memory: &pb.Memory{Id: id, Key: "k", Text: "x"}}}
	}
	var want []*logpb.EventPlace
	for _, write := range []*logpb.RecordWrite{txn.Create(put()), txn.Replace(put()), txn.Delete(id)} {
		f.addOthers(blockEvents / 2)
		f.propose(txn.WriteRecords(&logpb.WriteRecords{Writes: []*logpb.RecordWrite{write}, Erases: write.GetDelete() != ""}))
		want = append(want, &logpb.EventPlace{Revision: uint64(f.Machine.Store().System().LastEvent.Revision)})
	}
	got := txntest.Must(erasedRecordEvents(f.Machine.Store(), graph.DefaultTenant, graph.Revision(want[2].Revision)))(t)
	if diff := cmp.Diff(want, got, protocmp.Transform()); diff != "" {
		t.Errorf("events (-want +got):\n%s", diff)
	}
}

//test:norace
func TestTheEventIndexIsTrimmedWithTheFeed(t *testing.T) {
	f := newFeed(t, 3200)
	trimmed := uint64(f.Machine.Store().System().LastEvent.Revision)
	oldRows := func() (count int) {
		snap := f.Machine.Store().Snapshot()
		defer snap.Close()
		tx := txntest.Must(EventIndex().StoredRows(snap, graph.DefaultTenant))(t)
		for _, kind := range []byte{kindBlock, kindSessionBlock} {
			err := tx.Scan(derived.Range{Kind: kind}, func(key, _ []byte) (bool, error) {
				if numberAt(key, len(key)/8-1) < trimmed {
					count++
				}
				return true, nil
			})
			if err != nil {
				t.Fatal(err)
			}
		}
		return count
	}
	if oldRows() == 0 {
		t.Fatal("no block was indexed")
	}
	for f.Machine.Store().System().EventRows > 0 {
		trim := &logpb.TrimEvents{BelowRevision: trimmed + 1, Limit: graph.MaxRowsPerApply}
		command := txntest.Must(fsm.EncodeCommand(&logpb.Command{Operation: &logpb.Command_TrimEvents{TrimEvents: trim}}))(t)
		if result := txntest.Must(f.Log.Propose(t.Context(), command))(t); result.Err != nil {
			t.Fatal(result.Err)
		}
	}
	f.addOthers(blockEvents / 2)
	if left := oldRows(); left > 0 {
		t.Errorf("%d rows of trimmed events are left", left)
	}
}
