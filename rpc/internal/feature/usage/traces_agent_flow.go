package usage

// This file finds how work passed between the agents and tools of one trace. docs/reference/rules/traces.md states the rules.

import (
	"cmp"
	"slices"
	"sort"
	"strings"
	"unicode"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

const (
	// maxFlowSteps is how many calls and tool invocations of one trace are read.
	maxFlowSteps = 10_000
	// maxRunningTools is how many of the tools that started last are searched for the one that ran an agent.
	maxRunningTools = 32
)

// A flowStep is a model call or a tool invocation.
type flowStep struct {
	call       graph.Position
	agent      string
	start, end int64
	failures   int64
	cost       float64
	isPriced   bool
	// via is the edge whose figures include this step.
	via edgeKey
	// For a call: when its agent took control, when the call and its tool invocations had ended, and the number of
	// those invocations.
	since, toolsEnd int64
	tools           int
}

// A flow is the edges of one trace.
type flow struct {
	edges edgeSums
	isCut bool
	// infersAgents is ListTracesRequest.infer_agents.
	infersAgents bool
	// calls are ordered by their end, and tools by their start.
	calls, tools []*flowStep
	// named has the calls so far that name an agent. latest has the last call of each agent.
	named  []*flowStep
	latest map[string]*flowStep
	// pending has the recorded hand-offs whose target has made no call since, by its normalized name.
	pending map[string][]edgeKey
}

func (r *Reader) flowOf(trace traceKey, infersAgents bool) (*flow, error) {
	f := &flow{edges: edgeSums{}, latest: map[string]*flowStep{}, pending: map[string][]edgeKey{}, infersAgents: infersAgents}
	if err := f.read(r, trace); err != nil {
		return nil, err
	}
	f.addTools()
	for _, call := range f.calls {
		f.addCall(call)
		if err := f.readHandoffs(r, call); err != nil {
			return nil, err
		}
	}
	for _, unanswered := range f.pending {
		for _, key := range unanswered {
			if sum := f.edges.at(key); sum.inferred > 0 { // clock skew dates the target's call before the hand-off
				sum.inferred--
			} else {
				sum.count++
			}
		}
	}
	return f, nil
}

func (f *flow) read(r *Reader, trace traceKey) error {
	var e entry
	names := agentNames{view: r.View}
	err := scanRows(r.Rows, derived.Range{Kind: kindTracePart, Prefix: trace.part(partCallsAndTools)}, func(_, value []byte) (bool, error) {
		f.isCut = len(f.calls)+len(f.tools) == maxFlowSteps
		d := decoder{rest: value}
		at := d.traceStep()
		if d.err != nil {
			return false, d.err
		}
		if err := r.getEntry(&e, kindContribution, nodeKey(at.session, at.Position)); err != nil || f.isCut {
			return false, err
		}
		agent, err := r.nameAt(e.agent)
		if err == nil && agent.name == "" && f.infersAgents {
			agent.name, err = names.of(&e)
		}
		s := &flowStep{call: e.call, agent: agent.name, start: e.start, end: e.end(), failures: e.counters[failures]}
		if e.tool != "" {
			s.via = edgeKey{kind: toolEdge, source: s.agent, target: e.tool}
			f.tools = append(f.tools, s)
			return true, err
		}
		cost, priced := r.prices().lineOf(&e.contribution).cost(&e.totals)
		s.cost = cost
		s.isPriced = priced > 0
		f.calls = append(f.calls, s)
		return true, err
	})
	slices.SortStableFunc(f.calls, func(a, b *flowStep) int { return cmp.Compare(a.end, b.end) })
	return err
}

func (f *flow) readHandoffs(r *Reader, call *flowStep) error {
	for e, err := range r.View.Edges(graph.EdgeWalk{Node: call.call, Type: pb.EdgeType_EDGE_TYPE_TRANSFERS_TO}) {
		target, nameErr := r.nameAt(e.To)
		if err := cmp.Or(err, nameErr); err != nil {
			return err
		}
		name := normalAgentName(target.name)
		f.pending[name] = append(f.pending[name], edgeKey{kind: handoffEdge, source: call.agent, target: target.name})
	}
	return nil
}

// normalAgentName makes "Billing Agent" equal to the target of the tool transfer_to_billing_agent.
func normalAgentName(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return '_'
	}, name)
}

// addCall counts a call for the edge by which its agent took control.
func (f *flow) addCall(call *flowStep) {
	name := normalAgentName(call.agent)
	own := f.latest[call.agent]
	previous := f.callBefore(call)
	caller := f.toolAround(call, own)
	call.since = call.start
	switch {
	case len(f.pending[name]) > 0:
		for _, key := range f.pending[name] {
			f.enter(call, handoffEdge, key.source)
		}
		delete(f.pending, name)
	case caller != nil:
		f.enter(call, handoffEdge, caller.agent).inferred++
	case own != nil && !tookOver(previous, own):
		call.via = own.via
		call.since = own.since
	case previous != nil:
		f.enter(call, handoffEdge, previous.agent).inferred++
	default:
		f.enter(call, startEdge, "")
	}
	sum := f.edges.at(call.via)
	sum.calls++
	sum.failures += call.failures
	sum.addCost(call, 1)
	f.latest[call.agent] = call
	if call.agent != "" {
		f.named = append(f.named, call)
	}
}

func (f *flow) enter(call *flowStep, kind, source string) *edgeSum {
	call.via = edgeKey{kind: kind, source: source, target: call.agent}
	sum := f.edges.at(call.via)
	sum.count++
	return sum
}

// tookOver reports whether the agent of a call, which may be nil, took control after an earlier call: neither in parallel
// with that call, nor within its tools.
func tookOver(call, earlier *flowStep) bool {
	return call != nil && call.agent != earlier.agent && call.since >= earlier.toolsEnd
}

// callBefore returns the call, by any agent, that ended last before a call started, or nil. A call without an agent,
// such as a safety check, has no predecessor.
func (f *flow) callBefore(call *flowStep) *flowStep {
	n := sort.Search(len(f.named), func(i int) bool { return f.named[i].end > call.start })
	if n == 0 || call.agent == "" {
		return nil
	}
	return f.named[n-1]
}

// toolAround returns the tool of another agent within which a call ran, or nil. own is the agent's previous call, or nil.
func (f *flow) toolAround(call, own *flowStep) *flowStep {
	n := sort.Search(len(f.tools), func(i int) bool { return f.tools[i].start > call.start })
	for _, tool := range slices.Backward(f.tools[max(0, n-maxRunningTools):n]) {
		contains := tool.end > call.start && tool.end+millisecond >= call.end // its duration is rounded
		// An agent that is waiting for its own tools resumes, whatever else is running.
		isNewRun := own == nil || own.tools == 0 && tool.start >= own.end
		if contains && isNewRun && tool.agent != call.agent {
			return tool
		}
	}
	return nil
}

// addTools counts the tool invocations, and divides the cost of each call among the tools that it invoked.
func (f *flow) addTools() {
	invoked := map[graph.Position][]*flowStep{}
	for _, tool := range f.tools {
		sum := f.edges.at(tool.via)
		sum.count++
		sum.failures += tool.failures
		invoked[tool.call] = append(invoked[tool.call], tool)
	}
	for _, call := range f.calls {
		call.tools = len(invoked[call.call])
		call.toolsEnd = call.end
		for _, tool := range invoked[call.call] {
			f.edges.at(tool.via).addCost(call, call.tools)
			if tool.end > tool.start { // otherwise its times are unknown
				call.toolsEnd = max(call.toolsEnd, tool.end)
			}
		}
	}
}
