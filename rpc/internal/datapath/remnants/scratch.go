package remnants

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// A Scratch is a graph in memory with the records of one archive, from which their remnants can be computed.
type Scratch struct {
	store     *store.Store
	batch     *store.Batch
	snapshot  *store.Snapshot
	sessionID string
	// positions also has the nodes of other sessions that edges name.
	positions map[string]graph.Position
	sessions  map[string]graph.Position
}

// NewScratch returns an empty graph for a session. The caller closes it.
func NewScratch(sessionID string) *Scratch {
	s := store.OpenMemory()
	return &Scratch{
		store: s, batch: s.Begin(), sessionID: sessionID, positions: map[string]graph.Position{}, sessions: map[string]graph.Position{},
	}
}

func (s *Scratch) position(id string) graph.Position {
	if s.positions[id] == 0 {
		s.positions[id] = s.batch.Tx(graph.DefaultTenant).NextPosition()
	}
	return s.positions[id]
}

// Add adds records. An edge follows those of its ends that are in the session.
func (s *Scratch) Add(nodes []*pb.Node, edges []*pb.Edge) error {
	tx := s.batch.Tx(graph.DefaultTenant)
	for _, n := range nodes {
		if err := graph.CheckImport("node", n); err != nil { // it also fills the fields that an export leaves out
			return err
		}
		isNeeded := slices.Contains(Types, n.Type) || n.Type == stored.SessionType || n.Type == stored.ChunkType
		if isNeeded && n.SessionId == s.sessionID {
			s.sessions[n.Id] = s.position(s.sessionID)
			tx.PutNode(graph.NodeRecord{Position: s.position(n.Id), Session: s.sessions[n.Id]}, n)
		}
	}
	for _, e := range edges {
		tx.PutEdge(graph.EdgeRecord{
			From: s.position(e.FromNodeId), To: s.position(e.ToNodeId), Position: tx.NextPosition(),
			FromSession: s.sessions[e.FromNodeId], ToSession: s.sessions[e.ToNodeId],
		}, e)
	}
	return nil
}

// View ends the additions, and returns the graph.
func (s *Scratch) View() (graph.View, error) {
	err := s.batch.Commit()
	s.snapshot = s.store.Snapshot()
	return s.snapshot.View(graph.DefaultTenant), err
}

// Close releases the graph.
func (s *Scratch) Close() {
	if s.snapshot == nil {
		s.batch.Discard()
	} else {
		s.snapshot.Close()
	}
	_ = s.store.Close() // it has no files
}
