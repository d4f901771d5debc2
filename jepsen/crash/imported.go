package crash

import (
	"context"
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/oracle"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/receive"
	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// records are the nodes and edges of an import, by their [names].
type records map[string]record

type record struct {
	id, description string
	// isOpen marks a tool call without a result, which the next call of its chat brings.
	isOpen bool
}

// recordsOf describes the nodes and edges of an import. It fails if one is stored twice.
func recordsOf(nodes []*graphpb.Node, edges []*graphpb.Edge) (records, error) {
	named := nameNodes(nodes)
	all := records{}
	for _, n := range nodes {
		isOpen := n.GetToolInvocation().GetStatus() == "pending"
		all[named.node(n)] = record{id: n.GetId(), description: named.describe(n), isOpen: isOpen}
	}
	for _, e := range edges {
		all[named.edge(e)] = record{id: e.GetId(), description: named.describe(e)}
	}
	if repeated := len(nodes) + len(edges) - len(all); repeated > 0 {
		return nil, fmt.Errorf("%w: %d records are stored twice", oracle.ErrSurplus, repeated)
	}
	return all, nil
}

// read reads all records of a server that holds only an import.
func (l *life) read(ctx context.Context) (records, error) {
	conn, v, err := l.dial()
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	nodes, edges, err := v.Export(ctx)
	if err != nil {
		return nil, err
	}
	return recordsOf(nodes, edges)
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
	nodes = slices.DeleteFunc(nodes, func(n *graphpb.Node) bool { return v.Owns(n.GetId()) || v.Owns(n.GetSessionId()) })
	edges = slices.DeleteFunc(edges, func(e *graphpb.Edge) bool { return v.Owns(e.GetFromNodeId()) })
	got, err := recordsOf(nodes, edges)
	if err != nil {
		return nil, err
	}
	for name, stored := range got {
		if err := r.asIntended(name, stored); err != nil {
			return nil, err
		}
	}
	if err := indexed(ctx, v, nodes); err != nil {
		return nil, err
	}
	return got, joined(ctx, v, nodes, edges)
}

// asIntended checks that a record is one that the import creates without a crash.
func (r *importRun) asIntended(name string, stored record) error {
	want, ok := r.reference[name]
	if !ok {
		return fmt.Errorf("%w: %s is stored, but no import sent it", oracle.ErrSurplus, name)
	}
	if !stored.isOpen && want.description != stored.description {
		return fmt.Errorf("%w: %s is\n%s\nwant\n%s", errImport, name, stored.description, want.description)
	}
	return nil
}

// indexed checks that each session's index holds exactly the nodes that name that session, of the types that a query lists.
func indexed(ctx context.Context, v oracle.Verifier, nodes []*graphpb.Node) error {
	members := map[string][]string{}
	for _, n := range nodes {
		isListed := n.GetType() != graphpb.NodeType_NODE_TYPE_CONTEXT_ENTRY && n.GetType() != graphpb.NodeType_NODE_TYPE_MESSAGE
		if s := n.GetSessionId(); s != "" && isListed {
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
	stored := map[string]bool{}
	for _, r := range got {
		stored[r.id] = true
	}
	for _, id := range l.watcher.importedIDs {
		if !stored[id] {
			return 0, fmt.Errorf("%w: %s was announced by an event", oracle.ErrLost, id)
		}
	}
	return len(l.watcher.importedIDs), nil
}
