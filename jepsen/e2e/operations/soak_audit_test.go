//go:build linux

package operations

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const (
	// timely is an exporter's default timeout.
	timely = 10 * time.Second

	attemptLog = "attempts.log"
	// The node comes last, because nginx lists several if it has tried several.
	attemptFormat = "$msec $request_time $status $uri $upstream_addr"
)

// exportPaths tell the exporters apart in nginx's log.
var exportPaths = map[string]string{
	"/graph/v1/traces": "otlp-http",
	"/opentelemetry.proto.collector.trace.v1.TraceService/Export": "otlp-grpc",
}

// phase is a part of a run, which lasts until the next one begins.
type phase struct {
	name  string
	began time.Time
	// busy and idle are the machine's CPU times when the phase began.
	busy, idle float64
}

type phases []phase

func (p *phases) begin(t *testing.T, name string) {
	var user, nice, system, idle, ioWait, irq, softIRQ, steal float64
	must(fmt.Sscanf(readFile(t, "/proc/stat"), "cpu %f %f %f %f %f %f %f %f",
		&user, &nice, &system, &idle, &ioWait, &irq, &softIRQ, &steal))(t)
	*p = append(*p, phase{name, time.Now(), user + nice + system + irq + softIRQ + steal, idle + ioWait})
}

func (p phases) at(moment time.Time) phase {
	found := p[0]
	for _, next := range p {
		if !next.began.After(moment) {
			found = next
		}
	}
	return found
}

// attempt is an export request in nginx's log.
type attempt struct {
	sender, node string
	began, ended time.Time
	status       int
}

func parseAttempts(t *testing.T, log string) (attempts []attempt) {
	for line := range strings.Lines(log) {
		fields := strings.Fields(line)
		if len(fields) < 5 || exportPaths[fields[3]] == "" {
			continue
		}
		a := attempt{sender: exportPaths[fields[3]], node: fields[len(fields)-1]}
		a.ended = time.Unix(0, 0).Add(must(time.ParseDuration(fields[0] + "s"))(t))
		a.began = a.ended.Add(-must(time.ParseDuration(fields[1] + "s"))(t))
		must(fmt.Sscan(fields[2], &a.status))(t)
		attempts = append(attempts, a)
	}
	return attempts
}

// audit joins what the senders reported with what the nodes store, nginx's log and the phases of a run.
type audit struct {
	*traffic
	phases   phases
	attempts []attempt
	// missing has the calls that at least one node lacks.
	missing map[callID]bool
}

// audit checks every node. The traffic must have stopped.
func (tr *traffic) audit(t *testing.T, c *cluster.Cluster, run phases, dir string) *audit {
	run.begin(t, "end")
	a := &audit{traffic: tr, phases: run, missing: map[callID]bool{}}
	a.attempts = parseAttempts(t, readFile(t, filepath.Join(dir, attemptLog)))
	for _, node := range c.Nodes {
		t.Run(node.Name(), func(t *testing.T) {
			for _, call := range tr.checkCalls(t, graphgrpc.NewUsageServiceClient(dial(t, c, node))) {
				a.missing[call] = true
			}
		})
	}
	return a
}

// deliveryOf returns a call's delivery. The senders flush before they exit, so a call without one was dropped from a
// queue. It then gets a delivery without duration, at the start of its conversation.
func (a *audit) deliveryOf(call callID) delivery {
	if d := a.deliveries[call]; d != nil {
		return *d
	}
	session := a.sessions[call.Key]
	return delivery{
		sender: session.Way, Began: session.given, Ended: session.given,
		Warnings: []string{"never sent: the sender's queue dropped it"},
	}
}

// attemptsOf relies on an exporter sending one batch at a time. nginx logs whole milliseconds.
func (a *audit) attemptsOf(d delivery) (attempts []attempt) {
	for _, try := range a.attempts {
		during := !try.began.Before(d.Began.Truncate(time.Millisecond)) && try.began.Before(d.Ended.Truncate(time.Millisecond))
		if try.sender == d.sender && during {
			attempts = append(attempts, try)
		}
	}
	return attempts
}

