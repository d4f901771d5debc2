package usage

// This file maintains the rows of traces. A change to a step changes its entries in the parts of its trace, and the row of
// that trace is then derived from the parts.

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

const (
	// maxTraceTextRunes bounds a name or a user in a row.
	maxTraceTextRunes = 1000
	// maxPartEntries is how many entries of a part are read for a row. It bounds the sets of labels that the row reflects.
	maxPartEntries = 100
)

// traceID returns the trace that a response, a tool invocation or a span counts for. A call without a trace id belongs to
// the turn of its prompt, and a tool invocation to the trace of its call.
func (d *deriver) traceID(at graph.Position, n *pb.Node) string {
	if n.GetToolInvocation() == nil {
		return stored.TraceOrTurnID(n)
	}
	from := d.neighbor(graph.EdgeWalk{Node: at, Type: invokes, Incoming: true})
	if from != d.lastInvoker.Record.Position {
		d.lastInvoker.Node, _ = d.node(from)
		d.lastInvoker.Record.Position = from
	}
	response := d.lastInvoker.Node
	if own := stored.TraceID(n); response.GetResponse() == nil || own != "" && !stored.IsCall(response) {
		return own
	}
	return d.traceID(from, response)
}

// end returns when a call or a tool invocation ended. f.time is the end of a call, but the start of a tool invocation.
func (f *contribution) end() int64 {
	if f.tool == "" {
		return f.time
	}
	return max(f.time, f.time+f.latency()*millisecond)
}

// isTimed reports whether a call states its latency or its time. Otherwise it has the time of its commit.
func (f *contribution) isTimed() bool { return f.latency() >= 0 || f.time != f.arrived }

// A stepWriter adds the entries of a step if sign is 1, and removes them if it is -1.
type stepWriter struct {
	traceStep
	to   *step
	sign int64
}

var noValue = []byte{1}

func (w *stepWriter) put(kind byte, prefix, value []byte) {
	if w.sign < 0 {
		value = nil
	}
	w.to.putOfNode(kind, appendOrdered(prefix, int64(w.Position)), value)
}

func (w *stepWriter) prefix(p part) []byte {
	if p.separatesExperiments() {
		return appendFlag(w.trace.part(p), stored.IsExperiment(w.environment))
	}
	return w.trace.part(p)
}

func (w *stepWriter) putEntry(p part, order int64, value []byte) {
	w.put(kindTracePart, appendOrdered(w.prefix(p), order), value)
}

func (w *stepWriter) count(kind byte, prefix, rest []byte) {
	w.to.rollups.at(slices.Concat([]byte{kind}, prefix, rest)).counters[count] += w.sign
}

// putCommon writes the entries that steps of all kinds have, and returns the encoded step.
func (w *stepWriter) putCommon(p part, labels *cell) []byte {
	w.environment = labels.environment
	w.release = labels.release
	value := w.append(nil)
	w.putEntry(p, w.Time, value)
	w.putEntry(partArrival, ^w.arrived, noValue)
	w.to.rollups.countLate(&w.traceStep, w.sign)
	w.put(kindStepTime, appendOrdered(nil, w.Time), value)
	w.count(kindTracePart, w.trace.part(partSessions), sessionKey(w.session))
	w.count(kindSessionTrace, sessionKey(w.session), w.trace[:])
	if cmp.Or(labels.environment, labels.release, labels.tags) != "" {
		w.count(kindTracePart, w.trace.part(partLabels), appendText(appendText(appendText(nil, w.environment), w.release), labels.tags))
	}
	if labels.isMarked {
		w.count(kindTracePart, w.prefix(partServices), appendText(nil, labels.service))
	}
	w.to.staleTraces[w.trace] = true
	return value
}

func (w *stepWriter) putFailure(end int64) {
	w.put(kindTracePart, appendOrdered(appendFlag(w.prefix(partFailure), !w.isSpan), end), noValue)
}

