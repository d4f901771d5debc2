package ownership

// A span may wait for the rest of its trace before it gets a session. If it names Ada, a search of the sessions misses it, and it
// would create a session for her after the erasure. This file finds the traces of such spans.

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/keyed"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/pending"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// addWaitingTraces adds the marks of the traces with a waiting span that would give its session a metadata entry.
func (s *Subject) addWaitingTraces(key, value string) error {
	if key == subject.User { // a span names its user under this key only
		key = recorded.UserMetadata
	}
	if key != recorded.UserMetadata && key != recorded.SessionKeyMetadata {
		return nil
	}
	st := s.source.st
	nodes := s.source.withTerms(stored.PendingType, st.Digester().Digest(key, value), pieceTerm)
	names := func(scope ingest.Scope) bool {
		if key == recorded.SessionKeyMetadata {
			return scope.Session == value
		}
		return scope.NamedUser() == value // the owner of a proxy's key is in the traces of all its users
	}
	return pending.Each(st, nodes, func(entry *pending.Entry) {
		if value != "" && slices.ContainsFunc(ingest.ScopesOf(entry), names) {
			s.Marks[string(recorded.TraceMark(entry.TraceID))] = true
		}
	})
}

func waitingTerms(tx *derived.Tx, v *store.NodeVersion) (terms []string, _ error) {
	n, err := v.Node()
	if err != nil {
		return nil, err
	}
	d := digesterOf(tx)
	entry := pending.Read(keyed.SecretOf(d), n)
	if entry.Data == nil {
		return []string{pieceTerm}, nil
	}
	for _, e := range subjectsOf(entry) {
		terms = append(terms, d.Digest(e.key, e.value))
	}
	return terms, nil
}

type metadataEntry struct{ key, value string }

// subjectsOf returns the metadata that waiting spans would give their sessions.
func subjectsOf(entry *pending.Entry) (all []metadataEntry) {
	for _, scope := range ingest.ScopesOf(entry) {
		all = append(all, metadataEntry{recorded.UserMetadata, scope.User}, metadataEntry{recorded.SessionKeyMetadata, scope.Session})
	}
	return slices.DeleteFunc(all, func(e metadataEntry) bool { return e.value == "" })
}
