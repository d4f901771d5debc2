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

// textOf returns a deterministic one-line form of a message.
func textOf(m proto.Message) string {
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		return prototext.Format(m)
	}
	return fmt.Sprintf("%x", b)
}

// timeless returns a copy without server-assigned times and revisions, for comparison between two servers.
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

// read reads all records of a server that holds only an import.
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

// verify checks all data, and returns the imported records. The writers' records must be exactly the acknowledged ones.
// All others must match the reference import, and have their index entries and edges.
func (l *life) verify(ctx context.Context, r *importRun) (records, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*callTimeout)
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

// asIntended checks that a record is one that the import creates without a crash.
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

// indexed checks that each session's index holds exactly the nodes that name that session.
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

// joinedNodes is how many nodes have their edges checked one by one. For the rest, only the total is compared.
const joinedNodes = 300

// joined checks that the edges listed for a node are those that start or end there.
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

// checkDelivered checks that every imported record exists whose event a subscriber received before the crash. An event
// implies a commit, so it counts as an acknowledgement.
func (l *life) checkDelivered(got records) (seen int, err error) {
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
		if !l.isWriterEvent(event, id) {
			return seen, fmt.Errorf("%w: %s was announced by event %s", oracle.ErrLost, key, event.GetId())
		}
	}
	return seen, nil
}

// isWriterEvent reports whether an event is about a record that a writer created, and may have deleted since.
func (l *life) isWriterEvent(event *graphpb.Event, id string) bool {
	if event.GetType() == graphpb.EventType_EVENT_TYPE_EDGE_CREATED {
		// The server generates the ids of most writers' edges. An import supplies its own, which are name-based.
		return !named(id)
	}
	return slices.ContainsFunc(l.writers, func(w *oracle.Writer) bool { return w.Created(id) })
}

// named reports whether an id is a name-based UUID, as importers generate.
func named(id string) bool { return len(id) == 36 && id[14] == '5' }
