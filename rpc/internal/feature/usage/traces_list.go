package usage

// This file lists traces.

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/remnants"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/provenance"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// maxTraceIDs bounds the field trace_ids.
const maxTraceIDs = 1000

// ListTraces returns a page of traces.
func (u *Service) ListTraces(ctx context.Context, req *pb.ListTracesRequest) (*pb.ListTracesResponse, error) {
	limit, order, err := checkPage(req.GetLimit(), req.GetOrderBy(), "duration", "cost")
	if err != nil {
		return nil, err
	}
	if order != "time" && req.OldestFirst {
		return nil, graph.Invalidf("oldest_first", "needs the order by time, not by %s", order)
	}
	if n := len(req.GetTraceIds()); n > maxTraceIDs {
		return nil, graph.Invalidf("trace_ids", "has %d entries, at most %d", n, maxTraceIDs)
	}
	if err := checkOutcome(req.GetOutcome()); err != nil {
		return nil, err
	}
	var reply *pb.ListTracesResponse
	err = u.read(ctx, func(_ *txn.Snapshot, r *Reader) error {
		// Only a page in the order of the index can stop. The traces of one session are no more than that session has.
		needsAllMatches := req.NeighborsOf != "" || req.WithGraph
		if order == "time" && req.SessionId == "" && !needsAllMatches {
			r.startBudget(ctx)
		}
		budget, err := r.probeBudget()
		if err != nil {
			return err
		}
		reply, err = r.listTraces(ctx, req, limit, budget)
		return explainTimeout(err)
	})
	return reply, err
}

// listTraces answers a valid request. It probes single traces until a budget is used up, and then starts again without
// probes.
func (r *Reader) listTraces(ctx context.Context, req *pb.ListTracesRequest, limit int, budget int64) (*pb.ListTracesResponse, error) {
	l := &traceListing{req: req, traceSearch: traceSearch{Reader: r, ctx: ctx, limit: limit, oldestFirst: req.OldestFirst}}
	if !allows(req.OrderBy, "time") {
		l.starts = map[graph.Position]int64{}
	}
	if err := l.begin(r.state, req, req.TraceIds); err != nil {
		return nil, err
	}
	buildsGraph := req.WithGraph && l.cursor == nil
	if l.readsWholeRange() || buildsGraph {
		if err := l.listIfCheaper(wholeRange); err != nil {
			return nil, err
		}
	}
	if err := l.filterBySteps(budget); err != nil {
		return nil, err
	}
	reply, err := l.reply()
	if errors.Is(err, errProbeBudget) {
		return r.listTraces(ctx, req, limit, 0)
	}
	return reply, err
}

func (l *traceListing) reply() (reply *pb.ListTracesResponse, err error) {
	l.edges, err = parseEdges(l.req.Edges)
	if err != nil {
		return nil, err
	}
	reply = &pb.ListTracesResponse{}
	if l.req.NeighborsOf != "" && l.cursor == nil {
		reply.PreviousTraceId, reply.NextTraceId, err = l.findNeighbors()
		return reply, err
	}
	reply.Graph, err = l.agentGraph()
	if err != nil {
		return nil, err
	}
	reply.Total, err = l.takeTotal()
	if err != nil {
		return nil, err
	}
	if err := l.find(); err != nil {
		return nil, err
	}
	mark, err := stored.First(stored.Lookup(l.View, recorded.AnyIncompleteKey()))
	if err != nil {
		return nil, err
	}
	l.hasIncomplete = mark != nil
	l.earlierTurns = recorded.NewEarlierTurns()
	reply.Traces, reply.NextPageToken, err = tracePage(&l.traceSearch, kindTraceTime, l.describe)
	if err != nil {
		return nil, err
	}
	reply.StoppedEarly = paging.Flag(l.stoppedEarly())
	reply.TotalIsLowerBound = paging.Flag(l.isLowerBound)
	reply.Warnings, err = l.warnings(l.ctx, l.SessionID, l.Metadata, l.Time.From)
	moved, movedErr := l.movedWarnings()
	crossed, crossedErr := l.crossedWarnings(kindTraceTime)
	expired, expiredErr := l.expiredWarnings(l.req, l.covered(l.req), len(reply.Traces))
	reply.Warnings = slices.Concat(reply.Warnings, moved, crossed, expired)
	return reply, cmp.Or(err, movedErr, crossedErr, expiredErr)
}

