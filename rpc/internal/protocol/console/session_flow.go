package console

// This file turns a page of a session's graph into its flow. Edges point forwards in time, an answer names its agent, and
// what the calls share has no wires. An edge that the flow has no other way to show stays a wire.

import (
	"fmt"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	// relationRead leads from an answer to a tool call whose result it read.
	relationRead = "read"
	// relationHandoff leads from an answer to the next one, which is another agent's. Only the flow has it.
	relationHandoff = "handoff"
)

// forwardLabels has the relations that point backwards in time, and their labels once they are reversed.
var forwardLabels = map[string]string{
	relationRead: "read by", "RESPONDS_TO": "answered by", "responds_to": "answered by", "invoked_by": "calls",
	"FOLLOWS": "followed by", "saw": "instructs", "INSTANTIATES": "template of", "retrieved": "retrieved",
	"recalled": "recalled", "derived_from": "source of",
}

// flowHues are the colour series of agents. The series of users and tools come last.
var flowHues = []int{1, 3, 4, 5, 0, 2}

// A flow has a row for each prompt and for each answer.
type flow struct {
	cards []*graphCard
	edges []*graphEdge
	rows  []*callRow
	// answers are in the order of time.
	answers []*graphCard
}

func newFlow(cards []*graphCard, edges []*graphEdge) *flow {
	f := &flow{cards: cards, edges: edges}
	for _, row := range callRows(cards) {
		if row.prompt != nil && row.response != nil {
			f.rows = append(f.rows, &callRow{prompt: row.prompt})
			row.prompt = nil
		}
		if row.response != nil {
			f.answers = append(f.answers, row.response)
		}
		f.rows = append(f.rows, row)
	}
	f.nameAgents()
	f.shareInputs()
	f.joinAnswers()
	f.edges = slices.DeleteFunc(f.edges, func(e *graphEdge) bool { return e.isImplied })
	for _, e := range f.edges {
		if label := forwardLabels[e.Relation]; label != "" {
			e.From, e.To = e.To, e.From
			e.Label = label
		}
	}
	return f
}

// edgesOf returns the edges of a relation that start at a card, which may be nil.
func (c *graphCard) edgesOf(relation string) (edges []*graphEdge) {
	if c == nil {
		return nil
	}
	for _, e := range c.Edges {
		if e.Relation == relation {
			edges = append(edges, e)
		}
	}
	return edges
}

// nameAgents gives each answer its own agent, or else its speaker, or else the only agent of its prompt.
func (f *flow) nameAgents() {
	hues := map[string]string{}
	for _, c := range f.answers {
		own := c.edgesOf("HANDLED_BY")
		ofPrompt := c.parent.edgesOf("HANDLED_BY")
		switch {
		case len(own) > 0:
			c.Agent = own[0].To.Name
		case c.Name == "" && len(ofPrompt) == 1:
			c.Agent = ofPrompt[0].To.Name
		default:
			c.Agent = c.Name
		}
		if hues[c.Agent] == "" {
			hues[c.Agent] = fmt.Sprint("series-", flowHues[len(hues)%len(flowHues)])
		}
		c.Hue = hues[c.Agent]
		for _, e := range slices.Concat(own, ofPrompt) {
			if e.To.Name == c.Agent {
				e.isImplied = true
			}
		}
	}
}

// inputEdges returns the edges to the instructions, templates, documents and memories of a call.
func (c *graphCard) inputEdges() []*graphEdge {
	return slices.Concat(c.edgesOf("saw"), c.parent.edgesOf("INSTANTIATES"), c.edgesOf("retrieved"), c.edgesOf("recalled"))
}

// shareInputs removes the wires of an input that all calls have, and of instructions that all calls of an agent have.
// A single call keeps those of its documents and memories.
func (f *flow) shareInputs() {
	// An answer that is known only from the history of a later call has no inputs, and does not count.
	calls := slices.DeleteFunc(slices.Clone(f.answers), func(c *graphCard) bool { return c.usage == nil && len(c.inputEdges()) == 0 })
	callsOfAgent := map[string]int{}
	users := map[*graphCard]map[string]int{}
	totals := map[*graphCard]int{}
	for _, c := range calls {
		callsOfAgent[c.Agent]++
		counted := map[*graphCard]bool{}
		for _, e := range c.inputEdges() {
			if users[e.To] == nil {
				users[e.To] = map[string]int{}
			}
			if !counted[e.To] {
				users[e.To][c.Agent]++
				totals[e.To]++
			}
			counted[e.To] = true
		}
	}
	for _, c := range calls {
		for _, e := range c.inputEdges() {
			isInstruction := e.Relation == "saw" || e.Relation == "INSTANTIATES"
			isOfAgent := c.Agent != "" && len(users[e.To]) == 1 && users[e.To][c.Agent] == callsOfAgent[c.Agent]
			switch {
			case e.To.Place != "shared":
				continue
			case e.From == f.cards[0] && importedInstruction.MatchString(e.To.Name):
				e.To.SharedBy = "from the start" // an import ties a system prompt only to the prompt after it
			case totals[e.To] == len(calls) && (isInstruction || len(calls) > 1):
				e.To.SharedBy = "all calls"
			case isInstruction && isOfAgent:
				e.To.SharedBy = c.Agent
			default:
				continue
			}
			e.isImplied = true
		}
	}
}

// joinAnswers adds the hand-offs between neighbouring answers. An answer that continues another one, through a tool or
// a hand-off, needs no wire from its prompt.
func (f *flow) joinAnswers() {
	isAnswered := map[*graphCard]bool{}
	var above *graphCard
	for _, row := range f.rows {
		c := row.response
		if c != nil {
			isHandedOver := above != nil && f.addHandoff(above, c)
			continues := isHandedOver || len(c.edgesOf(relationRead)) > 0
			for _, e := range slices.Concat(c.edgesOf("RESPONDS_TO"), c.edgesOf("responds_to")) {
				e.isImplied = continues && isAnswered[e.To]
				isAnswered[e.To] = true
			}
		}
		above = c
	}
}

// addHandoff adds a wire if the agent changes between two answers. It reports whether an edge states the hand-off.
func (f *flow) addHandoff(from, to *graphCard) (isStated bool) {
	for _, e := range from.edgesOf("TRANSFERS_TO") {
		if e.To.Name == to.Agent {
			e.isImplied = true
			isStated = true
		}
	}
	isNextAgent := from.Agent != to.Agent && from.parent == to.parent
	if !isStated && !isNextAgent {
		return false
	}
	label := "next agent"
	if isStated {
		label = "hands off to " + excerpt(to.Agent, 32)
	}
	f.edges = append(f.edges, &graphEdge{Relation: relationHandoff, Label: label, From: from, To: to, IsDotted: !isStated})
	return isStated
}

// takeShared removes the cards that have no wire and no row. It returns those that the page shows above the flow.
func (f *flow) takeShared() (shared []*graphCard) {
	hasWire := map[*graphCard]bool{}
	for _, e := range f.edges {
		hasWire[e.From] = true
		hasWire[e.To] = true
	}
	isLoose := func(c *graphCard) bool { return !c.isTurn() && !hasWire[c] }
	for _, c := range f.cards {
		isNamedOnCards := c.Type == pb.NodeType_NODE_TYPE_AGENT && !c.HasNote()
		if isLoose(c) && !c.IsFar() && !isNamedOnCards {
			c.Edges = nil
			shared = append(shared, c)
		}
	}
	f.cards = slices.DeleteFunc(f.cards, isLoose)
	return shared
}
