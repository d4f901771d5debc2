package changes

// A trace has one outcome, but can call several tools. If every trace calls find_invoice and then track_parcel, the
// failed traces cannot tell their faults apart, and removing the traces of the first fault leaves none for the second.
// So this file judges a tool by its own runs, and lets its fault account only for those.

import (
	"slices"
)

// A Failure is a model, a tool or another step that failed in a trace.
type Failure struct {
	Step *Factor
	// Error is the error group, and Node the position of the failed node.
	Error string
	Node  int64
}

// AddFailure keeps one failure of each step: the one at which the trace's failure began, or else the first.
func (t *Trace) AddFailure(f Failure, isOrigin bool) {
	if known := t.failureAt(f.Step); known == nil {
		t.Failures = append(t.Failures, f)
	} else if isOrigin {
		*known = f
	}
}

// failureAt returns nil unless a step failed in the trace.
func (t *Trace) failureAt(step *Factor) *Failure {
	i := slices.IndexFunc(t.Failures, func(f Failure) bool { return f.Step == step })
	if i < 0 {
		return nil
	}
	return &t.Failures[i]
}

// isTool is false for nil, which stands for all traces.
func (f *Factor) isTool() bool { return f != nil && f.Kind == "tool" }

// judging returns the row as it counts for a group: for a tool, it has failed if and only if that tool failed in the trace.
func (r row) judging(group *Factor) row {
	if group.isTool() {
		r.value = indicator(r.failureAt(group) != nil)
		r.shown = r.value
	}
	return r
}

// rowsJudging returns all rows as they count for a group.
func (m *measure) rowsJudging(group *Factor) []row {
	rows := make([]row, len(m.rows))
	for i, r := range m.rows {
		rows[i] = r.judging(group)
	}
	return rows
}

// withoutTool returns the row of a trace as if it had not called a tool. The spans around a failed tool fail too, so it
// still counts as failed only if a model or another tool failed.
func (r row) withoutTool(tool *Factor) row {
	t := *r.Trace
	r.Trace = &t
	t.Factors = slices.DeleteFunc(slices.Clone(t.Factors), func(f *Factor) bool { return f == tool })
	if t.failureAt(tool) == nil {
		return r
	}
	t.Failures = slices.DeleteFunc(slices.Clone(t.Failures), func(f Failure) bool { return f.Step == tool || f.Step.Kind == "step" })
	t.Failed = len(t.Failures) > 0
	if t.Failed && t.Origin == tool {
		t.Origin = t.Failures[0].Step
	}
	r.value = indicator(t.Failed)
	r.shown = r.value
	return r
}

// earliestOfTools returns the earliest fault of a tool, or nil. It leaves out a tool that fails only within a smaller
// group with a fault, such as a new prompt version that calls it wrongly.
func (m *measure) earliestOfTools(faults []*fault) (earliest *fault) {
	for _, f := range faults {
		if !f.factor.isTool() || earliest != nil && earliest.to <= f.to {
			continue
		}
		if !slices.ContainsFunc(faults, func(part *fault) bool { return !part.factor.isTool() && m.isDistinct(part, f) }) {
			earliest = f
		}
	}
	return earliest
}
