package usage

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// maxCachedSessions bounds the sessions that a callFilter keeps in memory.
const maxCachedSessions = 1000

// A callFilter applies the filters of a query. Usage and the lists share it, so a figure and its calls agree.
type callFilter struct {
	*Reader
	*Query
	// If scoped, only the sessions in scope can match.
	scoped bool
	scope  []graph.Position
	// trace is the trace that the query names. traced holds the nodes that have its id, because a call may be reported
	// in two traces.
	traced   map[graph.Position]bool
	trace    traceKey
	sessions map[graph.Position]resolvedSession
	// scoredCalls is the result of findScoredCalls.
	scoredCalls map[scoreFilter]map[graph.Position]bool
}

type resolvedSession struct {
	session  *pb.Session
	metadata subject.Resolved
}

// matchesCell applies the filters that a cell decides.
func (s *callFilter) matchesCell(c *cell) (bool, error) {
	req := s.req
	if c.isAside && req.ExcludeAsides {
		return false, nil
	}
	if c.kind == sessionScore {
		return !s.filtersCalls() && len(s.scores) == 0, nil
	}
	is := func(filter *string, value string) bool { return filter == nil || *filter == value }
	labels := s.selected.Labels
	agent, template, err := s.namesOf(c)
	switch {
	case !is(req.Model, c.model) || !c.hasRequested(req.RequestedModel):
		return false, err
	case !is(req.Tool, c.tool) || !is(req.Agent, agent):
		return false, err
	case !is(req.Template, template.name) || !is(req.TemplateVersion, template.version):
		return false, err
	case !is(req.FinishReason, c.finishReason) || !is(req.Error, c.failure) || !is(req.CacheCause, c.cacheCause):
		return false, err
	case req.Failed != nil && *req.Failed != (c.failure != ""):
		return false, err
	case !labels.MatchService(c.service):
		return false, err
	}
	return labels.IsZero() || labels.Match(c.environment, c.release, c.tagList()), err
}

// matches applies all filters to an entry in the scope, the cheapest first.
func (s *callFilter) matches(ctx context.Context, e *entry) (ok bool, err error) {
	if !s.span.contains(e.time) {
		return false, nil
	}
	inOtherTrace := s.traced != nil && e.trace != s.trace
	if inOtherTrace && !s.traced[e.call] && !s.traced[e.node] {
		return false, nil
	}
	if e.lacksService() && s.usesService() {
		if err := s.readService(e); err != nil {
			return false, err
		}
	}
	ok, err = s.matchesCell(&e.cell)
	if ok && err == nil && len(s.selected.Metadata) > 0 {
		var of resolvedSession
		of, err = s.sessionOf(e)
		ok = s.hasMetadata(s.billedMetadata(&e.cell, of.metadata), s.selected.Metadata)
	}
	if ok && err == nil && len(s.scores) > 0 {
		if e.kind == otherFailure && e.call == 0 { // it is not a call, so it cannot be an unscored call
			return false, nil
		}
		ok, err = s.matchesScores(ctx, e)
	}
	if ok && err == nil && len(s.req.CallMetadata) > 0 {
		var metadata subject.Resolved
		metadata, err = s.callMetadataOf(e)
		ok = s.hasMetadata(metadata, s.req.CallMetadata)
	}
	return ok && err == nil, err
}

// billedMetadata returns the metadata of a session as it applies to the steps of a cell. Judges, replays and experiments do
// not run on behalf of the session's user, so their steps have none, unless the query selects their environment.
func (s *callFilter) billedMetadata(c *cell, metadata subject.Resolved) subject.Resolved {
	keepsUsers := s.followsTraces || stored.IsExperiment(s.req.GetEnvironment())
	if keepsUsers || !stored.IsExperiment(c.environment) {
		return metadata
	}
	rest := maps.Clone(metadata)
	for _, key := range subject.UserKeys() {
		delete(rest, key)
	}
	return rest
}

func (s *callFilter) sessionOf(e *entry) (resolvedSession, error) {
	if found, ok := s.sessions[e.session]; ok {
		return found, nil
	}
	if s.sessions == nil || len(s.sessions) == maxCachedSessions {
		s.sessions = map[graph.Position]resolvedSession{}
	}
	session, err := s.sessionAt(e.session)
	metadata, otherErr := resolveSession(s.Rows, s.View, session)
	s.sessions[e.session] = resolvedSession{session, metadata}
	return s.sessions[e.session], cmp.Or(err, otherErr)
}

// callMetadataOf returns the metadata of an entry's call, at least for the keys that the query uses.
// The originals of its masked values are unknown.
func (s *callFilter) callMetadataOf(e *entry) (subject.Resolved, error) {
	if metadata, ok := e.metadata.subset(s.usedCallKeys); ok {
		return metadata, nil
	}
	n, _, err := nodeAt(s.View, e.call)
	metadata := n.GetResponse().GetMetadata().GetCustom()
	for key, value := range metadata {
		if mask.In(value) {
			metadata[key] = subject.Unknown(value)
		}
	}
	return metadata, err
}

// findScope looks up the sessions that the query names by id, by trace or by metadata.
func (s *callFilter) findScope(ctx context.Context) error {
	if id := s.req.TraceId; id != "" {
		s.scoped, s.traced = true, map[graph.Position]bool{}
		for n, err := range stored.Lookup(s.View, recorded.TraceMark(id)) {
			if err != nil {
				return err
			}
			s.traced[n.Record.Position] = true
			s.scope = append(s.scope, n.Record.Session)
		}
		s.trace = traceKeyOf(id)
		err := s.eachSessionOf(s.trace, func(at graph.Position) (bool, error) {
			s.scope = append(s.scope, at)
			return true, nil
		})
		if err != nil {
			return err
		}
		slices.Sort(s.scope)
		s.scope = slices.Compact(s.scope)
	}
	if s.selected.SessionID != "" {
		_, at, err := s.sessionByID(s.selected.SessionID)
		s.scoped, s.scope = true, []graph.Position{at}
		return err
	}
	if s.scoped || len(s.selected.Metadata) == 0 {
		return nil
	}
	var err error
	s.scope, s.scoped, err = s.listSessions(ctx, s.selected.Metadata, s.span)
	return err
}

// listSessions returns the sessions with some metadata that may be active in a span. complete is false if they are too many.
func (r *Reader) listSessions(ctx context.Context, m selection.Metadata, active span) (found []graph.Position, complete bool, err error) {
	filter := &SessionFilter{metadata: m, started: allTime, active: active}
	err = r.eachSession(ctx, filter, nil, func(place graph.Place, _ *pb.Session) (bool, error) {
		found = append(found, place.Position)
		return len(found) <= selection.MaxListed, nil
	})
	return found, len(found) <= selection.MaxListed, err
}

// eachCandidate visits the entries that may match. The visitor returns false if it needs no earlier entry.
func (s *callFilter) eachCandidate(ctx context.Context, classes []class, within span, visit visitor) error {
	if !s.scoped {
		return s.eachByTime(ctx, classes, within, visit)
	}
	for _, session := range s.scope {
		err := s.scanEntries(ctx, derived.Range{Kind: kindContribution, Prefix: sessionKey(session)}, func(e *entry) (_ bool, err error) {
			if slices.Contains(classes, e.class()) {
				_, err = visit(e)
			}
			return true, err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
