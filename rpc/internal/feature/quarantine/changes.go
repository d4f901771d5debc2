package quarantine

// This file finds the nodes that may have become affected since an earlier state.

import (
	"encoding/binary"
	"math"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

const (
	consumerName = "quarantines"
	// kindUpdated rows have the revision and the position of an updated node as their key.
	kindUpdated = 0x78
)

// Consumer returns the consumer that indexes updates of memories, spans and documents, for which the feed has no events.
func Consumer() derived.Consumer {
	apply := func(tx *derived.Tx, changes []derived.Change) error {
		for _, c := range changes {
			if isIndexed(c.Old) {
				tx.Delete(kindUpdated, updatedKey(c.Old.Modified, c.Position))
			}
			if isIndexed(c.New) {
				tx.Set(kindUpdated, updatedKey(c.New.Modified, c.Position), []byte{1})
			}
		}
		return nil
	}
	return derived.Consumer{Name: consumerName, FirstKind: kindUpdated, LastKind: kindUpdated, Version: 1, Apply: apply}
}

func isIndexed(n *store.NodeVersion) bool {
	if n == nil || n.Modified == n.Created {
		return false
	}
	return n.Type == stored.MemoryType || n.Type == stored.SpanType || n.Type == stored.DocumentType
}

func updatedKey(revision graph.Revision, at graph.Position) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(revision)), uint64(at))
}

// A changeSet collects the positions of changed nodes.
type changeSet struct {
	st        *txn.Snapshot
	positions map[graph.Position]bool
}

// addCreated adds the nodes after a position.
func (c changeSet) addCreated(after graph.Position) error {
	for uint64(after) < c.st.System().Position {
		created, upTo, err := c.st.Created(after, derived.DefaultStepBytes)
		if err != nil {
			return err
		}
		for _, n := range created {
			if n.Tenant != c.st.Tenant {
				continue
			}
			if err := c.addNode(n.New); err != nil {
				return err
			}
		}
		after = upTo
	}
	return nil
}

// addNode adds a node or, for a block of archived remnants, the nodes in it.
func (c changeSet) addNode(n *store.NodeVersion) (err error) {
	nodes := []*store.NodeVersion{n}
	if n.Type == stored.RemnantsType {
		_, nodes, err = recorded.WithRemnants(c.st.Graph).Expand(n)
	}
	for _, n := range nodes {
		c.positions[n.Position] = true
	}
	return err
}

// addUpdated adds the hidden nodes that were updated after a revision.
func (c changeSet) addUpdated(rows *derived.Reader, after graph.Revision) error {
	return rows.Scan(derived.Range{Kind: kindUpdated, From: updatedKey(after+1, 0)}, func(key, _ []byte) (bool, error) {
		c.positions[graph.Position(binary.BigEndian.Uint64(key[8:]))] = true
		return true, nil
	})
}

// addEvents adds the nodes that the feed reports as updated or linked after a revision, and those of restored sessions.
func (c changeSet) addEvents(after graph.Revision) error {
	for row, err := range c.st.Events(c.st.Tenant, store.EventKey{Revision: after, Ordinal: math.MaxUint32}, 0) {
		switch row.Type {
		case pb.EventType_EVENT_TYPE_NODE_UPDATED, pb.EventType_EVENT_TYPE_EDGE_CREATED:
			err = c.addNamed(row.Body)
		case pb.EventType_EVENT_TYPE_SESSION_RESTORED, pb.EventType_EVENT_TYPE_SESSION_ARCHIVED:
			err = c.addWalk(graph.Walk{Session: row.Session})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c changeSet) addNamed(event []byte) error {
	var e logpb.StoredEvent
	if err := proto.Unmarshal(event, &e); err != nil {
		return err
	}
	for _, id := range []string{e.NodeId, e.FromNodeId, e.ToNodeId} {
		if id == "" {
			continue
		}
		rec, found, err := c.st.Graph.NodeByID(id)
		if err != nil {
			return err
		}
		if found {
			c.positions[rec.Position] = true
		}
	}
	return nil
}

func (c changeSet) addWalk(w graph.Walk) error {
	for e, err := range recorded.WithRemnants(c.st.Graph).Walk(w) {
		if err != nil {
			return err
		}
		c.positions[e.Position] = true
	}
	return nil
}
