package usage

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// Limits of a session summary.
const (
	firstPromptRunes = 200
	// maxSkippedPrompts bounds the search for a first prompt that an importer has not made up.
	maxSkippedPrompts = 8
	// maxSkippedAsides bounds the search for the last response that is no aside.
	maxSkippedAsides = 2000
)

// sessionAt returns the session at a position, or nil if there is none.
func (r *Reader) sessionAt(at graph.Position) (*pb.Session, error) {
	rec, ok, err := r.View.NodeAt(at)
	if err != nil || !ok {
		return nil, err
	}
	n, err := graph.Present(r.View, rec)
	return n.GetSession(), err
}

func (r *Reader) sessionByID(id string) (session *pb.Session, at graph.Position, err error) {
	rec, ok, err := r.View.NodeByID(id)
	if ok {
		session, err = r.sessionAt(rec.Position)
	}
	if err == nil && session == nil {
		err = &graph.Error{Kind: graph.NotFound, ResourceType: "session", ResourceName: id, Message: "Session not found: " + id}
	}
	return session, rec.Position, err
}

// Session returns the summary of the session with a valid id.
func (r *Reader) Session(ctx context.Context, id string, conversationOnly bool) (*pb.SessionSummary, error) {
	session, at, err := r.sessionByID(id)
	if err != nil {
		return nil, err
	}
	return r.summarize(ctx, at, session, conversationOnly)
}

// sessionPage fills a top, and returns its page and the cursor of the next page if there is one.
func (r *Reader) sessionPage(ctx context.Context, f *SessionFilter, found *top) ([]*pb.SessionSummary, *graph.Place, error) {
	byTime := f.order == "time"
	// The index is sorted by the sessions' start, so narrow the range to the start of the named session.
	if f.sessionID != "" {
		named, err := r.Session(ctx, f.sessionID, false)
		if err != nil {
			return nil, nil, err
		}
		start := named.StartedAt.AsTime().UnixNano()
		f.started = span{max(f.started.from, start), min(f.started.to, start+1)}
	}
	if err := r.addServiceTerm(ctx, f); err != nil {
		return nil, nil, err
	}
	if err := r.findAnsweringModels(ctx, f); err != nil {
		return nil, nil, err
	}
	err := r.eachListed(ctx, f, found, func(place graph.Place, session *pb.Session) (bool, error) {
		if f.sessionID != "" && f.sessionID != session.Id {
			return true, nil
		}
		active, err := r.isActive(ctx, place.Position, f.active)
		scored, otherErr := r.hasScores(ctx, sessionKey(place.Position), f.scores)
		if err := cmp.Or(err, otherErr); err != nil || !active || !scored {
			return true, err
		}
		if excluded, err := r.isOnlyIn(place.Position, f.excludedEnvironment); err != nil || excluded {
			return true, err
		}
		if ok, err := r.sessionHasService(ctx, place.Position, f.service); err != nil || !ok {
			return true, err
		}
		if ok, err := r.sessionHasRequested(place.Position, f.requestedModel); err != nil || !ok {
			return true, err
		}
		if !byTime {
			place.Time, err = r.sessionRank(ctx, place.Position, f)
		}
		if found.admits(place) {
			found.add(ranked{Place: place})
		}
		return !byTime || len(found.items) <= f.limit, err
	})
	if err != nil {
		return nil, nil, err
	}
	return pageOf(ctx, found, func(item ranked) (*pb.SessionSummary, error) {
		session, err := r.sessionAt(item.Position)
		if err != nil {
			return nil, err
		}
		return r.summarize(ctx, item.Position, session, f.conversationOnly)
	})
}

func (r *Reader) isActive(ctx context.Context, session graph.Position, s span) (active bool, err error) {
	if s == allTime {
		return true, nil
	}
	err = r.eachInSession(ctx, session, s, func(e *entry) (bool, error) {
		active = e.class() != scoreClass && !e.isClientAside()
		return !active, nil
	})
	return active, err
}

func (r *Reader) summarize(ctx context.Context, at graph.Position, session *pb.Session, conversationOnly bool) (*pb.SessionSummary, error) {
	state, _, err := r.View.Session(at)
	if err != nil {
		return nil, err
	}
	turns, err := r.View.CountNodes(at, promptType)
	if err != nil {
		return nil, err
	}
	s := &pb.SessionSummary{
		Id: session.Id, CreatedAt: session.CreatedAt, UpdatedAt: session.UpdatedAt, Metadata: session.Metadata, IsActive: session.IsActive,
		WrittenBy: session.WrittenBy, StartedAt: session.CreatedAt, LastActivityAt: session.CreatedAt, Turns: turns,
		State: map[graph.SessionState]string{graph.SessionActive: "active", graph.SessionClosed: "closed", graph.SessionArchived: "archived"}[state.State],
	}
	if err := r.addBeginning(s, at); err != nil {
		return nil, err
	}
	if err := r.addUsage(ctx, s, at, false); err != nil {
		return nil, err
	}
	if err := r.addLastActivity(s, at); err != nil {
		return nil, err
	}
	if !conversationOnly {
		return s, nil
	}
	return r.withoutAsides(ctx, s, at)
}

