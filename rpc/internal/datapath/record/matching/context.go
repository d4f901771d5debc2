package matching

import (
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A Cursor is where a conversation stands after some of its messages.
type Cursor struct {
	// EntryID is the last entry, and PromptID the last prompt.
	EntryID, PromptID string
	// ReplyID is the response of the last reply. Calls are its tool calls. Answer clears the name of each call that has
	// a result.
	ReplyID string
	Calls   []message.ToolCall
}

// Answer returns the index of the tool call that a result answers, or -1: by id, else the first open call of that name.
// It marks that call as answered.
func (t *Cursor) Answer(m message.Message) int {
	t.alignPositions(m)
	i := slices.IndexFunc(t.Calls, func(c message.ToolCall) bool { return c.Name != "" && m.ToolCallID != "" && c.ID == m.ToolCallID })
	if i < 0 {
		i = slices.IndexFunc(t.Calls, func(c message.ToolCall) bool {
			lacksID := c.ID == "" || m.ToolCallID == ""
			nameFits := m.Name == "" || m.Name == c.Name
			return c.Name != "" && lacksID && nameFits
		})
	}
	if i >= 0 {
		t.Calls[i].Name = ""
	}
	return i
}

// alignPositions gives the calls the positional ids of their results, if m is the first result. Text or reasoning before
// the calls shifts their positions, so that a result would have no call, or that of its neighbor.
func (t *Cursor) alignPositions(m message.Message) {
	if len(t.Calls) == 0 || m.ToolCallID != message.PositionalID(t.Calls[0].Name, 0) {
		return
	}
	keepsID := func(c message.ToolCall) bool { return c.ID == m.ToolCallID || !message.IsPositionalID(c.ID, c.Name) }
	if slices.ContainsFunc(t.Calls, keepsID) {
		return
	}
	for i, c := range t.Calls {
		t.Calls[i].ID = message.PositionalID(c.Name, i)
	}
}

// SetContext stores the entries of an input as runs. The inherited runs come after its leading system messages. A
// message without an entry belongs to the run of the next message that has an entry.
func SetContext(modelCall *pb.ModelCall, input []*request.Message, inherited []*pb.ContextRun) {
	count := 0
	skipped := uint32(0)
	inherit := func() {
		for _, run := range inherited {
			modelCall.Context = append(modelCall.Context, &pb.ContextRun{LastEntryId: run.LastEntryId, Count: run.Count})
			count = count + int(run.Count)
		}
		inherited = nil
	}
	for _, in := range input {
		if !in.Role.IsInstruction() {
			inherit()
		}
		switch {
		case in.Entry == nil:
			skipped++
		case skipped > 0:
			modelCall.Context = append(modelCall.Context, &pb.ContextRun{LastEntryId: in.Entry.Id, Count: skipped + 1})
			skipped = 0
		default:
			modelCall.Context = AppendRun(modelCall.Context, in.Entry)
		}
		if in.Reasoning {
			modelCall.Reasoning = append(modelCall.Reasoning, make([]byte, count/8+1-len(modelCall.Reasoning))...)
			modelCall.Reasoning[count/8] |= 1 << (count % 8)
		}
		count++
	}
	inherit()
}

// AppendRun adds an entry to a context, and extends the last run if the entry follows that run.
func AppendRun(runs []*pb.ContextRun, entry *pb.Node) []*pb.ContextRun {
	if n := len(runs); n > 0 && runs[n-1].LastEntryId == stored.Entry(entry).ParentId {
		runs[n-1] = &pb.ContextRun{LastEntryId: entry.Id, Count: runs[n-1].Count + 1}
		return runs
	}
	return append(runs, &pb.ContextRun{LastEntryId: entry.Id, Count: 1})
}
