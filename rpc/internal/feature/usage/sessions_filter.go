package usage

import (
	"cmp"
	"context"
	"math"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// maxDayTerms is the most days that are looked up for a range of activity. A longer range excludes few sessions.
const maxDayTerms = 1000

// A SessionFilter is a valid ListSessionSummariesRequest.
type SessionFilter struct {
	sessionID                    string
	metadata                     selection.Metadata
	started, active              span
	hasFailure, hasFailedStep    bool
	conversationOnly             bool
	excludedEnvironment          string
	model, tool, agent, template *string
	service, requestedModel      *string
	// answeringModels has the models that have answered calls for requestedModel.
	answeringModels map[string]bool
	// labels are the terms of the environment, the release, the tags and the names of scores.
	labels []term
	scores []scoreFilter
	order  string
	limit  int
}

// NewSessionFilter validates a request.
func NewSessionFilter(req *pb.ListSessionSummariesRequest) (*SessionFilter, error) {
	selected, err := selection.Of(req)
	activity, activityErr := selection.NewRange("active_", req.GetActiveAfter(), req.GetActiveBefore())
	if err := cmp.Or(err, activityErr); err != nil {
		return nil, err
	}
	started, startedErr := spanOf("", selected.Time)
	active, activeErr := spanOf("active_", activity)
	limit, order, pageErr := checkPage(req.GetLimit(), req.GetOrderBy(), sessionOrders[:]...)
	scores, scoresErr := parseScoreFilters("score", req.GetScore())
	if err := cmp.Or(startedErr, activeErr, pageErr, scoresErr); err != nil {
		return nil, err
	}
	var labels []term
	if req.Environment != nil {
		labels = append(labels, environmentTerm(*req.Environment))
	}
	if req.Release != nil {
		labels = append(labels, releaseTerm(*req.Release))
	}
	for _, tag := range req.Tags {
		labels = append(labels, tagTerm(tag))
	}
	for _, score := range scores {
		if !score.selectsUnscored() {
			labels = append(labels, scoreTerm(score.name))
		}
	}
	return &SessionFilter{
		sessionID: selected.SessionID, metadata: selected.Metadata,
		started: started, active: active, hasFailure: req.GetHasFailure(), labels: labels,
		hasFailedStep: req.GetHasFailedStep(), excludedEnvironment: selected.Labels.ExcludedEnvironment,
		service: req.Service, requestedModel: req.RequestedModel, conversationOnly: req.GetConversationOnly(),
		model: req.Model, tool: req.Tool, agent: req.Agent, template: req.Template, scores: scores, order: order, limit: limit,
	}, nil
}

// A posting is a cursor in the sessions of a term. head is the encoded place of its next session, or end.
type posting struct {
	term term
	head string
	// done, if not nil, ends the cursor early.
	done func() bool
}

// A clause holds for the sessions that have any of its terms.
type clause []posting

// seek returns the first place of the clause that is not before from. from never decreases.
func (c clause) seek(rows *derived.Tx, from string) (string, error) {
	first := end
	for i := range c {
		if p := &c[i]; p.done != nil && p.done() {
			p.head = end
		} else if p.head < from {
			p.head = end
			r := derived.Range{Kind: kindTerm, From: []byte(string(p.term) + from), To: []byte(p.term + end)}
			err := rows.Scan(r, func(key, _ []byte) (bool, error) {
				p.head = string(key[len(p.term):])
				return false, nil
			})
			if err != nil {
				return "", err
			}
		}
		first = min(first, c[i].head)
	}
	return first, nil
}

// clauses returns what the index can decide of a filter: all but empty metadata values, the values of scores and the
// exact range of activity.
func (r *Reader) clauses(f *SessionFilter) ([]clause, error) {
	var all []clause
	for key, value := range f.metadata {
		if value != "" {
			all = append(all, r.metadataClause(key, value))
		}
	}
	for _, t := range f.labels {
		all = append(all, clause{{term: t}})
	}
	if f.hasFailedStep {
		all = append(all, clause{{term: failureTerm}, {term: otherFailureTerm}})
	} else if f.hasFailure {
		all = append(all, clause{{term: failureTerm}})
	}
	if f.model != nil {
		all = append(all, clause{{term: modelTerm(*f.model)}})
	}
	if f.requestedModel != nil {
		var anyModel clause
		for model := range f.answeringModels {
			anyModel = append(anyModel, posting{term: modelTerm(model)})
		}
		all = append(all, anyModel)
	}
	if f.tool != nil {
		all = append(all, clause{{term: toolTerm(*f.tool)}})
	}
	agents, err := r.namedClause(agentType, f.agent, agentTerm)
	templates, otherErr := r.namedClause(templateType, f.template, templateTerm)
	if f.template != nil {
		templates = append(templates, posting{term: promptTerm(*f.template)})
	}
	days, daysErr := r.dayClause(f.active)
	for _, c := range []clause{agents, templates, days} {
		if c != nil {
			all = append(all, c)
		}
	}
	if len(all) == 0 {
		all = append(all, clause{{term: anySession}})
	}
	return all, cmp.Or(err, otherErr, daysErr)
}

// namedClause returns the clause for the agents or templates that have a name. It returns nil if name is nil. An empty
// name selects the calls without an agent or template.
func (r *Reader) namedClause(typ pb.NodeType, name *string, termOf func(graph.Position) term) (clause, error) {
	if name == nil {
		return nil, nil
	}
	if *name == "" {
		return clause{{term: termOf(0)}}, nil
	}
	c := clause{}
	for e, err := range r.View.Walk(graph.Walk{Type: typ, Attribute: &graph.Attribute{Key: "name", Value: *name}}) {
		if err != nil {
			return nil, err
		}
		c = append(c, posting{term: termOf(e.Position)})
	}
	return c, nil
}

// dayTerms returns the rows of the sessions that are active on the days of a span.
func dayTerms(s span) derived.Range {
	return derived.Range{Kind: kindTerm, From: []byte(dayTerm(bucketOf(s.from, day))), To: []byte(dayTerm(bucketOf(s.to-1, day)) + end)}
}

// dayClause returns the clause for the days in a span that have sessions, or nil if they are too many.
func (r *Reader) dayClause(s span) (clause, error) {
	if s == allTime {
		return nil, nil
	}
	c := clause{}
	days := dayTerms(s)
	for len(c) <= maxDayTerms {
		var next term
		err := r.Rows.Scan(days, func(key, _ []byte) (bool, error) {
			d := decoder{rest: key[len(dayTermStart):]}
			next = dayTerm(d.ordered())
			return false, d.err
		})
		if err != nil || next == "" {
			return c, err
		}
		c, days.From = append(c, posting{term: next}), []byte(next+end)
	}
	return nil, nil
}

// eachSession calls fn with the sessions that match a filter, newest first, and after a cursor if there is one. It does
// not check the values of scores or the exact range of activity. It intersects the clauses by seeking each to the
// position of the others (a leapfrog join).
func (r *Reader) eachSession(ctx context.Context, f *SessionFilter, after *graph.Place, fn func(graph.Place, *pb.Session) (bool, error)) error {
	return r.eachIndexedSession(ctx, f, after, func(place graph.Place) (bool, error) { return r.visitIfSelected(f, place, fn) })
}

// visitIfSelected visits a session of the index if it has the metadata of a filter.
func (r *Reader) visitIfSelected(f *SessionFilter, place graph.Place, visit sessionVisitor) (more bool, err error) {
	session, err := r.sessionAt(place.Position)
	if err != nil || session == nil {
		return true, err
	}
	var metadata subject.Resolved
	if len(f.metadata) > 0 {
		metadata, err = resolveSession(r.Rows, r.View, session)
	}
	if err != nil || !r.hasMetadata(metadata, f.metadata) {
		return true, err
	}
	return visit(place, session)
}

// eachIndexedSession is eachSession without reading a node, so it does not verify the metadata.
func (r *Reader) eachIndexedSession(ctx context.Context, f *SessionFilter, after *graph.Place, fn func(graph.Place) (bool, error)) error {
	clauses, err := r.clauses(f)
	if err != nil {
		return err
	}
	at := string(appendPlace(nil, graph.Place{Time: f.started.to - 1, Position: math.MaxInt64}))
	if after != nil {
		at = max(at, string(appendPlace(nil, *after))+"\x00")
	}
	for i, agreed := 0, 0; ; i = (i + 1) % len(clauses) {
		next, err := clauses[i].seek(r.Rows, at)
		if err := cmp.Or(err, ctx.Err()); err != nil || next == end {
			return err
		}
		d := decoder{rest: []byte(next)}
		place := graph.Place{Time: ^d.ordered(), Position: graph.Position(^d.ordered())}
		if d.err != nil || place.Time < f.started.from {
			return d.err
		}
		if next != at {
			at, agreed = next, 0
		}
		agreed++
		if agreed < len(clauses) {
			continue
		}
		at, agreed = at+"\x00", 0
		more, err := fn(place)
		if err != nil || !more {
			return err
		}
	}
}

// isOnlyIn reports whether a session has calls in an environment, and in no other. It returns false for "".
func (r *Reader) isOnlyIn(session graph.Position, environment string) (only bool, err error) {
	if environment == "" {
		return false, nil
	}
	prefix := sessionKey(session)
	err = r.Rows.Scan(derived.Range{Kind: kindSessionHour, Prefix: prefix}, func(key, _ []byte) (bool, error) {
		d := decoder{rest: key[len(prefix):]}
		d.ordered() // the hour
		c := d.cell()
		if c.class() != callClass {
			return true, d.err
		}
		only = stored.InEnvironment(c.environment, environment)
		return only, d.err
	})
	return only, err
}
