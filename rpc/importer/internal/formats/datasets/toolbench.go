package datasets

import (
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
)

// ToolBench reads ToolBench's answers: the search tree of a model over tools. Its nodes are thoughts, which become
// responses to the query; actions, which name a tool; and, below each action, its input with the result. A call belongs
// to the nearest thought above it or, if there is none, to a placeholder response. tree_path keeps each node's position
// in the tree. The context of a thought is its branch.
type ToolBench struct{}

// Claims reports whether the head begins an item of this format.
func (ToolBench) Claims(h input.Head) input.Claim {
	f := h.First().Fields
	return input.ClaimIf(f["answer_generation"] != nil && f.Object("tree").Object("tree") != nil)
}

// Read writes the records of the item to the builder.
func (ToolBench) Read(it *input.Item, out *records.Builder) error {
	answer := it.Fields.Object("answer_generation")
	tree := it.Fields.Object("tree")
	metadata := append(records.Flatten(it.Fields.Without("tree", "answer_generation")),
		records.Flatten(tree.Without("tree"))...)
	metadata = append(metadata, records.Flatten(answer.Without("query"))...)
	s := &toolSearch{file: it.Where, Session: out.NewSession(records.SessionSpec{Metadata: metadata,
		Tools: conversation.ToolsIn(answer["function"])})}
	query, _ := answer.Text("query")
	s.query = s.Prompt(records.PromptSpec{Text: query})
	root, err := jsonvalue.ReadTree(tree["tree"], "children", s.report)
	if err != nil {
		s.report("0", "%v", err)
		return nil
	}
	s.step(root, nil, place{tip: s.query.Tip})
	if s.latest != nil {
		s.latest.SetUsage(records.Usage{Total: answer.Whole("total_tokens")})
	}
	return nil
}

// A toolSearch is a search tree that is being read.
type toolSearch struct {
	*records.Session
	file  string // for reports
	query *records.PromptRef
	// placeholder has the response for the calls above any thought, once there is such a call.
	placeholder place
	latest      *records.ResponseRef
}

func (s *toolSearch) report(where, format string, args ...any) {
	s.Problem(s.at(where), format, args...)
}

func (s *toolSearch) at(where string) string { return fmt.Sprintf("%s, node %s", s.file, where) }

// A place is the position of a node in the tree.
type place struct {
	thought *records.ResponseRef // the nearest thought above
	tip     *records.Turn        // the message that the node follows
}

// step writes a node and its descendants. action is the parent if that is an action.
func (s *toolSearch) step(b, action *jsonvalue.Branch, at place) {
	switch kind := b.Fields.FirstText("node_type"); kind {
	case "Thought":
		s.think(b, &at)
		action = nil
	case "Action":
		if !slices.ContainsFunc(b.Below, func(one *jsonvalue.Branch) bool { return one.Fields.FirstText("node_type") == "Action Input" }) {
			s.run(b, &jsonvalue.Branch{Where: b.Where}, &at) // it was never given an input
		}
		action = b
	case "Action Input":
		switch {
		case action != nil:
			s.run(action, b, &at)
		case b.Where != "0":
			s.report(b.Where, "is the input of no action")
		}
		action = nil
	default:
		s.report(b.Where, "node_type %q is unknown; it is left out with the %s below it", records.CutLong(kind),
			plural.Count(b.Size()-1, "node"))
		return
	}
	for _, one := range b.Below {
		s.step(one, action, at)
	}
}

func (s *toolSearch) think(b *jsonvalue.Branch, at *place) {
	text, ok := b.Fields.TextOrRaw("description")
	if !ok {
		s.report(b.Where, "has no description")
	}
	s.query.Tip = at.tip
	at.thought = s.Response(s.query, records.ResponseSpec{
		Where: s.at(b.Where), Key: []string{b.Where}, Text: text, Custom: treeCustom(b),
	})
	s.latest = at.thought
	at.tip = s.query.Tip
}

// run writes an action and its input as one tool call.
func (s *toolSearch) run(action, input *jsonvalue.Branch, at *place) {
	if at.thought == nil {
		*at = s.placeholderAfter(at.tip)
	}
	parameters, _ := input.Fields.TextOrRaw("description")
	c := s.Call(at.thought, records.CallSpec{Where: s.at(input.Where), CallID: records.Sum([]byte(input.Where)),
		Name:       action.Fields.FirstText("description"),
		Parameters: parameters, Metadata: treeCustom(input)})
	if observation, ok := input.Fields.TextOrRaw("observation"); ok && c.OK {
		failed := input.Fields.Present("observation_code") && string(input.Fields["observation_code"]) != "0"
		s.query.Tip = at.tip
		s.Result(c, records.ResultSpec{Where: s.at(input.Where), Text: observation, Failed: failed})
		at.tip = s.query.Tip
	}
}

// placeholderAfter returns the place of the calls that no thought precedes. The first call writes their response.
func (s *toolSearch) placeholderAfter(tip *records.Turn) place {
	if s.placeholder.thought == nil {
		s.query.Tip = tip
		s.latest = s.Response(s.query, records.ResponseSpec{
			Key: []string{"before"}, FinishReason: "tool_calls", Custom: []records.Pair{records.Entry("synthetic", "true")},
		})
		s.placeholder = place{thought: s.latest, tip: s.query.Tip}
	}
	return s.placeholder
}

// treeCustom returns the custom metadata of a node, its position in the tree first.
func treeCustom(b *jsonvalue.Branch) []records.Pair {
	return append([]records.Pair{records.Entry("tree_path", b.Where)},
		records.Flatten(b.Fields.Without("description", "observation", "node_type", "io_state"))...)
}