type traceListing struct {
	traceSearch
	req   *pb.ListTracesRequest
	edges []edgeKey
	// required has, for each filter on steps or scores, the traces that meet it.
	required []map[traceKey]bool
	// probe, unless it is nil, applies those filters instead.
	probe    *traceProbe
	unscored unscoredFilter
	// sourceSessions caches mayHaveSource, which has been asked about comparedSessions.
	sourceSessions   map[graph.Position]bool
	comparedSessions int
	sourceDocuments  *provenance.SourceDocuments
	// lowest, unless it is nil, is the lowest rank that can still be on the page.
	lowest *graph.Place
	// neighbors, unless it is nil, takes the matches instead of a page.
	neighbors *neighbors
	// hasTurns is true once a trace of this page has turns.
	hasTurns bool
	// earlierTurns serves the turns of all traces on this page.
	earlierTurns recorded.EarlierTurns
	// hasIncomplete is false if no trace of the tenant is incomplete, which saves a lookup for each.
	hasIncomplete bool
}

// takeTotal returns a pointer that holds the number of matches once find has run, or nil if no total is wanted. If the
// rollups have that number, it sums them, and find does not count.
func (l *traceListing) takeTotal() (*int64, error) {
	if l.total == nil || !l.canSum() {
		return l.total, nil
	}
	l.total = nil
	matches, err := l.sumMatches()
	return &matches, err
}

// canSum reports whether the rollups have the number of matches.
func (l *traceListing) canSum() bool {
	filtersRows := cmp.Or(l.req.Name, l.req.Source, l.req.Outcome) != "" || l.req.MinDurationMs > 0 || l.Arrival != nil
	filtersSteps := len(l.required)+len(l.req.Score)+len(l.edges) > 0 || l.probe != nil && len(l.probe.steps) > 0
	return l.hasRollups() && !filtersSteps && !filtersRows
}

func (l *traceListing) sumMatches() (int64, error) {
	var sum totals
	err := l.sumTraces([]int64{l.Time.From, l.Time.To}, func(_ int, _ traceGroup, t *totals) { sum.add(t, 1) })
	switch {
	case l.req.Failed == nil:
		return sum.counters[count], err
	case *l.req.Failed:
		return sum.counters[failures], err
	}
	return sum.counters[count] - sum.counters[failures], err
}

func (l *traceListing) find() error {
	if l.isRanked() {
		return l.findRanked()
	}
	matches := func(value []byte) (bool, error) {
		row, err := decodeTraceRow(value)
		if err != nil {
			return false, err
		}
		return l.matches(&row)
	}
	return l.findByTime(kindTraceTime, matches, func(row *traceRow) error {
		ok, err := l.matches(row)
		if ok && txn.ComparePlaces(l.from, row.Place) <= 0 && txn.ComparePlaces(row.Place, l.to) < 0 {
			l.count()
			l.found = append(l.found, row.Place)
		}
		return err
	})
}

// maxMovedWarnings bounds the traces that the warnings of one page name, and maxMovedRead those that are tested.
const (
	maxMovedWarnings = 10
	maxMovedRead     = 1000
)

