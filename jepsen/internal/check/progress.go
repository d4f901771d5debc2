package check

import (
	"fmt"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
)

// Operations of the nemesis. An injection is invoked before it does anything, and completes with ok once the fault is proven
// to be in force, or with fail. Healing is recorded likewise. A fault is active from the invocation of its injection until
// its healing is ok.
const (
	NemesisInject = "inject"
	NemesisHeal   = "heal"
)

// NemesisFault is the value of these operations.
type NemesisFault struct {
	// Fault is its name. At most one fault of a name is active at a time.
	Fault string `json:"fault"`
	// Detail is a human-readable description.
	Detail string `json:"detail,omitempty"`
	// NoMajority means that the fault leaves no majority of the voters alive and connected, so that no write can commit.
	NoMajority bool `json:"no_majority,omitempty"`
	// Over means that the fault ended with its injection, as a leadership transfer does.
	Over bool `json:"over,omitempty"`
	// Unseen means that another fault masks it, so that it cannot be proven. It is not counted.
	Unseen bool `json:"unseen,omitempty"`
}

// Limits are the time limits and the availability target of a run.
type Limits struct {
	// Search limits the search for a linearization of one register's operations.
	Search time.Duration
	// Resume is the longest time from the healing of the last fault to the next acknowledged write.
	Resume time.Duration
	// Election is how long an injection or a healing may interrupt writes.
	Election time.Duration
	// Window is the length of the windows in which availability is measured. Share, from 0 to 1, is the fraction of them
	// that must have an acknowledged write.
	Window time.Duration
	Share  float64
}

// DefaultLimits returns the limits for clusters with the timeouts of a local network.
func DefaultLimits() Limits {
	return Limits{Search: time.Minute, Resume: 10 * time.Second, Election: 3 * time.Second, Window: time.Second, Share: 0.999}
}

// Progress checks that the cluster accepts writes while it has a majority, and recovers after faults. It reads the nemesis's
// operations and every write, and assumes that clients try to write continuously until the last write of the history.
func Progress(ops []history.Op, limits Limits) Verdict { return progress(limits).check(ops) }

func progress(limits Limits) checker[*progressState] {
	return checker[*progressState]{
		name:    "progress",
		opNames: []string{NemesisInject, NemesisHeal},
		read:    func(ops []history.Op) (*progressState, map[string]int, error) { return readProgress(ops, limits) },
		rules: []rule[*progressState]{
			{"resume", (*progressState).resume},
			{"share", (*progressState).share},
			{"in-force", (*progressState).inForce},
			{"unhealed", (*progressState).unhealed},
		},
	}
}

// isWriteName reports whether an operation changes state when it is acknowledged.
func isWriteName(f string) bool {
	return slices.Contains([]string{
		RegisterWrite, RegisterCreate, RegisterUpdate, RegisterCAS, RegisterDelete, SetAdd, CountAdd, FeedWrite, SessionWrite, GraphAdd, GraphDelete, OnceSend, ArchiveAdd,
		CallRecord,
	}, unprefixed(f))
}

// appends reports whether an operation is a transaction with an append.
func appends(o history.Op) bool {
	var steps [][]any
	return o.F == history.Transaction && o.Decode(&steps) == nil &&
		slices.ContainsFunc(steps, func(s []any) bool { return len(s) > 0 && s[0] == "append" })
}

type progressState struct {
	limits Limits
	faults []nemesisOp
	// writes are the acknowledgements, in order.
	writes []history.Op
	// from is the start of the load, and to the last time at which a client wrote or tried to.
	from, to time.Duration
	// sent are the times at which the first two writes were invoked.
	sent []time.Duration
}

type nemesisOp struct {
	history.Op
	fault NemesisFault
}

// span is an interval of the run.
type span struct{ from, to time.Duration }

