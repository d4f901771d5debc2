package usage

// This file reads when the selected traces were active, from which package changes finds that recording has stopped.

import (
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage/changes"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// recording returns the source of activity for the test for silence. It returns nil for a selection that is expected to
// fall silent: a release, a user or a session.
func (c *comparison) recording(now time.Time) *changes.Recording {
	personalKeys := append(subject.UserKeys(), subject.User, stored.SessionKeyMetadata)
	isPersonal := slices.ContainsFunc(personalKeys, func(key string) bool { return c.Metadata[key] != "" })
	if isPersonal || c.SessionID != "" || c.Labels.Release != nil {
		return nil
	}
	end := min(c.current.to, now.UnixNano())
	traces := func(from, to time.Time, visit func(int64, time.Time)) error {
		within := span{from.UnixNano(), to.UnixNano()}
		if found, err := c.mayHaveTraces(within); err != nil || !found {
			return err
		}
		return c.eachTrace(within, func(row *traceRow) error {
			if stored.IsExperiment(row.environment) {
				return nil
			}
			active, err := c.lastActive(row, end)
			visit(int64(row.session), time.Unix(0, active))
			return err
		})
	}
	return &changes.Recording{End: time.Unix(0, end).In(c.query.zone), Traces: traces}
}

// mayHaveTraces reports whether a span can have selected traces. It reads the hourly totals, so that a long silence
// costs no scan of the traces of other applications.
func (c *comparison) mayHaveTraces(within span) (found bool, err error) {
	if within.from >= within.to || !c.hasRollups() {
		return within.from < within.to, nil
	}
	err = c.sumTraces([]int64{within.from, within.to}, func(int, string, *totals) { found = true })
	return found, err
}

// lastActive returns when a trace ended. If the trace continued after end, it returns the start of the last step before
// end.
func (r *Reader) lastActive(row *traceRow, end int64) (int64, error) {
	if row.latest < end {
		return max(row.Time, row.latest), nil
	}
	last := row.Time
	for _, p := range []part{partCallsAndTools, partSpans} {
		prefix := row.trace.part(p)
		steps := derived.Range{Kind: kindTracePart, Prefix: prefix, To: appendOrdered(row.trace.part(p), end), Reverse: true}
		err := scanRows(r.Rows, steps, func(key, _ []byte) (bool, error) {
			d := decoder{rest: key[len(prefix):]}
			last = max(last, d.ordered())
			return false, d.err
		})
		if err != nil {
			return 0, err
		}
	}
	return last, nil
}