// movedWarnings names the traces that may have moved back across the cursor: they span it, and their root has arrived since
// the previous page.
func (l *traceListing) movedWarnings() (warnings []string, err error) {
	if !l.mayHaveMoved() || l.cursor.Time < l.Time.From {
		return nil, nil
	}
	effect := "may be listed twice"
	if l.oldestFirst {
		effect = "may be on no page"
	}
	read := 0
	earlier := derived.Range{Kind: kindTraceTime, From: placeKey(graph.Place{Time: l.Time.From}), To: placeKey(*l.cursor), Reverse: true}
	err = l.Rows.Scan(earlier, func(_, value []byte) (bool, error) {
		read++
		row, err := decodeTraceRow(value)
		hasNewRoot := err == nil && row.Position > l.newestBefore && !remnants.IsArchived(row.Position)
		moved := hasNewRoot && max(row.Time, row.latest) >= l.cursor.Time
		if moved {
			moved, err = l.matches(&row)
		}
		if moved && (l.traces == nil || l.traces[row.trace]) {
			d := &deriver{view: l.View, err: err}
			root, _ := d.node(row.Position)
			warnings = append(warnings, "trace "+d.traceID(row.Position, root)+" was still arriving at the previous page, and "+effect)
			err = d.err
		}
		return read < maxMovedRead && len(warnings) < maxMovedWarnings, err
	})
	return warnings, err
}

func (l *traceListing) matches(row *traceRow) (bool, error) {
	hasFailed := row.failure != 0
	matchesFailed := l.req.Failed == nil || *l.req.Failed == hasFailed
	if !allows(l.req.Name, row.name) || !matchesFailed {
		return false, nil
	}
	if !allows(l.req.Outcome, row.outcome()) {
		return false, nil
	}
	lacks := func(traces map[traceKey]bool) bool { return !traces[row.trace] }
	if !l.HasArrival(row.arrived) || row.durationMs() < l.req.MinDurationMs || slices.ContainsFunc(l.required, lacks) {
		return false, nil
	}
	if ok, err := l.hasLabels(row); err != nil || !ok {
		return false, err
	}
	if ok, err := l.probe.matches(row); err != nil || !ok {
		return false, err
	}
	if ok, err := l.unscored.matches(l.Reader, row.trace); err != nil || !ok {
		return false, err
	}
	session, err := l.selectedSession(row)
	if err != nil || session == 0 {
		return false, err
	}
	if ok, err := l.hasMinDuration(row); err != nil || !ok {
		return false, err
	}
	if ok, err := l.hasEdges(row); !ok || l.req.Source == "" {
		return ok, err
	}
	return l.hasSource(row)
}

func (l *traceListing) hasMinDuration(row *traceRow) (bool, error) {
	if l.req.MinDurationMs == 0 {
		return true, nil
	}
	duration, err := l.duration(row)
	return duration.Milliseconds() >= l.req.MinDurationMs, err
}

// allows reports whether a filter is empty or equals a value.
func allows(filter, value string) bool { return filter == "" || filter == value }

