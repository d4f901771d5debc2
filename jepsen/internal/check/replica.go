package check

import (
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
)

// Operations that inspect single nodes.
const (
	// ReplicaState returns the ReplicaAnswer of the responding node.
	ReplicaState = "replica-state"
	// ReplicaLog returns ReplicaEntries of the responding node.
	ReplicaLog = "replica-log"
)

// ReplicaAnswer is a node's status. Fields that were not requested are zero.
type ReplicaAnswer struct {
	// Life is the incarnation: it counts the starts of the node's process.
	Life     int    `json:"life,omitempty"`
	Revision uint64 `json:"revision,omitempty"`
	// Digest is the digest of its state at Revision.
	Digest  string `json:"digest,omitempty"`
	Applied uint64 `json:"applied,omitempty"`
	Term    uint64 `json:"term,omitempty"`
	// Leader reports that the node considers itself the leader in Term.
	Leader bool `json:"leader,omitempty"`
}

// ReplicaEntries is a range of the committed log, as digests of its entries.
type ReplicaEntries struct {
	First   uint64   `json:"first"`
	Entries []string `json:"entries"`
}

// Replicas checks that all nodes are one state machine: equal states at equal revisions, equal committed logs, applied
// indexes and terms that never decrease, and at most one leader per term.
func Replicas(ops []history.Op) Verdict { return replicas().check(ops) }

func replicas() checker[*replicaState] {
	return checker[*replicaState]{
		name:    "replica",
		opNames: []string{ReplicaState, ReplicaLog},
		read:    readReplicas,
		rules: []rule[*replicaState]{
			{"digest", (*replicaState).digests},
			{"applied-back", (*replicaState).appliedBack},
			{"term-back", (*replicaState).termBack},
			{"one-leader", (*replicaState).oneLeader},
			{"log", (*replicaState).logs},
		},
	}
}

type replicaState struct {
	states  []read[ReplicaAnswer]
	entries []read[ReplicaEntries]
}

func readReplicas(ops []history.Op) (*replicaState, map[string]int, error) {
	s := &replicaState{}
	calls := named(ops, ReplicaState, ReplicaLog)
	var err error
	if s.states, err = reads[ReplicaAnswer](calls, ReplicaState); err != nil {
		return nil, nil, err
	}
	if s.entries, err = reads[ReplicaEntries](calls, ReplicaLog); err != nil {
		return nil, nil, err
	}
	digests := 0
	for _, r := range s.states {
		if r.answer.Digest != "" {
			digests++
		}
	}
	counts := map[string]int{"states": len(s.states), "digests": digests, "logs": len(s.entries)}
	if len(s.states)+len(s.entries) == 0 {
		return nil, counts, errNoData
	}
	return s, counts, nil
}

// digests: all states at one revision have the same digest.
func (s *replicaState) digests(f *findings) {
	first := map[uint64]read[ReplicaAnswer]{}
	for _, r := range s.states {
		if r.answer.Digest == "" {
			continue
		}
		previous, known := first[r.answer.Revision]
		if !known {
			first[r.answer.Revision] = r
		} else if previous.answer.Digest != r.answer.Digest {
			f.add("digest", proof(previous.Call, r.Call), "at revision %d the state of %s is %s, that of %s is %s",
				r.answer.Revision, previous.Return.Node, previous.answer.Digest, r.Return.Node, r.answer.Digest)
		}
	}
}

// appliedBack: a node's applied index never decreases within one incarnation.
func (s *replicaState) appliedBack(f *findings) {
	s.checkMonotonic("applied-back", f, func(r read[ReplicaAnswer]) (string, uint64) {
		return fmt.Sprintf("%s in incarnation %d has applied", r.Return.Node, r.answer.Life), r.answer.Applied
	})
}

// termBack: a node's term never decreases, even across restarts, because a vote is durable before it is sent.
func (s *replicaState) termBack(f *findings) {
	s.checkMonotonic("term-back", f, func(r read[ReplicaAnswer]) (string, uint64) { return r.Return.Node + " is in term", r.answer.Term })
}

// checkMonotonic reports a value that is lower than in a read that completed earlier. 0 means that the value is absent.
func (s *replicaState) checkMonotonic(rule string, f *findings, measure func(read[ReplicaAnswer]) (subject string, value uint64)) {
	highest := map[string]read[ReplicaAnswer]{}
	previous := func(subject string) uint64 {
		before, known := highest[subject]
		if !known {
			return 0
		}
		_, value := measure(before)
		return value
	}
	sweep(s.states, func(before read[ReplicaAnswer]) {
		if subject, value := measure(before); value > previous(subject) {
			highest[subject] = before
		}
	}, func(r read[ReplicaAnswer]) {
		if subject, value := measure(r); value != 0 && value < previous(subject) {
			f.add(rule, proof(highest[subject].Call, r.Call), "%s %d after %d", subject, value, previous(subject))
		}
	})
}

// oneLeader: a term has at most one leader.
func (s *replicaState) oneLeader(f *findings) {
	first := map[uint64]read[ReplicaAnswer]{}
	for _, r := range s.states {
		if !r.answer.Leader {
			continue
		}
		previous, known := first[r.answer.Term]
		if !known {
			first[r.answer.Term] = r
		} else if previous.Return.Node != r.Return.Node {
			f.add("one-leader", proof(previous.Call, r.Call), "%s and %s both lead in term %d",
				previous.Return.Node, r.Return.Node, r.answer.Term)
		}
	}
}

// logs: all committed entries at one index are equal.
func (s *replicaState) logs(f *findings) {
	type observation struct {
		digest string
		at     read[ReplicaEntries]
	}
	first := map[uint64]observation{}
	for _, r := range s.entries {
		for i, digest := range r.answer.Entries {
			index := r.answer.First + uint64(i)
			previous, known := first[index]
			if !known {
				first[index] = observation{digest, r}
			} else if previous.digest != digest {
				f.add("log", proof(previous.at.Call, r.Call), "committed entry %d is %s at %s and %s at %s",
					index, previous.digest, previous.at.Return.Node, digest, r.Return.Node)
			}
		}
	}
}
