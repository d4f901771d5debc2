package telemetry

import (
	"github.com/hashicorp/go-metrics"
	"github.com/prometheus/client_golang/prometheus"
)

// A raftKind says how a measurement of the Raft and gossip libraries is exported.
type raftKind int

const (
	raftTimer       raftKind = iota // a histogram in seconds, of a sample in milliseconds
	raftEntries                     // a histogram of log entries
	raftBytes                       // a histogram of bytes
	raftCounter                     // a counter
	raftGauge                       // a gauge
	raftMillisGauge                 // a gauge in seconds, of a value in milliseconds
)

// A raftName gives a library's metric a name that follows the Prometheus conventions. Names lack the namespace.
type raftName struct {
	original, name string
	kind           raftKind
	// label is `member` or `rpc` if the library's only label is kept under that name. Such series appear on first use.
	label string
	help  string
}

func raftNames() []raftName {
	return []raftName{
		{"raft_apply", "raft_proposals_total", raftCounter, "", "Log entries proposed on the leader."},
		{"raft_verify_leader", "raft_leader_verifications_total", raftCounter, "", "Quorum checks of this node's leadership."},
		{"raft_state_follower", "raft_became_follower_total", raftCounter, "", "Transitions to follower."},
		{"raft_state_candidate", "raft_became_candidate_total", raftCounter, "", "Transitions to candidate."},
		{"raft_state_leader", "raft_became_leader_total", raftCounter, "", "Transitions to leader."},
		{"raft_transition_heartbeat_timeout", "raft_heartbeat_timeouts_total", raftCounter, "", "Times that the leader's heartbeat timed out."},
		{"raft_transition_leader_lease_timeout", "raft_lease_timeouts_total", raftCounter, "", "Times that this leader stepped down for lack of a quorum."},
		{"raft_replication_appendEntries_logs", "raft_replicated_entries_total", raftCounter, "member", "Log entries sent to a member."},
		{"raft_commitTime", "raft_commit_seconds", raftTimer, "", "Time from dispatch to commit of a log entry, on the leader."},
		{"raft_leader_dispatchLog", "raft_dispatch_seconds", raftTimer, "", "Time that the leader takes to append a batch to its log."},
		{"raft_leader_lastContact", "raft_follower_contact_seconds", raftTimer, "", "Age of the last contact with a follower, at each lease check."},
		{"raft_boltdb_storeLogs", "raft_log_append_seconds", raftTimer, "", "Time to append a batch to the log, fsync included."},
		{"raft_boltdb_getLog", "raft_log_read_seconds", raftTimer, "", "Time to read a log entry from disk."},
		{"raft_compactLogs", "raft_log_compact_seconds", raftTimer, "", "Time to compact the log."},
		{"raft_fsm_applyBatch", "raft_fsm_apply_seconds", raftTimer, "", "Time to apply a batch of log entries."},
		{"raft_fsm_enqueue", "raft_fsm_enqueue_seconds", raftTimer, "", "Time to queue committed entries for the state machine."},
		{"raft_fsm_snapshot", "raft_fsm_snapshot_seconds", raftTimer, "", "Time for which a snapshot blocks the state machine."},
		{"raft_fsm_restore", "raft_fsm_restore_seconds", raftTimer, "", "Time to restore the state machine from a snapshot."},
		{"raft_snapshot_takeSnapshot", "raft_snapshot_seconds", raftTimer, "", "Total time to take a snapshot."},
		{"raft_snapshot_create", "raft_snapshot_create_seconds", raftTimer, "", "Time to open a new snapshot."},
		{"raft_snapshot_persist", "raft_snapshot_persist_seconds", raftTimer, "", "Time to persist a snapshot."},
		{"raft_candidate_electSelf", "raft_election_seconds", raftTimer, "", "Time to request one peer's vote."},
		{"raft_candidate_preElectSelf", "raft_pre_vote_seconds", raftTimer, "", "Time to request one peer's pre-vote."},
		{"raft_rpc_appendEntries", "raft_rpc_append_seconds", raftTimer, "", "Time that a follower takes to handle AppendEntries."},
		{"raft_rpc_appendEntries_storeLogs", "raft_rpc_append_store_seconds", raftTimer, "", "The part of AppendEntries that stores entries."},
		{"raft_rpc_appendEntries_processLogs", "raft_rpc_append_process_seconds", raftTimer, "", "The part of AppendEntries that queues committed entries."},
		{"raft_rpc_requestVote", "raft_rpc_vote_seconds", raftTimer, "", "Time to handle RequestVote."},
		{"raft_rpc_installSnapshot", "raft_rpc_install_snapshot_seconds", raftTimer, "", "Time to receive and install a snapshot."},
		{"raft_replication_appendEntries_rpc", "raft_replication_seconds", raftTimer, "member", "Round trip of AppendEntries to a member."},
		{"raft_replication_heartbeat", "raft_heartbeat_seconds", raftTimer, "member", "Round trip of a heartbeat to a member."},
		{"raft_replication_installSnapshot", "raft_snapshot_send_seconds", raftTimer, "member", "Time to send a snapshot to a member."},
		{"raft_net_getRPCType", "raft_transport_wait_seconds", raftTimer, "", "Time that a peer connection waits for its next request."},
		{"raft_net_rpcDecode", "raft_transport_decode_seconds", raftTimer, "rpc", "Time to decode a peer's request."},
		{"raft_net_rpcEnqueue", "raft_transport_enqueue_seconds", raftTimer, "rpc", "Time to queue a peer's request."},
		{"raft_net_rpcRespond", "raft_transport_respond_seconds", raftTimer, "rpc", "Time to answer a peer's request."},
		{"raft_boltdb_logsPerBatch", "raft_log_batch_entries", raftEntries, "", "Entries in a batch that is appended to the log."},
		{"raft_fsm_applyBatchNum", "raft_fsm_batch_entries", raftEntries, "", "Entries in a batch that is applied."},
		{"raft_boltdb_logSize", "raft_log_entry_bytes", raftBytes, "", "Size of a log entry."},
		{"raft_boltdb_logBatchSize", "raft_log_batch_bytes", raftBytes, "", "Size of a batch that is appended to the log."},
		{"raft_commitNumLogs", "raft_last_commit_entries", raftGauge, "", "Entries that the leader last committed at once."},
		{"raft_leader_dispatchNumLogs", "raft_last_dispatch_entries", raftGauge, "", "Entries that the leader last appended at once."},
		{"raft_leader_oldestLogAge", "raft_oldest_log_age_seconds", raftMillisGauge, "", "Age of the leader's oldest log entry."},
		{"memberlist_probeNode", "gossip_probe_seconds", raftTimer, "", "Time to probe a node."},
		{"memberlist_pushPullNode", "gossip_sync_seconds", raftTimer, "", "Time to exchange the full gossip state with a node."},
	}
}

