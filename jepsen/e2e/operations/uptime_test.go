//go:build linux

package operations

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/faults"
	jepsencheck "github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
)

var (
	uptimeCalls = flag.Int64("uptime-calls", 0, "least number of calls in the uptime test; 0 skips the test")
	uptimePace  = flag.Duration("uptime-pace", 500*time.Millisecond, "time between two conversations of one sender")
	uptimeHold  = flag.Duration("uptime-hold", 15*time.Second, "duration of each fault")
	uptimeNames = flag.String("uptime-faults",
		"leader-killed,follower-killed,leader-paused,follower-paused,leader-isolated,follower-isolated,"+
			"leader-disk-hung,follower-disk-hung,rolling-restart",
		"the faults that take turns")
)

// A pause follows each fault, once the cluster is whole again. It varies by an exporter's period, or every fault could
// fall between two exports.
const (
	minFaultPause = 3 * time.Second
	exportPeriod  = 5 * time.Second
)

// silencingFaults leave a request on their node without an answer, so an exporter may not get to retry it.
var silencingFaults = []string{"leader-paused", "follower-paused", "leader-isolated", "follower-isolated"}

// TestUptime injects each fault once, and then continues in turn until enough calls are sent.
func TestUptime(t *testing.T) {
	if *uptimeCalls == 0 {
		t.Skip("slow, and needs root, nginx and Python: make uptime runs it")
	}
	turns := must(faults.Named(strings.Split(*uptimeNames, ",")...))(t)
	p := &proxied{binary: binary(t), dir: runDir(t)}
	p.createKeys(t)
	var events bytes.Buffer
	began := time.Now()
	recorder := history.NewRecorder(&events, func() time.Duration { return time.Since(began) })
	load := &senderLoad{}
	rig := must(faults.Start(t.Context(), faults.Config{
		Binary: p.binary, Dir: p.dir, Needs: faults.Ways | faults.Power, Secure: true, Hold: *uptimeHold, History: recorder,
		Args: []string{"--base-path", "/graph", "--max-connections-per-address", "0"},
		Open: func(context.Context, *faults.Rig) (faults.Load, error) { return load, nil },
	}))(t)
	t.Cleanup(func() { check(t, errors.Join(rig.Close(), rig.Keep())) })

	var run phases
	run.begin(t, "no fault")
	via := route{security: rig.Security(), launch: rig.StartClient, nodes: rig.Cluster.Addresses(), direct: true}
	load.traffic = startTraffic(t, p, via, *uptimePace)
	turn := 0
	for ; turn < len(turns) || load.traffic.playedCalls.Load() < *uptimeCalls; turn++ {
		fault := turns[turn%len(turns)]
		run.begin(t, fault.Name)
		must(fault.Hurt(t.Context(), rig))(t)
		<-time.After(minFaultPause + rand.N(exportPeriod))
	}
	load.traffic.stop()
	elapsed := time.Since(run[0].began)
	check(t, errors.Join(rig.Rest(t.Context()), recorder.Close()))

	result := load.traffic.audit(t, rig.Cluster, run, p.dir)
	onsets := silenceOnsets(t, must(history.Read(&events, "faults"))(t), began, rig.Cluster)
	var exports, calls int
	for _, loss := range result.losses() {
		if !result.wasInFlight(loss, onsets) {
			t.Error(result.explain(loss))
			continue
		}
		t.Logf("in flight when its node froze or was cut off: %s", result.explain(loss))
		exports++
		calls += len(loss.Calls)
	}
	fmt.Printf("\n%s\n%d faults in %.0f s, at %.0f calls/s\n", result, turn, elapsed.Seconds(),
		float64(load.traffic.playedCalls.Load())/elapsed.Seconds())
	fmt.Printf("lost in flight on a node that froze or was cut off: %d exports with %d calls\n\n", exports, calls)
}

// onset is the injection of a fault on the node with an API address. The fault took effect between from and to.
type onset struct {
	node     string
	from, to time.Time
}

// silenceOnsets returns the injections of silencingFaults in a history that began at a given time.
func silenceOnsets(t *testing.T, ops []history.Op, began time.Time, c *cluster.Cluster) (onsets []onset) {
	addresses := map[string]string{}
	for _, node := range c.Nodes {
		addresses[node.Name()] = node.Addresses().API
	}
	var invoked time.Time
	for _, op := range ops {
		var fault jepsencheck.NemesisFault
		check(t, op.Decode(&fault))
		if op.F != jepsencheck.NemesisInject || !slices.Contains(silencingFaults, fault.Fault) {
			continue
		}
		if op.Type == history.Invoke {
			invoked = began.Add(op.Time)
			continue
		}
		onsets = append(onsets, onset{addresses[fault.Detail], invoked, began.Add(op.Time)})
	}
	return onsets
}

// wasInFlight reports whether nginx's log has a request of a failed delivery that was open on a node at an onset.
func (a *audit) wasInFlight(loss delivery, onsets []onset) bool {
	if loss.Acknowledged {
		return false
	}
	for _, try := range a.attemptsOf(loss) {
		for _, o := range onsets {
			open := !try.began.After(o.to) && try.ended.After(o.from)
			if open && try.node == o.node {
				return true
			}
		}
	}
	return false
}

// senderLoad has the methods of faults.Load that a fault calls. The test starts, stops and audits the traffic itself.
type senderLoad struct {
	faults.Load
	traffic *traffic
}

func (l *senderLoad) Gap(ctx context.Context, since time.Time) (time.Duration, error) {
	err := l.traffic.awaitAcknowledgement(ctx, "sdk", since)
	return time.Since(since), err
}

// LongestGap only feeds the result of a fault, which the test ignores: the audit has the waits.
func (*senderLoad) LongestGap(_, _ time.Time) time.Duration { return 0 }

func (*senderLoad) Close() {}
