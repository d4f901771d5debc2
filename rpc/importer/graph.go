package importer

import (
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
)

// Graph is what a file says about one session or a list of templates, or a part of an export.
type Graph struct {
	// Shared are templates, which belong to no session.
	Shared []*pb.Node
	// Nodes are the session and, in order, its members. Those of a chat are not sent, but recorded as calls.
	Nodes []*pb.Node
	Edges []*pb.Edge
	// Where is the position in the file, for people; Lines are those of the nodes and then of the edges, when every record
	// has a line of its own.
	Where string
	Lines []int
	// events are sent in place of the chat, unless an earlier import has stored that.
	events       []records.Event
	conversation records.Conversation
	chat         *records.Chat
}

func graphOf(b records.Batch) Graph {
	return Graph{
		Shared: b.Shared, Nodes: b.Nodes, Edges: b.Edges, Where: b.Where, Lines: b.Lines,
		events: b.Events, conversation: b.Conversation, chat: b.Chat,
	}
}

// origin is the position of the record with an index among the nodes and then the edges.
func (g sourcedGraph) origin(i int) origin {
	if i < len(g.Lines) {
		return origin{source: g.source, line: g.Lines[i]}
	}
	return origin{source: g.source, where: g.Where}
}
