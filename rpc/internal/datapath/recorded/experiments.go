package recorded

import (
	"cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// An audience says which calls produced or saw a turn. A higher one outranks a lower one.
type audience int

const (
	noCalls audience = iota
	onlyExperiments
	production
)

// Experiments recognizes the turns that belong only to experiments, in one snapshot. Check Err after using it.
type Experiments struct {
	View    graph.View
	Err     error
	prompts map[graph.Position]audience
}

// Own reports whether a response is that of an experiment's call, or a prompt or a resent reply was sent only to such calls.
func (x *Experiments) Own(turn *pb.Node) bool {
	if turn.GetRecording() == nil || stored.Call(turn) != nil {
		return stored.InExperiment(turn)
	}
	prompt, found, err := x.View.NodeByID(cmp.Or(turn.GetResponse().GetPromptId(), turn.Id))
	if !x.ok(err) || !found {
		return false
	}
	if turn.GetResponse() == nil {
		return x.ofPrompt(prompt.Position) == onlyExperiments
	}
	return turn.Recording.Inferred && cmp.Or(x.after(prompt.Position), x.ofPrompt(prompt.Position)) == onlyExperiments
}

func (x *Experiments) ok(err error) bool {
	x.Err = cmp.Or(x.Err, err)
	return x.Err == nil
}

// ofPrompt returns the audience of the calls that answered a prompt or a prompt that follows it.
func (x *Experiments) ofPrompt(at graph.Position) audience {
	found, known := x.prompts[at]
	if known {
		return found
	}
	if x.prompts == nil {
		x.prompts = map[graph.Position]audience{}
	}
	x.prompts[at] = noCalls // edges may form a cycle
	found = x.highest(at, pb.EdgeType_EDGE_TYPE_RESPONDS_TO, x.ofResponse)
	if found != production {
		found = max(found, x.after(at))
	}
	x.prompts[at] = found
	return found
}

func (x *Experiments) after(prompt graph.Position) audience {
	return x.highest(prompt, pb.EdgeType_EDGE_TYPE_FOLLOWS, x.ofPrompt)
}

func (x *Experiments) ofResponse(at graph.Position) audience {
	n, err := stored.Decode(x.View.NodeAt(at))
	switch {
	case !x.ok(err), n.GetRecording().GetInferred() && stored.Call(n.Node) == nil:
		return noCalls
	case stored.InExperiment(n.Node):
		return onlyExperiments
	}
	return production
}

// highest returns the highest audience of the nodes with an edge to a prompt. It closes the walk before it recurses.
func (x *Experiments) highest(prompt graph.Position, t pb.EdgeType, of func(graph.Position) audience) (found audience) {
	var sources []graph.Position
	for e, err := range x.View.Edges(graph.EdgeWalk{Node: prompt, Type: t, Incoming: true}) {
		if !x.ok(err) {
			return noCalls
		}
		sources = append(sources, e.From)
	}
	for i := 0; i < len(sources) && found != production; i++ {
		found = max(found, of(sources[i]))
	}
	return found
}
