package usage

// This file reads the hours of one session after another for a query.

import (
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/names"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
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
	index, err := names.Open(a.state)
	if err != nil {
		return err
	}
	readAt := func(at graph.Position) (more bool, err error) {
		session, err := index.Session(at)
		if err != nil || session == nil {
			return true, err
		}
		return true, a.readSession(ctx, at, session)
	}
	if a.span != allTime {
		return a.eachIndexedSession(ctx, filter, nil, func(place graph.Place) (bool, error) { return readAt(place.Position) })
	}
	// In the order of their positions, each read of a session's rows continues where the previous one ended.
	return a.Rows.Scan(derived.Range{Kind: kindSession}, func(key, _ []byte) (bool, error) { return readAt(lastPosition(key)) })
}

func (a *aggregation) readSession(ctx context.Context, at graph.Position, session *pb.Session) (err error) {
	if a.users.lacksSome && session.GetMetadata()[userKey] != "" { // the rollups have counted it
		return nil
	}
	a.position = at
	a.session = session
	a.metadata, err = resolveSession(a.Rows, a.View, session)
	if err != nil {
		return err
	}
	clear(a.targets)
	return a.read(ctx, []level{{kindSessionHour, sessionKey(at), hour}}, a.span)
}