func (l *traceListing) describe(value []byte) (*pb.TraceSummary, error) {
	row, err := decodeTraceRow(value)
	if err != nil {
		return nil, err
	}
	at, err := l.selectedSession(&row)
	d := &deriver{view: l.View, err: err}
	session, _ := d.node(at)
	root, _ := d.node(row.Position)
	trace := recorded.Trace{View: l.View, ID: d.traceID(row.Position, root)}
	exchange := trace.Exchange(0)
	asked := exchange.Asked()
	if asked.Node == nil {
		asked.Node, _ = d.node(row.firstCall)
	}
	metadata := session.GetSession().GetMetadata()
	resolved, err := resolveSession(l.Rows, l.View, session.GetSession())
	if err != nil {
		return nil, err
	}
	duration, err := l.duration(&row)
	if err != nil {
		return nil, err
	}
	t := &pb.TraceSummary{
		TraceId: trace.ID, Name: row.name, SessionId: session.GetId(), SessionKey: metadata[stored.SessionKeyMetadata],
		User: l.userOf(&row, resolved), StartTime: graph.Timestamp(row.Time), DurationMs: duration.Milliseconds(), DurationUnknown: duration == 0,
		Failed: row.failure != 0, Outcome: row.outcome(), Environment: row.environment, Release: row.release, IsPublic: row.isPublic,
		PromptId: asked.GetResponse().GetPromptId(), ResponseId: exchange.Answer.GetId(), RootSpanId: stored.Span(root).GetSpanId(),
		Archived: stored.IsArchived(root) || stored.IsArchived(exchange.Answer.Node), ArrivedAt: graph.Timestamp(row.arrived),

		QuestionResponseId: asked.GetId(),
	}
	if l.hasIncomplete {
		t.Incomplete, err = trace.Incomplete()
	}
	if err != nil {
		return nil, err
	}
	t.Services, err = l.servicesOf(&row)
	if err != nil {
		return nil, err
	}
	if row.tags != "" {
		t.Tags = cell{tags: row.tags}.tagList()
	}
	if !l.req.WithoutContent {
		failure, _ := d.node(row.failure)
		t.Error = truncate.Runes(errorOf(failure), excerptRunes)
		question, answer := exchange.Texts(asked, root)
		t.Question = l.shorten(question)
		t.Answer = l.shorten(answer)
	}
	if l.req.WithTurns {
		t.Turns, err = l.turnsOf(trace, at, root, t.SessionId)
	}
	if err := cmp.Or(err, d.err, exchange.Err); err != nil {
		return nil, err
	}
	return t, l.addTraceUsage(t, row.trace)
}

// turnsOf reads only one session, because the others of a trace may be other users'. Only the first turns come with their resent
// history, because that of a later trace repeats them.
func (l *traceListing) turnsOf(trace recorded.Trace, session graph.Position, root *pb.Node, sessionID string) ([]*pb.TraceTurn, error) {
	if root.GetSessionId() != sessionID || stored.InExperiment(root) {
		root = nil
	}
	exchange := trace.Exchange(session)
	turns := exchange.Turns(root, l.cursor == nil && !l.hasTurns, l.earlierTurns)
	l.hasTurns = l.hasTurns || len(turns) > 0
	return turns, exchange.Err
}

func (l *traceListing) shorten(text string) string {
	if l.req.WholeTexts {
		return truncate.Bytes(text, graph.MaxContentBytes)
	}
	return truncate.Runes(text, excerptRunes)
}

// userOf returns the user that the spans of a trace name, or else the user of its session. A selected user is shown
// unmasked.
func (l *traceListing) userOf(row *traceRow, metadata subject.Resolved) string {
	_, resolved := l.sessionUser(metadata, l.req.User)
	user, _, _ := subject.Split(resolved)
	if row.hasSeveralSessions { // the spans may name the user of another session
		return user
	}
	return cmp.Or(row.user, user)
}

// question returns the text of a prompt, or "" if there is none or an importer made it up.
func (r *Reader) question(promptID string) (string, error) {
	if promptID == "" {
		return "", nil
	}
	n, err := stored.Decode(r.View.NodeByID(promptID))
	return stored.Question(n.Node), err
}

func (r *Reader) addTraceUsage(t *pb.TraceSummary, trace traceKey) error {
	var sum tally
	err := r.eachTraceTotal(trace, func(l line, row *totals) { sum.of(l).add(row, 1) })
	t.Usage = sum.row(r.prices().currency)
	return err
}

func (r *Reader) eachTraceTotal(trace traceKey, visit func(line, *totals)) error {
	var row totals
	return scanRows(r.Rows, derived.Range{Kind: kindTraceTotal, Prefix: trace[:]}, func(key, value []byte) (bool, error) {
		d := decoder{rest: key[len(trace):]}
		dayBucket := d.ordered()
		err := row.decode(value)
		visit(r.prices().line(d.cell(), dayBucket), &row)
		return true, cmp.Or(err, d.err)
	})
}
