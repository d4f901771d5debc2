package usage

// This file orders the sessions by their totals.

import (
	"cmp"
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

// costRank returns a number that sorts as the cost does. An unknown cost sorts below 0.
func costRank(cost float64, known bool) int64 {
	if !known {
		return -1
	}
	return int64(math.Float64bits(math.Abs(cost)))
}

// end sorts after every encoded place.
const end = "\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff"
