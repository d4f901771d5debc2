package usage

// This file reads the hours of one session after another for a query. The node of a session shares its block with the session's
// texts, so it costs several times as much as the hours. A ranking therefore reads only the nodes of the rows that it returns.

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// standInPrefix, followed by the position of a session, stands for its id. No id begins with it.
const (
	standInPrefix = "#"
	standInBase   = 36
)

func (a *aggregation) readSessions(ctx context.Context) error {
	if a.selected.SessionID != "" {
		session, at, err := a.sessionByID(a.selected.SessionID)
		if err != nil {
			return err
		}
		return a.readSession(ctx, at, session)
	}
	filter := &SessionFilter{metadata: a.selected.Metadata, started: allTime, active: a.span}
	if len(a.selected.Metadata) > 0 {
		return a.eachSession(ctx, filter, nil, func(place graph.Place, session *pb.Session) (bool, error) {
			return true, a.readSession(ctx, place.Position, session)
		})
	}
	needsOnlyIDs := a.groupsBy("session") && len(a.metadataKeys) == 0 && !a.usesService()
	a.defersIDs = needsOnlyIDs && a.orderBy != nil
	if a.span != allTime {
		return a.eachIndexedSession(ctx, filter, nil, func(place graph.Place) (bool, error) {
			return true, a.readSessionAt(ctx, place.Position)
		})
	}
	// In the order of their positions, each read of a session's rows continues where the previous one ended.
	return a.Rows.Scan(derived.Range{Kind: kindSession}, func(key, _ []byte) (bool, error) {
		return true, a.readSessionAt(ctx, lastPosition(key))
	})
}

func (a *aggregation) readSessionAt(ctx context.Context, at graph.Position) error {
	if a.defersIDs {
		return a.readSession(ctx, at, &pb.Session{Id: standInPrefix + strconv.FormatUint(uint64(at), standInBase)})
	}
	n, _, err := nodeAt(a.View, at)
	if err != nil || n.GetSession() == nil {
		return err
	}
	return a.readSession(ctx, at, n.GetSession())
}

func (a *aggregation) readSession(ctx context.Context, at graph.Position, session *pb.Session) (err error) {
	a.position = at
	a.session = session
	a.metadata, err = resolveSession(a.Rows, a.View, session)
	if err != nil {
		return err
	}
	clear(a.targets)
	return a.read(ctx, []level{{kindSessionHour, sessionKey(at), hour}}, a.span)
}

// resolveSessionIDs replaces the stand-ins of the first sorted results, and of those that tie with the last of them. It sorts
// these again, because the id breaks a tie.
func (a *aggregation) resolveSessionIDs(results []result, shown int) error {
	if !a.defersIDs || shown == 0 {
		return nil
	}
	end := shown
	last := a.orderBy(results[shown-1].row)
	for end < len(results) && a.orderBy(results[end].row) == last {
		end++
	}
	column := slices.Index(a.groupBy, "session")
	for _, r := range results[:end] {
		digits, isStandIn := strings.CutPrefix(r.values[column], standInPrefix)
		if !isStandIn { // the periods of a series share their values
			continue
		}
		at, parseErr := strconv.ParseUint(digits, standInBase, 64)
		n, _, err := nodeAt(a.View, graph.Position(at))
		if err := cmp.Or(parseErr, err); err != nil {
			return err
		}
		r.values[column] = n.GetSession().GetId()
	}
	slices.SortFunc(results[:end], a.compare)
	return nil
}
