package memory

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/subject"
)

// Limits and defaults of a recall.
const (
	minChars, defaultChars, maxChars = 200, 4000, 200_000
	defaultItems, maxItems           = 10, 100
	defaultMinRelevance              = 0.15
	// similarRelevance is the least relevance of an item that embeddings match.
	similarRelevance = 0.5
	// snippetChars is how much is kept of a text that does not fit.
	snippetChars = 200
)

// ValidateRecall checks a request, except the length of its query.
func ValidateRecall(req *pb.RecallRequest) error {
	switch floor := req.GetMinRelevance(); {
	case req.GetMaxChars() != 0 && (req.MaxChars < minChars || req.MaxChars > maxChars):
		return graph.Invalidf("max_chars", "must be %d to %d, got %d", minChars, maxChars, req.MaxChars)
	case req.GetLimit() < 0 || req.GetLimit() > maxItems:
		return graph.Invalidf("limit", "must be 0 to %d, got %d", maxItems, req.Limit)
	case !(floor >= 0 && floor <= 1):
		return graph.Invalidf("min_relevance", "must be 0 to 1")
	}
	return cmp.Or(graph.CheckMemoryKey("namespace", req.GetNamespace(), ""), graph.CheckMetadata("metadata", req.GetMetadata()))
}

var searchOperator = regexp.MustCompile(`["“”„]|(^|[\s\p{Z}\x{85}\v"“”„])-+`)

// PlainQuery returns a message as a search query without operators, and without what an earlier recall added to it.
func PlainQuery(text string) string {
	return searchOperator.ReplaceAllString(graph.WithoutRecalled(text), " ")
}

// A Recaller answers recalls from one snapshot.
type Recaller struct {
	View graph.View
	Now  time.Time
	// Lookup compares metadata, and has the warnings about masked values.
	Lookup *subject.Lookup
	// Search runs the query with the filters of req, under a namespace, and returns the hits that accept takes.
	Search func(req *pb.SearchRequest, namespace []string, accept func(*pb.Node) bool) ([]*pb.SearchHit, error)
	// Coverage returns how much of the query a text and its key or speaker have, from 0 to 1.
	Coverage func(name, text string) float64
	// Similar reports whether embeddings match a node that Search returned.
	Similar func(graph.Position) bool
}

// A candidate is an item with the passage that replaces its text if that is too long.
type candidate struct {
	*pb.RecalledItem
	snippet string
}

// Recall answers a valid request.
func (r *Recaller) Recall(req *pb.RecallRequest) (*pb.RecallResponse, error) {
	limit, floor := cmp.Or(req.Limit, defaultItems), defaultMinRelevance
	if req.MinRelevance != nil {
		floor = *req.MinRelevance
	}
	wanted := min(3*limit, maxItems) // some will be irrelevant, repeated or too long
	hits, err := r.Search(&pb.SearchRequest{Types: []pb.NodeType{Type}, Limit: wanted}, req.Namespace, func(n *pb.Node) bool {
		return stored.Current(stored.Memory(n), r.Now) && (len(req.Namespace) > 0 || r.Lookup.Has(r.Lookup.ResolveMemory(n), req.Metadata))
	})
	if err != nil {
		return nil, err
	}
	memories, err := r.relevant(hits, floor)
	if err != nil {
		return nil, err
	}
	var turns []candidate
	if !req.MemoriesOnly && (len(req.Namespace) == 0 || len(req.Metadata) > 0) {
		if hits, err = r.searchTurns(req, wanted); err != nil {
			return nil, err
		}
		if turns, err = r.relevant(hits, floor); err != nil {
			return nil, err
		}
	}
	return pack(memories, turns, int(limit), cmp.Or(int(req.MaxChars), defaultChars)), nil
}

func (r *Recaller) searchTurns(req *pb.RecallRequest, limit int32) ([]*pb.SearchHit, error) {
	var accept func(*pb.Node) bool
	var failed error
	if req.ExcludeSession != "" {
		excluded := map[string]string{stored.SessionKeyMetadata: req.ExcludeSession}
		accept = func(n *pb.Node) bool {
			s, err := stored.Decode(r.View.NodeByID(n.SessionId))
			metadata, otherErr := r.Lookup.Resolve(r.View, s.Node)
			failed = cmp.Or(failed, err, otherErr)
			return !strings.EqualFold(n.SessionId, req.ExcludeSession) && !r.Lookup.Has(metadata, excluded)
		}
	}
	types := []pb.NodeType{pb.NodeType_NODE_TYPE_PROMPT, pb.NodeType_NODE_TYPE_RESPONSE}
	hits, err := r.Search(&pb.SearchRequest{Types: types, SessionMetadata: req.Metadata, Limit: limit}, nil, accept)
	return hits, cmp.Or(err, failed)
}

// relevant returns the hits that reach the floor, in their order. A turn next to a match counts almost as much as the best
// turn of its session, because an answer seldom repeats the words of its question.
func (r *Recaller) relevant(hits []*pb.SearchHit, floor float64) (all []candidate, err error) {
	best := map[string]float64{}
	for _, hit := range hits {
		c, err := r.candidate(hit)
		if err != nil {
			return nil, err
		}
		all, best[c.SessionId] = append(all, c), max(best[c.SessionId], c.Relevance)
	}
	for i, c := range all {
		if hits[i].Signals["neighbors"] > 0 {
			c.Relevance = max(c.Relevance, 0.75*best[c.SessionId])
		}
	}
	return slices.DeleteFunc(all, func(c candidate) bool { return c.Text == "" || c.Relevance == 0 || c.Relevance < floor }), nil
}

