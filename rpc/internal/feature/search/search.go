// Package search finds nodes by their text: the analysis, the inverted index, and ranking by BM25 and the graph.
//
// The index is derived data of one tenant, and so are its statistics. Once it is current, results depend only on the
// tenant's nodes, not on the order in which they were indexed. The package knows no transport and no embedding model. See DESIGN.md.
package search

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// Options are what a search needs besides its request.
type Options struct {
	// From is where the page begins.
	From Cursor
	// Signals add candidates and scores.
	Signals []Signal
	// Memories, if not nil, are the only nodes that can be hits.
	Memories *Memories
	// Now is what "last week" in a query refers to.
	Now time.Time
	// vectors, if not nil, returns the signal of embeddings for a search.
	vectors func(*searcher) Signal
	// Accept, if not nil, must accept a node for it to be a hit.
	Accept func(*pb.Node) bool
	// Fits, if not nil, is called with each result before it joins the reply. If it returns false the page ends early.
	// It must accept the first result.
	Fits func(proto.Message) (bool, error)
	// LazySnippets, if not nil, receives a function that returns the snippet of each hit, which then has none itself.
	LazySnippets map[*pb.SearchHit]func() string
	// Bounded ends a page that has read and rejected too many nodes.
	Bounded bool
	// warnOfArchives makes an empty answer mention archived sessions. A recall uses [Turns.ArchiveWarning].
	warnOfArchives bool
	// index, if not nil, is an open index that the search uses instead of opening one.
	index *index
	// view, if not nil, is a view of the rows' snapshot that the search copies instead of opening one.
	view *store.View
}

// A search first retrieves firstRound matches. While it needs more, each round retrieves eight times as many, up to
// maxCandidates.
const firstRound, maxCandidates = 64, 32768

// hitsPerSession bounds the hits of a session in a grouped reply.
const hitsPerSession = 3

// searcher is one search.
type searcher struct {
	*filter
	ctx      context.Context
	view     graph.View
	request  *pb.SearchRequest
	options  Options
	analyzer *analyzer
	query    *query
	speaker  *speaker
	// terms are the terms that score. topics counts the words of the query that are not names, whether or not any node
	// has them.
	terms  []*postings
	topics int
	// ignoresWords is true if the query exceeds maxWords or maxTerms.
	ignoresWords bool
	// byWord has the alternative postings of each word. A document has the word if it is in any of them.
	byWord map[term][]*postings
	// prefixes and requiredLiterals are checked in the text. rejected is the cost of the nodes that failed a check.
	prefixes         []*prefix
	requiredLiterals []literal
	rejected         int

	scores   []float64
	passages passageScores
	buffer   []posting
}

// Search answers a validated request. next is the cursor of the next page, or nil if there is none.
func Search(ctx context.Context, rows *derived.Reader, req *pb.SearchRequest, o Options) (reply *pb.SearchResponse, next *Cursor, err error) {
	a := new(analyzer)
	s := &searcher{ctx: ctx, request: req, options: o, analyzer: a, query: a.parse(req.Q)}
	reply, next, err = s.run(rows)
	if err != nil {
		return reply, next, err
	}
	if isFirstPage := o.From == (Cursor{}); !isFirstPage || !isEmpty(reply) {
		return reply, next, nil
	}
	reasons, err := s.explainEmpty(rows)
	reply.Warnings = append(reply.Warnings, reasons...)
	return reply, next, err
}

func (s *searcher) run(rows *derived.Reader) (reply *pb.SearchResponse, next *Cursor, err error) {
	req := s.request
	o := s.options
	view := rows.Snapshot.View(rows.Tenant)
	if o.view != nil {
		*view = *o.view
	}
	view.Watch(s.ctx.Err)
	s.view = view
	x := o.index
	if x == nil {
		x, err = openIndex(rows.Tx)
	}
	if err != nil || len(s.query.words) == 0 {
		return &pb.SearchResponse{}, nil, err
	}
	if s.filter, err = newFilter(x, view, req, s.query); err != nil {
		return nil, nil, err
	}
	if err := s.requireOwnDocuments(view); err != nil {
		return nil, nil, err
	}
	s.restrictMemories(o.Memories)
	s.restrictToCursor(o.From)
	if s.speaker, err = x.speakerOf(s.query); err != nil {
		return nil, nil, err
	}
	if err := s.loadTerms(); err != nil {
		return nil, nil, err
	}
	if o.vectors != nil {
		s.options.Signals = append(slices.Clip(o.Signals), o.vectors(s))
	}
	p := &page{searcher: s, limit: cmp.Or(int(req.Limit), DefaultLimit), reply: &pb.SearchResponse{}, groups: map[graph.Position]*pb.SearchSession{}}
	exhausted, err := s.eachResult(p.add, func() bool { return p.more || p.stopped })
	switch {
	case p.stopped && p.results < p.limit:
		p.reply.Warnings = append(p.reply.Warnings, fmt.Sprintf(
			"this page ends early: %d nodes were read that have the words but do not match. Narrow the query, or get the next page", maxRejected))
	case !exhausted && !p.more && !p.stopped:
		p.reply.Warnings = append(p.reply.Warnings, fmt.Sprintf("only the best %d matches were considered: narrow the query", maxCandidates))
	}
	if s.ignoresWords && o.Bounded { // the query of a recall is a whole message, which its caller cannot shorten
		p.reply.Warnings = append(p.reply.Warnings, fmt.Sprintf(
			"only the %d rarest of the first %d words were scored: shorten the query", maxTerms, maxWords))
	}
	if s.query.shortPrefix {
		p.reply.Warnings = append(p.reply.Warnings, fmt.Sprintf("a * after fewer than %d characters was ignored", minPrefix))
	}
	p.reply.Warnings = append(p.reply.Warnings, s.lookup.Warnings()...)
	next = p.nextCursor(graph.Position(rows.Snapshot.System().Position))
	return p.reply, next, err
}

