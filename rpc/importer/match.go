package importer

import (
	"cmp"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
)

// An action is what an import does with a node of a session that is stored.
type action int

const (
	// actionSend leaves it to the server, which creates the node or reports a conflict.
	actionSend action = iota
	// actionKeep leaves the stored node as it is.
	actionKeep
	// actionUpdate completes the stored node: a call has got its result, or a response more text, tokens or its model.
	actionUpdate
	// actionReplace deletes a pending call and imports it again: only an import stores a text above the content limit.
	actionReplace
	// actionOmit leaves out a node that release 0.1.0 did not read from a part of the file that it imported.
	actionOmit
)

// A matcher pairs the nodes that a file has for a session with the stored ones. Ids alone do not suffice: some formats
// derive a node's id from all its fields, which change while a log grows.
type matcher struct {
	*records.StoredSession
	// pairs, if not nil, has all the nodes that are stored.
	pairs    pairing
	byID     map[string]*records.NodeFacts
	byTime   map[timeKey][]*records.NodeFacts
	byParent map[string][]*records.NodeFacts
	claimed  map[string]bool
	// renamed maps an id of the file to the id under which the node is stored, and storedAs holds the latter.
	renamed  renaming
	storedAs map[string]bool
	// losesValues is true if the file has a value that will not be added to a stored response.
	losesValues bool
}

type timeKey struct {
	kind pb.NodeType
	time int64
}

func newMatcher(c *chain, pairs pairing) *matcher {
	m := &matcher{StoredSession: c.sessions[0], pairs: pairs, byID: make(map[string]*records.NodeFacts),
		byTime: make(map[timeKey][]*records.NodeFacts), byParent: make(map[string][]*records.NodeFacts)}
	for _, n := range c.nodes() {
		m.byID[n.ID] = n
		m.byTime[timeKey{n.Kind, n.Time}] = append(m.byTime[timeKey{n.Kind, n.Time}], n)
		m.byParent[n.Parent] = append(m.byParent[n.Parent], n)
	}
	return m
}

// match returns the action for each node of g, by id. It rewrites g to use the ids of the stored nodes.
func (m *matcher) match(g Graph) map[string]action {
	m.claimed = make(map[string]bool)
	m.renamed = renaming{}
	m.storedAs = make(map[string]bool)
	for _, n := range g.Nodes {
		m.claimed[n.Id] = true
	}
	actions := map[string]action{m.ID: actionKeep}
	last := 0
	for i, n := range g.Nodes {
		m.renamed.node(n)
		given := records.FactsOf(n)
		if given == nil {
			continue
		}
		stored := m.byID[n.Id]
		if stored == nil {
			stored = m.find(given)
			if stored == nil {
				continue
			}
			m.claimed[stored.ID] = true
			m.storedAs[stored.ID] = true
			m.renamed[n.Id] = stored.ID
			m.renamed.node(n)
		}
		actions[n.Id] = m.compare(stored, given)
		m.losesValues = m.losesValues || losesValues(given, stored, actions[n.Id])
		if actions[n.Id] == actionUpdate && given.Response != nil {
			keepStated(given, stored)
		}
		last = i
		// An earlier release took a tool result for the prompt of this response. It must not get a second prompt.
		isKept := actions[n.Id] == actionKeep && stored.ID == given.ID && stored.Session == given.Session
		if isKept && n.GetResponse() != nil && stored.Parent != given.Parent {
			m.Legacy = true
		}
		if actions[n.Id] == actionUpdate && proto.Size(n) > graph.MaxContentBytes {
			actions[n.Id] = actionSend
			if n.GetToolInvocation() != nil {
				actions[n.Id] = actionReplace
			}
		}
	}
	m.renamed.edges(g.Edges)
	if m.Legacy {
		omitBefore(g.Nodes, last, actions)
	}
	return actions
}

// omitBefore omits the nodes before the last stored one that are not stored, unless a later node needs them.
func omitBefore(nodes []*pb.Node, last int, actions map[string]action) {
	needed := make(map[string]bool)
	for i := len(nodes) - 1; i > 0; i-- {
		switch n := nodes[i]; {
		case actions[n.Id] != actionSend:
		case i < last && !needed[n.Id]:
			actions[n.Id] = actionOmit
		default:
			for _, parent := range parents(n) {
				needed[parent] = true
			}
		}
	}
}

// keepStated copies into a response what only the stored state of it has, which an update would delete.
func keepStated(given, stored *records.NodeFacts) {
	if given.Tokens == 0 {
		given.Response.TokenUsage = stored.Response.TokenUsage
	} else if given.Text == stored.Text && dedup.CompletesTokens(given.Response.TokenUsage, stored.Response.TokenUsage) {
		usage := given.Response.TokenUsage
		proto.Merge(usage, stored.Response.TokenUsage)
		usage.TotalTokens = max(given.Tokens, stored.Tokens, usage.PromptTokens+usage.CompletionTokens)
	}
	metadata := given.Response.Metadata
	metadata.Model = cmp.Or(given.Model, stored.Model, metadata.Model)
	metadata.LatencyMs = cmp.Or(metadata.LatencyMs, stored.Response.Metadata.GetLatencyMs())
	recorded.AddMissing(metadata.Custom, stored.Response.Metadata.GetCustom())
}

