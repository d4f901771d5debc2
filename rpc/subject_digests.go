package rpc

// This file keeps subject digests inside the cluster: no reply has them, an export says what it lacks without them, and an
// import takes that in their place.

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// withoutDigests removes the subject digests from a message on its way to a caller, who could test guesses against them.
func withoutDigests(message any) (any, error) {
	var nodes []*pb.Node
	switch m := message.(type) {
	case *pb.Node:
		nodes = []*pb.Node{m}
	case interface{ GetNodes() []*pb.Node }:
		nodes = m.GetNodes()
	case *pb.SearchResponse:
		hits := slices.Clip(m.GetHits())
		for _, session := range m.GetSessions() {
			hits = append(hits, session.Hits...)
		}
		for _, hit := range hits {
			nodes = append(nodes, hit.Node)
		}
	case admission.Encoded:
		if stored.KindOf(encodedType(m)).Subjects == stored.OwnAndSources {
			n := &pb.Node{}
			if err := proto.Unmarshal(m, n); err != nil {
				return nil, err
			}
			return withoutDigests(n)
		}
	}
	for _, n := range nodes {
		if len(n.GetRecording().GetSubjectDigests()) > 0 {
			n.Recording.SubjectDigests = nil
		}
	}
	return message, nil
}

// encodedType returns the type of an encoded node, which is among its first fields.
func encodedType(wire []byte) pb.NodeType {
	const typeField = 2
	for {
		number, _, size := protowire.ConsumeField(wire)
		if size < 0 {
			return pb.NodeType_NODE_TYPE_UNSPECIFIED
		}
		if number == typeField {
			value, _ := protowire.ConsumeVarint(wire[protowire.SizeTag(number):])
			return pb.NodeType(value) // #nosec G115 -- it was encoded from a NodeType
		}
		wire = wire[size:]
	}
}

// describeSubjects adds to an exported session or memory what an import needs in place of its digests.
func (ex *export) describeSubjects(d subject.Digester, n stored.Node) (err error) {
	if n.GetSession() == nil && stored.KindOf(n.Type).Subjects != stored.OwnAndSources {
		return nil
	}
	thread := ""
	if mask.In(n.GetSession().GetMetadata()[stored.SessionKeyMetadata]) {
		for checkpoint, err := range stored.Walk(ex.view, graph.Walk{Session: n.Record.Position, Type: stored.CheckpointType}) {
			if err != nil {
				return err
			}
			thread = stored.Checkpoint(checkpoint.Node).GetThread()
			break
		}
	}
	lost, err := d.LostKeys(ex.view, n, thread, ex.has)
	if len(lost) > 0 || thread != "" {
		n.Recording = cmp.Or(n.Recording, &pb.Recording{})
		n.Recording.LostKeys, n.Recording.Thread = lost, thread
	}
	return err
}

// takeDescription removes from an imported node what describeSubjects added, which is never stored.
func takeDescription(n *pb.Node) (lost []string, thread string) {
	r := n.GetRecording()
	lost, thread = r.GetLostKeys(), r.GetThread()
	if len(lost) > 0 || thread != "" {
		r.LostKeys, r.Thread = nil, ""
		if n.GetSession() != nil && proto.Size(r) == 0 {
			n.Recording = nil
		}
	}
	return lost, thread
}

// restoreSubjects gives the sessions and memories of an import the digests that this cluster can have of them.
func (s *Server) restoreSubjects(ctx context.Context, op *logpb.Import) error {
	var st *txn.Snapshot
	threads := map[string]string{} // exports of release 6c8e0beb name a thread only in its checkpoints
	for _, n := range op.Nodes {
		if checkpoint := stored.Checkpoint(n); checkpoint != nil {
			threads[n.SessionId] = checkpoint.Thread
		}
	}
	for _, n := range op.Nodes {
		lost, thread := takeDescription(n)
		if len(lost) == 0 && graph.OriginOf(n) == nil && !subject.HasMasked(n.GetSession().GetMetadata()) {
			continue
		}
		if st == nil {
			opened, err := s.engine.OpenCurrentSnapshot(ctx)
			if err != nil {
				return err
			}
			st = opened
			defer opened.Close()
		}
		if err := restoreSubjectsOf(st, op, n, lost, cmp.Or(thread, threads[n.Id])); err != nil {
			return err
		}
	}
	return nil
}

// restoreSubjectsOf is restoreSubjects for one node. If that is stored already, it gets what the export left out or the
// earlier import added, so that the two compare as equal.
func restoreSubjectsOf(st *txn.Snapshot, op *logpb.Import, n *pb.Node, lost []string, thread string) error {
	old, err := stored.Decode(st.Graph.NodeByID(n.Id))
	r, session := n.Recording, n.GetSession()
	if r == nil || !mask.In(session.GetMetadata()[stored.SessionKeyMetadata]) {
		thread = ""
	}
	switch {
	case err != nil, st.System().FeatureLevel < 2:
		return err
	case old.Node != nil && graph.OriginOf(n) != nil:
		r.SubjectDigests = old.GetRecording().GetSubjectDigests()
	case old.Node != nil && r != nil:
		r.Keys, r.SessionKeys = old.GetRecording().GetKeys(), old.GetRecording().GetSessionKeys()
	case graph.OriginOf(n) != nil:
		r.SubjectDigests = subject.Union(r.SubjectDigests, st.Digester().LostMarks(lost), nil)
	case session != nil:
		if op.SubjectDigests == nil {
			op.SubjectDigests = map[string][]byte{}
		}
		op.SubjectDigests[cmp.Or(session.Id, n.Id)] = st.Digester().Imported(session, lost, thread)
		if thread != "" {
			return record.AdoptThread(st, n, thread)
		}
	}
	return nil
}
