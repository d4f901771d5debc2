package usage

// This file lists traces.

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/facts"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// ListTraces returns a page of traces.
func (u *Service) ListTraces(ctx context.Context, req *pb.ListTracesRequest) (*pb.ListTracesResponse, error) {
	limit, err := txn.Limit(req.GetLimit())
	if err != nil {
		return nil, err
	}
	if n := len(req.GetTraceIds()); n > maxListedTraces {
		return nil, graph.Invalidf("trace_ids", "has %d entries, at most %d", n, maxListedTraces)
	}
	reply := &pb.ListTracesResponse{}
	return reply, u.read(ctx, func(st *txn.Snapshot, r *Reader) error {
		l := &traceListing{req: req, traceSearch: traceSearch{Reader: r, ctx: ctx, limit: limit, oldestFirst: req.OldestFirst}}
		if err := l.begin(st, req, req.TraceIds); err != nil {
			return err
		}
		if err := l.filterBySteps(); err != nil {
			return err
		}
		if reply.Total, err = l.takeTotal(); err != nil {
			return err
		}
		if err := l.find(); err != nil {
			return err
		}
		reply.Traces, reply.NextPageToken, err = tracePage(&l.traceSearch, kindTraceTime, l.describe)
		if err != nil {
			return err
		}
		reply.Warnings, err = r.warnings(ctx, l.SessionID, l.Metadata, l.Time.From)
		moved, movedErr := l.movedWarnings()
		crossed, crossedErr := l.crossedWarnings(kindTraceTime)
		expired, expiredErr := r.expiredWarnings(req, l.covered(req), len(reply.Traces))
		reply.Warnings = slices.Concat(reply.Warnings, moved, crossed, expired)
		return cmp.Or(err, movedErr, crossedErr, expiredErr)
	})
}

type traceListing struct {
	traceSearch
	req *pb.ListTracesRequest
	// required has, for each filter on steps or scores, the traces that meet it.
	required []map[traceKey]bool
	unscored unscoredFilter
}

// takeTotal returns where the number of matches will be after find, or nil. If rollups have it, find need not count.
func (l *traceListing) takeTotal() (*int64, error) {
	filtersRows := l.req.Name+l.req.Source != "" || l.req.MinDurationMs > 0 || l.Arrival != nil
	canSum := l.hasRollups() && len(l.required)+len(l.req.Score) == 0 && !filtersRows
	if l.total == nil || !canSum {
		return l.total, nil
	}
	l.total = nil
	var sum totals
	err := l.sumTraces([]int64{l.Time.From, l.Time.To}, func(_ int, t *totals) { sum.add(t, 1) })
	switch {
	case l.req.Failed == nil:
		return &sum.counters[count], err
	case *l.req.Failed:
		return &sum.counters[failures], err
	}
	return new(sum.counters[count] - sum.counters[failures]), err
}

func (l *traceListing) find() error {
	if l.traces == nil {
		return l.scan(kindTraceTime, nil, func(value []byte) (bool, error) {
			row, err := decodeTraceRow(value)
			if err != nil {
				return false, err
			}
			return l.matches(&row)
		})
	}
	return l.eachListed(func(row *traceRow) error {
		ok, err := l.matches(row)
		if ok && txn.ComparePlaces(l.from, row.Place) <= 0 && txn.ComparePlaces(row.Place, l.to) < 0 {
			l.count()
			l.found = append(l.found, row.Place)
		}
		return err
	})
}

// maxMovedWarnings bounds the traces that the warnings of one page name.
const maxMovedWarnings = 10

// movedWarnings names the traces that may have moved back across the cursor: they span it, and their root has arrived since
// the previous page.
func (l *traceListing) movedWarnings() (warnings []string, err error) {
	if l.cursor == nil || l.newest == l.newestBefore || l.cursor.Time < l.Time.From {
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
		moved := err == nil && row.Position > l.newestBefore && !facts.IsArchived(row.Position) && row.latest >= l.cursor.Time
		if moved {
			moved, err = l.matches(&row)
		}
		if moved && (l.traces == nil || l.traces[row.trace]) {
			d := &deriver{view: l.View, err: err}
			root, _ := d.node(row.Position)
			warnings = append(warnings, "trace "+d.traceID(row.Position, root)+" was still arriving at the previous page, and "+effect)
			err = d.err
		}
		return read < maxListedTraces && len(warnings) < maxMovedWarnings, err
	})
	return warnings, err
}

