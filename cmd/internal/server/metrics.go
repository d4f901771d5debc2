package server

import (
	"iter"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/nodeapi"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
)

// newRaftCollector installs the sink for the metrics of Raft and its log store, and returns their collector. The sink
// is global to the process and Raft uses it from its start, so this must run before the node is opened.
func newRaftCollector() (prometheus.Collector, error) {
	registry := prometheus.NewRegistry()
	sink, err := telemetry.NewRaftSink(registry)
	if err != nil {
		return nil, err
	}
	return registry, telemetry.MeasureRaft(sink)
}

// healthMetrics returns the gauges of the node's health state.
func healthMetrics(node *cluster.Node) prometheus.Collector {
	return telemetry.NewHealthGauges(func() iter.Seq2[string, error] { return node.Health().Checks() })
}

// diskMetrics returns the source of the node's disk gauges.
func diskMetrics(node *cluster.Node) func() telemetry.Disk {
	return func() telemetry.Disk {
		d := node.Disk()
		store := node.Integrity()
		return telemetry.Disk{
			Free: d.Free, Reserve: d.Reserve, Ballast: d.Ballast, Refusing: d.Refusing, DamagedStores: node.DamagedStores(),
			Corrupt: store.Corrupt, Refills: store.Refills, ScrubbedBytes: store.ScrubbedBytes, ScrubbedAt: store.ScrubbedAt,
		}
	}
}

// nodeEvents returns the node callbacks that update count and report failing maintenance to admin.
func nodeEvents(count *telemetry.NodeEvents, admin *nodeapi.Admin) cluster.Events {
	return cluster.Events{
		LeaderChanged: func(string) { count.LeaderChanged() },
		Stood:         count.Elected,
		ReadIndex:     count.ReadIndex,
		Clock:         func(ahead time.Duration, _ bool) { count.Clock(ahead) },
		Compared:      count.Compared,
		Maintained:    admin.ReportJob,
		SlowDisk:      func(string, time.Duration) { count.SlowDisk() },
	}
}

// memberMetrics returns the source of the node's Raft and membership gauges.
func memberMetrics(node *cluster.Node, admin *nodeapi.Admin, expires func() time.Time) func() (telemetry.Members, error) {
	return func() (telemetry.Members, error) {
		s, err := node.Status()
		voters := s.Members.Voters()
		var others []telemetry.Member
		for _, p := range node.Progress() {
			lag := s.LastLog - min(s.LastLog, p.Match)
			others = append(others, telemetry.Member{ID: p.NodeID, Lag: lag, Silence: p.Silence})
		}
		return telemetry.Members{
			Forwarded: s.CommandsForwarded, ReadIndexes: s.ReadIndexesAnswered, Quarantined: node.Quarantine() != nil,
			Others: others, CertificateExpires: expires(), IntendedVoters: admin.IntendedVoters(s.Members),
			Leads: s.Leader.NodeID == s.NodeID, HasLeader: s.Leader.NodeID != "", Term: s.Term,
			Committed: s.Committed, Applied: s.Applied,
			Contact: s.LastContact, Voters: voters, NonVoters: len(s.Members.Servers) - voters,
		}, err
	}
}
