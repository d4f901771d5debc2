package importer

// This file finds the stored sessions of the conversations in a batch.

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
)

// maxIDKeys is the server's limit.
const maxIDKeys = 16

// A chain is the sessions of one conversation: the first and its successors, as far as they are stored or being sent.
type chain struct{ sessions []*records.StoredSession }

func (c *chain) origin() string { return c.sessions[0].Origin }

func (c *chain) last() *records.StoredSession { return c.sessions[len(c.sessions)-1] }

func (c *chain) nodes() (all []*records.NodeFacts) {
	for _, s := range c.sessions {
		all = append(all, s.Nodes...)
	}
	return all
}

func (c *chain) hasEdge(e *pb.Edge) bool {
	return slices.ContainsFunc(c.sessions, func(s *records.StoredSession) bool { return s.HasEdge(e) })
}

// chains holds the stored sessions that a batch may continue.
type chains struct {
	// results has an element for each graph.
	results []*pb.ImportConversationResult
	// bySession has each chain under its origin and under the ids of its sessions.
	bySession map[string]*chain
	// begun has the chains that the batch begins, by conversation id and user.
	begun map[[2]string][]*chain
	// withCalls has the sessions of calls, by id.
	withCalls map[string]*records.StoredSession
}

func findChains(s *records.StoredGraph, batch []sourcedGraph) (*chains, error) {
	req := &pb.ImportRequest{}
	var ids []string
	for _, g := range batch {
		ids = append(ids, g.sessionID())
		c := &pb.ImportConversation{SessionId: g.sessionID(), Id: g.conversation.ID, IdKeys: idKeys(g.Graph), User: g.conversation.User()}
		if c.Id == "" && g.chat != nil {
			c.AnswerIds = conversation.FirstAnswerIDs(g.chat)
		}
		req.Conversations = append(req.Conversations, c)
	}
	reply, err := sendOne(s.Ctx, s.Transfer, req)
	if err != nil {
		return nil, records.ServerError{Err: err}
	}
	found := &chains{
		results: make([]*pb.ImportConversationResult, len(batch)), bySession: map[string]*chain{}, begun: map[[2]string][]*chain{},
	}
	copy(found.results, reply.Conversations)
	for _, result := range reply.Conversations {
		ids = append(ids, result.SessionIds...)
	}
	slices.Sort(ids)
	for some := range slices.Chunk(slices.Compact(ids), records.LookupBatch) {
		sessions, err := s.Sessions(some)
		if err := cmp.Or(err, s.Load(sessions)); err != nil {
			return nil, err
		}
		for _, session := range sessions {
			found.add(session)
		}
	}
	return found, found.loadCalls(s)
}

func (cs *chains) loadCalls(s *records.StoredGraph) error {
	cs.withCalls = map[string]*records.StoredSession{}
	for _, result := range cs.results {
		for _, id := range result.GetCallSessionIds() {
			cs.withCalls[id] = &records.StoredSession{ID: id}
		}
	}
	for ids := range slices.Chunk(slices.Collect(maps.Keys(cs.withCalls)), records.LookupBatch) {
		some := map[string]*records.StoredSession{}
		for _, id := range ids {
			some[id] = cs.withCalls[id]
		}
		if err := s.Load(some); err != nil {
			return err
		}
	}
	return nil
}

func (cs *chains) callSessions(result *pb.ImportConversationResult) (sessions []*records.StoredSession) {
	for _, id := range result.GetCallSessionIds() {
		sessions = append(sessions, cs.withCalls[id])
	}
	return sessions
}

