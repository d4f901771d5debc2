package importer

import (
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
)

// Graph is what one session, or a list of templates, says as records, in an order in which each refers only to earlier
// ones.
type Graph struct {
	// Shared are agents and templates, which belong to no session: other sessions name the same ones.
	Shared []*pb.Node
	// Nodes are the session and, in order, its members.
	Nodes []*pb.Node
	Edges []*pb.Edge
	// Keyed is true if the session is identified by a key, so that other files may describe it too.
	Keyed bool
	// Where is the position in the file, for people; Lines are those of the nodes and then of the edges, when every record
	// has a line of its own.
	Where string
	Lines []int
	// grownTo is set if the session is stored under the identity of a shorter version of its file.
	grownTo string
	// events are sent in place of the records, unless an earlier import has stored the session.
	events       []records.Event
	conversation records.Conversation
	chat         *records.Chat
}

func graphOf(b records.Batch) Graph {
	return Graph{
		Shared: b.Shared, Nodes: b.Nodes, Edges: b.Edges, Keyed: b.Keyed,
		Where: b.Where, Lines: b.Lines, grownTo: b.GrownTo, events: b.Events, conversation: b.Conversation, chat: b.Chat,
	}
}

// sessionID is empty for templates without a session, and for the records of an export, which the server compares.
func (g Graph) sessionID() string {
	if len(g.Nodes) == 0 || len(g.Lines) > 0 {
		return ""
	}
	return g.Nodes[0].GetSession().GetId()
}
