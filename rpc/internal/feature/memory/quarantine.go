package memory

// A quarantined document is in more places than its node. If an application pasted a poisoned page into Ada's question, a recall of
// the question would give it to a model again. This file applies quarantines to such messages, to resent answers, and to memories.

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/quarantine"
)

// Quarantined returns the filter of what source quarantines withhold in a snapshot.
func (m *Service) Quarantined(st *txn.Snapshot) *quarantine.Filter {
	return m.Quarantines.NewFilter(st)
}

// withoutQuarantined returns a user's message without the quarantined documents that the application pasted into it.
func (r *rule) withoutQuarantined(text, sessionID string) string {
	blanked := r.quarantines.DocumentsOf(sessionID).Blank(text)
	if blanked == text {
		return text
	}
	return strings.Join(strings.Fields(blanked), " ")
}

// quotesQuarantined reports whether a fact was extracted from a quarantined document that is pasted into a turn, and
// not from the user's words.
func (r *rule) quotesQuarantined(m *pb.Memory, turn *pb.Node) bool {
	quoted := r.quarantines.DocumentsOf(turn.SessionId).Quoted(turn.GetPrompt().GetContent(), m.Metadata[stored.QuoteMetadata])
	return len(quoted) > 0
}

// followsQuarantined reports whether a call answered in a session that begins with the copy of a quarantined answer. The
// quarantine itself does not reach a copy whose question had lost the document while the original was archived. A stock
// answer has other originals too. An original may itself follow such a copy, so earlier sessions are read, each once.
func (r *rule) followsQuarantined(answer *pb.Node) bool {
	if stored.Call(answer) == nil || r.quarantines.IsEmpty() {
		return false
	}
	follows, known := r.afterQuarantined[answer.SessionId]
	if known {
		return follows
	}
	r.afterQuarantined[answer.SessionId] = false // times may be equal, and so lead from an original back to this session
	follows = slices.ContainsFunc(r.copies.LeadingCopies(answer.SessionId, stored.ResponseType), r.copiesQuarantined)
	r.afterQuarantined[answer.SessionId] = follows
	return follows
}

// copiesQuarantined reports whether a turn is a resent answer, and a quarantine withholds all its originals in earlier sessions.
func (r *rule) copiesQuarantined(resent *pb.Node) bool {
	if resent.GetResponse() == nil || r.quarantines.IsEmpty() {
		return false
	}
	earlier := slices.DeleteFunc(slices.Clone(r.copies.Originals(resent)), func(original *pb.Node) bool {
		return original.SessionId == resent.SessionId || graph.Time(original) > graph.Time(resent)
	})
	isAllowed := func(n *pb.Node) bool { return r.quarantines.Allows(n.Id) && !r.followsQuarantined(n) }
	return len(earlier) > 0 && !slices.ContainsFunc(earlier, isAllowed)
}

// withhold makes a list leave out the quarantined memories of a snapshot, unless its request includes them.
func (m *Service) withhold(st *txn.Snapshot, l memoryList) *quarantine.Filter {
	if l.request.IncludeQuarantined {
		return &quarantine.Filter{}
	}
	withheld := m.Quarantined(st)
	l.Narrow = withheld.Narrow(l.Narrow)
	return withheld
}

// checkWithheld refuses a batch that expects a key to be free, when the key's memory is only withheld. With
// MEMORY_CHANGED as the error, the caller would read and retry for ever.
func (m *Service) checkWithheld(st *txn.Snapshot, batch *pb.BatchMemoriesRequest) error {
	refs, withheld := slices.Concat(batch.Checks, batch.Deletes), m.Quarantined(st)
	for _, put := range batch.Puts {
		refs = append(refs, &pb.MemoryRef{Namespace: put.Namespace, Key: put.Key, IfVersion: put.IfVersion})
	}
	for _, ref := range refs {
		if ref.IfVersion == nil || *ref.IfVersion != 0 {
			continue
		}
		s, err := find(st.Graph, ref)
		if err != nil {
			return err
		}
		if s.Node != nil && !withheld.Allows(s.Id) {
			return cmp.Or[error](withheld.Err(), &graph.Error{
				Kind: graph.Precondition, Reason: "MEMORY_QUARANTINED", ResourceType: "memory", ResourceName: s.GetId(),
				Message: "a source quarantine withholds memory " + s.GetId() + ", which has this key: supersede or delete it",
			})
		}
	}
	return nil
}

// replacesWithheld reports whether a put may replace or supersede a quarantined memory.
func (m *Service) replacesWithheld(ctx context.Context, puts []*pb.PutMemoryRequest) bool {
	return m.Quarantines != nil && m.Quarantines.AffectsAny(ctx, func(v graph.View) (ids []string, _ error) {
		for _, put := range puts {
			old, err := find(v, &pb.MemoryRef{Namespace: put.Namespace, Key: put.Key})
			if err != nil {
				return nil, err
			}
			ids = append(ids, old.GetId(), put.Supersedes)
		}
		return slices.DeleteFunc(ids, func(id string) bool { return id == "" }), nil
	})
}
