package usage

// This file reads when the selected traces were active, from which package changes finds that recording has stopped.

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage/changes"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// A sender is tested for silence if it had one in largeSenderShare of the sessions. A session can have several
// senders, so maxLargeSenders bounds their number.
const (
	largeSenderShare = 5
	maxLargeSenders  = 20
)

// A sender is a pair of application and environment. Without isMarked, it is all applications of the environment.
type sender struct {
	service, environment string
	isMarked             bool
}

// recording returns the source of activity for the test for silence. It returns nil for a selection that is expected to
// fall silent: a release, a user or a session.
func (c *comparison) recording(now time.Time) *changes.Recording {
	personalKeys := append(subject.UserKeys(), subject.User, stored.SessionKeyMetadata)
	isPersonal := slices.ContainsFunc(personalKeys, func(key string) bool { return c.Metadata[key] != "" })
	if isPersonal || c.SessionID != "" || c.Labels.Release != nil {
		return nil
	}
	end := min(c.current.to, now.UnixNano())
	whole := c.recordingUntil(end)
	whole.Parts = func() (parts []*changes.Recording, err error) {
		// This is the period a week earlier, so that a short period also knows the senders that fell silent before it.
		senders, err := c.largeSenders(span{min(c.current.from, end-day) - 7*day, end - 7*day})
		for _, s := range senders {
			parts = append(parts, c.recordingOf(s, end))
		}
		return parts, err
	}
	return whole
}

// largeSenders returns the senders that had a large share of the selected sessions, the largest first.
func (c *comparison) largeSenders(within span) ([]sender, error) {
	all := map[graph.Position]bool{}
	sessions := map[sender]map[graph.Position]bool{}
	err := c.eachSampled(within, func(row *traceRow) error {
		for _, s := range c.sendersOf(row.group()) {
			if sessions[s] == nil {
				sessions[s] = map[graph.Position]bool{}
			}
			sessions[s][row.session] = true
			all[row.session] = true
		}
		return nil
	})
	maps.DeleteFunc(sessions, func(_ sender, own map[graph.Position]bool) bool { return len(own)*largeSenderShare < len(all) })
	large := slices.SortedFunc(maps.Keys(sessions), func(a, b sender) int {
		return cmp.Or(cmp.Compare(len(sessions[b]), len(sessions[a])), cmp.Compare(a.service, b.service),
			cmp.Compare(a.environment, b.environment))
	})
	return large[:min(len(large), maxLargeSenders)], err
}

// sendersOf returns the selected senders of some traces. It does not read the calls of an unmarked trace for their services.
func (c *comparison) sendersOf(traces traceGroup) (senders []sender) {
	if stored.IsExperiment(traces.environment) {
		return nil
	}
	if traces.services == "" {
		return []sender{{environment: traces.environment}}
	}
	services := decodeServices(traces.services)
	if len(services) == 0 {
		services = []string{""}
	}
	for _, service := range services {
		if c.Labels.MatchService(service) {
			senders = append(senders, sender{service: service, environment: traces.environment, isMarked: true})
		}
	}
	return senders
}

func (c *comparison) recordingOf(s sender, end int64) *changes.Recording {
	narrowed := *c
	selected := *c.Selection
	narrowed.Selection = &selected
	selected.Labels.Environment = &s.environment
	var filters []*pb.RiseCause
	if s.isMarked {
		selected.Labels.Service = &s.service
		filters = append(filters, &pb.RiseCause{Kind: "service", Name: s.service})
	}
	part := narrowed.recordingUntil(end)
	part.Filters = append(filters, &pb.RiseCause{Kind: "environment", Name: s.environment})
	return part
}

func (c *comparison) recordingUntil(end int64) *changes.Recording {
	traces := func(from, to time.Time, visit func(int64, time.Time)) error {
		within, err := c.latestHours(span{from.UnixNano(), to.UnixNano()})
		if err != nil || within.from >= within.to {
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

// latestHours narrows a span to the last hours that have selected traces, as many as [changes.EnoughTraces] needs. It
// reads the hourly totals, so that a long silence costs no scan of the traces of other applications.
func (c *comparison) latestHours(within span) (span, error) {
	if within.from >= within.to || !c.hasRollups() {
		return within, nil
	}
	byHour := map[int64]int64{}
	err := c.sumTraces([]int64{within.from, within.to}, func(_ int, of traceGroup, t *totals) {
		if !stored.IsExperiment(of.environment) {
			byHour[bucketOf(of.start, hour)] += t.counters[count]
		}
	})
	if err != nil || len(byHour) == 0 {
		return span{}, err
	}
	hours := slices.Sorted(maps.Keys(byHour))
	first := len(hours) - 1
	for traces := byHour[hours[first]]; first > 0 && traces < changes.EnoughTraces; traces += byHour[hours[first]] {
		first--
	}
	return span{max(within.from, bucketStart(hours[first], hour)), min(within.to, bucketStart(hours[len(hours)-1]+1, hour))}, nil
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
