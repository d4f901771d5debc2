package telemetry

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Members is a node's view of its cluster.
type Members struct {
	// Leads is set if this node is the leader, and HasLeader if it knows the leader.
	Leads, HasLeader bool
	Term             uint64
	// Committed and Applied are indexes of log entries.
	Committed, Applied uint64
	// Contact is the time since the last contact with the leader: 0 on the leader, and negative if there was none.
	Contact time.Duration
	// Voters and NonVoters are those of the configuration.
	Voters, NonVoters int
	// IntendedVoters is how many voters the cluster should have.
	IntendedVoters int
	// Forwarded counts the commands forwarded to the leader, and ReadIndexes the read indexes that this node served to
	// others as leader.
	Forwarded, ReadIndexes uint64
	// Quarantined is set if this node's state has diverged from that of the others.
	Quarantined bool
	// Others are the other members, on the leader; none elsewhere.
	Others []Member
	// CertificateExpires is when the certificate that this node shows to peers ends; zero for never, or without one.
	CertificateExpires time.Time
}

// Member is another member as the leader knows it.
type Member struct {
	ID string
	// Lag is how many log entries it is not known to have.
	Lag uint64
	// Silence is the time since the leader sent the newest request that the member has answered, or since its election
	// if there is none.
	Silence time.Duration
}

// newMemberMetrics queries the node at each scrape. A failure affects only these metrics, not the scrape.
func newMemberMetrics(read func() (Members, error)) *collector {
	c := &collector{prefix: "cluster_", note: " As seen by this node."}
	leads := c.desc("leads", "1 while this node is the leader.")
	known := c.desc("leader_known", "1 while there is a leader.")
	term := c.desc("term", "Current Raft term.")
	committed := c.desc("committed_index", "Index of the last committed log entry.")
	applied := c.desc("applied_index", "Index of the last applied log entry.")
	contact := c.desc("leader_contact_seconds", "Time since the last contact with the leader; 0 on the leader, absent before the first contact.")
	members := c.desc("members", "Members of the configuration, by role.", "role")
	intended := c.desc("intended_voters", "Voters that the cluster should have; the automatic removal of a dead voter does not lower it.")
	forwarded := c.desc("commands_forwarded_total", "Commands that this node forwarded to the leader, including retries.")
	readIndexes := c.desc("read_indexes_answered_total", "Read index requests from followers that this node answered as the leader.")
	quarantined := c.desc("quarantined", "1 while this node is quarantined because its state differs from the majority's; it serves no requests.")
	lag := c.desc("member_lag", "Log entries that a member has not acknowledged. Reported by the leader.", "member")
	silence := c.desc("member_silence_seconds", "Time since the leader sent the last request that a member answered, or since it became leader. Reported by the leader.", "member")
	expires := prometheus.NewDesc(namespace+"_peer_certificate_expiry_timestamp_seconds",
		"Expiry time of this node's peer certificate, in Unix seconds; absent if it is derived from the cluster secret and never expires.", nil, nil)
	c.descs = append(c.descs, expires)
	c.collect = func(to sink) {
		now, err := read()
		if err != nil {
			to <- prometheus.NewInvalidMetric(leads, err)
			return
		}
		to.gauge(leads, truth(now.Leads))
		to.gauge(known, truth(now.HasLeader))
		to.gauge(term, float64(now.Term))
		to.gauge(committed, float64(now.Committed))
		to.gauge(applied, float64(now.Applied))
		if now.Contact >= 0 {
			to.gauge(contact, now.Contact.Seconds())
		}
		to.gauge(members, float64(now.Voters), "voter")
		to.gauge(members, float64(now.NonVoters), "non-voter")
		to.gauge(intended, float64(now.IntendedVoters))
		to.counter(forwarded, float64(now.Forwarded))
		to.counter(readIndexes, float64(now.ReadIndexes))
		to.gauge(quarantined, truth(now.Quarantined))
		for _, other := range now.Others {
			to.gauge(lag, float64(other.Lag), other.ID)
			to.gauge(silence, other.Silence.Seconds(), other.ID)
		}
		if !now.CertificateExpires.IsZero() {
			to.gauge(expires, float64(now.CertificateExpires.Unix()))
		}
	}
	return c
}

// truth converts a bool to 1 or 0.
func truth(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
