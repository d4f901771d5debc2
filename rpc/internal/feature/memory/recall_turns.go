package memory

// This file finds the past turns of a recall.

import (
	"cmp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

// turnFilter returns a predicate for the conditions on a turn that the index cannot decide. The predicate stores its
// first error in r.filterErr.
func (r *Recaller) turnFilter(req *pb.RecallRequest) (func(*pb.Node) bool, error) {
	key := map[string]string{stored.SessionKeyMetadata: req.ExcludeSession}
	isExcluded := func(sessionID string) bool {
		if req.ExcludeSession == "" {
			return false
		}
		metadata, err := r.Lookup.Resolve(r.View, r.rule.nodes.Node(sessionID))
		r.filterErr = cmp.Or(r.filterErr, err)
		return strings.EqualFold(sessionID, req.ExcludeSession) || r.Lookup.Has(metadata, key)
	}
	accept := func(n *pb.Node) bool { return r.rule.inScope(n) && !isExcluded(n.SessionId) && r.rule.admits(n) }
	experiments := recorded.Experiments{View: r.View}
	ofTask, err := turnsOfTraces(r.Run.State.Graph, req.ExperimentTraceIds)
	if err != nil {
		return nil, err
	}
	checks := recorded.Checks{View: r.Run.State.Graph}
	remembered := func(n *pb.Node) bool {
		isExperiment := !req.IncludeExperiments && !ofTask[n.Id] && experiments.Own(n)
		isCheck, checkErr := checks.Repeats(n)
		r.filterErr = cmp.Or(r.filterErr, experiments.Err, checkErr)
		return !r.rule.isWithdrawn(n) && !isExperiment && !isCheck && !r.rule.prompts.IsNested(n)
	}
	return search.Both(search.Both(accept, r.Narrow), remembered), nil
}

// foundTurns are the turns that the question selects, best first, and the recent messages, newest first.
// Those that may be given only with a mark are in superseded.
type foundTurns struct{ matching, superseded, recent []candidate }

// findTurns returns the turns of a recall. After an error it returns those that have passed all checks.
func (r *Recaller) findTurns(req *pb.RecallRequest, limit int32) (found foundTurns, _ error) {
	accept, err := r.turnFilter(req)
	if err != nil {
		return found, err
	}
	types := []pb.NodeType{pb.NodeType_NODE_TYPE_PROMPT, pb.NodeType_NODE_TYPE_RESPONSE}
	filters := &pb.SearchRequest{Types: types, SessionMetadata: r.rule.sessionFilter(req.Metadata), User: req.User, Limit: limit}
	scope := r.Run.SelectTurns(filters, accept)
	r.archiveWarning, err = scope.ArchiveWarning()
	if err == nil && r.Unextracted != nil {
		found.recent, err = r.recentMessages(scope)
	}
	if err != nil {
		return found, err
	}
	matching, err := r.matchingTurns(req, scope, filters)
	if err != nil {
		return found, err
	}
	for _, c := range matching {
		if err := r.Run.Err(); err != nil {
			return found, err
		}
		turn := r.rule.nodes.Node(c.Id)
		if turn == nil {
			return found, r.rule.err()
		}
		v := r.rule.judge(turn, c.Text)
		if v.isCurrent() {
			found.matching = append(found.matching, c)
		} else if !v.isWithheld {
			c.SupersededBy = v.supersededBy
			found.superseded = append(found.superseded, c)
		}
	}
	return found, nil
}

// matchingTurns returns the turns that match the words of the question, and then those of the time that it is about.
func (r *Recaller) matchingTurns(req *pb.RecallRequest, scope search.Turns, filters *pb.SearchRequest) ([]candidate, error) {
	floor := minTurnRelevance(req)
	byTime, err := r.turnsByTime(scope, floor)
	skipsWords := r.Question.AsksOnlyWhatWasSaid()
	if req.Profile && err == nil && len(byTime) == 0 {
		byTime, err = r.lastConversation(scope, floor)
		skipsWords = skipsWords || r.Question.AsksOnlyForLastConversation()
	}
	if err != nil || skipsWords {
		return byTime, err
	}
	r.snippets = map[*pb.SearchHit]func() string{}
	hits, err := r.Search(filters, search.Options{Accept: scope.Accepts, LazySnippets: r.snippets})
	if len(hits) > 0 {
		err = r.Question.Weigh(r.Run)
	}
	if err != nil {
		return nil, err
	}
	byWords, err := r.relevant(hits, floor)
	return append(byWords, byTime...), err
}

// turnsByTime returns the turns of the time that the question names, if it has no other subject.
func (r *Recaller) turnsByTime(scope search.Turns, floor float64) ([]candidate, error) {
	if floor > datedRelevance {
		return nil, nil
	}
	hits, err := scope.AtTimeOf(r.Question)
	if err != nil {
		return nil, err
	}
	dated, err := r.selectedByTime(hits)
	return slices.DeleteFunc(dated, func(c candidate) bool { return c.Timestamp == nil }), err
}

// selectedByTime returns the candidates of hits that no word of the question selected.
func (r *Recaller) selectedByTime(hits []*pb.SearchHit) (dated []candidate, _ error) {
	for _, hit := range hits {
		c, err := r.candidate(hit)
		if err != nil {
			return nil, err
		}
		c.Relevance = datedRelevance
		if c.Text != "" {
			dated = append(dated, c)
		}
	}
	return dated, nil
}

// isUndated reports whether a turn may be older than its timestamp. If the scope has archived turns, that is so for
// resent history in a session without a key: such a session is not linked to the archived session whose history it may
// repeat.
func (r *Recaller) isUndated(turn stored.Node) (bool, error) {
	if r.archiveWarning != "" && recorded.IsHistory(turn.Node) {
		session, err := stored.Decode(r.View.NodeAt(turn.Record.Session))
		isUnlinked := len(session.GetRecording().GetSessionKeys()) == 0 && recorded.ContinuedSession(session.Node) == ""
		if err != nil || isUnlinked {
			return true, err
		}
	}
	return recorded.IsUndated(r.withRemnants, turn)
}

// relevant returns the hits that reach the minimum relevance, in their order. A turn next to a match counts almost as
// much as the best turn of its session, because an answer seldom repeats the words of its question.
func (r *Recaller) relevant(hits []*pb.SearchHit, floor float64) (all []candidate, err error) {
	best := map[string]float64{}
	for _, hit := range hits {
		c, err := r.candidate(hit)
		if err != nil {
			return nil, err
		}
		all = append(all, c)
		best[c.SessionId] = max(best[c.SessionId], c.Relevance)
	}
	dateCopies(all, hits)
	for i, c := range all {
		if hits[i].Signals["neighbors"] > 0 {
			c.Relevance = max(c.Relevance, 0.75*best[c.SessionId])
		}
	}
	all = slices.DeleteFunc(all, func(c candidate) bool { return c.Text == "" || c.Relevance == 0 || c.Relevance < floor })
	return all, nil
}

// dateCopies gives resent history the time of an earlier turn with its text in another session. Recording cannot always link the
// two, for example after an import into another cluster. all has the candidate of each hit.
func dateCopies(all []candidate, hits []*pb.SearchHit) {
	type message struct{ kind, text string }
	originals := map[message]candidate{}
	for i, c := range all {
		if !recorded.IsHistory(hits[i].Node) {
			originals[message{c.Kind, c.Text}] = c
		}
	}
	for i, c := range all {
		original, found := originals[message{c.Kind, c.Text}]
		isCopy := found && recorded.IsHistory(hits[i].Node) && original.SessionId != c.SessionId
		if isCopy && original.Timestamp.AsTime().Before(c.Timestamp.AsTime()) {
			c.Timestamp = original.Timestamp
		}
	}
}

func (r *Recaller) candidate(hit *pb.SearchHit) (c candidate, err error) {
	n := hit.Node
	rec, _, err := r.View.NodeByID(n.Id)
	if err != nil {
		return c, err
	}
	if err := r.Run.Err(); err != nil {
		return c, err
	}
	c = r.turn(hit)
	c.Score = hit.Score
	if r.Run.Similar(rec.Position) {
		c.Relevance = max(c.Relevance, similarRelevance)
	}
	undated, err := r.isUndated(stored.Node{Node: n, Record: rec})
	if undated {
		c.Timestamp = nil
	}
	return c, err
}

func (r *Recaller) turn(hit *pb.SearchHit) candidate {
	n := hit.Node
	c := candidate{&pb.RecalledItem{
		Id: n.Id, Kind: "assistant", Text: textOf(n), SessionId: n.SessionId, Timestamp: graph.Timestamp(graph.Time(n)),
	}, r.snippets[hit]}
	if c.snippet == nil {
		c.snippet = hit.GetSnippet
	}
	if n.GetPrompt() != nil {
		c.Kind = "user"
		c.Text = r.rule.withoutQuarantined(ownText(r.rule.copies, n), n.SessionId)
		if c.Text != textOf(n) {
			c.snippet = beginningOf(c.Text)
		}
	}
	c.Relevance = r.Question.Coverage(stored.Speaker(n), c.Text)
	return c
}