// countInTrace adds a contribution to its trace, or removes it.
func (s *step) countInTrace(e *entry, sign int64) {
	if e.trace == (traceKey{}) {
		return
	}
	billed := cell{model: e.model, tool: e.tool, score: e.score, label: e.label, billing: e.billing}.project(withoutToolNames)
	s.key = append(append(s.key[:0], kindTraceTotal), e.trace[:]...)
	s.key = billed.append(appendOrdered(s.key, bucketOf(e.time, day)))
	s.rollups.at(s.key).add(&e.totals, sign)
	if e.kind != chatCall { // a score is no step, and other calls are spans
		return
	}
	w := stepWriter{to: s, sign: sign, traceStep: traceStep{
		Place: graph.Place{Time: e.start, Position: e.node}, trace: e.trace, session: e.session,
		name: cmp.Or(e.tool, e.model), observationType: stored.ObservationType("", e.spanKind()), arrived: e.arrived,
	}}
	value := w.putCommon(partCallsAndTools, &e.cell)
	if e.tool == "" {
		w.putEntry(partFirstCall, e.start, value)
		// Imported calls may all have one time. The last is then the one that was stored last.
		key := appendPlace(w.prefix(partLastCall), graph.Place{Time: e.end(), Position: e.node})
		flags := appendFlag(nil, e.isTimed())
		if e.interruption() != "" {
			flags = appendFlag(flags, true)
		}
		w.put(kindTracePart, key, flags)
	} else {
		w.putEntry(partToolEnd, ^e.end(), noValue)
	}
	if e.counters[failures] > 0 {
		w.putFailure(e.end())
	}
	w.putInterruption(interruption{outcome: e.interruption(), start: e.start, end: e.end(), isCall: e.tool == ""})
}

// spanKind returns the kind of the span that stands for a chat call or a tool invocation.
func (f *contribution) spanKind() string {
	if f.tool == "" {
		return "llm"
	}
	return "tool"
}

// countSpan adds a version of a span to its trace, or removes it. It ignores other nodes.
func (s *step) countSpan(v *store.NodeVersion, sign int64) {
	if v == nil || v.Type != spanType {
		return
	}
	n, err := v.Node()
	span := stored.Span(n)
	if !s.ok(err) || span.GetTraceId() == "" {
		return
	}
	start := cmp.Or(span.StartTime, span.EndTime).AsTime().UnixNano()
	end := max(start, span.EndTime.AsTime().UnixNano())
	w := stepWriter{to: s, sign: sign, traceStep: traceStep{
		Place: graph.Place{Time: start, Position: v.Position}, trace: traceKeyOf(span.TraceId), session: v.Session,
		isSpan: true, name: truncate.Runes(span.Name, maxTraceTextRunes), arrived: arrivalOf(n),
	}}
	attribute := func(key string) string { return truncate.Runes(span.Attributes[key], maxTraceTextRunes) }
	if span.SpanId != stored.LangfuseRootPrefix+span.TraceId {
		w.observationType = stored.ObservationType(attribute("langfuse.observation.type"), span.Kind)
	}
	var labels cell
	labels.setSpanLabels(span)
	value := w.putCommon(partSpans, &labels)
	if !span.TraceEvent {
		w.putEntry(partSpanEnd, ^end, noValue)
	}
	if span.Kind == "llm" || span.Kind == "tool" {
		w.count(kindTracePart, w.trace.part(partSpanKinds), []byte(span.Kind))
	}
	rank := appendOrdered(appendOrdered(appendFlag(w.trace.part(partRoot), span.ParentSpanId != ""), start), ^end)
	w.put(kindTracePart, appendText(rank, span.SpanId), value)
	w.putText(partName, attribute("langfuse.trace.name"))
	w.putText(partPublic, attribute("langfuse.trace.public"))
	// Only the session can distinguish users who mask alike.
	if user := cmp.Or(attribute("user.id"), attribute("langfuse.user.id")); !mask.In(user) {
		w.putText(partUser, user)
	}
	if span.Failed {
		w.putFailure(end)
	}
	w.putInterruption(interruption{outcome: span.Outcome, start: start, end: end, isCall: span.Kind == "llm"})
}

// putText records what a span states about its trace. The span that starts last wins.
func (w *stepWriter) putText(p part, text string) {
	if text != "" {
		w.put(kindTracePart, appendText(appendOrdered(w.trace.part(p), ^w.Time), text), noValue)
	}
}

