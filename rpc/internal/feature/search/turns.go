package search

// This file selects the turns of a recall without the words of its question.

import (
	"cmp"
	"iter"
	"regexp"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// maxTurnsRead bounds the nodes that are read for a question about a time.
const maxTurnsRead = 2000

var (
	sayingVerb = regexp.MustCompile(`(?i)^(?:say|said|tell|told|ask|asked)$`)
	// saidAbout matches a question whose subject is a time, as in "What did I tell you about last weekend?".
	saidAbout = regexp.MustCompile(`(?i)\b(?:say|said|tell|told|mention|mentioned|remember)(?: you| me)? about\b`)
)

// AsksOnlyWhatWasSaid reports whether the question is like "What did we talk about yesterday?", whose words select nothing.
func (q *Question) AsksOnlyWhatWasSaid() (asks bool) {
	if !q.onlyTime || saidAbout.MatchString(q.text) {
		return false
	}
	phrases := timePhrases(q.text)
	for _, w := range q.words {
		switch text := q.text[w.start:w.end]; {
		case w.isWithin(phrases):
		case reportingVerb.MatchString(text), sayingVerb.MatchString(text):
			asks = true
		default:
			return false
		}
	}
	return asks
}

func (w contentWord) isWithin(ranges [][]int) bool {
	return slices.ContainsFunc(ranges, func(r []int) bool { return r[0] <= w.start && w.start < r[1] })
}

// Turns are the turns in the scope of a recall.
type Turns struct {
	run     *Run
	request *pb.SearchRequest
	accept  func(*pb.Node) bool
}

// SelectTurns returns the turns that pass the filters of a request and the test accept.
func (r *Run) SelectTurns(req *pb.SearchRequest, accept func(*pb.Node) bool) Turns {
	return Turns{run: r, request: req, accept: accept}
}

func (t Turns) filter() (*filter, error) {
	x, err := t.run.sharedIndex()
	if err != nil {
		return nil, err
	}
	return newFilter(x, t.run.State.Graph, t.request, &query{})
}

// AtTimeOf returns distinct turns of the time that a question names, if the question has no other subject.
func (t Turns) AtTimeOf(q *Question) (hits []*pb.SearchHit, err error) {
	if !q.onlyTime {
		return nil, nil
	}
	if err := t.run.startScanning(); err != nil {
		return nil, err
	}
	defer t.run.stopScanning()
	documents, err := t.documentsAt(q.times)
	if err != nil {
		return nil, err
	}
	sortForOverview(documents, cmp.Or(askedRole(q.text), promptType))
	seen := map[string]bool{}
	for _, d := range documents[:min(len(documents), maxTurnsRead)] {
		n, err := stored.Decode(t.run.State.Graph.NodeAt(d.position))
		if err != nil {
			return nil, err
		}
		text := n.GetPrompt().GetContent() + n.GetResponse().GetContent()
		if text == "" || seen[text] || !t.accept(n.Node) {
			continue
		}
		seen[text] = true
		hits = append(hits, &pb.SearchHit{Node: n.Node, Snippet: q.Snippet(text)})
		if len(hits) == int(t.request.Limit) {
			break
		}
	}
	return hits, nil
}

// documentsAt returns up to maxCandidates documents of the named times, beginning with the one that was stored last.
// Without a named time, any time counts.
func (t Turns) documentsAt(times namedTimes) ([]document, error) {
	return t.documentsWhere(
		func(s *segment) bool { return times.isEmpty() || times.overlaps(s.earliest, s.latest) },
		func(d document) bool { return times.isEmpty() || times.match(d.time) > nearTime },
	)
}

// PromptsSince yields the newest prompts from a time on, newest first, without testing them with [Turns.Accepts]. It stops after an error.
func (t Turns) PromptsSince(since time.Time, limit int) iter.Seq2[stored.Node, error] {
	return stored.At(t.run.State.Graph, func(yield func(graph.Position, error) bool) {
		documents, err := t.documentsWhere(
			func(s *segment) bool { return s.latest >= since.UnixNano() },
			func(d document) bool { return d.nodeType == promptType && d.time >= since.UnixNano() },
		)
		if err != nil {
			yield(0, err)
			return
		}
		slices.SortStableFunc(documents, func(a, b document) int { return cmp.Compare(b.time, a.time) })
		for _, d := range documents[:min(len(documents), limit)] {
			if !yield(d.position, t.run.ctx.Err()) {
				return
			}
		}
	})
}

// Accepts applies the checks of a turn that the index cannot decide.
func (t Turns) Accepts(n *pb.Node) bool { return t.accept(n) }

// documentsWhere returns up to maxCandidates matching documents, beginning with the one that was stored last.
func (t Turns) documentsWhere(mayMatch func(*segment) bool, matches func(document) bool) (found []document, _ error) {
	f, err := t.filter()
	if err != nil {
		return nil, err
	}
	if err := f.requireOwnDocuments(t.run.State.Graph); err != nil {
		return nil, err
	}
	var last document
	isInTime := func(d document) bool {
		last = d
		return matches(d)
	}
	for i, s := range slices.Backward(f.segments) {
		if !mayMatch(s) || !f.admitsAny(i) {
			continue
		}
		if err := cmp.Or(f.loadHead(s), t.run.ctx.Err()); err != nil {
			return nil, err
		}
		for doc, met := range slices.Backward(f.mask(i)) {
			if int(met) != len(f.required) {
				continue
			}
			ok, err := f.admits(ref{i, doc}, isInTime)
			if err != nil || len(found) == maxCandidates {
				return found, err
			}
			if ok {
				found = append(found, last)
			}
		}
	}
	return found, nil
}

// sortForOverview puts the turns of one role first, and among them the first of each session, then the second, and so on.
// One long conversation then cannot displace the others.
func sortForOverview(documents []document, role pb.NodeType) {
	slices.SortFunc(documents, func(a, b document) int {
		return cmp.Or(cmp.Compare(a.time, b.time), cmp.Compare(a.position, b.position))
	})
	ranks := map[graph.Position]int{}
	counts := map[graph.Position]int{}
	for _, d := range documents {
		ranks[d.position] = counts[d.session]
		if d.nodeType == role {
			counts[d.session]++
		} else {
			ranks[d.position] += len(documents)
		}
	}
	slices.SortStableFunc(documents, func(a, b document) int { return cmp.Compare(ranks[a.position], ranks[b.position]) })
}

// ArchiveWarning returns a warning if some of the turns are archived, and otherwise "".
func (t Turns) ArchiveWarning() (string, error) {
	for _, err := range t.run.State.NewestArchives(t.run.State.Tenant) { // most tenants have none
		if err != nil {
			return "", err
		}
		f, err := t.filter()
		if err != nil {
			return "", err
		}
		s := &searcher{ctx: t.run.ctx, request: t.request, filter: f}
		if archived, err := s.selectsArchived(t.run.Rows); err != nil || !archived {
			return "", err
		}
		return selection.ArchivedWarning, nil
	}
	return "", nil
}
