package memory

// A fact may matter without matching the question: "Is vegetarian" has no word of "Suggest a dinner". A profile therefore has a user's
// memories whatever their relevance, as far as they fit. This file has what that option changes in a recall.

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

// Beyond the first unfilteredChars of a profile of the default size, a memory with cues and a vector needs furtherRelevance.
// The relevance of other memories says too little: such a minimum would lose facts.
const (
	unfilteredChars  = 2000
	furtherRelevance = 0.08
)

// checkProfile refuses a profile that would have the memories of all users.
func checkProfile(req *pb.RecallRequest) error {
	hasUser := namesUser(req)
	if req.GetProfile() && !hasUser && len(req.Namespace) == 0 {
		return graph.Invalidf("profile", "needs a user or a namespace")
	}
	isUsersProfile := req.GetProfile() && hasUser
	if req.GetRecentMessages() && !isUsersProfile {
		return graph.Invalidf("recent_messages", "needs profile and a user")
	}
	return nil
}

// addProfile adds the unpinned memories and the turns to a block with the pinned memories. ranked is best first. It reports
// whether the pinned memories have kept out all others.
func (r *Recaller) addProfile(b *block, ranked []candidate, found foundTurns, scope *search.Memories, accept func(*pb.Node) bool) (bool, error) {
	isRanked := map[string]bool{}
	for _, c := range ranked {
		isRanked[c.Id] = true
	}
	memories := slices.Clone(ranked)
	for n, err := range r.unranked(scope, accept) {
		if err != nil {
			return false, err
		}
		if !isRanked[n.Id] {
			m := search.RankedMemory{Node: n.Node, HasVector: r.Question.HasVector(n.Record.Position)}
			memories = append(memories, candidate{r.memoryItem(m), beginningOf(textOf(n.Node))})
		}
	}
	memories = slices.DeleteFunc(memories, func(c candidate) bool { return c.Pinned })
	if b.budget == defaultChars {
		memories = r.withoutUnrelated(memories, b)
	}
	pins := len(b.memories)
	turns := b.turnsBeside(memories, found)
	b.addLeaving(memories, totalSize(turns), len(turns))
	for _, c := range turns {
		b.add(c, b.left)
	}
	hasOnlyPins := pins > 0 && len(b.memories) == pins
	return hasOnlyPins && slices.ContainsFunc(memories, func(c candidate) bool { return !b.has(c) }), nil
}

// withoutUnrelated removes the unrelated memories that would not be within the first unfilteredChars of a block.
func (r *Recaller) withoutUnrelated(memories []candidate, b *block) (kept []candidate) {
	used := b.budget - b.left
	for _, c := range memories {
		used += min(b.size(c.RecalledItem), 2*snippetChars)
		if used <= unfilteredChars || !r.unrelated[c.Id] {
			kept = append(kept, c)
		}
	}
	return kept
}

// turnsBeside returns the turns that fit if memories take up to half of the budget. It does not change the block.
func (b *block) turnsBeside(memories []candidate, found foundTurns) (turns []candidate) {
	if len(found.matching)+len(found.recent) == 0 {
		return nil
	}
	trial := b.clone()
	reserved := min(b.left, b.budget/2)
	recent := newestThatFit(found.recent, min(reserved*3/4, recentChars), (b.limit-len(b.ids))/2)
	trial.addLeaving(memories, reserved, len(recent))
	trial.addTurns(found.matching, recent)
	for _, item := range trial.turns {
		turns = append(turns, candidate{item, beginningOf(item.Text)})
	}
	return turns
}

// lastConversation returns turns of the scope's latest session, if the question asks for it.
func (r *Recaller) lastConversation(scope search.Turns, floor float64) ([]candidate, error) {
	if floor > datedRelevance {
		return nil, nil
	}
	hits, err := scope.OfLastConversation(r.Question)
	if err != nil {
		return nil, err
	}
	return r.selectedByTime(hits)
}