// idKeys returns the metadata keys under which a stored session may have the id of a conversation.
func idKeys(g Graph) []string {
	if g.conversation.ID == "" {
		return nil
	}
	keys := recorded.ConversationKeys()
	metadata := g.Nodes[0].GetSession().Metadata
	for _, key := range slices.Sorted(maps.Keys(metadata)) {
		if metadata[key] == g.conversation.ID && !strings.HasPrefix(key, "import_") && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys[:min(len(keys), maxIDKeys)]
}

func (cs *chains) add(s *records.StoredSession) *chain {
	c := cmp.Or(cs.bySession[s.Origin], &chain{})
	c.sessions = append(c.sessions, s)
	slices.SortFunc(c.sessions, func(a, b *records.StoredSession) int { return cmp.Compare(a.Part, b.Part) })
	cs.bySession[s.Origin] = c
	cs.bySession[s.ID] = c
	return c
}

// choose returns the chain that a graph continues, or nil. It prefers the chain of the graph's own session. Otherwise,
// of the chains with the graph's conversation id, it takes the one that shares the most messages with it. The pairing
// is nil if nodes are paired by id. If another conversation already uses the graph's ids, the graph gets new ones.
func (cs *chains) choose(g *Graph, withID []string) (best *chain, pairs pairing) {
	own := cs.bySession[g.sessionID()]
	if g.conversation.ID == "" {
		return own, nil
	}
	nodes := g.facts()
	candidates := cs.candidates(g, withID)
	var idsTaken bool
	if own != nil {
		best = own
		pairs = own.pair(g, nodes)
		idsTaken = pairs == nil && !own.sessions[0].Legacy && own.hasOtherAnswer(g, nodes)
	} else {
		best, pairs = closest(candidates, g, nodes)
		idsTaken = slices.ContainsFunc(candidates, func(c *chain) bool { return c != best && c.hasAnyID(nodes) })
	}
	if idsTaken {
		g.deriveOtherIDs(nodes)
		return cs.choose(g, withID)
	}
	if pairs != nil && len(pairs) == 0 {
		pairs = appendTo(best.nodes(), g)
	}
	return best, pairs
}

// candidates returns the chains with the conversation id of a graph.
func (cs *chains) candidates(g *Graph, withID []string) []*chain {
	candidates := slices.Clone(cs.begun[g.conversationKey()])
	for _, id := range withID {
		if c := cs.bySession[id]; c != nil && !slices.Contains(candidates, c) {
			candidates = append(candidates, c)
		}
	}
	return candidates
}

// closest returns the chain that has the most messages of a graph, or nil. An exact copy counts more than a partial one.
func closest(candidates []*chain, g *Graph, nodes []*records.NodeFacts) (best *chain, pairs pairing) {
	most := -1
	for _, c := range candidates {
		found := c.pair(g, nodes)
		score := len(found)
		for _, n := range nodes {
			if s := found[n.ID]; s != nil && s.Text == n.Text && s.Tokens == n.Tokens {
				score++
			}
		}
		if found != nil && score > most {
			best = c
			pairs = found
			most = score
		}
	}
	return best, pairs
}

func (c *chain) hasAnyID(nodes []*records.NodeFacts) bool {
	ids := map[string]bool{}
	for _, n := range nodes {
		ids[n.ID] = true
	}
	return slices.ContainsFunc(c.nodes(), func(n *records.NodeFacts) bool { return ids[n.ID] })
}

func (g Graph) facts() (nodes []*records.NodeFacts) {
	for _, n := range g.Nodes[1:] {
		nodes = append(nodes, records.FactsOf(n))
	}
	return nodes
}

// deriveOtherIDs gives a graph ids that depend on all of its messages. The original ids of a table depend only on its
// first row, which two runs of one test case share.
func (g *Graph) deriveOtherIDs(nodes []*records.NodeFacts) {
	var digest string
	for _, n := range nodes {
		digest = records.Sum(fmt.Appendln(nil, digest, n.Model, n.Time, n.Tokens, n.Origin, n.Result, n.Content))
	}
	ids := renaming{}
	for _, n := range g.Nodes {
		ids[n.Id] = records.DeriveID("1", "variant", n.Id, digest)
		ids.node(n)
	}
	ids.edges(g.Edges)
}

func (g Graph) conversationKey() [2]string {
	return [2]string{g.conversation.ID, g.conversation.User()}
}

// remember adds the sent part of a graph, because a later graph of the batch may continue it.
func (cs *chains) remember(g Graph, actions map[string]action) {
	c := cs.bySession[g.sessionID()]
	if c == nil {
		c = cs.add(records.SessionOf(g.Nodes[0]))
		cs.begun[g.conversationKey()] = append(cs.begun[g.conversationKey()], c)
	}
	known := map[string]*records.NodeFacts{}
	for _, n := range c.nodes() {
		known[n.ID] = n
	}
	for _, n := range g.Nodes[1:] {
		if known[n.Id] == nil && actions[n.Id] == actionSend {
			c.last().Nodes = append(c.last().Nodes, records.FactsOf(n))
		} else if actions[n.Id] == actionUpdate {
			*known[n.Id] = *records.FactsOf(n)
		}
	}
	for _, e := range g.Edges {
		c.last().AddEdge(e)
	}
}