func (l *traceListing) matches(row *traceRow) (bool, error) {
	if !allows(l.req.Name, row.name) || l.req.Failed != nil && *l.req.Failed != (row.failure != 0) || !l.hasLabels(row) {
		return false, nil
	}
	lacks := func(traces map[traceKey]bool) bool { return !traces[row.trace] }
	if !l.HasArrival(row.arrived) || row.durationMs() < l.req.MinDurationMs || slices.ContainsFunc(l.required, lacks) {
		return false, nil
	}
	if ok, err := l.unscored.matches(l.Rows, row.trace); err != nil || !ok {
		return false, err
	}
	session, err := l.selectedSession(row)
	if err != nil || session == 0 || l.req.Source == "" {
		return session != 0, err
	}
	sources, err := l.sourcesOf(row.lastCall)
	return slices.Contains(sources, l.req.Source), err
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
	firstCall, _ := d.node(row.firstCall)
	lastCall, _ := d.node(row.lastCall)
	if row.isSpan && !stored.HasAnswer(lastCall) {
		// A call that two instrumentations report counts in one trace, but may be the answer of both.
		shared, err := recorded.Trace{View: l.View.(stored.View), ID: stored.TraceID(root)}.LastResponse()
		if err != nil {
			return nil, err
		}
		firstCall, lastCall = cmp.Or(firstCall, shared), cmp.Or(shared, lastCall)
	}
	metadata := session.GetSession().GetMetadata()
	resolved, err := resolveSession(l.Rows, l.View, session.GetSession())
	if err != nil {
		return nil, err
	}
	t := &pb.TraceSummary{
		TraceId: d.traceID(row.Position, root), Name: row.name, SessionId: session.GetId(), SessionKey: metadata[stored.SessionKeyMetadata],
		User: l.userOf(&row, resolved), StartTime: graph.Timestamp(row.Time), DurationMs: row.durationMs(),
		Failed: row.failure != 0, Environment: row.environment, Release: row.release, IsPublic: row.isPublic,
		PromptId: firstCall.GetResponse().GetPromptId(), ResponseId: lastCall.GetId(), RootSpanId: stored.Span(root).GetSpanId(),
		Archived: stored.IsArchived(root) || stored.IsArchived(lastCall), ArrivedAt: graph.Timestamp(row.arrived),
	}
	t.Incomplete, err = recorded.Trace{View: l.View.(stored.View), ID: t.TraceId}.Incomplete()
	if err != nil {
		return nil, err
	}
	if row.tags != "" {
		t.Tags = cell{tags: row.tags}.tagList()
	}
	if !l.req.WithoutContent {
		failure, _ := d.node(row.failure)
		t.Error = firstRunes(errorOf(failure), excerptRunes)
		err = l.addPreviews(t, root, lastCall)
	}
	return t, cmp.Or(d.err, err, l.addTraceUsage(t, row.trace))
}

// userOf returns the user that the spans of a trace name, or else that of its session. A selected user is shown unmasked.
func (l *traceListing) userOf(row *traceRow, metadata subject.Resolved) string {
	_, resolved := l.sessionUser(metadata, l.req.User)
	user, _, _ := subject.Split(resolved)
	if row.hasSeveralSessions { // the spans may name the user of another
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
	if isSynthetic(n.GetPrompt().GetMetadata().GetCustom()) {
		return "", err
	}
	return n.GetPrompt().GetContent(), err
}

func (r *Reader) addPreviews(t *pb.TraceSummary, root, lastCall *pb.Node) error {
	question, err := r.question(t.PromptId)
	if err != nil {
		return err
	}
	ofRoot, _, err := (&stored.SpanReader{Read: stored.In(r.View)}).Text(root)
	// A prompt may wrap the question in a template and documents, whereas JSON is usually the state of a framework.
	if ofRoot.Input != "" && !strings.ContainsAny(ofRoot.Input[:1], `{["`) {
		question = ofRoot.Input
	}
	t.Question = firstRunes(cmp.Or(question, ofRoot.Input), excerptRunes)
	t.Answer = firstRunes(cmp.Or(lastCall.GetResponse().GetContent(), ofRoot.Output), excerptRunes)
	return err
}

func (r *Reader) addTraceUsage(t *pb.TraceSummary, trace traceKey) error {
	var sum tally
	var row totals
	err := scanRows(r.Rows, derived.Range{Kind: kindTraceTotal, Prefix: trace[:]}, func(key, value []byte) (bool, error) {
		d := decoder{rest: key[len(trace):]}
		dayBucket := d.ordered()
		err := row.decode(value)
		sum.of(r.prices().line(d.cell(), dayBucket)).add(&row, 1)
		return true, cmp.Or(err, d.err)
	})
	t.Usage = sum.row(r.prices().currency)
	return err
}
