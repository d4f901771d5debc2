package telemetry

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Labels of [NodeEvents].
const (
	resultOK     = "ok"
	resultFailed = "failed"

	compareEqual    = "equal"
	compareDiffer   = "differ"
	compareDisputed = "disputed"

	askedLeader   = "leader"
	askedMajority = "majority"
)

// NodeEvents counts the events that a node reports about itself and its peers. Create it before the node, and pass it
// in [Options]. Its methods are safe for concurrent use and do not block.
type NodeEvents struct {
	leaderChanges, elections, clockAlarms, peersRefused, slowWrites prometheus.Counter
	clockAhead                                                      prometheus.Gauge
	memberChanges, comparisons, readFailures                        *prometheus.CounterVec
	certificates, secrets                                           *prometheus.CounterVec
	readIndex                                                       *prometheus.HistogramVec
	totals                                                          totals
}

// totals are counted by the [Metrics] that was given the NodeEvents.
type totals struct{ requests, errors, writes atomic.Uint64 }

// Totals returns the calls that the node's server has completed, those that failed, and its accepted writes.
func (e *NodeEvents) Totals() (requests, errors, writes uint64) {
	return e.totals.requests.Load(), e.totals.errors.Load(), e.totals.writes.Load()
}

// NewNodeEvents returns counters that start at 0.
func NewNodeEvents() *NodeEvents {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Namespace: namespace, Name: name, Help: help + " Counted on this node."})
	}
	vector := func(name, help string, labels []string, first ...[]string) *prometheus.CounterVec {
		v := prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: namespace, Name: name, Help: help + " Counted on this node."}, labels)
		for _, values := range first {
			v.WithLabelValues(values...)
		}
		return v
	}
	either := [][]string{{resultOK}, {resultFailed}}
	asked := [][]string{{askedLeader}, {askedMajority}}
	e := &NodeEvents{
		leaderChanges: counter("cluster_leader_changes_total", "Leader changes."),
		elections:     counter("cluster_elections_total", "Elections that this node started."),
		clockAlarms:   counter("cluster_clock_alarms_total", "Times that this leader detected clock skew against the voters."),
		peersRefused:  counter("peer_refused_total", "Connections and calls that the peer port rejected."),
		slowWrites:    counter("disk_slow_writes_total", "Raft log writes that took more than five seconds."),
		clockAhead: prometheus.NewGauge(prometheus.GaugeOpts{
			Namespace: namespace, Name: "cluster_clock_ahead_seconds", Help: "How far the clock of this leader was ahead of the median of the voters at the last alarm.",
		}),
		memberChanges: vector("cluster_member_changes_total", "Membership changes that this node made as the leader.", []string{"change", "result"}),
		comparisons: vector("cluster_digest_comparisons_total", "Comparisons of this node's state with those of the other members.", []string{"result"},
			[]string{compareEqual}, []string{compareDiffer}, []string{compareDisputed}),
		readFailures: vector("cluster_read_index_failures_total", "Read index requests that failed.", []string{"asked"}, asked...),
		certificates: vector("peer_certificate_reloads_total", "Reloads of the peer certificates from their files.", []string{"result"}, either...),
		secrets:      vector("peer_secret_reloads_total", "Reloads of the cluster secrets from their file.", []string{"result"}, either...),
		readIndex: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Namespace: namespace, Name: "cluster_read_index_seconds", Help: "Duration of read index requests; one request serves all waiting reads.",
			Buckets: []float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1},
		}, []string{"asked"}),
	}
	for _, one := range asked {
		e.readIndex.WithLabelValues(one...)
	}
	for _, change := range []string{"add", "move", "promote", "demote", "remove"} {
		e.memberChanges.WithLabelValues(change, resultOK)
		e.memberChanges.WithLabelValues(change, resultFailed)
	}
	return e
}

func (e *NodeEvents) parts() []prometheus.Collector {
	return []prometheus.Collector{
		e.leaderChanges, e.elections, e.clockAlarms, e.peersRefused, e.slowWrites, e.clockAhead, e.memberChanges, e.comparisons, e.readFailures,
		e.certificates, e.secrets, e.readIndex,
	}
}

// Describe implements prometheus.Collector.
func (e *NodeEvents) Describe(to chan<- *prometheus.Desc) {
	for _, part := range e.parts() {
		part.Describe(to)
	}
}

// Collect implements prometheus.Collector.
func (e *NodeEvents) Collect(to chan<- prometheus.Metric) {
	for _, part := range e.parts() {
		part.Collect(to)
	}
}

func result(err error) string {
	if err != nil {
		return resultFailed
	}
	return resultOK
}

// LeaderChanged counts a change of leader.
func (e *NodeEvents) LeaderChanged() { e.leaderChanges.Inc() }

// SlowDisk counts a slow write to the log.
func (e *NodeEvents) SlowDisk() { e.slowWrites.Inc() }

// Elected counts an election in which this node requested votes.
func (e *NodeEvents) Elected() { e.elections.Inc() }

// Clock records how far this leader's clock is ahead of the others'.
func (e *NodeEvents) Clock(ahead time.Duration) {
	e.clockAlarms.Inc()
	e.clockAhead.Set(ahead.Seconds())
}

// MemberChange counts a change of the members: `add`, `promote` …
func (e *NodeEvents) MemberChange(change string, err error) {
	e.memberChanges.WithLabelValues(change, result(err)).Inc()
}

// Compared records a consistency check: how many replicas diverged, or that they could not be identified.
func (e *NodeEvents) Compared(wrong int, disputed bool) {
	found := compareEqual
	if disputed {
		found = compareDisputed
	} else if wrong > 0 {
		found = compareDiffer
	}
	e.comparisons.WithLabelValues(found).Inc()
}

// ReadIndex records a ReadIndex request: from a follower to the leader, or from the leader to a majority.
func (e *NodeEvents) ReadIndex(ofLeader bool, took time.Duration, err error) {
	asked := askedMajority
	if ofLeader {
		asked = askedLeader
	}
	if err != nil {
		e.readFailures.WithLabelValues(asked).Inc()
		return
	}
	e.readIndex.WithLabelValues(asked).Observe(took.Seconds())
}

// Certificates counts a reload of the certificates, by its result.
func (e *NodeEvents) Certificates(err error) { e.certificates.WithLabelValues(result(err)).Inc() }

// Secrets counts a reload of the secrets, by its result.
func (e *NodeEvents) Secrets(err error) { e.secrets.WithLabelValues(result(err)).Inc() }

// PeerRefused counts a refusal on the peer port.
func (e *NodeEvents) PeerRefused() { e.peersRefused.Inc() }
