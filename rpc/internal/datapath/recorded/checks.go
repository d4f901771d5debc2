package recorded

import (
	"cmp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// maxCheckMessages is the size of a check's input: instructions and one prompt. A longer input continues a conversation.
const maxCheckMessages = 2

// Checks recognizes the prompts with which an application had a reply checked or titled, in one snapshot.
type Checks struct {
	View   graph.View
	traces map[string]*Exchange
}

// Repeats reports whether a turn is such a prompt, and quotes the reply.
func (c *Checks) Repeats(turn *pb.Node) (bool, error) {
	if turn.GetPrompt() == nil || turn.Recording == nil {
		return false, nil
	}
	check, err := c.firstResponse(turn.Id)
	call := stored.Call(check.Node)
	if err != nil || call.GetTraceId() == "" {
		return false, err
	}
	if ContextLength(call) > maxCheckMessages || !isLabel(contentOf(check)) {
		return false, nil
	}
	x := c.callsOf(call.TraceId)
	at := max(0, slices.IndexFunc(x.Calls, func(n stored.Node) bool { return n.Id == check.Id }))
	repeats := slices.ContainsFunc(x.Calls[max(0, at-maxHelpers):at], func(earlier stored.Node) bool {
		reply := contentOf(earlier)
		return len(reply) >= phraseBytes && x.commentsOn(check, earlier) && quotes(stored.Question(turn), reply)
	})
	return repeats, x.Err
}

func (c *Checks) firstResponse(promptID string) (stored.Node, error) {
	prompt, found, err := c.View.NodeByID(promptID)
	if err != nil || !found {
		return stored.Node{}, err
	}
	for e, err := range c.View.Edges(graph.EdgeWalk{Node: prompt.Position, Type: pb.EdgeType_EDGE_TYPE_RESPONDS_TO, Incoming: true}) {
		response, decodeErr := stored.Decode(c.View.NodeAt(e.From))
		return response, cmp.Or(err, decodeErr)
	}
	return stored.Node{}, nil
}

func (c *Checks) callsOf(traceID string) *Exchange {
	if c.traces == nil {
		c.traces = map[string]*Exchange{}
	}
	if c.traces[traceID] == nil {
		c.traces[traceID] = Trace{View: c.View, ID: traceID}.readCalls(0)
	}
	return c.traces[traceID]
}
