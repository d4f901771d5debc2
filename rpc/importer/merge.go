package importer

import (
	"fmt"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

// mergeSessions and mergeBytes bound the sessions that are looked up together.
const (
	mergeSessions = 250
	mergeBytes    = 4 << 20
)

// A merger passes to the sender the records that the server does not have yet. It looks sessions up in batches, and
// compares stored ones node by node.
type merger struct {
	sender  *sender
	stored  *records.StoredGraph // nil: everything is sent
	problem func(Problem)
	note    func(Note)
	// sessions receives each graph with the ids under which it is stored.
	sessions func(Graph)
	// uncount receives the records that a removal keeps out.
	uncount func(Graph)

	// follows is that of Options.
	follows bool

	batch []sourcedGraph
	bytes int
	// sources has the file of each session that the server may not have committed yet.
	sources map[string]string
	// conversations has the conversation ids of those sessions.
	conversations records.IDSet
	// users are sent at the end of the batch.
	users []*pb.ImportSessionUser
	// handled are the agents, templates and records of keyed sessions that were sent or found stored.
	handled records.IDSet
	// noted is the last file that got the note about release 0.1.0.
	noted              string
	unchanged, updated int64
	// chatNotes are reported at the end. chatNoteOf has each by its source and format.
	chatNotes  []*chatNote
	chatNoteOf map[[2]string]*chatNote
}

type sourcedGraph struct {
	Graph
	source string
}

func (g sourcedGraph) problem(format string, args ...any) Problem {
	return Problem{Source: g.source, Where: g.Where, Reason: fmt.Sprintf(format, args...)}
}

func (m *merger) add(g Graph, source string) error {
	id := g.sessionID()
	if m.stored == nil || id == "" {
		if err := m.flush(); err != nil {
			return err
		}
		return m.write(sourcedGraph{g, source}, &chain{}, nil)
	}
	// A lookup must see the records that an earlier file has added to the same session.
	from, seen := m.sources[id]
	inOtherFile := seen && from != source
	if inOtherFile || m.sources == nil || len(m.sources) >= records.MaxSetIDs {
		if err := m.sync(); err != nil {
			return err
		}
	}
	m.sources[id] = source
	m.batch = append(m.batch, sourcedGraph{g, source})
	for _, n := range g.Nodes {
		m.bytes += proto.Size(n)
	}
	if len(m.batch) < mergeSessions && m.bytes < mergeBytes {
		return nil
	}
	return m.flush()
}

// sync waits until the server has committed every added record.
func (m *merger) sync() error {
	m.sources = make(map[string]string)
	if err := m.flush(); err != nil {
		return err
	}
	return m.sender.sync()
}

func (m *merger) flush() error {
	if len(m.batch) == 0 {
		return nil
	}
	batch := m.batch
	m.batch, m.bytes = nil, 0
	if err := m.awaitConversations(batch); err != nil {
		return err
	}
	found, err := findChains(m.stored, batch)
	if err != nil {
		return err
	}
	for i, g := range batch {
		if err := m.merge(g, found, found.results[i]); err != nil {
			return err
		}
	}
	return m.sendUsers()
}

// awaitConversations waits until the server has what earlier batches sent under the conversation ids of this one.
func (m *merger) awaitConversations(batch []sourcedGraph) error {
	recurs := slices.ContainsFunc(batch, func(g sourcedGraph) bool { return m.conversations.IDs[g.conversation.ID] })
	if recurs || len(m.conversations.IDs)+len(batch) >= records.MaxSetIDs {
		m.conversations = records.IDSet{}
		if err := m.sender.sync(); err != nil {
			return err
		}
	}
	for _, g := range batch {
		if g.conversation.ID != "" {
			m.conversations.Add(g.conversation.ID)
		}
	}
	return nil
}

// merge sends the records of one session that the server lacks.
func (m *merger) merge(g sourcedGraph, found *chains, result *pb.ImportConversationResult) error {
	c, pairs := found.choose(&g.Graph, result.GetSessionIds())
	if m.skipIfCalls(g, found.callSessions(result), c != nil) {
		return nil
	}
	actions := map[string]action{}
	if c == nil {
		m.noteOtherChat(g, found.candidates(&g.Graph, result.GetSessionIds()))
		c = &chain{}
	} else {
		if c.isRepeatedBy(g.Graph, pairs) {
			m.noteChat(g.source, twoVersionsNote, c.origin())
		}
		actions = m.match(&g, newMatcher(c, pairs))
	}
	for _, s := range c.sessions {
		if user := g.conversation.User(); user != "" && !subject.HasUserKey(s.Metadata) {
			m.users = append(m.users, &pb.ImportSessionUser{SessionId: s.ID, User: user})
		}
	}
	if !m.place(&g, c, actions, m.removalOf(result)) {
		return nil
	}
	for _, user := range g.conversation.Users[min(1, len(g.conversation.Users)):] {
		m.users = append(m.users, &pb.ImportSessionUser{SessionId: g.sessionID(), User: user})
	}
	if err := m.write(g, c, actions); err != nil {
		return err
	}
	if g.conversation.ID != "" {
		found.remember(g.Graph, actions)
	}
	return nil
}

func (m *merger) match(g *sourcedGraph, stored *matcher) map[string]action {
	actions := stored.match(g.Graph)
	if !stored.Legacy {
		if stored.losesValues {
			m.noteChat(g.source, unstoredNote, stored.ID)
		}
		return actions
	}
	if m.noted != g.source {
		m.noted = g.source
		m.note(Note{Source: g.source, Reason: fmt.Sprintf("session %s %s; only later messages are added", stored.ID, legacyNote)})
	}
	g.Graph = withoutLegacyLinks(g.Graph, stored, actions)
	return actions
}

// sendUsers gives sessions the users that their metadata lacks.
func (m *merger) sendUsers() error {
	for users := range slices.Chunk(m.users, mergeSessions) {
		if err := m.sender.sync(); err != nil {
			return err
		}
		_, err := sendOne(m.stored.Ctx, m.stored.Transfer, &pb.ImportRequest{SessionUsers: users})
		if isRefusal(err) || status.Code(err) == codes.FailedPrecondition {
			m.note(Note{Source: "session " + users[0].SessionId, Reason: "its user was not added: " + status.Convert(err).Message()})
		} else if err != nil {
			return records.ServerError{Err: err}
		}
	}
	m.users = nil
	return nil
}

// write sends the records of a graph that a chain lacks.
func (m *merger) write(g sourcedGraph, stored *chain, actions map[string]action) error {
	m.sessions(g.Graph)
	systemPrompts, err := m.writeShared(g)
	if err != nil {
		return err
	}
	for i, n := range g.Nodes {
		if err := m.node(g, n, actions[n.Id], g.origin(i)); err != nil {
			return err
		}
	}
	for i, e := range g.Edges {
		replaced := actions[e.FromNodeId] == actionReplace || actions[e.ToNodeId] == actionReplace
		switch {
		case g.Keyed && !m.handled.Add(e.Id) && !replaced:
		case stored.hasEdge(e) && !replaced:
			m.unchanged++
		default:
			from := g.origin(len(g.Nodes) + i)
			from.systemPrompt = systemPrompts[e.ToNodeId]
			if err := m.sender.edge(e, from); err != nil {
				return err
			}
		}
	}
	return nil
}

// origin is the position of the record with an index among the nodes and then the edges.
func (g sourcedGraph) origin(i int) origin {
	if i < len(g.Lines) {
		return origin{source: g.source, line: g.Lines[i]}
	}
	return origin{source: g.source, where: g.Where}
}

func (m *merger) node(g sourcedGraph, n *pb.Node, a action, from origin) error {
	first := !g.Keyed || m.handled.Add(n.Id)
	switch {
	case a == actionUpdate || a == actionReplace:
		return m.complete(n, a, from)
	case !first || a == actionOmit:
	case a == actionKeep:
		m.unchanged++
	default:
		markGrowth(n, g.grownTo)
		return m.sender.node(n, from)
	}
	return nil
}

// markGrowth records on a prompt or response which version of the file added it. See identifier.grewAlong.
func markGrowth(n *pb.Node, grownTo string) {
	for _, custom := range []map[string]string{n.GetPrompt().GetMetadata().GetCustom(), n.GetResponse().GetMetadata().GetCustom()} {
		if grownTo != "" && custom != nil && len(custom) < graph.MaxMetadataEntries {
			custom[records.SourceKey] = grownTo // records.AddMetadata has reserved the bytes
		}
	}
}

// complete updates or replaces a stored node.
func (m *merger) complete(n *pb.Node, a action, from origin) (err error) {
	if err := m.sender.sync(); err != nil { // the node may be one of this batch
		return err
	}
	if a == actionReplace {
		_, err = m.stored.Graph.DeleteNode(m.stored.Ctx, &pb.DeleteNodeRequest{NodeId: n.Id})
	} else {
		_, err = m.stored.Graph.UpdateNode(m.stored.Ctx, &pb.UpdateNodeRequest{Node: withoutTime(n)})
	}
	switch {
	case err == nil && a == actionReplace:
		return m.sender.node(n, from)
	case err == nil:
		m.updated++
	case isRefusal(err) || hasReason(err, graph.ReasonHeld):
		m.problem(Problem{Source: from.source, Where: from.position(), Reason: "cannot be completed: " + status.Convert(err).Message()})
	default:
		return records.ServerError{Err: err}
	}
	return nil
}

// withoutTime returns the data of a node without its timestamp, which an update cannot change.
func withoutTime(n *pb.Node) *pb.Node {
	n = proto.CloneOf(&pb.Node{Id: n.Id, Type: n.Type, NodeData: n.NodeData})
	if r := n.GetResponse(); r != nil {
		r.Timestamp = nil
	}
	if t := n.GetToolInvocation(); t != nil {
		t.Timestamp = nil
	}
	return n
}

// withoutLegacyLinks removes from the graph of a session that release 0.1.0 imported the edges, agents and templates
// that are not stored and belong to no new node.
func withoutLegacyLinks(g Graph, stored *matcher, actions map[string]action) Graph {
	isNew := make(map[string]bool)
	for _, n := range g.Nodes {
		isNew[n.Id] = actions[n.Id] == actionSend
	}
	shared := g.Shared
	edges := g.Edges
	linked := make(map[string]bool)
	g.Shared, g.Edges = nil, nil
	for _, e := range edges {
		omitted := actions[e.FromNodeId] == actionOmit || actions[e.ToNodeId] == actionOmit
		needed := !omitted && (isNew[e.FromNodeId] || isNew[e.ToNodeId])
		if needed || stored.HasEdge(e) {
			g.Edges = append(g.Edges, e)
			linked[e.ToNodeId] = linked[e.ToNodeId] || needed
		}
	}
	for _, n := range shared {
		if linked[n.Id] {
			g.Shared = append(g.Shared, n)
		}
	}
	return g
}
