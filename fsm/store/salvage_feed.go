//go:build !wasip1

package store

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// salvagedEvent is a readable event with the position of its session, which is 0 if it has none or that is unknown.
type salvagedEvent struct {
	*logpb.StoredEvent
	key     EventKey
	session graph.Position
	// orphaned is true if the event has the detail of a lost node.
	orphaned bool
}

func (c *salvageCopy) eachEvent(fn func(salvagedEvent)) error {
	return c.each([]byte{spaceFeed}, func(key, value []byte) error {
		first := parseEventKey(key)
		t, bodies, err := decodeEvents(value, nil)
		if err != nil {
			return err
		}
		var index []EventRow
		row, indexed, err := c.from.reader().get(tenantFeedKey(t, first))
		if indexed {
			index, err = decodeEventIndex(first, row, nil)
		}
		if err != nil {
			return err
		}
		for i, body := range bodies {
			e := salvagedEvent{StoredEvent: &logpb.StoredEvent{}, key: first.plus(i)}
			if err := proto.Unmarshal(body, e.StoredEvent); err != nil {
				return err
			}
			if i < len(index) {
				e.session = index[i].Session
			}
			if err := c.resolve(&e); err != nil {
				return err
			}
			fn(e)
		}
		return nil
	})
}

// resolve completes an event from the nodes that have been copied.
func (c *salvageCopy) resolve(e *salvagedEvent) error {
	nodes := c.batch.Tx(graph.Tenant(e.Tenant)).Unhidden()
	if e.session == 0 && e.SessionId != "" {
		session, _, err := nodes.NodeByID(e.SessionId)
		if err != nil {
			return err
		}
		e.session = session.Position
	}
	if e.Detail == nil {
		return nil
	}
	node, _, err := nodes.NodeByID(cmp.Or(e.NodeId, e.SessionId))
	e.orphaned = e.key != EventKey{node.Created, node.Ordinal}
	return err
}

// scanFeed finds the last break in the feed, and the creation events of lost sessions. The nodes must have been copied.
func (c *salvageCopy) scanFeed() error {
	var chain []byte
	var last EventKey
	err := c.eachEvent(func(e salvagedEvent) {
		if link := sha256.Sum256(slices.Concat(chain, e.Digest)); !bytes.Equal(link[:], e.Chain) {
			c.feedStart = e.key
		}
		if e.session == 0 && e.SessionId != "" {
			c.feedStart = e.key.plus(1)
		}
		g := c.graphs[graph.Tenant(e.Tenant)]
		if g != nil && e.orphaned && e.Type == pb.EventType_EVENT_TYPE_SESSION_CREATED {
			g.creations[e.SessionId] = e.StoredEvent
		}
		chain = e.Chain
		last = e.key
	})
	if last != c.batch.System().LastEvent {
		c.feedStart = EventKey{Revision: math.MaxUint64}
	}
	return err
}

// copyFeed copies the events after the last break. The others count as trimmed, which a consumer can detect.
func (c *salvageCopy) copyFeed() error {
	before := *c.batch.System()
	c.batch.System().EventRows = 0
	trimmed := before.LastEvent
	err := c.eachEvent(func(e salvagedEvent) {
		if e.key.Less(c.feedStart) {
			return
		}
		if c.batch.System().EventRows == 0 {
			trimmed = e.key.previous()
		}
		if e.orphaned {
			e.Detail = nil
		}
		c.batch.PutEvent(e.key, graph.Tenant(e.Tenant), e.session, e.Type, graph.Encode(e.StoredEvent))
	})
	sys := c.batch.System()
	sys.Events = before.Events
	c.losses.Events = before.EventRows - sys.EventRows
	if c.losses.Events > 0 || sys.EventRows == 0 {
		sys.Trimmed = trimmed
	}
	return err
}

func (k EventKey) previous() EventKey {
	if k.Ordinal == 0 {
		return EventKey{k.Revision - 1, math.MaxUint32}
	}
	return EventKey{k.Revision, k.Ordinal - 1}
}
