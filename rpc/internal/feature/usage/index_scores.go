package usage

// This file files each score under the call that it counts for, and follows the changes of that call.

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// A scoreTarget is a response, or else the answer of a trace, or else a whole session.
type scoreTarget struct {
	session             graph.Position
	responseID, traceID string
}

func targetOf(session graph.Position, n *pb.Node) scoreTarget {
	score := n.GetRecording().GetScore()
	if id := score.GetResponseId(); id != "" {
		return scoreTarget{session: session, responseID: id}
	}
	return scoreTarget{session: session, traceID: score.GetTraceId()}
}

func (t scoreTarget) key() []byte {
	return append(sessionKey(t.session), stored.PlainKey(t.responseID, t.traceID)...)
}

// scoreContribution returns the contribution of a score, with the time and the cell of its call if it has one.
func (d *deriver) scoreContribution(session graph.Position, n *pb.Node) *contribution {
	f, score := &contribution{time: graph.Time(n)}, n.GetRecording().GetScore()
	if at := score.Timestamp; at != nil && graph.CheckTime("", at) == nil {
		f.time = at.AsTime().UnixNano()
	}
	f.given = f.time
	f.number = math.NaN()
	f.kind = sessionScore
	f.trace = traceKeyOf(score.TraceId)
	if call := d.callOf(targetOf(session, n)); call != nil {
		f.time = call.time
		f.call = call.call
		f.cell = call.cell
		f.billing = billing{kind: callScore}
		f.trace = cmp.Or(call.trace, f.trace)
		if d.isExperimentInProduction(session, call) {
			f.trace = traceKey{}
		}
	}
	f.start = f.time
	f.score = score.Name
	f.label = score.Label
	f.counters[count] = 1
	if score.Number != nil {
		f.number = *score.Number
		f.setScoreValue(*score.Number)
	}
	return f
}

// isExperimentInProduction reports whether a call is an experiment's, and production has answered its trace.
func (d *deriver) isExperimentInProduction(session graph.Position, call *contribution) bool {
	if !stored.IsExperiment(call.environment) {
		return false
	}
	n, _ := d.node(call.call)
	answer := d.callOf(scoreTarget{session: session, traceID: stored.TraceOrTurnID(n)})
	return answer != nil && !stored.IsExperiment(answer.environment)
}

// callOf returns the contribution of a target's response, or nil. If the response is not a call, the contribution has only its time and
// its cell.
func (d *deriver) callOf(t scoreTarget) *contribution {
	f, known := d.targets[t]
	if known {
		return f
	}
	if n := d.responseOf(t); n.Node != nil {
		at := n.Record.Position
		f = d.callContribution(t.session, at, n.Node)
		if f == nil {
			f = &contribution{time: graph.Time(n.Node), call: at, cell: d.cellOf(at, n.Node)}
		}
	}
	d.targets[t] = f
	return f
}

func (d *deriver) responseOf(t scoreTarget) stored.Node {
	view := remainingView{d.view, d.removed}
	if t.responseID != "" {
		n, err := stored.Decode(view.NodeByID(t.responseID))
		d.err = cmp.Or(d.err, err)
		if n.GetResponse() != nil && n.Record.Session == t.session {
			return n
		}
	} else if t.traceID != "" {
		exchange := recorded.Trace{View: view, ID: t.traceID}.Exchange(t.session)
		d.err = cmp.Or(d.err, exchange.Err)
		if stored.IsCall(exchange.Answer.Node) {
			return exchange.Answer
		}
	}
	return stored.Node{}
}

// trackAnswer notes that the answer of a trace may have changed with one of its spans, tool invocations or scores.
func (s *step) trackAnswer(v *store.NodeVersion) {
	if v == nil || !s.hasScores {
		return
	}
	if v.Type != spanType && v.Type != toolType && v.Type != scoreType {
		return
	}
	n, err := v.Node()
	s.ok(err)
	traceID := stored.Span(n).GetTraceId()
	if id := cmp.Or(n.GetRecording().GetScore().GetResponseId(), n.GetToolInvocation().GetResponseId()); id != "" {
		call, err := stored.Decode(s.view.NodeByID(id))
		s.ok(err)
		traceID = stored.TraceOrTurnID(call.Node)
	}
	if traceID != "" {
		s.stale[scoreTarget{session: v.Session, traceID: traceID}] = true
	}
}

