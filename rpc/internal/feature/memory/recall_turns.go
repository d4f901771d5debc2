package memory

// This file finds the past turns of a recall.

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

// turnFilter returns a predicate for the conditions on a turn that the index cannot decide. The predicate stores its
// first error in r.filterErr.
func (r *Recaller) turnFilter(req *pb.RecallRequest) (func(*pb.Node) bool, error) {
	accept := isTurn
	// An empty value must not widen a recall to the sessions without the key, which a search would select.
	hasEmpty := slices.Contains(slices.Collect(maps.Values(req.Metadata)), "")
	if req.ExcludeSession != "" || hasEmpty {
		key := map[string]string{stored.SessionKeyMetadata: req.ExcludeSession}
		accept = func(n *pb.Node) bool {
			s, err := stored.Decode(r.View.NodeByID(n.SessionId))
			metadata, otherErr := r.Lookup.Resolve(r.View, s.Node)
			r.filterErr = cmp.Or(r.filterErr, err, otherErr)
			excluded := req.ExcludeSession != "" && (strings.EqualFold(n.SessionId, req.ExcludeSession) || r.Lookup.Has(metadata, key))
			return isTurn(n) && !excluded && r.Lookup.Has(metadata, req.Metadata)
		}
	}
	experiments := recorded.Experiments{View: r.View}
	ofTask, err := turnsOfTraces(r.Run.State.Graph, req.ExperimentTraceIds)
	if err != nil {
		return nil, err
	}
	checks := recorded.Checks{View: r.Run.State.Graph}
	remembered := func(n *pb.Node) bool {
		forgotten, err := IsForgotten(r.Run.State, n)
		isExperiment := !req.IncludeExperiments && !ofTask[n.Id] && experiments.Own(n)
		isCheck, checkErr := checks.Repeats(n)
		r.filterErr = cmp.Or(r.filterErr, err, experiments.Err, checkErr)
		return !forgotten && !isExperiment && !isCheck
	}
	return search.Both(search.Both(accept, r.Narrow), remembered), nil
}

// foundTurns are the turns that the question selects, best first, and the recent messages, newest first.
type foundTurns struct{ matching, recent []candidate }

// findTurns returns the turns of a recall. After an error it returns those that have passed all checks.
func (r *Recaller) findTurns(req *pb.RecallRequest, limit int32) (found foundTurns, _ error) {
	accept, err := r.turnFilter(req)
	if err != nil {
		return found, err
	}
	types := []pb.NodeType{pb.NodeType_NODE_TYPE_PROMPT, pb.NodeType_NODE_TYPE_RESPONSE}
	filters := &pb.SearchRequest{Types: types, SessionMetadata: req.Metadata, User: req.User, Limit: limit}
	scope := r.Run.SelectTurns(filters, accept)
	check := r.newOutdatedCheck()
	r.archiveWarning, err = scope.ArchiveWarning()
	if err == nil && r.Unextracted != nil {
		found.recent, err = r.recentMessages(scope, check)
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
		isOutdated := req.Profile && check.isOutdated(c)
		if !isOutdated && !check.sawWithdrawn(c.Id) {
			found.matching = append(found.matching, c)
		}
	}
	r.filterErr = cmp.Or(r.filterErr, check.nodes.Err)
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
	hits, err := r.Search(filters, search.Options{Accept: scope.Accepts})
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
	return recorded.IsUndated(r.withFacts, turn)
}

// relevant returns the hits that reach the minimum relevance, in their order, but with superseded turns last. A turn
// next to a match counts almost as much as the best turn of its session, because an answer seldom repeats the words of
// its question.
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
	rank := func(c candidate) int {
		if c.SupersededBy != "" {
			return 1
		}
		return 0
	}
	slices.SortStableFunc(all, func(a, b candidate) int { return rank(a) - rank(b) })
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
	if err := cmp.Or(err, r.Run.Err()); err != nil {
		return c, err
	}
	if c, err = r.turn(hit, rec.Position); err != nil {
		return c, err
	}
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

func (r *Recaller) turn(hit *pb.SearchHit, at graph.Position) (c candidate, err error) {
	n := hit.Node
	c = candidate{&pb.RecalledItem{
		Id: n.Id, Kind: "assistant", Text: textOf(n), SessionId: n.SessionId, Timestamp: graph.Timestamp(graph.Time(n)),
	}, hit.Snippet}
	if n.GetPrompt() != nil {
		c.Kind = "user"
		if c.Text, err = r.ownText(n, at); err != nil {
			return c, err
		}
		c.Text = r.withoutQuarantined(c.Text, n.SessionId)
		if c.Text != textOf(n) {
			c.snippet = clip(c.Text, snippetChars)
		}
	}
	c.Relevance = r.Question.Coverage(stored.Speaker(n), c.Text)
	c.SupersededBy, err = r.correctionOf(n, c.Text)
	return c, err
}

// correctionOf looks for a superseded memory that was derived from a turn, and returns the id of its successor, or "".
// A memory whose source is the turn's prompt or its whole session counts only if the turn has one of the memory's
// words. The same holds for a previous answer.
func (r *Recaller) correctionOf(turn *pb.Node, text string) (string, error) {
	terms := sync.OnceValue(func() search.Terms { return search.TermsOf(text) })
	for _, source := range []string{turn.Id, turn.GetResponse().GetPromptId(), turn.SessionId} {
		superseded, err := r.supersededFrom(source, turn.SessionId)
		if err != nil {
			return "", err
		}
		for _, m := range superseded {
			isStatement := source == turn.Id && !isPreviousAnswer(m, turn.GetResponse().GetPromptId())
			if isStatement || overlapWith(m)(terms()) > 0 {
				return m.SupersededBy, nil
			}
		}
	}
	return "", nil
}

// mayHaveCorrections reports whether a superseded memory may derive from a session. This check takes one seek, whereas
// a search of the index takes a seek for each source and segment.
func (r *Recaller) mayHaveCorrections(sessionID string) (bool, error) {
	if may, known := r.corrected[sessionID]; known {
		return may, nil
	}
	read := 0
	for n, err := range stored.Lookup(r.Run.State.Graph, graph.ReferenceKey(sessionID)) {
		read++
		if err != nil || read > maxCorrections || stored.Memory(n.Node).GetSupersededBy() != "" {
			r.corrected[sessionID] = true
			return true, err
		}
	}
	r.corrected[sessionID] = false
	return false, nil
}

// supersededFrom returns the newest superseded memories that have a source, which is a session or one of its turns.
func (r *Recaller) supersededFrom(source, sessionID string) ([]*pb.Memory, error) {
	found, known := r.corrections[source]
	if known || source == "" {
		return found, nil
	}
	if may, err := r.mayHaveCorrections(sessionID); err != nil || !may {
		return nil, err
	}
	set, err := search.SupersededFrom(r.Run.Rows, source)
	if err != nil {
		return nil, err
	}
	for at, err := range set.NewestFirst() {
		s, readErr := stored.Decode(r.View.NodeAt(at))
		if err := cmp.Or(err, readErr); err != nil {
			return nil, err
		}
		if m := stored.Memory(s.Node); m != nil {
			found = append(found, m)
		}
		if len(found) == maxCorrections {
			break
		}
	}
	r.corrections[source] = found
	return found, nil
}
