package importer

import (
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
)

// toolBench reads ToolBench's answers: the search tree of a model over tools. Its nodes are thoughts, which are responses
// to the query; actions, which name a tool; and below each of them the action's input, with what came of it. A call
// belongs to the nearest thought above it, and calls above any thought to a placeholder response. What
// branched where is kept in tree_path; a thought references the call whose result it evaluates.
type toolBench struct{}

func (toolBench) claims(h head) claim {
	f := h.first().fields
	return claimIf(f["answer_generation"] != nil && f.Object("tree").Object("tree") != nil)
}

func (toolBench) read(it *item, out *scribe) error {
	answer, tree := it.fields.Object("answer_generation"), it.fields.Object("tree")
	metadata := append(flatten(it.fields.Without("tree", "answer_generation")), flatten(tree.Without("tree"))...)
	metadata = append(metadata, flatten(answer.Without("query"))...)
	s := &toolSearch{file: it.where, session: out.session(sessionSpec{metadata: metadata, tools: toolsIn(answer["function"])})}
	query, _ := answer.Text("query")
	s.query = s.prompt(promptSpec{text: query})
	root, err := jsonvalue.ReadTree(tree["tree"], "children", s.report)
	if err != nil {
		s.report("0", "%v", err)
		return nil
	}
	s.step(root, nil, 0, place{})
	if s.latest != nil {
		s.latest.setUsage(usage{total: answer.Whole("total_tokens")})
	}
	return nil
}

// A toolSearch is a search tree that is being read.
type toolSearch struct {
	*session
	file   string // for reports
	query  *promptRef
	before *responseRef // the response for calls above any thought
	latest *responseRef
}

func (s *toolSearch) report(where, format string, args ...any) {
	s.problem(s.at(where), format, args...)
}

func (s *toolSearch) at(where string) string { return fmt.Sprintf("%s, node %s", s.file, where) }

// A place is the position of a node in the tree.
type place struct {
	thought *responseRef // the nearest thought above
	call    *callRef     // the nearest call above
	retry   int          // how many siblings came before what this node belongs to
}

// step writes a node and those below it. action is the node above when that is an action, nth its index among its siblings.
func (s *toolSearch) step(b, action *jsonvalue.Branch, nth int, at place) {
	at.retry += nth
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
		action, at.retry = nil, 0
	default:
		s.report(b.Where, "node_type %q is unknown; it is left out with the %d nodes below it", cutLong(kind), b.Size()-1)
		return
	}
	for i, one := range b.Below {
		s.step(one, action, i, at)
	}
}

func (s *toolSearch) think(b *jsonvalue.Branch, at *place) {
	text, ok := b.Fields.TextOrRaw("description")
	if !ok {
		s.report(b.Where, "has no description")
	}
	at.thought = s.response(s.query, responseSpec{where: s.at(b.Where), key: []string{b.Where}, text: text, custom: treeCustom(b)})
	s.latest = at.thought
	if at.call != nil {
		s.references(at.thought.ref, at.call.ref, reference{kind: "memory"})
	}
}

// run writes the call that an action and its input are.
func (s *toolSearch) run(action, input *jsonvalue.Branch, at *place) {
	if at.thought == nil {
		if s.before == nil {
			s.before = s.response(s.query, responseSpec{key: []string{"before"}, finishReason: "tool_calls", custom: []pair{entry("synthetic", "true")}})
			s.latest = s.before
		}
		at.thought = s.before
	}
	parameters, _ := input.Fields.TextOrRaw("description")
	c := s.call(at.thought, callSpec{where: s.at(input.Where), key: []string{input.Where}, name: action.Fields.FirstText("description"),
		parameters: parameters, retry: at.retry, metadata: treeCustom(input)})
	if observation, ok := input.Fields.TextOrRaw("observation"); ok && c.ok {
		failed := input.Fields.Present("observation_code") && string(input.Fields["observation_code"]) != "0"
		s.result(c, resultSpec{where: s.at(input.Where), text: observation, failed: failed})
	}
	at.call = c
}

// treeCustom returns the custom metadata of a node, its position in the tree first.
func treeCustom(b *jsonvalue.Branch) []pair {
	return append([]pair{entry("tree_path", b.Where)}, flatten(b.Fields.Without("description", "observation", "node_type", "io_state"))...)
}
