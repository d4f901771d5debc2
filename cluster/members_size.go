package cluster

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/membership"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
)

// intendedSize is the number of voters that the cluster should have. Like [removals], every node persists it and the
// leader exchanges it with each status request. It is not in the log, so it needs no feature level and is in no backup.
type intendedSize struct {
	node   *Node
	latest atomic.Pointer[peerpb.IntendedSize]

	// mu serializes changes of latest, and guards saved, the record that is on disk.
	mu    sync.Mutex
	saved *peerpb.IntendedSize
}

// openIntendedSize loads the record. An unreadable one does not stop the node, because the other members have copies.
func openIntendedSize(n *Node) *intendedSize {
	s := &intendedSize{node: n, saved: &peerpb.IntendedSize{}}
	if n.config.InMemory {
		return s
	}
	text, err := identity.Folder(n.config.Folder).IntendedSize()
	if text != nil && err == nil {
		err = protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(text, s.saved)
	}
	if err != nil {
		n.logger.Warn("ignoring the saved intended size of the cluster", "error", err)
		return s
	}
	s.latest.Store(s.saved)
	return s
}

// isOurs is false for a record from before a recovery, which gives the cluster a new id.
func (s *intendedSize) isOurs(r *peerpb.IntendedSize) bool {
	return r.GetVoters() > 0 && r.ClusterId == s.node.Identity().ClusterID
}

// current returns the record of this cluster, or nil.
func (s *intendedSize) current() *peerpb.IntendedSize {
	if r := s.latest.Load(); s.isOurs(r) {
		return r
	}
	return nil
}

// Voters implements membership.IntendedSize.
func (s *intendedSize) Voters() int { return int(s.current().GetVoters()) }

// Set implements membership.IntendedSize.
func (s *intendedSize) Set(term uint64, voters int) {
	s.merge(&peerpb.IntendedSize{
		ClusterId: s.node.Identity().ClusterID, Term: term, Sequence: s.current().GetSequence() + 1, Voters: int32(voters),
	})
}

// merge adopts a newer record. If saving it fails, the next exchange tries again.
func (s *intendedSize) merge(r *peerpb.IntendedSize) {
	s.mu.Lock()
	defer s.mu.Unlock()
	have := s.current()
	newer := s.isOurs(r) && cmp.Or(cmp.Compare(r.Term, have.GetTerm()), cmp.Compare(r.Sequence, have.GetSequence())) > 0
	if newer {
		have = r
		s.latest.Store(r)
	}
	if have == nil || have == s.saved || s.node.config.InMemory {
		return
	}
	text, err := protojson.Marshal(have)
	if err == nil {
		err = identity.Folder(s.node.config.Folder).SetIntendedSize(text)
	}
	if err == nil {
		s.saved = have
	} else if newer {
		s.node.logger.Warn("saving the intended size of the cluster failed; retrying", "error", err)
	}
}

// IntendedVoters returns how many voters the cluster should have, or 0 if this node has not learned that yet.
func (m *Members) IntendedVoters() int {
	if w := m.running.Load(); w != nil {
		return w.size.Voters()
	}
	return 0
}

// RemovalDelay returns how long a member must be down before this node, as the leader, removes it.
func (m *Members) RemovalDelay() time.Duration {
	return cmp.Or(m.config.Settings.Grace, membership.DefaultGrace)
}
