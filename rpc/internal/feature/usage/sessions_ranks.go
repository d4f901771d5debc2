package usage

// This file reads sessions in the order of their totals.

import (
	"cmp"
	"context"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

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