// A raftSeries records one measurement under its conventional name.
type raftSeries func(value float64, labels []string)

// register creates the metric. Without a label, its series exists from now on.
func (n raftName) register(registerer prometheus.Registerer) (raftSeries, error) {
	opts := prometheus.Opts{Namespace: namespace, Name: n.name, Help: n.help}
	var labels []string
	if n.label != "" {
		labels = []string{n.label}
	}
	divisor := 1.0
	if n.kind == raftTimer || n.kind == raftMillisGauge {
		divisor = 1000
	}
	switch n.kind {
	case raftGauge, raftMillisGauge:
		gauge := prometheus.NewGauge(prometheus.GaugeOpts(opts))
		return func(v float64, _ []string) { gauge.Set(v / divisor) }, registerer.Register(gauge)
	case raftCounter:
		counter := prometheus.NewCounterVec(prometheus.CounterOpts(opts), labels)
		if labels == nil {
			counter.WithLabelValues()
		}
		return func(v float64, l []string) { counter.WithLabelValues(l...).Add(max(v, 0)) }, registerer.Register(counter)
	}
	buckets := map[raftKind][]float64{
		raftTimer:   {.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, 1, 5, 30},
		raftEntries: {1, 2, 4, 8, 16, 32, 64},
		raftBytes:   prometheus.ExponentialBuckets(256, 4, 9),
	}[n.kind]
	histogram := prometheus.NewHistogramVec(
		prometheus.HistogramOpts{Namespace: namespace, Name: n.name, Help: n.help, Buckets: buckets}, labels)
	if labels == nil {
		histogram.WithLabelValues()
	}
	return func(v float64, l []string) { histogram.WithLabelValues(l...).Observe(v / divisor) }, registerer.Register(histogram)
}

// renamingSink records measurements under their conventional names, and passes on those that have none.
type renamingSink struct {
	metrics.MetricSink
	// series is keyed by the library's name, each part preceded by an underscore. It does not change.
	series map[string]renamed
}

type renamed struct {
	record  raftSeries
	labeled bool
}

func newRenamingSink(others metrics.MetricSink, registerer prometheus.Registerer) (*renamingSink, error) {
	s := &renamingSink{MetricSink: others, series: map[string]renamed{}}
	for _, n := range raftNames() {
		record, err := n.register(registerer)
		if err != nil {
			return nil, err
		}
		s.series["_"+namespace+"_"+n.original] = renamed{record, n.label != ""}
	}
	return s, nil
}

// record reports whether a measurement has a conventional name.
func (s *renamingSink) record(parts []string, value float32, labels []metrics.Label) bool {
	var buffer [64]byte
	series, ok := s.series[string(joinName(buffer[:0], parts))]
	switch {
	case ok && !series.labeled:
		series.record(float64(value), nil)
	case ok && len(labels) > 0:
		series.record(float64(value), []string{labels[0].Value})
	}
	return ok
}

// joinName appends each part to name, preceded by an underscore.
func joinName(name []byte, parts []string) []byte {
	for _, p := range parts {
		name = append(append(name, '_'), p...)
	}
	return name
}

func (s *renamingSink) AddSample(parts []string, v float32)   { s.AddSampleWithLabels(parts, v, nil) }
func (s *renamingSink) IncrCounter(parts []string, v float32) { s.IncrCounterWithLabels(parts, v, nil) }
func (s *renamingSink) SetGauge(parts []string, v float32)    { s.SetGaugeWithLabels(parts, v, nil) }

func (s *renamingSink) AddSampleWithLabels(parts []string, v float32, labels []metrics.Label) {
	if !s.record(parts, v, labels) {
		s.MetricSink.AddSampleWithLabels(parts, v, labels)
	}
}

func (s *renamingSink) IncrCounterWithLabels(parts []string, v float32, labels []metrics.Label) {
	if !s.record(parts, v, labels) {
		s.MetricSink.IncrCounterWithLabels(parts, v, labels)
	}
}

func (s *renamingSink) SetGaugeWithLabels(parts []string, v float32, labels []metrics.Label) {
	if !s.record(parts, v, labels) {
		s.MetricSink.SetGaugeWithLabels(parts, v, labels)
	}
}