func readProgress(ops []history.Op, limits Limits) (*progressState, map[string]int, error) {
	s := &progressState{limits: limits}
	inForce, began := map[string]bool{}, 0    // writes before the last injection
	sentInForce := map[history.Process]bool{} // of each process's open write; one sent earlier may have committed before the fault
	var proven, duringFault, noMajority int
	for _, o := range ops {
		switch {
		case o.Process == history.Nemesis && (o.F == NemesisInject || o.F == NemesisHeal):
			n := nemesisOp{Op: o}
			if err := o.Decode(&n.fault); err != nil {
				return nil, nil, err
			}
			s.faults = append(s.faults, n)
			if o.F == NemesisInject && o.Type == history.Invoke {
				began = len(s.writes)
			}
			if o.F == NemesisInject && o.Type == history.OK {
				if !n.fault.Unseen {
					proven++
				}
				switch {
				case !n.fault.Over:
					inForce[n.fault.Fault] = true
				case len(inForce) == 0: // otherwise they are already counted
					duringFault += len(s.writes) - began
				}
				if n.fault.NoMajority {
					noMajority++
				}
			} else {
				delete(inForce, n.fault.Fault)
			}
		case o.Process != history.Nemesis && (isWriteName(o.F) || appends(o)):
			s.to = o.Time
			if o.Type == history.Invoke {
				sentInForce[o.Process] = len(inForce) > 0
				if len(s.sent) < 2 {
					s.sent = append(s.sent, o.Time)
				}
			}
			if o.Type == history.OK {
				s.writes = append(s.writes, o)
				if len(inForce) > 0 && sentInForce[o.Process] {
					duringFault++
				}
			}
		}
	}
	counts := map[string]int{"writes": len(s.writes), "nemesis": len(s.faults), "in-force": proven, "no-majority": noMajority, "meanwhile": duringFault}
	if len(s.writes) == 0 {
		return nil, counts, fmt.Errorf("%w: no write was acknowledged", errNoData)
	}
	s.from = s.start()
	counts["healed"] = len(s.quiet())
	counts["windows"], counts["written"], _ = s.windows(s.excused())
	counts["all-windows"], counts["all-written"], _ = s.windows(nil)
	return s, counts, nil
}

// start returns the time from which availability is measured: the first acknowledgement. If no client wrote for a window
// after it, and no fault began, that write was the set-up's, and the load starts with the next.
func (s *progressState) start() time.Duration {
	first := s.writes[0].Time
	if len(s.sent) < 2 {
		return first
	}
	loadFollowed := s.sent[1]-first < s.limits.Window
	faultBegan := len(s.faults) > 0 && s.faults[0].Time < s.sent[1]
	if loadFollowed || faultBegan {
		return first
	}
	return s.sent[1]
}

// quiet returns the fault-free intervals that follow a fault, each with the operation that began it.
func (s *progressState) quiet() []quietSpan {
	var all []quietSpan
	active := map[string]bool{}
	var now *quietSpan
	for _, n := range s.faults {
		switch {
		case n.F == NemesisInject && n.Type == history.Invoke:
			active[n.fault.Fault] = true
			if now != nil {
				now.to = n.Time
				all = append(all, *now)
				now = nil
			}
		case n.F == NemesisInject && n.Type == history.Fail, n.F == NemesisHeal && n.Type == history.OK:
			activeBefore := len(active)
			delete(active, n.fault.Fault)
			if activeBefore > 0 && len(active) == 0 {
				now = &quietSpan{healed: n, span: span{n.Time, s.to}}
			}
		}
	}
	if now != nil {
		all = append(all, *now)
	}
	return all
}

type quietSpan struct {
	healed nemesisOp
	span
}

// resume: after all faults are healed, a write is acknowledged within Limits.Resume. Shorter fault-free intervals are not
// checked.
func (s *progressState) resume(f *findings) {
	for _, q := range s.quiet() {
		if q.to-q.from < s.limits.Resume {
			continue
		}
		next, found := s.next(q.from)
		if !found || next.Time-q.from > s.limits.Resume {
			indexes := []int{q.healed.Index}
			detail := "none followed"
			if found {
				indexes = append(indexes, next.Index)
				detail = fmt.Sprintf("the next was after %v", next.Time-q.from)
			}
			f.add("resume", indexes, "no write was acknowledged for %v after %q was healed: %s",
				s.limits.Resume, q.healed.fault.Fault, detail)
		}
	}
}

