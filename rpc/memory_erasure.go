package rpc

// This file finds the memories of a subject, and erases memories with their sessions and subjects.

import (
	"bytes"
	"context"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/erasure"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/memory"
)

// subjectsOf returns the digests of all the metadata entries by which an erasure finds a session or a memory. A memory
// that is derived from it keeps them, so an erasure by subject finds that memory even after its source was deleted.
func (st *readState) subjectsOf(s memory.Stored) (digests [][]byte, err error) {
	d, metadata := digester{st.System().Key, st.tenant}, memory.Of(s.Node).GetMetadata()
	if session := s.GetSession(); session != nil {
		var state graph.SessionRecord
		state, _, err = st.view.Session(s.Record.Position)
		metadata = session.Metadata
		for digest := range eachSubjectDigest(state.SubjectDigests) {
			digests = append(digests, []byte(digest))
		}
	}
	for key, value := range metadata {
		digests = append(digests, []byte(d.subjectDigest(key, value)))
	}
	return append(digests, s.GetRecording().GetSubjectDigests()...), err
}

// matchesMemory reports whether a memory has the subject's entry, had it before plugins ran, or has a source that did.
func (m *subjectMatcher) matchesMemory(n *pb.Node) bool {
	return memory.HasEntries(memory.Of(n).GetMetadata(), map[string]string{m.key: m.value}) ||
		slices.ContainsFunc(n.GetRecording().GetSubjectDigests(), func(d []byte) bool { return string(d) == m.digest })
}

// memoriesOf returns a test for the memories that an erasure covers. The record has the subject only as salted hashes.
func memoriesOf(e *logpb.Erasure, draft erasure.Draft) func(memory.Stored) bool {
	sessions := map[string]bool{}
	for _, s := range e.Sessions {
		sessions[s.Id] = true
	}
	return func(s memory.Stored) bool {
		m := memory.Of(s.Node)
		if slices.ContainsFunc(m.SessionIds, func(id string) bool { return sessions[id] }) {
			return true
		}
		if uint64(s.Record.Created) > e.BeganAt {
			return false
		}
		for key, value := range m.Metadata {
			if bytes.Equal(e.Subject, erasure.Subject(e.Salt, subjectText(key, value))) {
				return true
			}
		}
		return slices.ContainsFunc(s.Recording.SubjectDigests, func(d []byte) bool {
			return bytes.Equal(draft.MaskedSubject, erasure.Subject(e.Salt, string(d)))
		})
	}
}

// addMemories counts the memories that a plan with all its sessions covers.
func (p *erasurePlan) addMemories(st *readState) error {
	covers := memoriesOf(p.Erasure, p.draft)
	for s, err := range memory.All(st.view) {
		if err != nil {
			return err
		}
		if covers(s) {
			if created := uint64(s.Record.Created); !p.AllDeleted && (len(p.Sessions) == 0 && p.Memories == 0 || created < p.draft.FirstRevision) {
				p.draft.FirstRevision = created
			}
			p.Memories++
		}
	}
	return nil
}

// hasDerivedMemories reports whether a memory names a session, which may no longer exist.
func (st *readState) hasDerivedMemories(sessionID string) (bool, error) {
	for _, err := range st.lookupView().Lookup(0, graph.ReferenceKey(sessionID)) {
		return err == nil, err
	}
	return false, nil
}

// eraseMemories deletes the memories that erasures cover. Their sessions are gone, so no put can derive another from them.
// One may still be derived from a memory that this deletes, so it looks again until it finds none.
func (a erasureApplier) eraseMemories(ctx context.Context, t graph.Tenant, of []*logpb.Erasure) error {
	var tests []func(memory.Stored) bool
	for _, e := range of {
		tests = append(tests, memoriesOf(e, erasure.DraftOf(e)))
	}
	erased := map[string]bool{}
	covers := func(s memory.Stored) bool {
		return slices.ContainsFunc(memory.Of(s.Node).SourceIds, func(id string) bool { return erased[id] }) ||
			slices.ContainsFunc(tests, func(covers func(memory.Stored) bool) bool { return covers(s) })
	}
	for before := -1; len(erased) > before; {
		before = len(erased)
		if err := a.deleteMemories(ctx, t, func(s memory.Stored) bool {
			if covers(s) {
				erased[s.Id] = true
			}
			return erased[s.Id]
		}); err != nil {
			return err
		}
	}
	return nil
}

// deleteMemories deletes the memories of the current state that pass a test.
func (a erasureApplier) deleteMemories(ctx context.Context, t graph.Tenant, test func(memory.Stored) bool) error {
	snap := a.machine.Store().Snapshot()
	defer snap.Close()
	view, removal := snap.View(t), &memory.Removal{}
	view.Watch(ctx.Err)
	for s, err := range memory.All(view) {
		if err == nil && test(s) && removal.Add(s, false) {
			err, removal = a.propose(ctx, t, writeRecordsCommand(&removal.WriteRecords)), &memory.Removal{}
		}
		if err != nil {
			return err
		}
	}
	if len(removal.Writes) == 0 {
		return nil
	}
	return a.propose(ctx, t, writeRecordsCommand(&removal.WriteRecords))
}

// memories sends the memories of an export. An import does not need their sources first.
func (ex *export) memories() error {
	if ex.hasMemory == nil {
		return nil
	}
	for s, err := range memory.All(ex.view) {
		if err == nil && ex.hasMemory(s.Node) {
			err = ex.node(s.Record.Position)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// exportedMemories returns the test for the memories of an export, or nil if it has none. Memories belong to no session,
// so an export of named sessions has none.
func exportedMemories(req *pb.ExportRequest, subject *subjectMatcher) func(*pb.Node) bool {
	if len(req.GetSessionIds()) > 0 {
		return nil
	}
	return func(n *pb.Node) bool {
		return (req.GetUpdatedSince() == nil || !memory.Of(n).UpdatedAt.AsTime().Before(req.UpdatedSince.AsTime())) &&
			(req.GetMetadataKey() == "" || subject.matchesMemory(n))
	}
}
