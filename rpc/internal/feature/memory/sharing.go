package memory

// An erasure must not take a store item that others depend on. Ada's run writes a glossary and Bob's run reads it, but the item's
// subject digests show only Ada. This file records the other writers and readers, from which package ownership decides whose it is.

import (
	"context"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

func wasWrittenByRun(n *pb.Node) bool {
	return stored.IsStoreItem(n) && len(stored.Memory(n).SessionIds) > 0
}

// noteWriter keeps the record of who wrote and read a memory when n overwrites its version old, so that an erasure can
// still decide whose it is. A store item is a memory of the LangGraph store, and a run wrote it if it has a source session.
//
//   - n takes the readers of old, and its marks Shared and Derived.
//   - If a run wrote old, and n has other source sessions, n also gets the subject digests of that run's session.
//   - A store item becomes Shared if one version was written by a run and the other outside any run.
func (p *planner) noteWriter(n, old *pb.Node) {
	if before := old.Recording.Ownership; before != nil {
		o := stored.EditOwnership(n)
		o.Shared = before.Shared
		o.Derived = before.Derived
		o.ReaderDigests = before.ReaderDigests
	}
	// The last writer may have gained its user since, and an import leaves out the subjects of a source that it has.
	if wasWrittenByRun(old) && !slices.Equal(stored.Memory(old).SessionIds, stored.Memory(n).SessionIds) {
		writer, err := stored.Decode(p.Snap.Graph.NodeByID(stored.Memory(old).SessionIds[0]))
		p.OK(err)
		digests, err := p.Snap.Digester().Of(p.Snap.Graph, writer)
		p.OK(err)
		n.Recording.SubjectDigests = subject.Union(n.Recording.SubjectDigests, digests, nil)
	}
	if stored.IsStoreItem(n) && wasWrittenByRun(n) != wasWrittenByRun(old) {
		stored.EditOwnership(n).Shared = true
	}
}

// noteReader records that a conversation has read store items. An item is rewritten when the first other user reads it,
// and once for each of up to 256 conversations whose user is not known yet.
func (m *Service) noteReader(ctx context.Context, t *txn.Txn, sessionKey string, memories []*pb.Memory) error {
	byWriter := map[string][]string{}
	err := t.View(func(st *txn.Snapshot) error {
		p := newPlanner(st)
		for _, read := range memories {
			if read.Json == "" || len(read.SessionIds) == 0 {
				continue
			}
			if s := p.withReader(read.Id, sessionKey); s.Node != nil {
				byWriter[s.WrittenBy] = append(byWriter[s.WrittenBy], s.Id)
			}
		}
		return p.Err
	})
	if err != nil {
		return err
	}
	for writer, ids := range byWriter {
		ctx := txn.ForTenant(ctx, txn.TenantOf(ctx))
		txn.CallOf(ctx).Identity.CredentialID = writer // a read must not change written_by
		if err := m.addReader(ctx, sessionKey, ids); err != nil {
			return err
		}
	}
	return nil
}

func (m *Service) addReader(ctx context.Context, sessionKey string, ids []string) error {
	t, err := m.Graph.Begin(ctx, nil)
	if err != nil {
		return err
	}
	return editEach(t, len(ids), func(p *planner, i int) {
		if s := p.withReader(ids[i], sessionKey); s.Node != nil {
			p.watch(s)
			p.replace(s.Node, "")
		}
	})
}

// withReader returns a store item with the conversation of sessionKey recorded as a reader. It returns no node if that
// changes nothing, or if the metadata of the item names a user.
func (p *planner) withReader(id, sessionKey string) (none stored.Node) {
	d := p.Snap.Digester()
	s, err := stored.Decode(p.Snap.Graph.NodeByID(id))
	if !p.OK(err) || !wasWrittenByRun(s.Node) || s.Recording.Ownership.GetShared() {
		return none
	}
	metadata, digests, err := subject.Entries(p.Snap.Graph, s.Node)
	thread := d.Digest(stored.SessionKeyMetadata, sessionKey)
	isMarked := slices.ContainsFunc(subject.UserKeys(), func(key string) bool { return metadata[key] != "" })
	if !p.OK(err) || isMarked || slices.Contains(digests, thread) {
		return none
	}
	readers, err := routing.UsersOfKey(p.Snap, sessionKey)
	p.OK(err)
	writers, o := d.Users(nil, digests), stored.EditOwnership(s.Node)
	before := len(o.ReaderDigests)
	o.Shared = readers.Differ(writers)
	if len(readers) == 0 || len(writers) == 0 {
		o.ReaderDigests = subject.Union(o.ReaderDigests, nil, [][]byte{[]byte(thread)})
	}
	if !o.Shared && len(o.ReaderDigests) == before {
		return none
	}
	return s
}