// track follows the dependencies that the graph has no edges for: scores depend on their calls, and cache causes on
// earlier calls and messages. v is a version of a node that the step adds or removes.
func (s *step) track(v *store.NodeVersion, added bool) {
	if v == nil || v.Session == 0 {
		return
	}
	isRemovedMessage := !added && v.Type == stored.MessageType
	if v.Type != scoreType && v.Type != responseType && !isRemovedMessage {
		return
	}
	n, err := v.Node()
	if !s.ok(err) {
		return
	}
	if v.Type != scoreType {
		s.markScores(v.Session, n)
		for _, later := range s.analyzer.Dependents(v.Session, v.Position, n) {
			if !s.changed[later] {
				s.refresh(later)
			}
		}
		return
	}
	key := appendOrdered(targetOf(v.Session, n).key(), int64(v.Position))
	if added {
		s.tx.Set(kindScoreTarget, key, []byte{1})
	} else {
		s.tx.Delete(kindScoreTarget, key)
	}
}

// markScores notes that the scores of a response and of its trace must be derived again.
func (s *step) markScores(session graph.Position, n *pb.Node) {
	if !s.hasScores || n.Type != responseType {
		return
	}
	s.stale[scoreTarget{session: session, responseID: n.Id}] = true
	s.stale[scoreTarget{session: session, traceID: stored.TraceOrTurnID(n)}] = true
}

// markExperiments marks the scores of the experiments in stale traces, which count for a trace only until production answers it.
func (s *step) markExperiments() {
	for _, t := range slices.Collect(maps.Keys(s.stale)) {
		if t.traceID == "" || !s.hasMembers(t.session, scoreType) {
			continue
		}
		if !s.hasRows(kindTracePart, appendFlag(traceKeyOf(t.traceID).part(partFirstCall), true)) {
			continue
		}
		for n, err := range (recorded.Trace{View: s.view, ID: t.traceID}).Responses() {
			if s.ok(err) && stored.InExperiment(n.Node) {
				s.stale[scoreTarget{session: t.session, responseID: n.Id}] = true
			}
		}
	}
}

func (s *step) refreshScores() {
	s.markExperiments()
	var scores []graph.Position
	for t := range s.stale {
		if !s.hasMembers(t.session, scoreType) {
			continue
		}
		if t.traceID != "" && s.hasMembers(t.session, stored.DocumentType) {
			s.inputs.targets[t] = true // an answer has the documents of the other calls
		}
		s.ok(s.tx.Scan(derived.Range{Kind: kindScoreTarget, Prefix: t.key()}, func(key, _ []byte) (bool, error) {
			scores = append(scores, lastPosition(key))
			return true, nil
		}))
	}
	for _, at := range scores {
		if !s.changed[at] {
			s.refresh(at)
		}
	}
}

func (s *step) hasMembers(session graph.Position, t pb.NodeType) bool {
	n, err := s.view.CountNodes(session, t)
	return s.ok(err) && n > 0
}

// maxSharedRunes bounds a label that the daily totals keep without a definition.
const maxSharedRunes = 32

func isShortLabel(label string) bool {
	return label != "" && utf8.RuneCountInString(label) <= maxSharedRunes
}

// setScoreValue splits a number into integers, so that sums are exact to 15 decimal places and can be subtracted.
func (t *totals) setScoreValue(value float64) {
	whole, fraction := math.Modf(max(-maxAmount, min(value, maxAmount)))
	t.counters[numericScores], t.counters[scoreUnits] = 1, int64(whole)
	t.setStated(fraction)
}

func (t *totals) scoreSum() float64 { return float64(t.counters[scoreUnits]) + t.stated() }
