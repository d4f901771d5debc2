package memory

// This file has what the option `profile` changes in a recall.

import (
	"cmp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

// profileTurnRelevance is the default of min_relevance in a profile, where it applies only to turns.
const profileTurnRelevance = 0.4

// checkProfile refuses a profile that would have the memories of all users.
func checkProfile(req *pb.RecallRequest) error {
	hasUser := req.GetUser() != "" || subject.HasUserKey(req.GetMetadata())
	if req.GetProfile() && !hasUser && len(req.Namespace) == 0 {
		return graph.Invalidf("profile", "needs a user or a namespace")
	}
	isUsersProfile := req.GetProfile() && hasUser
	if req.GetRecentMessages() && !isUsersProfile {
		return graph.Invalidf("recent_messages", "needs profile and a user")
	}
	return nil
}

// A singleUserFilter rejects the turns of sessions with several users, and the facts that were extracted from them. A
// message does not say whose it is, so they may be about someone else.
type singleUserFilter struct {
	view     graph.View
	digester subject.Digester
	// sessions caches what was read about each session.
	sessions map[string]sessionUsers
	err      error
}

type sessionUsers struct{ exists, several bool }

func (f *singleUserFilter) accepts(n *pb.Node) bool {
	m := stored.Memory(n)
	if m == nil {
		return !f.session(n.SessionId).several
	}
	if m.Metadata[stored.ExtractedByMetadata] == "" {
		return true
	}
	return !slices.ContainsFunc(m.SessionIds, func(id string) bool {
		if s := f.session(id); s.exists {
			return s.several
		}
		return f.hasSeveral(n) // the deletion of a session copies its users to its memories
	})
}

func (f *singleUserFilter) session(id string) sessionUsers {
	s, known := f.sessions[id]
	if !known {
		n, err := stored.Decode(f.view.NodeByID(id))
		f.err = cmp.Or(f.err, err)
		s.exists = n.GetSession() != nil
		s.several = s.exists && f.hasSeveral(n.Node)
		f.sessions[id] = s
	}
	return s
}

func (f *singleUserFilter) hasSeveral(n *pb.Node) bool {
	several, err := f.digester.HasSeveralUsers(f.view, n)
	f.err = cmp.Or(f.err, err)
	return several
}

// addProfile adds the unpinned memories until half of the budget is used, and then the turns. ranked is best first.
func (r *Recaller) addProfile(b *block, ranked []candidate, turns foundTurns, scope *search.Memories, accept func(*pb.Node) bool) error {
	isRanked := map[string]bool{}
	for _, c := range ranked {
		isRanked[c.Id] = true
	}
	memories := slices.Clone(ranked)
	for n, err := range r.unranked(scope, accept) {
		if err != nil {
			return err
		}
		if !isRanked[n.Id] {
			memories = append(memories, candidate{r.memoryItem(n.Node, 0), clip(textOf(n.Node), snippetChars)})
		}
	}
	memories = slices.DeleteFunc(memories, func(c candidate) bool { return c.Pinned })
	reserved := min(b.left, b.budget/2)
	recent := newestThatFit(turns.recent, min(reserved*3/4, recentChars), (b.limit-len(b.ids))/2)
	b.addLeaving(memories, reserved, len(recent))
	b.addTurns(turns.matching, recent)
	return nil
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