// withoutAsides returns a summary without the calls of judges, replays and tests, unless it has no others.
func (r *Reader) withoutAsides(ctx context.Context, whole *pb.SessionSummary, at graph.Position) (*pb.SessionSummary, error) {
	if !slices.Contains(whole.Environments, stored.ExperimentEnvironment) {
		return whole, nil
	}
	own := proto.CloneOf(whole)
	err := r.addUsage(ctx, own, at, true)
	if u := own.Usage; u.Calls+u.ToolCalls+u.EmbeddingCalls+u.RerankCalls == 0 {
		return whole, err
	}
	return own, err
}

func (r *Reader) addBeginning(s *pb.SessionSummary, at graph.Position) error {
	session, err := stored.Decode(r.View.NodeAt(at))
	if err != nil {
		return err
	}
	start, err := startOf(r.View, at, session.Node, nil)
	if err != nil {
		return err
	}
	s.StartedAt = graph.Timestamp(start)
	skipped := 0
	for e, err := range r.View.Walk(graph.Walk{Session: at, Type: promptType, OldestFirst: true}) {
		n, _, otherErr := nodeAt(r.View, e.Position)
		if err := cmp.Or(err, otherErr); err != nil {
			return err
		}
		if !stored.IsSynthetic(n.GetPrompt().GetMetadata().GetCustom()) {
			s.FirstPrompt = truncate.Runes(n.GetPrompt().GetContent(), firstPromptRunes)
			break
		}
		skipped++
		if skipped == maxSkippedPrompts {
			break
		}
	}
	return nil
}

// addLastActivity sets LastActivityAt, ignoring asides. The environments of the summary must be set already.
func (r *Reader) addLastActivity(s *pb.SessionSummary, at graph.Position) error {
	var latest []int64
	for _, typ := range []pb.NodeType{promptType, responseType, toolType} {
		skipped := 0
		for e, err := range r.View.Walk(graph.Walk{Session: at, Type: typ}) {
			var response *pb.Node
			if err == nil && typ == responseType && slices.Contains(s.Environments, stored.ExperimentEnvironment) {
				response, _, err = nodeAt(r.View, e.Position)
			}
			if err != nil {
				return err
			}
			if stored.Call(response).GetAside() && skipped < maxSkippedAsides {
				skipped++
				continue
			}
			latest = append(latest, e.Time)
			break
		}
	}
	if len(latest) > 0 {
		s.LastActivityAt = graph.Timestamp(slices.Max(latest))
	}
	return nil
}

func (r *Reader) addUsage(ctx context.Context, s *pb.SessionSummary, at graph.Position, skipsAsides bool) error {
	var sum tally
	var t totals
	models, agents, tools := map[string]bool{}, map[string]bool{}, map[string]bool{}
	environments, releases, tags := map[string]bool{}, map[string]bool{}, map[string]bool{}
	prefix := sessionKey(at)
	err := r.Rows.Scan(derived.Range{Kind: kindSessionHour, Prefix: prefix}, func(key, value []byte) (bool, error) {
		d := decoder{rest: key[len(prefix):]}
		hourBucket, c := d.ordered(), d.cell()
		agent, err := r.nameAt(c.agent)
		if err := cmp.Or(err, d.err, ctx.Err()); err != nil {
			return false, err
		}
		if err := t.decode(value); err != nil {
			return false, err
		}
		if skipsAsides && c.isClientAside() {
			return true, nil
		}
		sum.of(r.prices().line(c, bucketOf(hourBucket, day/hour))).add(&t, 1)
		models[c.model] = true
		agents[agent.name] = true
		tools[c.tool] = true
		environments[c.environment] = true
		releases[c.release] = true
		for _, tag := range c.tagList() {
			tags[tag] = true
		}
		return true, nil
	})
	s.Usage = sum.row(r.prices().currency)
	s.Models = sortedNames(models)
	s.Agents = sortedNames(agents)
	s.Tools = sortedNames(tools)
	s.Environments = sortedNames(environments)
	s.Releases = sortedNames(releases)
	s.Tags = sortedNames(tags)
	s.Scores = s.Usage.Scores
	return err
}