// refreshTraces derives the rows of the traces whose parts have changed.
func (s *step) refreshTraces() {
	hours := deltas{}
	for key := range s.staleTraces {
		before, err := s.tx.Get(kindTrace, key[:])
		if !s.ok(err) {
			return
		}
		old, err := decodeTraceRow(before)
		if !s.ok(err) {
			return
		}
		row, err := deriveTrace(s.tx, key)
		if !s.ok(err) {
			return
		}
		if after := row.encode(); !bytes.Equal(before, after) {
			s.putTrace(&old, nil)
			s.putTrace(row, after)
			hours.countTrace(&old, -1)
			hours.countTrace(row, 1)
			hours.countLate(&old.traceStep, -1)
			hours.countLate(&row.traceStep, 1)
		}
	}
	s.flush(hours, nil)
}

// putTrace stores an encoded row under each of its keys; nil removes it.
func (s *step) putTrace(row *traceRow, value []byte) {
	if row.Position == 0 {
		return
	}
	s.put(kindTrace, row.trace[:], value)
	s.put(kindTraceTime, placeKey(row.Place), value)
}

// deriveTrace reads the parts of a trace. A short trace takes one scan, and a long part is skipped with another.
func deriveTrace(tx *derived.Tx, trace traceKey) (*traceRow, error) {
	row := &traceRow{latest: math.MinInt64, isTimed: true}
	var read [math.MaxUint8 + 1]int
	tags := map[string]bool{}
	for next := trace[:]; next != nil; {
		rows := derived.Range{Kind: kindTracePart, Prefix: trace[:], From: next}
		next = nil
		err := scanRows(tx, rows, func(key, value []byte) (bool, error) {
			k, v := decoder{rest: key[len(trace):]}, decoder{rest: value}
			p := part(k.number())
			read[p]++
			if p == partLabels {
				row.addLabels(&k, tags)
			} else if read[p] == 1 || p == partServices {
				row.add(p, &k, &v)
			}
			if read[p] == maxPartEntries {
				next = trace.part(p + 1)
			}
			return next == nil, cmp.Or(k.err, v.err)
		})
		if err != nil {
			return row, err
		}
	}
	var labels cell
	labels.setLabels(&pb.Labels{Tags: sortedNames(tags)})
	row.tags = labels.tags
	row.hasSeveralSessions = read[partSessions] > 1
	return row, row.dropPassedInterruption(tx, trace)
}

// add applies the first entry of a part, or any entry of partServices.
func (t *traceRow) add(p part, key, value *decoder) {
	inExperiment := p.separatesExperiments() && key.flag()
	if inExperiment && t.isProduction {
		return
	}
	text := func() string {
		key.ordered()
		return key.text()
	}
	switch p {
	case partCallsAndTools:
		t.traceStep = value.traceStep()
		t.earliest = t.Time
	case partFirstCall:
		t.traceStep = value.traceStep()
		t.firstCall = t.Position
		t.isProduction = !inExperiment
		t.Time = t.earliest
	case partLastCall:
		t.latest = ^key.ordered()
		t.lastCall = lastPosition(key.rest)
		t.isTimed = value.flag()
	case partToolEnd:
		t.latest = max(t.latest, ^key.ordered())
	case partSpans:
		t.earliest = key.ordered()
		t.latest = max(t.latest, t.earliest) // if no span has an end
	case partSpanEnd:
		t.isTimed = true
		t.latest = ^key.ordered()
	case partRoot:
		root := value.traceStep()
		root.session = cmp.Or(t.session, root.session)
		t.traceStep = root
		t.isProduction = t.isProduction && !stored.IsExperiment(root.environment)
	case partName:
		t.name = text()
	case partUser:
		t.user = text()
	case partPublic:
		t.isPublic = text() == "true"
	case partArrival:
		t.arrived = ^key.ordered()
	case partServices:
		t.services += string(key.rest)
	case partInterruption:
		t.interruption = interruption{end: ^key.ordered(), outcome: value.text(), start: value.ordered(), isCall: value.flag()}
	case partFailure:
		t.failure = lastPosition(key.rest)
	}
}

func (t *traceRow) addLabels(key *decoder, tags map[string]bool) {
	environment := key.text()
	if t.isProduction && stored.IsExperiment(environment) {
		return
	}
	t.environment = cmp.Or(t.environment, environment)
	t.release = cmp.Or(t.release, key.text())
	for _, tag := range (cell{tags: key.text()}).tagList() {
		tags[tag] = true
	}
}