// A renaming maps ids to the ids that replace them.
type renaming map[string]string

func (r renaming) node(n *pb.Node) {
	r.ids(&n.Id, &n.SessionId)
	switch d := n.NodeData.(type) {
	case *pb.Node_Session:
		r.ids(&d.Session.Id)
	case *pb.Node_Prompt:
		r.ids(&d.Prompt.Id, &d.Prompt.SessionId)
	case *pb.Node_Response:
		r.ids(&d.Response.Id, &d.Response.PromptId)
	case *pb.Node_ToolInvocation:
		r.ids(&d.ToolInvocation.Id, &d.ToolInvocation.ResponseId)
	}
}

func (r renaming) edges(edges []*pb.Edge) {
	for _, e := range edges {
		if r[e.FromNodeId] != "" || r[e.ToNodeId] != "" {
			r.ids(&e.FromNodeId, &e.ToNodeId)
			withEdgeID(e)
		}
	}
}

func (r renaming) ids(ids ...*string) {
	for _, id := range ids {
		*id = cmp.Or(r[*id], *id)
	}
}

// find returns the stored node that is the same message or call under another id, or nil.
func (m *matcher) find(given *records.NodeFacts) *records.NodeFacts {
	if m.pairs != nil {
		return m.pairs[given.ID]
	}
	first := func(among []*records.NodeFacts, same func(*records.NodeFacts) bool) *records.NodeFacts {
		for _, stored := range among {
			if !m.claimed[stored.ID] && same(stored) {
				return stored
			}
		}
		return nil
	}
	simultaneous := m.byTime[timeKey{given.Kind, given.Time}]
	candidates := simultaneous
	if given.Kind == pb.NodeType_NODE_TYPE_TOOL_INVOCATION {
		candidates = m.byParent[given.Parent]
	}
	found := first(candidates, func(stored *records.NodeFacts) bool {
		if stored.Origin != "" && given.Origin != "" { // holds even if a plugin has masked the text
			return stored.Origin == given.Origin
		}
		if differentAnswers(turn{NodeFacts: given}, turn{NodeFacts: stored}) {
			return false
		}
		if stored.Evicted {
			return stored.Parent == given.Parent
		}
		if stored.Parent != given.Parent || stored.Digest != given.Digest {
			return false
		}
		return strings.HasPrefix(given.Text, stored.Text) || strings.HasPrefix(stored.Text, given.Text)
	})
	if found != nil || !m.Legacy {
		return found
	}
	// Release 0.1.0 read some texts and times differently.
	if m.storedAs[given.Parent] {
		simultaneous = append(simultaneous[:len(simultaneous):len(simultaneous)], m.byParent[given.Parent]...)
	}
	return first(simultaneous, func(stored *records.NodeFacts) bool {
		return stored.Origin == "" || given.Origin == "" || stored.Origin == given.Origin
	})
}

func (m *matcher) compare(stored, given *records.NodeFacts) action {
	isRewritten := stored.ID != given.ID && stored.Origin != "" && stored.Origin == given.Origin
	extends := strings.HasPrefix(given.Text, stored.Text) ||
		m.pairs == nil && isRewritten
	sameParent := stored.Parent == given.Parent
	gainsCounts := addsCounts(given, stored) && dedup.CompletesTokens(given.Response.TokenUsage, stored.Response.GetTokenUsage())
	mayGain := !m.Legacy && given.Text == stored.Text
	gainsTokens := mayGain && (given.Tokens > stored.Tokens || gainsCounts)
	gainsModel := mayGain && given.Model != "" && stored.Model == ""
	gainsLatency := mayGain && latencyOf(given) > 0 && latencyOf(stored) == 0
	gainsDetails := gainsTokens || gainsModel || gainsLatency
	hasSameCallID := len(given.Origin) >= records.MinUniqueIDBytes && given.Origin == stored.Origin
	hasSameOrigin := isRewritten || hasSameCallID
	isSameCall := m.Legacy || hasSameOrigin || sameText(given.Content, stored.Content)
	gainsResult := isSameCall && stored.Result == "" && given.Result != ""
	noNewResult := given.Result == "" || given.Result == stored.Result
	switch {
	case stored.Evicted:
		return actionKeep
	case stored.Kind != given.Kind, !m.Legacy && differ(given.Model, stored.Model):
		return actionSend
	case sameParent && gainsResult,
		sameParent && extends && len(given.Text) > len(stored.Text),
		sameParent && gainsDetails:
		return actionUpdate
	case m.Legacy, stored.ID != given.ID,
		stored.Digest == given.Digest && strings.HasPrefix(stored.Text, given.Text) && noNewResult:
		return actionKeep
	}
	return actionSend
}
