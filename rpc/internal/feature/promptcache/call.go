package promptcache

// This file reads the input of a call as ids of context entries. An entry names only the preceding entry, so a run is
// read backward, and only as far as a comparison needs.

import (
	"bytes"
	"sort"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A call is a response without its text.
type call struct {
	recorded  *pb.ModelCall
	id, model string
	// isFromChat is set if its input is inferred from an imported chat.
	isFromChat bool
	session    graph.Position
	place      graph.Place
	start      time.Time

	promptTokens, cachedTokens, writtenTokens int64

	// These are set only if recorded is nil.
	promptID        string
	cachesForAnHour bool

	// The fields below are set by Analyzer.open. system has the entries of the leading system messages, and turns counts
	// the other messages.
	system []string
	runs   []run
	turns  int
}

// A run is the turns from start up to end. ids has the entries that were read, last first.
type run struct {
	start, end int
	ids        []string
}

func (a *Analyzer) newCall(session, at graph.Position, n *pb.Node) *call {
	usage := n.GetResponse().GetTokenUsage()
	c := &call{
		recorded: stored.Call(n), id: n.GetId(), model: stored.Model(n), isFromChat: recorded.IsFromChat(n),
		session: session, place: graph.Place{Time: graph.Time(n), Position: at}, start: time.Unix(0, graph.Time(n)),
		promptTokens: usage.GetPromptTokens(), cachedTokens: usage.GetCachedTokens(), writtenTokens: usage.GetCacheCreationTokens(),
	}
	if start := c.recorded.GetStartTime(); start != nil {
		c.start = start.AsTime()
	}
	if c.recorded == nil {
		metadata := n.GetResponse().GetMetadata()
		c.promptID = n.GetResponse().GetPromptId()
		c.cachesForAnHour = metadata.GetCustom()[message.HourWritesMetadata] != ""
		c.start = c.start.Add(-time.Duration(metadata.GetLatencyMs()) * time.Millisecond)
		a.unrecorded[at] = c
	}
	a.calls[at] = nil
	if c.recorded.GetAside() {
		a.asides[at] = true
		return c
	}
	isRejected := stored.EndedInError(n) && c.promptTokens == 0
	isFirstChoice := c.recorded != nil && c.recorded.Choice == 0
	if isFirstChoice && !n.Recording.Inferred && !isRejected {
		a.calls[at] = c
	}
	return c
}

// hasInput reports whether all that the model saw is recorded.
func (c *call) hasInput() bool { return len(c.recorded.GetContext()) > 0 && !c.recorded.Partial }

// open separates the system messages of a call from its turns.
func (a *Analyzer) open(c *call) {
	if c.system != nil || c.runs != nil {
		return
	}
	for _, r := range c.recorded.GetContext() {
		if c.turns == 0 && r.Count == 1 && message.Role(a.entry(r.LastEntryId).GetRole()).IsInstruction() {
			c.system = append(c.system, r.LastEntryId)
			continue
		}
		c.runs = append(c.runs, run{c.turns, c.turns + int(r.Count), []string{r.LastEntryId}})
		c.turns += int(r.Count)
	}
}

func (c *call) runOf(turn int) *run {
	return &c.runs[sort.Search(len(c.runs), func(i int) bool { return c.runs[i].end > turn })]
}

// turn returns the id of a turn's entry, or "" if the call has no such turn.
func (a *Analyzer) turn(c *call, i int) string {
	if i < 0 || i >= c.turns {
		return ""
	}
	r := c.runOf(i)
	for len(r.ids) < r.end-i {
		r.ids = append(r.ids, a.entry(r.ids[len(r.ids)-1]).GetParentId())
	}
	return r.ids[r.end-1-i]
}

// lastReply returns the index of the last assistant turn, or -1. It ignores the final turn, because an assistant
// message there is a prefill, which no call produced.
func (a *Analyzer) lastReply(c *call) int {
	for i := c.turns - 2; i >= 0; i-- {
		if a.entry(a.turn(c, i)).GetRole() == string(message.Assistant) {
			return i
		}
	}
	return -1
}

// sameMessage reports whether two entries stand for equal messages.
func (a *Analyzer) sameMessage(x, y string) bool {
	return x == y || bytes.Equal(a.entry(x).GetDigest(), a.entry(y).GetDigest())
}

// sawReasoning reports whether a turn was sent with its reasoning, which its digest leaves out.
func (c *call) sawReasoning(turn int) bool {
	i, bits := len(c.system)+turn, c.recorded.Reasoning
	return i/8 < len(bits) && bits[i/8]&(1<<(i%8)) != 0
}

// sharedTurns counts the equal turns with which two calls begin.
func (a *Analyzer) sharedTurns(x, y *call) int {
	shared := min(x.turns, y.turns)
	for i := range min(shared, 8*max(len(x.recorded.Reasoning), len(y.recorded.Reasoning))) {
		if x.sawReasoning(i) != y.sawReasoning(i) {
			shared = i
			break
		}
	}
	for start := 0; start < shared; {
		end := min(x.runOf(start).end, y.runOf(start).end, shared)
		for i := end - 1; i >= start && a.turn(x, i) != a.turn(y, i); i-- { // the same entry has the same ancestors
			if !a.sameMessage(a.turn(x, i), a.turn(y, i)) {
				shared = i
			}
		}
		start = end
	}
	return shared
}