// losses returns the deliveries that have missing calls, in order, each with only those calls.
func (a *audit) losses() []delivery {
	byStart := map[string]delivery{}
	for _, call := range slices.SortedFunc(maps.Keys(a.missing), compareCalls) {
		d := a.deliveryOf(call)
		key := fmt.Sprint(d.sender, d.Began.UnixNano())
		d.Calls = append(byStart[key].Calls, call)
		byStart[key] = d
	}
	return slices.SortedFunc(maps.Values(byStart), func(x, y delivery) int { return x.Began.Compare(y.Began) })
}

func compareCalls(x, y callID) int { return strings.Compare(x.String(), y.String()) }

// explain says when and why a delivery lost its calls.
func (a *audit) explain(loss delivery) string {
	var b strings.Builder
	during := a.phases.at(loss.Ended)
	outcome := "gave up"
	if loss.Acknowledged {
		outcome = "was ACKNOWLEDGED"
	}
	fmt.Fprintf(&b, "%d calls of %s are not stored: it %s after %.1f s, at %s, %.1f s into %q", len(loss.Calls), loss.sender,
		outcome, loss.wait().Seconds(), loss.Ended.Format(time.TimeOnly), loss.Ended.Sub(during.began).Seconds(), during.name)
	for _, warning := range loss.Warnings {
		fmt.Fprintf(&b, "\n  sender: %s", warning)
	}
	for _, try := range a.attemptsOf(loss) {
		fmt.Fprintf(&b, "\n  nginx: from %.1f to %.1f s, node %s, status %d",
			try.began.Sub(loss.Began).Seconds(), try.ended.Sub(loss.Began).Seconds(), try.node, try.status)
	}
	fmt.Fprintf(&b, "\n  calls: %v", loss.Calls)
	return b.String()
}

// tally sums up calls.
type tally struct {
	sent, stored, timely int
	// longestWait is by sender, and includes deliveries that failed.
	longestWait map[string]time.Duration
}

// tally sums up the calls whose deliveries match.
func (a *audit) tally(matches func(delivery) bool) tally {
	sum := tally{longestWait: map[string]time.Duration{}}
	for _, call := range a.calls() {
		d := a.deliveryOf(call)
		if !matches(d) {
			continue
		}
		sum.sent++
		if !a.missing[call] {
			sum.stored++
		}
		if d.Acknowledged && d.wait() <= timely {
			sum.timely++
		}
		sum.longestWait[d.sender] = max(sum.longestWait[d.sender], d.wait())
	}
	return sum
}

// String returns the cells of a table row. It rounds shares down, so that 100 % means all.
func (s tally) String() string {
	share := func(count int) float64 { return float64(10_000*count/max(s.sent, 1)) / 100 }
	cells := fmt.Sprintf("%d\t%d\t%.2f %%\t%.2f %%", s.sent, s.sent-s.stored, share(s.stored), share(s.timely))
	for _, sender := range senders {
		cells += fmt.Sprintf("\t%.1f s", s.longestWait[sender].Seconds())
	}
	return cells
}

// busyShare returns the share of the machine's CPU time that was used in the phases of a name.
func (p phases) busyShare(name string) float64 {
	var busy, idle float64
	for i, next := range p[1:] {
		if p[i].name == name {
			busy += next.busy - p[i].busy
			idle += next.idle - p[i].idle
		}
	}
	return busy / max(busy+idle, 1)
}

// String returns a table with a row for each name of a phase, one for each sender, and the total. A call belongs to the
// phase in which its delivery ended.
func (a *audit) String() string {
	var b strings.Builder
	table := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	row := func(format string, args ...any) { _, _ = fmt.Fprintf(table, format+"\n", args...) } // it writes to memory
	row("\tcalls\tlost\tstored\tacknowledged in %v\tlongest wait: %s\tCPU", timely, strings.Join(senders, "\t"))
	printed := map[string]bool{}
	for _, p := range a.phases {
		sum := a.tally(func(d delivery) bool { return a.phases.at(d.Ended).name == p.name })
		if sum.sent > 0 && !printed[p.name] {
			row("%s\t%v\t%.0f %%", p.name, sum, 100*a.phases.busyShare(p.name))
		}
		printed[p.name] = true
	}
	for _, sender := range senders {
		row("%s\t%v\t", sender, a.tally(func(d delivery) bool { return d.sender == sender }))
	}
	row("all\t%v\t", a.tally(func(delivery) bool { return true }))
	_ = table.Flush()
	return b.String()
}
