package usage

// This file encodes the rows of traces.

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"slices"
)

// A traceKey is the digest of a trace id. It is zero for no trace.
type traceKey [graph.LookupKeyBytes]byte

func traceKeyOf(id string) traceKey {
	if id == "" {
		return traceKey{}
	}
	return traceKey(stored.PlainKey(id))
}

func (d *decoder) traceKey() (key traceKey) {
	copy(key[:], d.take(int64(len(key))))
	return key
}

// A part is a sorted list that a trace keeps of its steps. The trace's row depends only on the first entries of each, so
// deriving it costs the same however many steps there are.
type part byte

// The parts, with the keys of their entries. Later parts override earlier ones in [traceRow.add].
const (
	partCallsAndTools part = iota // start, node → step
	partFirstCall                 // in an experiment, start, node → step
	partLastCall                  // in an experiment, ^end, ^node, node → whether it is timed, and a further byte if it was interrupted
	partToolEnd                   // in an experiment, ^end, node
	partSpans                     // start, node → step
	partSpanEnd                   // ^end, node
	partRoot                      // has a parent, start, ^end, span id, node → step
	partName                      // ^start, text, node
	partUser                      // ^start, text, node
	partPublic                    // ^start, text, node
	partFailure                   // in an experiment, is no span, end, node
	partSessions                  // session → count
	partLabels                    // environment, release, tags → count
	partSpanKinds                 // "llm" or "tool" → count
	partArrival                   // ^arrival, node
	partServices                  // in an experiment, service → count; only of marked steps
	partInterruption              // in an experiment, ^end, node → outcome, start, is a call
)

// separatesExperiments reports whether the steps of experiments come last in a part. A trace of production ignores them.
func (p part) separatesExperiments() bool {
	return slices.Contains([]part{partFirstCall, partLastCall, partToolEnd, partFailure, partServices, partInterruption}, p)
}

// part returns the prefix of the entries of a part, with capacity for the rest of most keys.
func (k traceKey) part(p part) []byte { return append(append(make([]byte, 0, 48), k[:]...), byte(p)) }

// placeKey sorts as [txn.ComparePlaces] does.
func placeKey(p graph.Place) []byte {
	return appendOrdered(appendOrdered(nil, p.Time), int64(p.Position))
}

func appendFlag(b []byte, flag bool) []byte {
	if flag {
		return append(b, 1)
	}
	return append(b, 0)
}

func (d *decoder) flag() bool { return d.number() != 0 }

func (d *decoder) position() graph.Position { return graph.Position(d.number()) }

// A traceStep is a span, a chat call or a tool invocation. Its place is its start and its node.
type traceStep struct {
	graph.Place
	trace   traceKey
	session graph.Position
	isSpan  bool
	// arrived is when the server stored it. A traceRow has the latest of its steps.
	arrived int64
	// observationType is empty for the span that stands for a Langfuse trace.
	name, observationType, environment, release string
}

func (t *traceStep) append(b []byte) []byte {
	b = appendNumber(appendOrdered(b, t.Time), int64(t.Position))
	b = appendFlag(appendNumber(append(b, t.trace[:]...), int64(t.session)), t.isSpan)
	b = appendOrdered(b, t.arrived)
	for _, text := range [...]string{t.name, t.observationType, t.environment, t.release} {
		b = appendText(b, text)
	}
	return b
}

func (d *decoder) traceStep() traceStep {
	return traceStep{
		Place: graph.Place{Time: d.ordered(), Position: d.position()}, trace: d.traceKey(), session: d.position(), isSpan: d.flag(),
		arrived: d.ordered(), name: d.text(), observationType: d.text(), environment: d.text(), release: d.text(),
	}
}

// A traceRow is all that the filters of a list need of a trace.
type traceRow struct {
	// traceStep is the root span, or else the first call or tool invocation, with the trace's name, session and labels.
	traceStep
	// earliest and latest bound the spans, or else the other steps.
	earliest, latest             int64
	firstCall, lastCall, failure graph.Position
	// user is the one that the spans name. tags is encoded as in a cell.
	user, tags                   string
	isPublic, hasSeveralSessions bool
	// services has the services of the marked steps, including the empty service, encoded like tags.
	services string
	// isTimed is false if latest is only when the server stored a call.
	isTimed bool
	// interruption is the trace's last interruption, if the trace ended with it. Only its outcome is stored.
	interruption interruption
	// isProduction is set, only while the row is derived, if a call and the root are outside experiments.
	isProduction bool
}

// encode returns the stored form of a row, or nil for a trace without steps.
func (t *traceRow) encode() []byte {
	if t.Position == 0 {
		return nil
	}
	b := appendOrdered(appendOrdered(t.append(nil), t.earliest), t.latest)
	for _, at := range [...]graph.Position{t.firstCall, t.lastCall, t.failure} {
		b = appendNumber(b, int64(at))
	}
	b = appendText(appendText(b, t.user), t.tags)
	b = appendFlag(appendFlag(b, t.isPublic), t.hasSeveralSessions)
	b = appendFlag(b, t.isTimed)
	b[len(b)-1] |= byte(slices.Index(interruptions, t.interruption.outcome)) << 1 // the rows of earlier releases have 0 there
	return append(b, t.services...)
}

// decodeTraceRow returns the zero row for nil.
func decodeTraceRow(value []byte) (traceRow, error) {
	if value == nil {
		return traceRow{}, nil
	}
	d := decoder{rest: value}
	row := traceRow{
		traceStep: d.traceStep(), earliest: d.ordered(), latest: d.ordered(),
		firstCall: d.position(), lastCall: d.position(), failure: d.position(),
		user: d.text(), tags: d.text(), isPublic: d.flag(), hasSeveralSessions: d.flag(),
	}
	flags := d.number()
	row.isTimed = flags&1 != 0
	row.interruption.outcome = interruptions[uint64(flags>>1)%uint64(len(interruptions))]
	row.services = string(d.rest)
	return row, d.err
}
