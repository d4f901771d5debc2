package usage

// This file takes pauses out of the duration of a trace when it is read. Calls that answer one prompt form one trace, even if
// the user asked for another answer a day later.

import (
	"cmp"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// maxGap is the longest time between two steps that is never a pause.
const maxGap = int64(time.Minute)

// A run is the time that a call or a tool invocation took. It ends at its start if it states no duration.
type run struct {
	start, end int64
	node       graph.Position
	isTool     bool
}

func (r run) isTimed() bool { return r.end > r.start }

// duration returns the time of a trace without its pauses, or 0 if that is unknown. It never exceeds the duration in
// the trace's row, which includes pauses.
func (s *traceSearch) duration(row *traceRow) (time.Duration, error) {
	if !row.hasDuration() {
		return 0, nil
	}
	whole := max(0, row.latest-row.earliest)
	if row.isSpan || whole <= maxGap {
		return time.Duration(whole), nil
	}
	// Only calls without a trace id are grouped by their prompt. If the sender stated the trace, its gaps are not
	// pauses.
	root, _, err := nodeAt(s.View, row.Position)
	if err != nil || stored.TraceID(root) != "" {
		return time.Duration(whole), err
	}
	runs, err := s.runsOf(row)
	if err != nil {
		return 0, err
	}
	paused, err := s.sumPauses(row.earliest, runs)
	return time.Duration(whole - paused), err
}

// runsOf returns the steps of a trace without spans, sorted by their start. In a production trace it omits the steps of
// experiments, as the trace's row does.
func (s *traceSearch) runsOf(row *traceRow) (runs []run, err error) {
	starts := map[graph.Position]int64{}
	parts := derived.Range{Kind: kindTracePart, Prefix: row.trace[:], To: row.trace.part(partSpans)}
	err = scanRows(s.Rows, parts, func(key, _ []byte) (bool, error) {
		d := decoder{rest: key[len(row.trace):]}
		node := lastPosition(key)
		switch p := part(d.number()); p {
		case partCallsAndTools:
			starts[node] = d.ordered()
		case partLastCall, partToolEnd:
			inExperiment := d.flag()
			if !inExperiment || stored.IsExperiment(row.environment) {
				endTime := ^d.ordered() // the key has the complement, so that the latest end sorts first
				runs = append(runs, run{start: starts[node], end: endTime, node: node, isTool: p == partToolEnd})
			}
		}
		return true, cmp.Or(d.err, s.ctx.Err())
	})
	// A tool invocation without times starts and ends at the end of its call. The stable sort keeps it after that call,
	// which the scan read first. Sorting by end puts it before another call that starts at the same instant.
	slices.SortStableFunc(runs, func(a, b run) int { return cmp.Or(cmp.Compare(a.start, b.start), cmp.Compare(a.end, b.end)) })
	return runs, err
}

// sumPauses adds up the gaps between runs that exceed maxGap. It skips a gap in which a step without times may have
// been running. busyUntil is the start of the trace.
func (s *traceSearch) sumPauses(busyUntil int64, runs []run) (paused int64, err error) {
	d := &deriver{view: s.View}
	// untimed has the tool invocations without a duration since the last call. Unless such an invocation is still
	// pending, it is assumed to have run until the next call.
	var untimed []graph.Position
	// followsTimedTool is true if a tool invocation with a duration has run since the last call.
	followsTimedTool := false
	for _, r := range runs {
		if r.isTool && !r.isTimed() {
			untimed = append(untimed, r.node)
		}
		if gap := r.start - busyUntil; gap > maxGap {
			for len(untimed) > 0 && d.isPending(untimed[0]) {
				untimed = untimed[1:]
			}
			// A call without a duration has only its end time. If it follows a timed tool, it is assumed to have
			// started when the tool returned, so the gap is its own running time.
			answersTool := followsTimedTool && !r.isTool && !r.isTimed()
			wasBusy := len(untimed) > 0 || answersTool || d.wasRetried(r)
			if !wasBusy {
				paused += gap
			}
		}
		busyUntil = max(busyUntil, r.end)
		followsTimedTool = r.isTool && (followsTimedTool || r.isTimed())
		if !r.isTool {
			untimed = nil
		}
	}
	return paused, d.err
}

func (d *deriver) isPending(tool graph.Position) bool {
	n, _ := d.node(tool)
	return n.GetToolInvocation().GetStatus() == "pending"
}

// wasRetried reports whether a run is a tool invocation that was retried. An invocation stores only the times of its
// last attempt, so the earlier attempts may have filled the gap before it.
func (d *deriver) wasRetried(r run) bool {
	if !r.isTool {
		return false
	}
	n, _ := d.node(r.node)
	return n.GetToolInvocation().GetRetryCount() > 0
}
