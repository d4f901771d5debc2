package usage

// This file counts traces by the hour of their start, and the records that arrive late.

import (
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

func (t *traceRow) hasDuration() bool { return t.isTimed && t.latest > t.earliest }

// durationMs includes pauses, as the hourly totals do. It returns 0 if the duration is unknown.
func (t *traceRow) durationMs() int64 {
	if !t.hasDuration() {
		return 0
	}
	return max(0, t.latest-t.earliest) / millisecond
}

func (t *traceRow) totals() *totals {
	sum := single(t.failure != 0, t.durationMs(), false)
	sum.setInterruption(t.outcome())
	return &sum
}

// countTrace adds a trace to its hour if sign is 1, and removes it if it is -1.
func (d deltas) countTrace(row *traceRow, sign int64) {
	if row.Position == 0 || row.session == 0 {
		return
	}
	labels := cell{environment: row.environment, release: row.release, tags: row.tags}
	labels.application = application{isMarked: row.services != "", service: row.services}
	d.at(labels.append(appendOrdered([]byte{kindTraceHour}, bucketOf(row.Time, hour)))).add(row.totals(), sign)
}

// A record is late if it arrives more than lateAfter after its start.
const lateAfter = day

func arrivalOf(n *pb.Node) int64 { return stored.ArrivedAt(n).AsTime().UnixNano() }

// countLate counts a step or a trace if it is late.
func (d deltas) countLate(t *traceStep, sign int64) {
	if t.Time < t.arrived-lateAfter {
		key := appendOrdered([]byte{kindLate}, bucketOf(t.arrived, day))
		d.at(appendOrdered(key, bucketOf(t.Time, day))).counters[count] += sign
	}
}
