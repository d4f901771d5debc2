package usage

// This file orders the sessions by their totals.

import (
	"cmp"
	"context"
	"crypto/sha256"
	"maps"
	"math"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage/prices"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

const (
	// rowsPerRefresh bounds one step of ranking the sessions by new prices.
	rowsPerRefresh = 4096
	// A list tries candidatesPerItem ranked sessions for each item of its page, and at least minCandidates. A filter that
	// rejects more is answered from its terms.
	candidatesPerItem = 5
	minCandidates     = 200
)

// sessionOrders are the totals by which sessions are ranked.
var sessionOrders = [...]string{"cost", "tokens", "calls"}

type sessionRanks [len(sessionOrders)]int64

func ranksOf(row *pb.UsageRow) sessionRanks {
	return sessionRanks{costRank(row.GetCost(), row.Cost != nil), row.TotalTokens, row.Calls}
}

var listPricesDigest = sync.OnceValue(func() [sha256.Size]byte { return sha256.Sum256([]byte(prices.BuiltInText())) })

// pricesDigest identifies a tenant's prices and the list prices. A change to the rules of pricing needs a new format.
func pricesDigest(row *logpb.Prices) (string, error) {
	listed := listPricesDigest()
	own := &logpb.Prices{Prices: row.GetPrices(), Defaults: row.GetDefaults(), Currency: row.GetCurrency()}
	encoded, err := proto.MarshalOptions{Deterministic: true}.MarshalAppend(listed[:], own)
	sum := sha256.Sum256(encoded)
	return string(sum[:8]), err
}

func sessionRankKey(prices string, order int, p graph.Place) []byte {
	return appendOrdered(appendOrdered(append([]byte(prices), byte(order)), p.Time), int64(p.Position))
}

// A sessionTotal sums the calls of a session that are priced alike, so a new call changes its ranks without a scan.
type sessionTotal struct {
	// prices is the digest of the prices, or "" if the session has no row.
	prices string
	ranks  sessionRanks
	// parts is keyed by the first day of a rate, and by a cell with what the rate depends on.
	parts deltas
}

func readSessionTotal(rows *derived.Tx, session graph.Position) (sessionTotal, error) {
	t := sessionTotal{parts: deltas{}}
	value, err := rows.Get(kindSessionTotal, sessionKey(session))
	if value == nil {
		return t, err
	}
	d := decoder{rest: value}
	t.prices = d.text()
	for i := range t.ranks {
		t.ranks[i] = d.number()
	}
	for len(d.rest) > 0 && err == nil {
		part := t.parts.at(d.take(d.number()))
		err = part.decode(d.take(d.number()))
	}
	return t, cmp.Or(err, d.err)
}

func (t *sessionTotal) encode() []byte {
	b := appendText(nil, t.prices)
	for _, rank := range t.ranks {
		b = appendNumber(b, rank)
	}
	for _, key := range slices.Sorted(maps.Keys(t.parts)) {
		b = appendText(appendText(b, key), string(t.parts[key].append(nil)))
	}
	return b
}

// add adds to the total what was added to a row of kindSessionHour.
func (t *sessionTotal) add(p *Pricer, hourKey []byte, change *totals) error {
	d := decoder{rest: hourKey}
	d.ordered() // the session
	dayBucket := bucketOf(d.ordered(), day/hour)
	c := d.cell()
	if c.class() != callClass {
		return d.err
	}
	firstDay := int64(math.MinInt64)
	if r := p.line(c, dayBucket).rate; r != nil {
		firstDay = r.FirstDay
	}
	key := cell{model: c.model, billing: c.billing}.append(appendOrdered(nil, firstDay))
	t.parts.at(key).add(&totals{counters: change.counters}, 1)
	return d.err
}

// rank computes the ranks from the parts.
func (t *sessionTotal) rank(p *Pricer) {
	maps.DeleteFunc(t.parts, func(_ string, part *totals) bool { return part.isZero() })
	var sum tally
	for key, part := range t.parts {
		d := decoder{rest: []byte(key)}
		firstDay := d.ordered()
		sum.of(p.line(d.cell(), firstDay)).add(part, 1)
	}
	t.ranks = ranksOf(sum.row(p.currency))
}

// sessionChanges has the sessions to rank again, each with what was added to its rows of kindSessionHour.
type sessionChanges map[graph.Position]deltas

// mark adds a session, and returns its changes.
func (c sessionChanges) mark(session graph.Position) deltas {
	if c[session] == nil {
		c[session] = deltas{}
	}
	return c[session]
}

// A ranker ranks sessions by the current prices. Their headers and hours must be stored.
type ranker struct {
	tx     *derived.Tx
	pricer *Pricer
	prices string
}

func newRanker(tx *derived.Tx) (*ranker, error) {
	row, err := tx.Prices()
	digest, digestErr := pricesDigest(row)
	return &ranker{tx, NewPricer(row), digest}, cmp.Or(err, digestErr)
}

func (s *step) rankSessions() {
	if len(s.unranked) == 0 {
		return
	}
	r, err := newRanker(s.tx)
	if !s.ok(err) {
		return
	}
	for session, changes := range s.unranked {
		s.ok(r.rank(session, changes, len(s.header(session).terms) > 0))
	}
}

// rank replaces the total and the ranks of a session, or removes them if it does not exist.
func (r *ranker) rank(session graph.Position, changes deltas, exists bool) error {
	t, err := readSessionTotal(r.tx, session)
	if err != nil {
		return err
	}
	if t.prices != "" {
		for order, rank := range t.ranks {
			r.tx.Delete(kindSessionRank, sessionRankKey(t.prices, order, graph.Place{Time: rank, Position: session}))
		}
	}
	if !exists {
		r.tx.Delete(kindSessionTotal, sessionKey(session))
		return nil
	}
	if t.prices == r.prices {
		for key, change := range changes {
			if err := t.add(r.pricer, []byte(key), change); err != nil {
				return err
			}
		}
	} else {
		t, err = r.sumHours(session)
	}
	t.rank(r.pricer)
	r.tx.Set(kindSessionTotal, sessionKey(session), t.encode())
	for order, rank := range t.ranks {
		r.tx.Insert(kindSessionRank, sessionRankKey(t.prices, order, graph.Place{Time: rank, Position: session}), []byte{1})
	}
	return err
}

func (r *ranker) sumHours(session graph.Position) (sessionTotal, error) {
	t := sessionTotal{prices: r.prices, parts: deltas{}}
	var row totals
	err := r.tx.Scan(derived.Range{Kind: kindSessionHour, Prefix: sessionKey(session)}, func(key, value []byte) (bool, error) {
		if err := row.decode(value); err != nil {
			return false, err
		}
		return true, t.add(r.pricer, key, &row)
	})
	return t, err
}

// outdatedSessions returns the sessions that were ranked with other prices. It reads about limit ranks.
func outdatedSessions(rows *derived.Tx, prices string, limit int) (sessions []graph.Position, err error) {
	collect := func(key, _ []byte) (bool, error) {
		sessions = append(sessions, lastPosition(key))
		return len(sessions) < limit, nil
	}
	below := rows.Scan(derived.Range{Kind: kindSessionRank, To: []byte(prices)}, collect)
	above := rows.Scan(derived.Range{Kind: kindSessionRank, From: []byte(prices + end)}, collect)
	return sessions, cmp.Or(below, above)
}

// refreshRanks ranks one batch of the sessions whose prices are outdated. It is the consumer's Refresh.
func refreshRanks(tx *derived.Tx) (more bool, err error) {
	r, err := newRanker(tx)
	if err != nil {
		return false, err
	}
	sessions, err := outdatedSessions(tx, r.prices, rowsPerRefresh)
	if err != nil {
		return false, err
	}
	for _, session := range sessions {
		if err := r.rank(session, nil, true); err != nil {
			return false, err
		}
	}
	return len(sessions) >= rowsPerRefresh, nil
}

// A sessionVisitor receives sessions with their start until it returns false.
type sessionVisitor = func(graph.Place, *pb.Session) (more bool, err error)

// eachListed visits the sessions of a filter that belong on the page, and possibly others. visit must add the matches
// to found.
func (r *Reader) eachListed(ctx context.Context, f *SessionFilter, found *top, visit sessionVisitor) error {
	if f.order == "time" {
		return r.eachIndexedSession(ctx, f, found.cursor, func(place graph.Place) (bool, error) {
			more, err := r.visitIfSelected(f, place, visit)
			return more && found.continuesBelow(place, r.Rows.Budget), err
		})
	}
	hasRanks, err := r.hasCurrentRanks()
	if err != nil {
		return err
	}
	if hasRanks && f.sessionID == "" && len(f.metadata) == 0 { // only the terms show the masked values that need a warning
		if complete, err := r.eachByRank(ctx, f, found, visit); err != nil || complete {
			return err
		}
		found.items = nil
	}
	return r.eachSession(ctx, f, nil, visit)
}

// hasCurrentRanks sets r.pricesDigest, and reports whether all sessions are ranked by those prices. If not, it requests that.
func (r *Reader) hasCurrentRanks() (_ bool, err error) {
	r.pricesDigest, err = pricesDigest(r.Prices)
	if err != nil {
		return false, err
	}
	outdated, err := outdatedSessions(r.Rows, r.pricesDigest, 1)
	if len(outdated) > 0 {
		r.Rows.RequestRefresh()
	}
	return len(outdated) == 0, err
}

// eachByRank visits the sessions of a filter from the highest rank down. It gives up if too few of them match.
// The total of a conversation alone may be lower than its stored rank, so that rank is then only an upper bound.
func (r *Reader) eachByRank(ctx context.Context, f *SessionFilter, found *top, visit sessionVisitor) (complete bool, err error) {
	order := slices.Index(sessionOrders[:], f.order)
	rows := derived.Range{Kind: kindSessionRank, Prefix: append([]byte(r.pricesDigest), byte(order)), Reverse: true}
	if found.cursor != nil && !f.conversationOnly {
		rows.To = sessionRankKey(r.pricesDigest, order, *found.cursor)
	}
	budget := max(minCandidates, candidatesPerItem*f.limit)
	err = r.Rows.Scan(rows, func(key, _ []byte) (bool, error) {
		d := decoder{rest: key[len(rows.Prefix):]}
		bound := graph.Place{Time: d.ordered(), Position: lastPosition(key)}
		if d.err != nil || found.isFullAbove(bound) {
			return false, d.err
		}
		if found.admits(bound) {
			budget--
		}
		return budget > 0, r.visitIfListed(ctx, *f, bound.Position, visit)
	})
	return budget > 0, err
}

// visitIfListed is eachSession for one session.
func (r *Reader) visitIfListed(ctx context.Context, f SessionFilter, at graph.Position, visit sessionVisitor) error {
	header, err := r.Rows.Get(kindSession, sessionKey(at))
	d := decoder{rest: header}
	started := d.ordered()
	if err := cmp.Or(err, d.err); err != nil || !f.started.contains(started) {
		return err
	}
	f.started = span{started, started + 1}
	f.active = allTime // its terms are many, and visit checks it anyway
	return r.eachSession(ctx, &f, &graph.Place{Time: started, Position: at + 1}, func(p graph.Place, s *pb.Session) (_ bool, err error) {
		if p.Position == at {
			_, err = visit(p, s)
		}
		return false, err
	})
}

// sessionRank returns the total by which eachListed sorts a session.
func (r *Reader) sessionRank(ctx context.Context, at graph.Position, f *SessionFilter) (int64, error) {
	t, err := readSessionTotal(r.Rows, at)
	if err == nil && (t.prices != r.pricesDigest || f.conversationOnly) {
		s := &pb.SessionSummary{}
		err = r.addUsage(ctx, s, at, false)
		if err == nil && f.conversationOnly {
			s, err = r.withoutAsides(ctx, s, at)
		}
		t.ranks = ranksOf(s.Usage)
	}
	return t.ranks[slices.Index(sessionOrders[:], f.order)], err
}
