package usage

// This file reads the contribution of a node from the graph: a response takes its agent and template from other nodes.

import (
	"cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/promptcache"
)

// A deriver reads contributions from the graph during one step of the indexer.
type deriver struct {
	view graph.View
	// removed holds the nodes that the step removes. The view still shows those that are only under a tombstone.
	removed map[graph.Position]bool
	// cells caches the cells of responses, which their tool invocations share.
	cells map[graph.Position]cell
	// metadata has the metadata of the same responses.
	metadata map[graph.Position]indexedMetadata
	// lastInvoker caches the response of the last tool invocation whose trace was derived.
	lastInvoker stored.Node
	// Most tenants have no agents, templates or scores, which saves looking for them.
	hasAgents, hasTemplates, hasScores bool
	// targets caches the contributions of the calls that scores count for.
	targets  map[scoreTarget]*contribution
	analyzer *promptcache.Analyzer
	// err is the first error of the view.
	err error
}

func newDeriver(view graph.View) *deriver {
	agents, agentsErr := view.CountNodes(0, agentType)
	templates, templatesErr := view.CountNodes(0, templateType)
	scores, scoresErr := view.CountNodes(0, scoreType)
	removed := map[graph.Position]bool{}
	return &deriver{
		view: view, removed: removed, analyzer: promptcache.NewAnalyzer(view, removed),
		cells: map[graph.Position]cell{}, targets: map[scoreTarget]*contribution{}, metadata: map[graph.Position]indexedMetadata{},
		hasAgents: agents > 0, hasTemplates: templates > 0, hasScores: scores > 0,
		err: cmp.Or(agentsErr, templatesErr, scoresErr),
	}
}

// node returns the node at a position and its session, or nil.
func (d *deriver) node(at graph.Position) (*pb.Node, graph.Position) {
	if at == 0 || d.removed[at] {
		return nil, 0
	}
	n, rec, err := nodeAt(d.view, at)
	d.err = cmp.Or(d.err, err)
	return n, rec.Session
}

// nodeAt returns the node at a position, or nil if there is none.
func nodeAt(view graph.View, at graph.Position) (*pb.Node, graph.NodeRecord, error) {
	rec, ok, err := view.NodeAt(at)
	if err != nil || !ok {
		return nil, rec, err
	}
	n, err := rec.Node()
	return n, rec, err
}

// neighbor returns the other end of the first edge of a walk, or 0.
func (d *deriver) neighbor(w graph.EdgeWalk) graph.Position {
	if w.Node == 0 {
		return 0
	}
	for e, err := range d.view.Edges(w) {
		d.err = cmp.Or(d.err, err)
		if err != nil {
			break
		}
		if other := otherEnd(e, w); !d.removed[other] {
			return other
		}
	}
	return 0
}

func otherEnd(e graph.EdgeRecord, w graph.EdgeWalk) graph.Position {
	if w.Incoming {
		return e.From
	}
	return e.To
}

// contribution returns the encoded contribution of a node in a session, or nil if it counts for nothing.
func (d *deriver) contribution(session, at graph.Position, n *pb.Node) []byte {
	if n.GetRecording().GetFolded() {
		return nil
	}
	var f *contribution
	if n.GetRecording().GetScore().GetName() != "" && session != 0 {
		f = d.scoreContribution(session, n)
	} else {
		f = d.callContribution(session, at, n)
	}
	if f == nil {
		return nil
	}
	f.metadata = d.metadata[f.call]
	return f.encode()
}

// callContribution returns the contribution of a response, a tool invocation or a span, or nil.
func (d *deriver) callContribution(session, at graph.Position, n *pb.Node) *contribution {
	f := &contribution{time: graph.Time(n), start: graph.Time(n), call: at}
	switch tool := n.GetToolInvocation(); {
	case tool != nil && !n.GetRecording().GetInferred():
		f.call = d.neighbor(graph.EdgeWalk{Node: at, Type: invokes, Incoming: true})
		f.cell = d.cachedCell(f.call)
		f.tool = tool.ToolName
		f.totals = single(tool.Status == "failed", tool.DurationMs, false)
	case n.GetResponse() != nil && stored.IsCall(n):
		f.cell = d.cellOf(at, n)
		f.setChatCall(n)
		f.setStart(stored.Call(n).GetStartTime())
		cause, lost := d.analyzer.Cause(session, at, n)
		f.cacheCause = cause
		f.setLostTokens(lost)
	case isSpanCall(stored.Span(n)):
		f.setSpanCall(stored.Span(n))
		f.setStart(stored.Span(n).StartTime)
	case stored.LoneTool(n) != "" && !n.Recording.Inferred:
		f.setLoneTool(n)
	case isOtherFailure(stored.Span(n)) && !n.Recording.Inferred:
		f.setOtherFailure(stored.Span(n))
	default:
		return nil
	}
	if !f.isAside && stored.LoneTool(n) == "" { // a trace has that span as a step already
		f.trace = traceKeyOf(d.traceID(at, n))
	}
	f.arrived = arrivalOf(n)
	if n.GetToolInvocation() != nil { // it may have been inferred until its call arrived
		f.arrived = max(f.arrived, arrivalOf(d.lastInvoker.Node))
	}
	if f.counters[failures] > 0 {
		f.failure = errorGroup(errorOf(n))
	} else {
		f.setInterruption(stored.Interruption(n))
	}
	return f
}

// cachedCell returns the cell of the response at a position.
func (d *deriver) cachedCell(at graph.Position) cell {
	if c, isCached := d.cells[at]; isCached {
		return c
	}
	response, _ := d.node(at)
	return d.cellOf(at, response)
}

// cellOf returns the cell of a response, and caches it and the response's metadata.
// The template comes from its prompt, and so do the agent and the model if the response lacks them. A recorded call
// takes no model from its prompt, because an earlier call may have created the prompt.
func (d *deriver) cellOf(at graph.Position, n *pb.Node) cell {
	call := stored.Call(n)
	described := n.GetResponse().GetMetadata()
	c := cell{model: statedModel(described.GetModel())}
	c.setLabels(call.GetLabels())
	if call.GetServiceIndexed() {
		c.application = application{isMarked: true, service: call.Service, requestedModel: call.RequestedModel}
	}
	c.isAside = stored.IsAside(call)
	c.prompt = name{call.GetPromptName(), call.GetPromptVersion()}
	if !stored.Unstated(n, "finish_reason") {
		c.finishReason = described.GetFinishReason()
	}
	needsModel := c.model == "" && n.GetRecording() == nil
	if d.hasAgents {
		c.agent = d.neighbor(graph.EdgeWalk{Node: at, Type: handledBy})
	}
	var prompt graph.Position
	needsAgent := d.hasAgents && c.agent == 0
	if needsModel || d.hasTemplates || needsAgent {
		prompt = d.neighbor(graph.EdgeWalk{Node: at, Type: respondsTo})
	}
	if needsAgent {
		c.agent = d.neighbor(graph.EdgeWalk{Node: prompt, Type: handledBy})
	}
	if d.hasTemplates && c.prompt.name == "" {
		c.template = d.neighbor(graph.EdgeWalk{Node: prompt, Type: instantiates})
	}
	if needsModel {
		p, _ := d.node(prompt)
		c.model = statedModel(p.GetPrompt().GetMetadata().GetModel())
	}
	d.cells[at] = c
	d.metadata[at] = indexMetadata(described.GetCustom())
	return c
}