func (r *Recaller) candidate(hit *pb.SearchHit) (candidate, error) {
	n, m := hit.Node, stored.Memory(hit.Node)
	c := candidate{&pb.RecalledItem{Id: n.Id, Score: hit.Score, SessionId: n.SessionId, Timestamp: graph.Timestamp(graph.Time(n))}, hit.Snippet}
	rec, _, err := r.View.NodeByID(n.Id)
	if err != nil {
		return c, err
	}
	name := stored.Speaker(n)
	switch {
	case m != nil:
		c.Kind, c.Text, c.Timestamp, name = "memory", textOf(n), m.UpdatedAt, m.Key
		c.Namespace, c.Key, c.SourceIds = m.Namespace, m.Key, m.SourceIds
	case n.GetPrompt() != nil:
		c.Kind = "user"
		if c.Text, err = r.ownText(n, rec.Position); c.Text != textOf(n) {
			c.snippet = clip(c.Text, snippetChars)
		}
	default:
		c.Kind, c.Text = "assistant", textOf(n)
	}
	if name == n.Id {
		name = ""
	}
	c.Relevance = r.Coverage(name, c.Text)
	if r.Similar(rec.Position) {
		c.Relevance = max(c.Relevance, similarRelevance)
	}
	return c, err
}

func textOf(n *pb.Node) string {
	return strings.TrimSpace(graph.WithoutRecalled(n.GetPrompt().GetContent() + n.GetResponse().GetContent() + graph.MemoryValue(stored.Memory(n))))
}

// ownText returns a prompt without the texts that its call recalled, which an application may have pasted in its own format.
func (r *Recaller) ownText(prompt *pb.Node, at graph.Position) (string, error) {
	const minPastedBytes = 12 // a shorter text may be there by chance
	text := textOf(prompt)
	for e, err := range r.View.Edges(graph.EdgeWalk{Node: at, Incoming: true, Type: pb.EdgeType_EDGE_TYPE_RESPONDS_TO}) {
		var response, recalled stored.Node
		if err == nil {
			response, err = stored.Decode(r.View.NodeAt(e.From))
		}
		for _, id := range stored.Call(response.Node).GetMemoryIds() {
			if recalled, err = stored.Decode(r.View.NodeByID(id)); err != nil {
				break
			}
			if pasted := textOf(recalled.Node); len(pasted) >= minPastedBytes && id != prompt.Id {
				text = strings.ReplaceAll(text, pasted, "")
			}
		}
		return strings.TrimSpace(text), err // later responses to the prompt saw the same text
	}
	return text, nil
}

// pack fills the budget with memories and turns alternately, because the scores of two searches do not compare.
func pack(memories, turns []candidate, limit, budget int) *pb.RecallResponse {
	left, seen := budget-len(graph.RecalledOpen+"\n"+graph.RecalledClose), map[string]bool{}
	var chosen [2][]*pb.RecalledItem
	for i := range max(len(memories), len(turns)) {
		for kind, list := range [][]candidate{memories, turns} {
			if i >= len(list) || len(seen) == limit {
				continue
			}
			c, most := list[i], left
			words := strings.Join(strings.Fields(c.Text), " ")
			if len(memories)+len(turns) > 1 && limit > 1 {
				most = min(left, max(budget/2, 2*snippetChars)) // one long text must not displace all others
			}
			if size(c.RecalledItem) > most {
				c.Text, c.Truncated = c.snippet, true
			}
			if over := size(c.RecalledItem) - left; over > 0 && len(seen) == 0 {
				c.Text = clip(c.Text, utf8.RuneCountInString(c.Text)-over) // the best item is better short than absent
			}
			if !seen[words] && size(c.RecalledItem) <= left {
				chosen[kind], seen[words], left = append(chosen[kind], c.RecalledItem), true, left-size(c.RecalledItem)
			}
		}
	}
	reply := &pb.RecallResponse{Items: slices.Concat(chosen[:]...)}
	for _, item := range reply.Items {
		reply.Text, reply.MemoryIds = reply.Text+line(item), append(reply.MemoryIds, item.Id)
	}
	if reply.Text != "" {
		reply.Text = graph.RecalledOpen + "\n" + reply.Text + graph.RecalledClose
	}
	return reply
}

var (
	blockTag  = regexp.MustCompile(`(?i)(recalled)-(context)`)
	lineBreak = regexp.MustCompile(`\r\n|[\n\r\v\f\x{85}\x{2028}\x{2029}]`)
)

// line formats an item. Stored text can neither end the block nor begin a line, where it would pass for another item.
func line(item *pb.RecalledItem) string {
	heading := item.Kind + " " + item.Timestamp.AsTime().Format(time.DateOnly)
	if item.Key != "" && item.Key != item.Id {
		heading += " " + clip(item.Key, 64)
	}
	return lineBreak.ReplaceAllString(blockTag.ReplaceAllString("["+heading+"] "+item.Text, "$1 $2"), "\n  ") + "\n"
}

func size(item *pb.RecalledItem) int { return utf8.RuneCountInString(line(item)) }

// clip returns at most chars code points, the last of which marks a cut.
func clip(text string, chars int) string {
	if utf8.RuneCountInString(text) <= chars {
		return text
	}
	return string([]rune(text)[:max(chars-1, 0)]) + "…"
}
