package recorded

import (
	"encoding/json"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// ContextLength returns the number of messages that a call saw.
func ContextLength(c *pb.ModelCall) (n int) {
	for _, run := range c.GetContext() {
		n += int(run.Count)
	}
	return n
}

// A Context is the input of the call that produced a response. It reads messages on demand, and is valid as long as its
// view is.
type Context struct {
	*stored.Cache
	Response *pb.Node
	// Complete is false if the call's input, or the beginning of it, was never recorded.
	Complete bool
	// Inferred is true if the messages are those before an imported response in its conversation.
	Inferred bool
	// entries has one element for each message; those that were not loaded are nil.
	entries []*pb.ContextEntry
	// waypoints and reached map indexes to ids of entries. waypoints comes from the page token, and reached from reading.
	waypoints, reached map[int]string
}

// ReadContext returns the context of the response with an id or, if there is none, of the newest response with that call
// id.
func ReadContext(v graph.View, id string) (*Context, error) {
	c, err := openContext(v, id)
	if err != nil {
		return nil, err
	}
	c.load(0, c.Len())
	return c, c.Err
}

// openContext is ReadContext, but loads no entries.
func openContext(v graph.View, id string) (*Context, error) {
	c := &Context{Cache: stored.NewCache(v), reached: map[int]string{}}
	c.Response, c.Err = FindResponse(v, id)
	if c.Err != nil {
		return nil, c.Err
	}
	call := c.Response.GetRecording().GetCall()
	c.Inferred = IsFromChat(c.Response) && !call.GetPartial()
	c.Complete = len(call.GetContext()) > 0 && !call.Partial && !c.Inferred
	c.entries = make([]*pb.ContextEntry, ContextLength(call))
	if promptID := c.Response.GetResponse().PromptId; len(call.GetContext()) == 0 && promptID != "" {
		c.entries = []*pb.ContextEntry{{Role: string(message.User), NodeId: promptID}}
	}
	if call == nil {
		if format := stored.ImportFormat(c.Node(c.Response.SessionId)); format != "" {
			c.infer(format)
		}
	}
	return c, c.Err
}

// Len returns the number of messages.
func (c *Context) Len() int { return len(c.entries) }

// Item returns a message by its index.
func (c *Context) Item(i int) (Item, error) {
	it := c.message(c.entries[i])
	if stored.IsAppendedBlock(string(it.Role), it.Name) {
		it.Role = message.User
		it.Name = ""
		it.appended = true
	}
	if seen := c.Response.GetRecording().GetCall().GetReasoning(); i/8 >= len(seen) || seen[i/8]&(1<<(i%8)) == 0 {
		it.Parts = slices.DeleteFunc(it.Parts, func(p message.Part) bool { return p.Kind == message.Reasoning })
	}
	return it, c.Err
}

// Output returns the response as a message.
func (c *Context) Output() (Item, error) {
	it := c.message(&pb.ContextEntry{Role: string(message.Assistant), NodeId: c.Response.Id})
	return it, c.Err
}

// Settings returns the tool definitions and the parameters of the call. Each is nil if the call had none, or if it was
// deleted, refused, or masked so that it is no longer JSON.
func (c *Context) Settings() (tools []any, parameters map[string]any, err error) {
	call := c.Response.GetRecording().GetCall()
	for id, into := range map[string]any{call.GetToolsEntryId(): &tools, call.GetParametersEntryId(): &parameters} {
		if id != "" {
			_ = json.Unmarshal(exactJSON(shownItem(c.Cache, stored.Entry(c.Node(id))).Text()), into)
		}
	}
	return tools, parameters, c.Err
}

// SawReasoning reports whether a call saw the reasoning of the message at an index of its context.
func SawReasoning(c *pb.ModelCall, i int) bool {
	seen := c.GetReasoning()
	return i/8 < len(seen) && seen[i/8]&(1<<(i%8)) != 0
}
