package memory

import (
	"cmp"
	"iter"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// Limits and defaults of a recall.
const (
	minChars     = 200
	defaultChars = 4000
	maxChars     = 200_000
	defaultItems = 10
	maxItems     = 100
	// similarRelevance is the least relevance of a turn that embeddings match.
	similarRelevance = 0.5
	// cuedRelevance is the default of min_relevance for a memory with cues whose text does not match. Cues name many
	// subjects, so they resemble many unrelated questions.
	cuedRelevance = 0.4
	// datedRelevance is the relevance of a turn from the time that a question is about.
	datedRelevance = 0.5
	// snippetChars is how much is kept of a text that does not fit.
	snippetChars = 200
	// maxUnranked bounds the memories that one pass reads without ranking, such as the pinned memories or those for
	// fill.
	maxUnranked = 3 * maxItems
	// maxExperimentTraces bounds experiment_trace_ids.
	maxExperimentTraces = 16
)

const memoryKind = "memory"

// ValidateRecall checks a request, except the length of its query.
func ValidateRecall(req *pb.RecallRequest) error {
	switch floor := req.GetMinRelevance(); {
	case req.GetMaxChars() != 0 && (req.MaxChars < minChars || req.MaxChars > maxChars):
		return graph.Invalidf("max_chars", "must be %d to %d, got %d", minChars, maxChars, req.MaxChars)
	case req.GetLimit() < 0 || req.GetLimit() > maxItems:
		return graph.Invalidf("limit", "must be 0 to %d, got %d", maxItems, req.Limit)
	case !(floor >= 0 && floor <= 1):
		return graph.Invalidf("min_relevance", "must be 0 to 1")
	case len(req.GetExperimentTraceIds()) > maxExperimentTraces:
		return graph.Invalidf("experiment_trace_ids", "must have at most %d ids, got %d", maxExperimentTraces, len(req.ExperimentTraceIds))
	}
	for _, id := range req.GetExperimentTraceIds() {
		if id == "" || len(id) > graph.MaxNameBytes {
			return graph.Invalidf("experiment_trace_ids", "must have ids of 1 to %d bytes, got one of %d", graph.MaxNameBytes, len(id))
		}
	}
	return cmp.Or(checkScope(req), checkProfile(req), checkEarlierMessages(req))
}

var searchOperator = regexp.MustCompile(`["“”„*]|(^|[\s\p{Z}\x{85}\v"“”„])-+`)

// PlainQuery returns a message as a search query without operators, and without what an earlier recall added to it.
func PlainQuery(text string) string {
	return searchOperator.ReplaceAllString(graph.WithoutRecalled(text), " ")
}

// A Recaller answers one recall from one snapshot.
type Recaller struct {
	View graph.View
	Run  *search.Run
	Now  time.Time
	// Lookup compares metadata, and has the warnings about masked values.
	Lookup *subject.Lookup
	// Narrow, if not nil, must accept every item.
	Narrow   func(*pb.Node) bool
	Question *search.Question
	// Search runs the query with the filters of req.
	Search func(req *pb.SearchRequest, options search.Options) ([]*pb.SearchHit, error)
	// Unextracted is nil unless the recall includes recent messages.
	Unextracted UnextractedText

	rule *rule
	// filterErr is the first error that occurred while turns were filtered.
	filterErr error
	// unrelated has the ids of the memories whose cues and vectors show that they are unrelated to the question.
	unrelated map[string]bool
	// snippets has the snippets of the turns that the search has found.
	snippets map[*pb.SearchHit]func() string
	// archiveWarning is empty unless the scope has archived turns. withRemnants shows them, without texts.
	archiveWarning string
	withRemnants   graph.View
}

// A candidate is an item with the passage that replaces its text if that is too long.
type candidate struct {
	*pb.RecalledItem
	// snippet is a function, because most texts fit.
	snippet func() string
}

// beginningOf returns the snippet of a text that no word of the question has selected.
func beginningOf(text string) func() string {
	return func() string { return clip(text, snippetChars) }
}

// Recall answers a valid request.
func (r *Recaller) Recall(req *pb.RecallRequest) (*pb.RecallResponse, error) {
	r.unrelated = map[string]bool{}
	r.withRemnants = recorded.WithRemnants(r.Run.State.Graph)
	limit := limitOf(req)
	metadata := r.rule.metadata
	scope, err := r.Run.SelectMemories(r.rule.memoryFilter())
	if err != nil {
		return nil, err
	}
	acceptWith := func(n *pb.Node, metadataOf resolver) bool {
		isSelected := stored.Memory(n) != nil && (r.Narrow == nil || r.Narrow(n))
		return isSelected && r.rule.hasMemory(n, metadataOf(n)) && r.rule.judge(n, "").isCurrent()
	}
	omitted, err := omissionCheck{req.Namespace, metadata, acceptWith}.warnings(r.Run.State, r.Run.Rows.Tx)
	if err != nil {
		return nil, err
	}
	accept := func(n *pb.Node) bool { return acceptWith(n, r.Lookup.ResolveMemory) }
	wanted := min(3*limit, maxItems) // some will be irrelevant, repeated or too long
	ranked, err := r.Run.RankMemories(r.Question, scope, max(int(wanted), 3*defaultItems), accept)
	if err := r.Run.WarnIfLate(err, "the memories are the newest, because ranking them took too long"); err != nil {
		return nil, err
	}
	var memories []candidate
	for _, m := range ranked {
		if req.Profile || isRelevant(m, req) {
			snippet := func() string { return m.Question.Snippet(textOf(m.Node)) }
			memories = append(memories, candidate{r.memoryItem(m), snippet})
		}
	}
	var turns foundTurns
	if !req.MemoriesOnly && r.rule.kind != byNamespace {
		turns, err = r.findTurns(req, wanted)
		if err := r.Run.WarnIfLate(err, "past turns were left out, because their search took too long"); err != nil {
			return nil, err
		}
	}
	b := newBlock(int(limit), cmp.Or(int(req.MaxChars), defaultChars))
	b.omitsUUIDKeys = req.OmitUuidKeys
	complete, err := r.addPinned(b, memories, scope, accept)
	if err != nil {
		return nil, err
	}
	var isFullOfPins bool
	if req.Profile {
		isFullOfPins, err = r.addProfile(b, memories, turns, scope, accept)
	} else {
		unpinned := slices.DeleteFunc(memories, func(c candidate) bool { return c.Pinned })
		b.addAlternately(unpinned, slices.Concat(turns.matching, turns.superseded))
	}
	if req.Fill && err == nil {
		err = r.fill(b, scope, accept)
	}
	reply := b.reply()
	if !complete {
		reply.Warnings = []string{"pinned memories were left out or cut: raise limit or max_chars, or unpin some"}
	} else if isFullOfPins {
		reply.Warnings = []string{"pinned memories leave no space for other memories: raise limit or max_chars, or unpin some"}
	}
	reply.Warnings = append(reply.Warnings, omitted...)
	if r.archiveWarning != "" {
		reply.Warnings = append(reply.Warnings, r.archiveWarning)
	}
	return reply, cmp.Or(err, r.filterErr)
}

// limitOf returns the maximum number of items in a reply.
func limitOf(req *pb.RecallRequest) int32 {
	if req.Fill || req.Profile {
		return cmp.Or(req.Limit, maxItems)
	}
	return cmp.Or(req.Limit, defaultItems)
}

// isRelevant reports whether a memory belongs in a recall that is not a profile.
func isRelevant(m search.RankedMemory, req *pb.RecallRequest) bool {
	matchesOnlyByCues := !m.MatchesText && stored.Cues(stored.Memory(m.Node)) != ""
	if matchesOnlyByCues && req.MinRelevance == nil {
		return m.Relevance >= cuedRelevance
	}
	return m.Relevance > 0 && m.Relevance >= minRelevanceOr(req, search.DefaultMinRelevance)
}

// addPinned adds the scope's pinned memories: the relevant ones, and then the others, newest first. It reports whether the
// block has them all, whole.
func (r *Recaller) addPinned(b *block, relevant []candidate, scope *search.Memories, accept func(*pb.Node) bool) (bool, error) {
	pinned, err := scope.Pinned()
	if err != nil {
		return false, err
	}
	complete := true
	for _, c := range relevant {
		if c.Pinned && !b.add(c, b.left) {
			complete = false
		}
	}
	for n, err := range r.unranked(pinned, accept) {
		switch {
		case err != nil:
			return false, err
		case b.ids[n.Id]: // it was added as a relevant memory
		case b.full():
			return false, nil
		case !b.add(candidate{r.memoryItem(r.Question.Score(n)), beginningOf(textOf(n.Node))}, b.left):
			complete = false
		}
	}
	return complete, nil
}

// fill adds the scope's other memories that fit whole, newest first.
func (r *Recaller) fill(b *block, scope *search.Memories, accept func(*pb.Node) bool) error {
	for n, err := range r.unranked(scope, accept) {
		if err != nil || b.full() {
			return err
		}
		if b.ids[n.Id] || len(textOf(n.Node)) > utf8.UTFMax*b.left { // saves the analysis of a long text
			continue
		}
		if item := r.memoryItem(r.Question.Score(n)); b.size(item) <= b.left {
			b.add(candidate{item, beginningOf(item.Text)}, b.left)
		}
	}
	return nil
}

// unranked reads up to maxUnranked of the newest memories of a set, and yields those that pass accept. It stops after
// an error.
func (r *Recaller) unranked(set *search.Memories, accept func(*pb.Node) bool) iter.Seq2[stored.Node, error] {
	return func(yield func(stored.Node, error) bool) {
		read := 0
		for at, err := range set.NewestFirst() {
			var s stored.Node
			if err == nil {
				s, err = stored.Decode(r.View.NodeAt(at))
			}
			if err != nil {
				yield(s, err)
				return
			}
			if stored.Memory(s.Node) != nil && accept(s.Node) && !yield(s, nil) {
				return
			}
			read++
			if read == maxUnranked {
				return
			}
		}
	}
}

func (r *Recaller) memoryItem(ranked search.RankedMemory) *pb.RecalledItem {
	m := stored.Memory(ranked.Node)
	if ranked.HasVector && ranked.Relevance < furtherRelevance && stored.Cues(m) != "" {
		r.unrelated[ranked.Id] = true
	}
	item := &pb.RecalledItem{
		Id: ranked.Id, Kind: memoryKind, Text: textOf(ranked.Node), Timestamp: stored.SaidAt(m),
		Relevance: ranked.Relevance, Score: ranked.Relevance,
		Namespace: m.Namespace, Key: m.Key, SourceIds: m.SourceIds, Pinned: m.Pinned,
	}
	if m.Json != "" && item.Relevance > 0 {
		item.Match = clip(ranked.Question.Best(m, rawjson.Strings([]byte(m.Json))), snippetChars)
	}
	return item
}

func textOf(n *pb.Node) string {
	return strings.TrimSpace(graph.WithoutRecalled(n.GetPrompt().GetContent() + n.GetResponse().GetContent() + graph.MemoryValue(stored.Memory(n))))
}
