package record

// This file reads the facts of archived sessions.

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/facts"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// UnscopedArchivedSession returns the session of a trace's archived call if it lacks a key or a user that has now
// arrived, or else "".
func UnscopedArchivedSession(snap *txn.Snapshot, v *facts.View, traceID string, hasKey, hasUser bool) (string, error) {
	if !hasKey && !hasUser || !v.Any() {
		return "", nil
	}
	n, err := stored.First(stored.At(v, v.LookupArchived(recorded.TraceKey(traceID))))
	if n == nil {
		return "", err
	}
	p := newPlanner(nil, snap)
	if hasKey && !p.isKeyed(n.SessionId) || hasUser && len(p.usersOf(n.SessionId)) == 0 {
		return n.SessionId, p.Err
	}
	return "", p.Err
}
