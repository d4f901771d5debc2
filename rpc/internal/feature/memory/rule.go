package memory

// This file has the one rule for every read that feeds a model. Recall applies it to what it finds, and CheckRecall to
// what MCP's tools have read. Reads for people do not apply it.

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/quarantine"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

// Limits of CheckRecall.
const (
	maxChecked      = 1000
	maxCheckedChars = 20_000
)

// A rule judges the nodes of one snapshot for one request. It needs no search index. Its results count only if err
// returns nil.
type rule struct {
	scope
	st          *txn.Snapshot
	now         time.Time
	lookup      *subject.Lookup
	quarantines *quarantine.Filter
	nodes       *stored.Cache
	prompts     *recorded.Prompts

	// These cache the methods session, endedFacts and isWithdrawn.
	sessions  map[string]sessionTraits
	ended     map[string][]*pb.Node
	withdrawn map[string]bool
}

func (m *Service) newRule(st *txn.Snapshot, req scopedRequest) (*rule, error) {
	s, err := newScope(req, m.IsOnePersons)
	if err != nil {
		return nil, err
	}
	return &rule{
		scope: s, st: st, now: m.Clock(), lookup: st.NewLookup(), quarantines: m.Quarantined(st), nodes: stored.NewCache(st.Graph),
		prompts:  recorded.NewPrompts(st.Graph),
		sessions: map[string]sessionTraits{}, ended: map[string][]*pb.Node{}, withdrawn: map[string]bool{},
	}, nil
}

func (r *rule) err() error { return cmp.Or(r.nodes.Err, r.prompts.Err, r.quarantines.Err()) }

// A verdict says how a model may get a node. The zero value means as it is.
type verdict struct {
	isWithheld bool
	// supersededBy is set if the node may be given only with a mark. It is the id of the successor, or of a lapsed fact.
	supersededBy string
}

func (v verdict) isCurrent() bool { return v == verdict{} }

// and returns the stricter of two verdicts.
func (v verdict) and(other verdict) verdict {
	return verdict{v.isWithheld || other.isWithheld, cmp.Or(v.supersededBy, other.supersededBy)}
}

// admits applies the checks that are cheap enough for every match of a search. [rule.judge] includes them.
func (r *rule) admits(n *pb.Node) bool {
	return isTurn(n) && r.quarantines.Allows(n.Id) && !r.isPrivate(n) && !r.isFromSharedSession(n)
}

// judge returns the verdict on a node in the scope. text is what the model would get of a turn.
func (r *rule) judge(n *pb.Node, text string) verdict {
	if !r.admits(n) {
		return verdict{isWithheld: true}
	}
	if stored.Memory(n) != nil {
		return r.judgeFact(n)
	}
	if r.isWithdrawn(n) || r.prompts.IsNested(n) {
		return verdict{isWithheld: true}
	}
	terms := sync.OnceValue(func() search.Terms { return search.TermsOf(text) })
	v := r.judgeStatement(n, terms).and(r.judgeGiven(n, terms))
	if response := r.nodes.Node(n.GetToolInvocation().GetResponseId()); response.GetResponse() != nil {
		v = v.and(r.judge(response, text))
	}
	return v
}

// judgeFact returns the verdict on a memory, whoever reads it.
func (r *rule) judgeFact(n *pb.Node) verdict {
	m := stored.Memory(n)
	isForgotten := m.SupersededBy == m.Id || m.SupersededBy != "" && r.wasAskedToForget(m.Id)
	switch {
	case isForgotten, stored.HasForgottenStrings(m), stored.Expired(m, r.now), r.isPrivate(n), !r.quarantines.Allows(n.Id):
		return verdict{isWithheld: true}
	case m.SupersededBy == "" && IsLapsed(m, r.now):
		return verdict{supersededBy: m.Id}
	}
	return verdict{supersededBy: m.SupersededBy}
}

// wasAskedToForget reports whether a request to forget has reached a memory or a turn.
func (r *rule) wasAskedToForget(id string) bool {
	for _, err := range r.st.Graph.Lookup(0, withdrawnKey(id)) {
		return r.nodes.OK(err)
	}
	return false
}

// isWithdrawn reports whether a tombstone marks a turn: it stated a fact that was deleted, forgotten or replaced.
func (r *rule) isWithdrawn(turn *pb.Node) bool {
	if _, known := r.withdrawn[turn.Id]; !known {
		forgotten, err := IsForgotten(r.st, turn)
		replaced, otherErr := isMarked(r.st, turn, replacedKey)
		r.withdrawn[turn.Id] = !r.nodes.OK(cmp.Or(err, otherErr)) || forgotten || replaced
	}
	return r.withdrawn[turn.Id]
}

// endedFacts returns the memories from a session that are superseded, forgotten, lapsed or quarantined, newest first.
func (r *rule) endedFacts(sessionID string) []*pb.Node {
	ended, known := r.ended[sessionID]
	if known || sessionID == "" {
		return ended
	}
	for n, err := range stored.Lookup(r.st.Graph, graph.ReferenceKey(sessionID)) {
		m := stored.Memory(n.Node)
		if !r.nodes.OK(err) || m == nil {
			continue
		}
		if m.SupersededBy != "" || IsLapsed(m, r.now) || !r.quarantines.Allows(n.Id) {
			ended = append(ended, n.Node)
		}
	}
	r.ended[sessionID] = ended
	return ended
}

