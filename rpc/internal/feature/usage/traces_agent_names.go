package usage

// This file names the calls that state no agent, for the agent graph.

import (
	"cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

const (
	nodeMetadata = "langgraph_node"
	// unnamedGraph is the name of the span of a graph without a name.
	unnamedGraph = "LangGraph"
	// maxGraphDepth bounds the spans that are read from a call up to its graph.
	maxGraphDepth = 8
)

// agentNames names the calls of one trace.
type agentNames struct {
	view graph.View
	// graph is the result of graphOf for call, which its tool invocations share.
	call  graph.Position
	graph string
}

// of returns the agent name for an entry's call: its LangGraph node, or else its speaker. All prebuilt agents give
// their node the same name, so a call in such a node takes its speaker or the name of its graph.
func (a *agentNames) of(e *entry) (_ string, err error) {
	metadata, indexed := e.metadata.subset([]string{stored.NameMetadata, nodeMetadata})
	if !indexed {
		n, _, err := nodeAt(a.view, e.call)
		if err != nil {
			return "", err
		}
		metadata = n.GetResponse().GetMetadata().GetCustom()
	}
	node := truncate.Runes(metadata[nodeMetadata], maxStepNameRunes)
	speaker := truncate.Runes(metadata[stored.NameMetadata], maxStepNameRunes)
	isPrebuilt := node == "agent" || node == "model"
	switch {
	case !isPrebuilt:
		return cmp.Or(node, speaker), nil
	case speaker != "": // only a later call's history states it
		return speaker, nil
	case a.call != e.call:
		a.call = e.call
		a.graph, err = a.graphOf(e.call, node)
	}
	return cmp.Or(a.graph, node), err
}

// graphOf returns the name of a call's graph, or "". The graph's span is the parent of the span of the call's node.
func (a *agentNames) graphOf(call graph.Position, node string) (string, error) {
	response, _, err := nodeAt(a.view, call)
	if err != nil {
		return "", err
	}
	trace := recorded.Trace{View: a.view, ID: stored.TraceID(response)}
	below := ""
	id := stored.Call(response).GetSpanId()
	for range maxGraphDepth {
		n, err := trace.Span(id)
		s := stored.Span(n)
		if err != nil || s == nil || s.Name == unnamedGraph {
			return "", err
		}
		if below == node {
			return truncate.Runes(s.Name, maxStepNameRunes), nil
		}
		below = s.Name
		id = s.ParentSpanId
	}
	return "", nil
}