// eachResult calls visit with the documents that pass the filter, best first, in rounds of growing size until enough
// returns true. Documents outside the ranked pool have only the words signal, so the order is the same on every page.
func (s *searcher) eachResult(visit func(*candidate) error, enough func() bool) (exhausted bool, err error) {
	var pool map[ref]*candidate
	var scale float64
	next := func(k int) ([]match, error) { return s.top(k, nil) }
	signals := s.options.Signals
	if byTime(s.request.OrderBy) {
		next = s.first
		if pool, scale, err = s.prepareByTime(); err != nil {
			return false, err
		}
	} else if len(s.query.literals) > 0 {
		signals = append(slices.Clip(signals), s.exactSignal())
	}
	visited := 0
	for k := firstRound; k <= maxCandidates && !enough(); k *= 8 {
		best, err := next(k)
		if err == nil && pool == nil {
			pool, scale, err = s.rank(best[:min(len(best), seeds)], signals)
		}
		if err != nil {
			return false, err
		}
		results := make([]match, 0, len(pool)+len(best))
		for _, c := range pool {
			results = append(results, c.match)
		}
		for i := range best {
			best[i].score /= scale
			if pool[best[i].ref] == nil {
				results = append(results, best[i])
			}
		}
		slices.SortFunc(results, compareMatches)
		for _, m := range results[visited:] {
			if len(best) == k && compareMatches(m, best[k-1]) > 0 {
				break // a match that is not retrieved yet may come first
			}
			c := pool[m.ref]
			visited++
			if c == nil {
				c = &candidate{match: m, signals: map[string]float64{"words": m.score}}
				c.document, err = s.document(m.ref)
			}
			if err = cmp.Or(err, s.ctx.Err()); err == nil {
				err = visit(c)
			}
			if err != nil {
				return false, err
			}
		}
		if len(best) < k {
			return true, nil
		}
	}
	return false, nil
}

// page collects one page of results.
type page struct {
	*searcher
	limit int
	reply *pb.SearchResponse
	// skipped and results count hits or, when grouping, sessions. more is set once there is a result beyond the page.
	skipped, results int
	more             bool
	// stopped is set if a candidate was left unread at the bound on reading.
	stopped bool
	// last, checksum and skippedChecksum are for the cursor. skippedChecksum covers only the earlier pages.
	last                      [2]int64
	checksum, skippedChecksum uint64
	// groups holds the sessions that were seen so far. The value is nil for a session that an earlier page returned.
	groups map[graph.Position]*pb.SearchSession
}

func (p *page) add(c *candidate) error {
	group, grouped := p.groups[c.session]
	groupIsClosed := grouped && (group == nil || len(group.Hits) == hitsPerSession)
	isBeyondPage := !grouped && p.more
	if groupIsClosed || isBeyondPage {
		return nil
	}
	if p.atBound() {
		p.stopped = !p.more
		return nil
	}
	isPastOffset := p.skipped == int(p.options.From.Offset)
	hasSpace := isPastOffset && p.results < p.limit
	onPage := grouped || hasSpace
	n, fields, ok, err := p.read(c, onPage)
	if err != nil || !ok {
		p.last = c.order
		return err
	}
	if !onPage {
		p.more = isPastOffset
		if !p.more {
			p.skipped++
			p.countResult(c)
			p.skippedChecksum = p.checksum
			p.startGroup(c, nil)
		}
		return nil
	}
	hit := &pb.SearchHit{Node: n, Score: c.score, Signals: c.signals}
	p.setSnippet(hit, fields)
	hit.TraceId, err = traceOf(p.view, c.position, n)
	if err != nil {
		return err
	}
	var result proto.Message = hit
	if p.request.GroupBySession && !grouped {
		session, _, err := p.node(c.session)
		if err != nil {
			return err
		}
		group = &pb.SearchSession{Session: session.GetSession(), Score: c.score, Hits: []*pb.SearchHit{hit}}
		result = group
	}
	if p.options.Fits != nil {
		if fits, err := p.options.Fits(result); err != nil || !fits {
			p.more = p.more || !grouped
			return err
		}
	}
	switch {
	case grouped:
		group.Hits = append(group.Hits, hit)
		return nil
	case group != nil:
		p.reply.Sessions = append(p.reply.Sessions, group)
		p.startGroup(c, group)
	default:
		p.reply.Hits = append(p.reply.Hits, hit)
	}
	p.results++
	p.last = c.order
	p.countResult(c)
	return nil
}

func (p *page) startGroup(c *candidate, group *pb.SearchSession) {
	if p.request.GroupBySession {
		p.groups[c.session] = group
	}
}

// Size returns how many nodes with text a tenant's index has, and its uncompressed size.
func Size(rows *derived.Reader) (nodes, bytes int64, err error) {
	x, err := openIndex(rows.Tx)
	if err != nil {
		return 0, 0, err
	}
	for _, s := range x.segments {
		bytes += int64(s.bytes)
	}
	return int64(x.texts), bytes, nil
}