// judgeStatement passes the verdict on each ended fact to the turns that stated it. A fact whose source is the turn's
// prompt or its whole session counts only if the turn has one of its words. The same holds for a previous answer.
func (r *rule) judgeStatement(turn *pb.Node, terms func() search.Terms) (v verdict) {
	promptID := turn.GetResponse().GetPromptId()
	for _, fact := range r.endedFacts(turn.SessionId) {
		m := stored.Memory(fact)
		isSource := slices.Contains(m.SourceIds, turn.Id)
		isNear := isSource || slices.Contains(m.SourceIds, promptID) || slices.Contains(m.SourceIds, turn.SessionId)
		if isSource && !isPreviousAnswer(m, promptID) {
			if !r.quotesQuarantined(m, turn) {
				v = v.and(r.judgeFact(fact))
			}
		} else if isNear && overlapWith(m)(terms()) > 0 {
			v = v.and(r.judgeFact(fact))
		}
	}
	return v
}

// judgeGiven passes the verdict on what a call was given, as a memory or as a recalled turn, to its answer. Every call
// gets the whole profile, so a superseded fact counts only if the answer shares a word with it.
func (r *rule) judgeGiven(answer *pb.Node, terms func() search.Terms) (v verdict) {
	add := func(fact *pb.Node) {
		if of := r.judgeFact(fact); of.isWithheld || !of.isCurrent() && search.SharesWord(statementOf(stored.Memory(fact)), terms()) {
			v = v.and(of)
		}
	}
	for _, id := range r.recalledFor(answer) {
		n := r.nodes.Node(id)
		switch m := stored.Memory(n); {
		case n == nil, m != nil && m.UpdatedAt.AsTime().After(answer.CreatedAt.AsTime()): // deleted, or replaced since
			v.isWithheld = true
		case m != nil:
			add(n)
		case r.isPrivate(n), r.isWithdrawn(n), r.wasAskedToForget(id):
			v.isWithheld = true
		case n.GetPrompt() != nil:
			for _, fact := range r.endedFacts(n.SessionId) {
				if m := stored.Memory(fact); slices.Contains(m.SourceIds, id) && !r.quotesQuarantined(m, n) {
					add(fact)
				}
			}
		}
		if v.isWithheld {
			break
		}
	}
	return v
}

// recalledFor returns the ids of the items that the call of an answer was given, or that another node holds. The user's
// own message has none, because a model gets it without them.
func (r *rule) recalledFor(n *pb.Node) []string {
	if n.GetPrompt() != nil {
		return nil
	}
	call := stored.Call(n)
	// A block of recalled text is in the prompt that the turn answers, or else in a message outside the conversation.
	// Such a message forms a separate run of the context.
	holders := []*pb.Node{n, r.nodes.Node(n.GetResponse().GetPromptId())}
	for _, run := range call.GetContext() {
		holders = append(holders, r.nodes.Node(stored.Entry(r.nodes.Node(run.LastEntryId)).GetNodeId()))
	}
	ids := slices.Clone(call.GetMemoryIds())
	for _, holder := range holders {
		for _, link := range holder.GetRecording().GetRecalled() {
			ids = append(ids, link.NodeId)
		}
	}
	return ids
}

// CheckRecall applies the rule to nodes by their ids.
func (m *Service) CheckRecall(ctx context.Context, req *pb.CheckRecallRequest) (*pb.CheckRecallResponse, error) {
	if count := len(req.GetNodeIds()); count > maxChecked {
		return nil, graph.Invalidf("node_ids", "has %d entries, at most %d", count, maxChecked)
	}
	if err := checkScope(req); err != nil {
		return nil, err
	}
	defer m.Graph.TimeRead()()
	st, err := m.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	r, err := m.newRule(st, req)
	if err != nil {
		return nil, err
	}
	reply := &pb.CheckRecallResponse{Restrictions: map[string]*pb.RecallRestriction{}}
	budget := txn.NewPageBudget(ctx, true)
	for _, id := range req.GetNodeIds() {
		restriction := r.restrictionOf(id)
		full, err := budget.Add(restriction)
		if err != nil {
			return nil, err
		}
		if err := cmp.Or(r.err(), ctx.Err()); err != nil {
			return nil, err
		}
		if full {
			return nil, &graph.Error{
				Kind: graph.Exhausted, Field: "node_ids", Reason: graph.ReasonReplyTooLarge,
				Message: "the reply would exceed 4 MiB: ask for fewer nodes",
			}
		}
		if restriction.Reason != "" || restriction.Text != nil {
			reply.Restrictions[id] = restriction
		}
	}
	return reply, nil
}

func (r *rule) restrictionOf(id string) *pb.RecallRestriction {
	n, err := stored.Decode(r.st.Graph.NodeByID(id))
	if !r.nodes.OK(err) || n.Node == nil {
		return &pb.RecallRestriction{Reason: "not_found"}
	}
	if !r.inScope(n.Node) {
		return &pb.RecallRestriction{Reason: "out_of_scope"}
	}
	restriction := &pb.RecallRestriction{}
	tool := n.GetToolInvocation()
	text := textOf(n.Node) + graph.WithoutRecalled(tool.GetParameters()+tool.GetResult()+n.GetRecording().GetText())
	if prompt := n.GetPrompt(); prompt != nil {
		text, err = OwnText(r.st.Graph, n.Node, n.Record.Position)
		text = r.withoutQuarantined(text, n.SessionId)
		if r.nodes.OK(err) && text != strings.TrimSpace(prompt.Content) {
			restriction.Text = new(clip(text, maxCheckedChars))
		}
	}
	switch v := r.judge(n.Node, text); {
	case v.isWithheld:
		return &pb.RecallRestriction{Reason: "withheld"}
	case !v.isCurrent():
		restriction.Reason = "superseded"
	}
	return restriction
}
