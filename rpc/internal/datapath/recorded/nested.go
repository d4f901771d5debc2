package recorded

// This file has the one rule for which prompts the user did not write. A tool that asks a model to summarize the mail "I
// moved to Berlin" sends it in the role of a user, and so do a nested agent and a step of a workflow (steps.go).
// docs/reference/rules/memory.md describes the rule.

import (
	"cmp"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// maxEarlierTools bounds the tool invocations before a prompt among which a running one is sought.
const maxEarlierTools = 256

// Prompts tells who sent the prompts of one snapshot, and when. Check Err after using it.
type Prompts struct {
	*stored.Cache
	EarlierTurns
	// The maps are caches, whose keys are prompts or traces.
	nested   map[string]bool
	answers  map[graph.Position][]stored.Node
	sendings map[graph.Position]sending
	traces   map[tracePart]*callers
	// keepsSteps counts the steps of a workflow as the user's, for a reader that has chosen a trace's answer itself.
	keepsSteps bool
}

// EarlierTurns caches what the rule reads before a prompt, which is the same for most prompts of a session. Readers of one
// snapshot can share it.
type EarlierTurns struct {
	// firsts has the first prompt of each prompt's conversation. The keys of runs are tool invocations.
	firsts map[graph.Position]graph.Position
	runs   map[graph.Position]toolRun
}

// NewEarlierTurns returns an empty cache.
func NewEarlierTurns() EarlierTurns {
	return EarlierTurns{firsts: map[graph.Position]graph.Position{}, runs: map[graph.Position]toolRun{}}
}

// A tracePart is the calls of one trace in one session.
type tracePart struct {
	id      string
	session graph.Position
}

// callers says who made the calls of a tracePart.
type callers struct {
	// spans reads the spans of the trace in any session. ofAgents has the calls by the nearest agent's span above them.
	spans    *Exchange
	ofAgents map[*pb.Node][]stored.Node
	// steps is the result of findSteps.
	steps map[string]bool
}

// NewPrompts returns the reader for a snapshot.
func NewPrompts(v graph.View) *Prompts {
	return &Prompts{
		Cache: stored.NewCache(v), nested: map[string]bool{}, answers: map[graph.Position][]stored.Node{},
		sendings: map[graph.Position]sending{}, traces: map[tracePart]*callers{}, EarlierTurns: NewEarlierTurns(),
	}
}

// IsNested reports whether a turn is the prompt of a model call that the application made for itself, or answers one: a
// marked call, or one of a tool, a nested agent or a step. Such a prompt has the role of a user, but the user did not write it.
func (p *Prompts) IsNested(turn *pb.Node) bool {
	if stored.HasApplicationMark(turn) { // its prompt may be the user's own message
		return true
	}
	if turn.GetRecording() == nil || turn.GetPrompt() == nil && turn.GetResponse().GetPromptId() == "" {
		return false
	}
	id := cmp.Or(turn.GetResponse().GetPromptId(), turn.Id)
	if _, known := p.nested[id]; !known {
		prompt := p.decode(p.View.NodeByID(id))
		p.nested[id] = true // edges may form a cycle
		p.nested[id] = prompt.Node != nil && p.isNested(prompt)
	}
	return p.nested[id]
}

// isNested requires that all calls of a prompt are nested, because a tool may pass the user's own message on.
func (p *Prompts) isNested(prompt stored.Node) bool {
	calls := p.sendingOf(prompt).calls
	if len(calls) == 0 {
		return false
	}
	calls = slices.DeleteFunc(slices.Clone(calls), p.isSideCall)
	if len(calls) == 0 {
		return len(p.callsOf(prompt)) > 0 || !p.isInUsersHistory(prompt)
	}
	if tools, err := p.View.CountNodes(prompt.Record.Session, stored.ToolType); !p.OK(err) || tools == 0 {
		return false
	}
	// A message that the user sends while a tool runs continues a conversation that began before, or goes to the same agent.
	caller := p.waitingCall(p.firstOfConversation(prompt))
	if caller == nil || p.waitingCall(prompt) == nil {
		return false
	}
	return !slices.ContainsFunc(calls, func(call stored.Node) bool { return isOtherRunOf(stored.Call(call.Node), stored.Call(caller)) })
}

// isInUsersHistory reports whether a message of the user follows a prompt. A step may have sent her history before she did.
func (p *Prompts) isInUsersHistory(prompt stored.Node) bool {
	later := adjacent(p.Cache, prompt, pb.EdgeType_EDGE_TYPE_FOLLOWS, true)
	return slices.ContainsFunc(later, func(n stored.Node) bool { return len(p.sendingOf(n).calls) > 0 && !p.IsNested(n.Node) })
}

// WrittenAfter returns the earliest time at which a prompt may have been written, in Unix nanoseconds. That is its own time,
// unless it is known only from a resent history. Then it is that of the last message before it that a call asked, or 0.
func (p *Prompts) WrittenAfter(id string) int64 {
	prompt := p.decode(p.View.NodeByID(id))
	if !prompt.GetRecording().GetInferred() || !p.sendingOf(prompt).isResent {
		return graph.Time(prompt.Node)
	}
	seen := map[graph.Position]bool{}
	for at := prompt.Record.Position; at != 0 && !seen[at]; at = p.neighbor(at, false) {
		seen[at] = true
		if earlier := p.NodeAt(at); earlier != nil && !earlier.GetRecording().GetInferred() {
			return graph.Time(earlier)
		}
	}
	return 0
}

func (p *Prompts) decode(rec graph.NodeRecord, found bool, err error) stored.Node {
	n, err := stored.Decode(rec, found, err)
	p.OK(err)
	return n
}

// neighbor returns the prompt before or after another in its conversation, or 0.
func (p *Prompts) neighbor(prompt graph.Position, after bool) graph.Position {
	for e, err := range p.View.Edges(graph.EdgeWalk{Node: prompt, Type: pb.EdgeType_EDGE_TYPE_FOLLOWS, Incoming: after}) {
		if !p.OK(err) {
			break
		}
		if after {
			return e.From
		}
		return e.To
	}
	return 0
}

// firstOfConversation returns the prompt with which the history of a prompt begins.
func (p *Prompts) firstOfConversation(prompt stored.Node) stored.Node {
	var path []graph.Position
	first := prompt.Record.Position
	for at := first; at != 0; at = p.neighbor(at, false) {
		if known := p.firsts[at]; known != 0 {
			first = known
			break
		}
		first = at
		p.firsts[at] = at // edges may form a cycle
		path = append(path, at)
	}
	for _, at := range path {
		p.firsts[at] = first
	}
	return p.decode(p.View.NodeAt(first))
}

// answersTo returns the responses to a prompt by their time.
func (p *Prompts) answersTo(prompt stored.Node) []stored.Node {
	answers, known := p.answers[prompt.Record.Position]
	if !known {
		answers = adjacent(p.Cache, prompt, pb.EdgeType_EDGE_TYPE_RESPONDS_TO, true)
		slices.SortFunc(answers, func(a, b stored.Node) int { return comparePlaces(placeOfNode(a), placeOfNode(b)) })
		p.answers[prompt.Record.Position] = answers
	}
	return answers
}

func (p *Prompts) callsOf(prompt stored.Node) []stored.Node {
	return slices.DeleteFunc(slices.Clone(p.answersTo(prompt)), func(n stored.Node) bool { return stored.Call(n.Node) == nil })
}

// A sending is the calls that first sent a prompt. isResent is true if their input already had an answer after it.
type sending struct {
	calls    []stored.Node
	isResent bool
}

// sendingOf returns the calls that answered a prompt, or else those of the next prompt that has any.
func (p *Prompts) sendingOf(prompt stored.Node) (s sending) {
	var uncalled []stored.Node
	for prompt.Node != nil {
		at := prompt.Record.Position
		if known, ok := p.sendings[at]; ok {
			s = known
			break
		}
		s = sending{calls: p.callsOf(prompt)}
		p.sendings[at] = s
		if len(s.calls) > 0 {
			break
		}
		next := p.neighbor(at, true)
		if next == 0 {
			break
		}
		uncalled = append(uncalled, prompt)
		prompt = p.decode(p.View.NodeAt(next))
	}
	for _, earlier := range slices.Backward(uncalled) {
		s.isResent = s.isResent || len(p.answersTo(earlier)) > 0
		p.sendings[earlier.Record.Position] = s
	}
	return s
}

// isSideCall reports whether its mark or its trace shows that a call did not get the user's message.
func (p *Prompts) isSideCall(call stored.Node) bool {
	if stored.HasApplicationMark(call.Node) {
		return true
	}
	part := tracePart{stored.Call(call.Node).TraceId, call.Record.Session}
	if part.id == "" {
		return false
	}
	if p.traces[part] == nil {
		p.traces[part] = p.readCallers(part)
	}
	return p.traces[part].isNested(call) || p.traces[part].steps[promptID(call)]
}

func (p *Prompts) readCallers(part tracePart) *callers {
	trace := Trace{View: p.View, ID: part.id}
	x := trace.readCalls(part.session)
	c := &callers{spans: &Exchange{Cache: p.Cache, trace: trace, spans: map[string]*pb.Node{}}, ofAgents: map[*pb.Node][]stored.Node{}}
	for _, call := range x.Calls {
		if agents := c.above(call, "agent"); len(agents) > 0 {
			c.ofAgents[agents[0]] = append(c.ofAgents[agents[0]], call)
		}
	}
	if !p.keepsSteps {
		x.Calls = slices.DeleteFunc(x.Calls, func(call stored.Node) bool {
			return stored.HasApplicationMark(call.Node) || stored.IsAside(stored.Call(call.Node)) || c.isNested(call)
		})
		c.steps = p.findSteps(x)
	}
	p.OK(x.Err)
	return c
}

// above returns the spans of a kind above a call, the nearest first.
func (c *callers) above(call stored.Node, kind string) []*pb.Node {
	return slices.DeleteFunc(c.spans.ancestors(call), func(span *pb.Node) bool { return stored.Span(span).Kind != kind })
}

// isNested reports whether the span of a call is below that of a tool, or below an agent that another agent started with
// a prompt of its own.
func (c *callers) isNested(call stored.Node) bool {
	if len(c.above(call, "tool")) > 0 {
		return true
	}
	startedIt := func(outer stored.Node) bool {
		return promptID(outer) != promptID(call) && !startOf(call.Node).Before(time.Unix(0, graph.Time(outer.Node)))
	}
	agents := c.above(call, "agent")
	return len(agents) > 1 && slices.ContainsFunc(agents[1:], func(agent *pb.Node) bool { return slices.ContainsFunc(c.ofAgents[agent], startedIt) })
}

// A toolRun is the call that requested a tool, and the latest moment at which it is known to have waited for that tool.
type toolRun struct {
	caller *pb.Node
	end    graph.Place
}

// waitingCall returns the outermost call of the session that waited for a tool when a prompt was sent, or nil.
func (p *Prompts) waitingCall(prompt stored.Node) (caller *pb.Node) {
	if prompt.Node == nil {
		return nil
	}
	sent := placeOfNode(prompt)
	var tools []graph.Position
	for e, err := range p.View.Walk(graph.Walk{Session: prompt.Record.Session, Type: stored.ToolType, From: &sent}) {
		if !p.OK(err) || len(tools) == maxEarlierTools {
			break
		}
		tools = append(tools, e.Position)
	}
	for _, at := range tools {
		if _, known := p.runs[at]; !known {
			p.runs[at] = p.readRun(p.decode(p.View.NodeAt(at)))
		}
		run := p.runs[at]
		isOwnCall := run.caller.GetResponse().GetPromptId() == prompt.Id // a log record can date a prompt after its answer
		if run.caller != nil && !isOwnCall && comparePlaces(sent, run.end) < 0 {
			caller = run.caller
		}
	}
	return caller
}

// readRun takes the end of a run from the tool's execution, or else from the call that got its result. A request that has
// neither may never run, as when it only carries a structured answer.
func (p *Prompts) readRun(tool stored.Node) toolRun {
	invocation := tool.GetToolInvocation()
	caller := p.Node(invocation.GetResponseId())
	if stored.Call(caller) == nil {
		return toolRun{}
	}
	if invocation.DurationMs > 0 {
		return toolRun{caller, graph.Place{Time: graph.Time(tool.Node) + invocation.DurationMs*int64(time.Millisecond)}}
	}
	prompt := p.decode(p.View.NodeByID(caller.GetResponse().GetPromptId()))
	if prompt.Node == nil {
		return toolRun{}
	}
	calls := p.callsOf(prompt)
	at := slices.IndexFunc(calls, func(n stored.Node) bool { return n.Id == caller.Id })
	if at < 0 || at+1 == len(calls) {
		return toolRun{}
	}
	next := calls[at+1]
	if stored.Call(next.Node).ParentEntryId == stored.Call(caller).ParentEntryId { // it is another attempt
		return toolRun{}
	}
	return toolRun{caller, graph.Place{Time: startOf(next.Node).UnixNano(), Position: next.Record.Position}}
}

// isOtherRunOf reports whether a call goes to the same agent as another, and not within that one's trace.
func isOtherRunOf(call, other *pb.ModelCall) bool {
	sharesTrace := call.TraceId != "" && call.TraceId == other.TraceId
	return !sharesTrace && agentEntry(call) != "" && agentEntry(call) == agentEntry(other)
}

// agentEntry identifies the agent of a call by its tool definitions, or else by its instructions.
func agentEntry(call *pb.ModelCall) string {
	if call.ToolsEntryId == "" && len(call.Context) > 1 {
		return call.Context[0].LastEntryId
	}
	return call.ToolsEntryId
}

func placeOfNode(n stored.Node) graph.Place {
	return graph.Place{Time: graph.Time(n.Node), Position: n.Record.Position}
}

func comparePlaces(a, b graph.Place) int {
	return cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Position, b.Position))
}