// next returns the first acknowledgement at or after a time.
func (s *progressState) next(from time.Duration) (history.Op, bool) {
	at, _ := slices.BinarySearchFunc(s.writes, from, func(o history.Op, t time.Duration) int { return int(o.Time - t) })
	if at == len(s.writes) {
		return history.Op{}, false
	}
	return s.writes[at], true
}

// excused returns the intervals in which no write is required: Limits.Election after each operation of the nemesis, and from
// the loss of the majority until the first write after its return, for at most Limits.Resume.
func (s *progressState) excused() []span {
	var spans []span
	down := map[string]time.Duration{}
	for _, n := range s.faults {
		spans = append(spans, span{n.Time, n.Time + s.limits.Election})
		if !n.fault.NoMajority {
			continue
		}
		began, active := down[n.fault.Fault]
		injectionFailed := n.F == NemesisInject && n.Type == history.Fail
		healed := n.F == NemesisHeal && n.Type == history.OK
		switch {
		case n.F == NemesisInject && n.Type == history.Invoke:
			down[n.fault.Fault] = n.Time
		case active && (injectionFailed || healed):
			spans = append(spans, span{began, s.resumed(n.Time)})
			delete(down, n.fault.Fault)
		}
	}
	for _, fault := range sorted(down) {
		spans = append(spans, span{down[fault], s.to})
	}
	return spans
}

// resumed returns the time of the first acknowledgement from a time on, or the time by which it was due if that is earlier.
func (s *progressState) resumed(from time.Duration) time.Duration {
	latest := from + s.limits.Resume
	if next, found := s.next(from); found {
		return min(next.Time, latest)
	}
	return latest
}

// windows counts the windows that overlap no excused interval, and those of them with an acknowledgement. empty has the
// first few without one.
func (s *progressState) windows(excused []span) (all, written int, empty []span) {
	for w := (span{s.from, s.from + s.limits.Window}); w.to <= s.to; w = (span{w.to, w.to + s.limits.Window}) {
		if slices.ContainsFunc(excused, func(e span) bool { return e.from < w.to && w.from < e.to }) {
			continue
		}
		all++
		if next, found := s.next(w.from); found && next.Time < w.to {
			written++
		} else if len(empty) < maxAnomalies {
			empty = append(empty, w)
		}
	}
	return all, written, empty
}

// share: of the windows that are not excused, at least the fraction Limits.Share has an acknowledged write.
func (s *progressState) share(f *findings) {
	all, written, empty := s.windows(s.excused())
	if all == 0 || float64(written)/float64(all) >= s.limits.Share {
		return
	}
	var indexes []int
	for _, w := range empty {
		if next, found := s.next(w.from); found {
			indexes = append(indexes, next.Index)
		}
	}
	f.add("share", indexes, "only %d of %d windows of %v have an acknowledged write; the first without one begins at %v",
		written, all, s.limits.Window, empty[0].from)
}

// inForce: the result is unknown if a fault was not proven to be in force, because it has tested nothing.
func (s *progressState) inForce(f *findings) {
	for _, n := range s.faults {
		if n.F == NemesisInject && n.Type != history.Invoke && n.Type != history.OK {
			f.unknown("operation %d: %q was not in force, so nothing was tested: %s %s",
				n.Index, n.fault.Fault, n.fault.Detail, n.Error)
		}
	}
}

// unhealed: the result is unknown if the run ends with an active fault, because it does not show the recovery.
func (s *progressState) unhealed(f *findings) {
	active := map[string]int{}
	for _, n := range s.faults {
		switch {
		case n.F == NemesisInject && n.Type == history.Invoke:
			active[n.fault.Fault] = n.Index
		case n.F == NemesisInject && n.Type == history.Fail, n.F == NemesisHeal && n.Type == history.OK:
			delete(active, n.fault.Fault)
		}
	}
	for _, fault := range sorted(active) {
		f.unknown("operation %d: %q was never healed", active[fault], fault)
	}
}
