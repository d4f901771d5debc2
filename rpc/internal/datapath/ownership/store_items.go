package ownership

// An item of the LangGraph store names the run that wrote it, but not whom it is about. Ada's run may write her preferences, or a
// team's glossary that Bob's runs read too. This file decides whether an item that the subject's run wrote is also another user's.

import (
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// isShared reports whether a store item is marked as another user's, or unmarked and written or read by others.
func (f *finder) isShared(n *pb.Node) bool {
	d := f.st.Digester()
	m := stored.Memory(n)
	digests := f.digestsOf(n)
	threads := d.Under(stored.SessionKeyMetadata, digests)
	if len(m.SessionIds)+len(threads) == 0 && !n.Recording.Ownership.GetShared() { // no run wrote it
		return false
	}
	users := slices.Collect(maps.Keys(d.Users(nil, digests)))
	knowsUser := f.hasUser || slices.ContainsFunc(users, f.isOwn)
	if marks := d.Users(m.Metadata, f.originals(n)); len(marks) > 0 {
		return knowsUser && !slices.ContainsFunc(slices.Collect(maps.Keys(marks)), f.isOwn)
	}
	isOther := func(digest string) bool { return !f.isOwn(digest) }
	if n.Recording.Ownership.GetShared() || len(m.SessionIds) == 0 {
		return true
	}
	if (knowsUser || len(users) > 1) && slices.ContainsFunc(users, isOther) {
		return true
	}
	// Of an item that was stored below feature level 4, only the age shows that it was first written outside the subject's runs.
	onlyOwnThreads := len(threads) > 0 && !slices.ContainsFunc(threads, isOther)
	hasOwnSource := onlyOwnThreads && f.session(m.SessionIds[0]).Node.Node != nil
	if hasOwnSource && len(n.Recording.Ownership.GetUsers()) == 0 && m.CreatedAt.AsTime().Before(f.firstWrite) {
		return true
	}
	for _, id := range f.sessionsOfThreads(threads) {
		if f.isOthers(id) || !f.erases(id) && len(f.session(id).users) == 0 {
			return true
		}
	}
	return f.hasOtherReader(n)
}

func (f *finder) hasOtherReader(n *pb.Node) bool {
	for _, digest := range n.Recording.Ownership.GetReaderDigests() {
		if slices.ContainsFunc(f.sessionsOfThreads([]string{string(digest)}), f.isOthers) {
			return true
		}
	}
	for reader := range f.each(stored.Lookup(f.st.Graph, graph.ReferenceKey(n.Id))) {
		if reader.SessionId != "" && f.isOthers(reader.SessionId) {
			return true
		}
	}
	return false
}

// sessionsOfThreads returns the sessions whose keys have some digests, except for the subject's own keys.
func (f *finder) sessionsOfThreads(digests []string) (ids []string) {
	for _, digest := range digests {
		if !f.isOwn(digest) {
			ids = append(ids, f.sessionsWithKey(digest)...)
		}
	}
	return ids
}

// sessionsWithKey returns the sessions whose key has a digest.
func (f *finder) sessionsWithKey(digest string) []string {
	noKey := f.st.Digester().Digest(stored.SessionKeyMetadata, "") // the index has no term for an absent entry
	if f.source.Indexed() && digest != noKey {
		return f.byThread(f.source.withTerms(stored.SessionType, digest))[digest]
	}
	if f.threads == nil {
		f.threads = f.byThread(f.source.all(stored.SessionType))
	}
	return f.threads[digest]
}

// byThread returns the ids of some sessions by the digest of their key.
func (f *finder) byThread(sessions iter.Seq2[stored.Node, error]) map[string][]string {
	threads := map[string][]string{}
	d := f.st.Digester()
	for n := range f.each(sessions) {
		key := n.GetSession().Metadata[stored.SessionKeyMetadata]
		digests := []string{d.Digest(stored.SessionKeyMetadata, key)}
		if mask.In(key) {
			digests = d.Under(stored.SessionKeyMetadata, f.digestsOf(n.Node))
		}
		for _, digest := range digests {
			threads[digest] = append(threads[digest], n.Id)
		}
	}
	return threads
}

// SharedItems returns a test for whether anyone but the user of its last writer wrote or read a store item. An export
// states the result, because it lacks the digests from which the result follows. The test uses the index of owned, which
// is nil unless a subject was searched in the snapshot.
func SharedItems(st *txn.Snapshot, owned *Findings) func(*pb.Node) (bool, error) {
	f := newFinder(st, Subject{source: Scan(st)})
	if owned != nil {
		f.source = owned.Source
	}
	return func(n *pb.Node) (bool, error) {
		m := stored.Memory(n)
		if !stored.IsStoreItem(n) || len(m.SessionIds) == 0 {
			return stored.IsStoreItem(n) && f.isShared(n), f.err
		}
		threads := f.threads
		f = newFinder(st, Subject{source: f.source})
		f.threads = threads
		f.addIdentity(f.session(m.SessionIds[0]))
		if names := n.Recording.Ownership.GetUsers(); !f.hasUser && len(names) > 0 { // the session was deleted
			key, value, _ := strings.Cut(names[0], "=")
			f.addIdentity(&session{users: st.Digester().Users(map[string]string{key: value}, nil)})
		}
		// After the erasure of its last writer, only the digests show that it had several.
		hasSeveralUsers := len(st.Digester().Users(nil, f.digestsOf(n))) > 1
		return (f.hasUser || hasSeveralUsers) && f.isShared(n), f.err
	}
}
