package crash

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/oracle"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/receive"
	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// records are nodes and edges as text, by kind and id.
type records map[string]string

func nodeKey(id string) string { return "node " + id }
func edgeKey(id string) string { return "edge " + id }

// textOf is a message as one line that is the same whenever the message is.
func textOf(m proto.Message) string {
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		return prototext.Format(m)
	}
	return fmt.Sprintf("%x", b)
}

// timeless is a copy without the times that a server gives and without revisions, to be compared between two servers.
func timeless[M proto.Message](m M) M {
	c := proto.CloneOf(m)
	forget(c.ProtoReflect())
	return c
}

func forget(m protoreflect.Message) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Message() != nil && f.Message().FullName() == "google.protobuf.Timestamp", f.Name() == "revision":
			m.Clear(f)
		case f.Message() != nil && !f.IsMap() && !f.IsList():
			forget(v.Message())
		}
		return true
	})
}

// read reads everything of a server that has nothing but an import.
func (l *life) read(ctx context.Context) (records, error) {
	conn, v, err := l.dial()
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	nodes, edges, err := v.Export(ctx)
	all := records{}
	for _, n := range nodes {
		all[nodeKey(n.GetId())] = textOf(timeless(n))
	}
	for _, e := range edges {
		all[edgeKey(e.GetId())] = textOf(timeless(e))
	}
	return all, err
}

// verify looks at everything: the writers' records are exactly those that were acknowledged, the others are records of the
// import as it should make them, with their index entries and edges. It returns those.
func (l *life) verify(ctx context.Context, r *importRun) (records, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*callWithin)
	defer cancel()
	conn, v, err := l.dial()
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	v.Shared = true // with the import, whose records are compared below
	if err := l.verifyWrites(ctx, v); err != nil {
		return nil, err
	}
	nodes, edges, err := v.Export(ctx)
	if err != nil {
		return nil, err
	}
	got := records{}
	var imported []*graphpb.Node
	for _, n := range nodes {
		if v.Owns(n.GetId()) || v.Owns(n.GetSessionId()) {
			continue
		}
		if err := r.asIntended(nodeKey(n.GetId()), textOf(timeless(n))); err != nil {
			return nil, err
		}
		got[nodeKey(n.GetId())] = textOf(n)
		imported = append(imported, n)
	}
	var links []*graphpb.Edge
	for _, e := range edges {
		if v.Owns(e.GetFromNodeId()) {
			continue
		}
		if err := r.asIntended(edgeKey(e.GetId()), textOf(timeless(e))); err != nil {
			return nil, err
		}
		got[edgeKey(e.GetId())] = textOf(e)
		links = append(links, e)
	}
	if err := indexed(ctx, v, imported); err != nil {
		return nil, err
	}
	return got, joined(ctx, v, imported, links)
}

// asIntended wants a record to be one that the import makes without a crash.
func (r *importRun) asIntended(key, text string) error {
	want, ok := r.reference[key]
	if !ok {
		return fmt.Errorf("%w: %s is stored, but no import sent it", oracle.ErrSurplus, key)
	}
	if want != text {
		return fmt.Errorf("%w: %s is\n%s\nwant\n%s", errImport, key, text, want)
	}
	return nil
}

// indexed wants the index of each session to hold exactly the nodes that say to belong to it.
func indexed(ctx context.Context, v oracle.Verifier, nodes []*graphpb.Node) error {
	members := map[string][]string{}
	for _, n := range nodes {
		if s := n.GetSessionId(); s != "" {
			members[s] = append(members[s], n.GetId())
		}
	}
	for session, want := range members {
		found, err := receive.All(v.Graph.StreamQuery(ctx, &graphpb.QueryRequest{SessionId: &session}))
		if err != nil {
			return fmt.Errorf("read session %s: %w", session, err)
		}
		got := oracle.RecordIDs(found)
		slices.Sort(want)
		slices.Sort(got)
		if !slices.Equal(want, got) {
			return fmt.Errorf("%w: session %s has %v by its index, want %v", oracle.ErrLost, session, got, want)
		}
	}
	return nil
}

// joinedNodes is how many nodes are asked for their edges one by one; all edges are compared by their number.
const joinedNodes = 300

// joined wants the edges of a node to be those that start or end there.
func joined(ctx context.Context, v oracle.Verifier, nodes []*graphpb.Node, edges []*graphpb.Edge) error {
	touching := map[string][]string{}
	for _, e := range edges {
		touching[e.GetFromNodeId()] = append(touching[e.GetFromNodeId()], e.GetId())
		if e.GetToNodeId() != e.GetFromNodeId() {
			touching[e.GetToNodeId()] = append(touching[e.GetToNodeId()], e.GetId())
		}
	}
	step := max(1, len(nodes)/joinedNodes)
	for i := 0; i < len(nodes); i += step {
		n := nodes[i]
		if _, err := v.Graph.GetNode(ctx, &graphpb.GetNodeRequest{NodeId: n.GetId()}); err != nil {
			return fmt.Errorf("%w: %w", oracle.ErrLost, err)
		}
		want := touching[n.GetId()]
		reply, err := v.Graph.GetEdges(ctx, &graphpb.GetEdgesRequest{NodeId: n.GetId(), Direction: graphpb.EdgeDirection_EDGE_DIRECTION_BOTH.Enum()})
		if err != nil {
			return fmt.Errorf("edges of %s: %w", n.GetId(), err)
		}
		got := oracle.RecordIDs(reply.GetEdges())
		slices.Sort(want)
		slices.Sort(got)
		if !slices.Equal(want, got) {
			return fmt.Errorf("%w: node %s has the edges %v, want %v", oracle.ErrLost, n.GetId(), got, want)
		}
	}
	return nil
}

// told wants each record of the import that a subscriber was told of before the crash to be there. What was told was
// committed; it is as good as acknowledged.
func (l *life) told(got records) (seen int, err error) {
	for _, event := range l.watcher.seen {
		_, id, err := oracle.About(event)
		if err != nil {
			return seen, err
		}
		key := nodeKey(id)
		switch event.GetType() {
		case graphpb.EventType_EVENT_TYPE_NODE_CREATED, graphpb.EventType_EVENT_TYPE_SESSION_CREATED:
		case graphpb.EventType_EVENT_TYPE_EDGE_CREATED:
			key = edgeKey(id)
		default:
			continue
		}
		if _, ok := got[key]; ok {
			seen++
			continue
		}
		if !l.theirs(event, id) {
			return seen, fmt.Errorf("%w: %s was announced by event %s", oracle.ErrLost, key, event.GetId())
		}
	}
	return seen, nil
}

// theirs reports an event about what a writer has made, and may have deleted since.
func (l *life) theirs(event *graphpb.Event, id string) bool {
	if event.GetType() == graphpb.EventType_EVENT_TYPE_EDGE_CREATED {
		// The server makes the ids of most edges of writers; imports bring theirs, in the first version of names.
		return !named(id)
	}
	return slices.ContainsFunc(l.writers, func(w *oracle.Writer) bool { return w.Created(id) })
}

// named reports a UUID that was made from a name, as importers do.
func named(id string) bool { return len(id) == 36 && id[14] == '5' }
