package transfer

// Subject digests never leave the cluster. An export has a description in their place, and an import derives new
// digests from that description.

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/checkpoint"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// describeSubjects adds to an exported session or memory what an import needs in place of its digests.
func (ex *export) describeSubjects(n stored.Node) error {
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
	users, lost, err := ex.subjects.Describe(n, thread)
	if err != nil {
		return err
	}
	shared, err := ex.isSharedItem(n.Node)
	if err != nil {
		return err
	}
	o := n.Recording.GetOwnership()
	derived := o.GetDerived() && stored.Memory(n.Node).GetSupersededBy() == ""
	subject.SetOwnership(n.Node, &pb.Ownership{Users: users, Shared: shared || o.GetShared(), Derived: derived})
	// A shared item outlives the erasure of its source session. It gets the names of the users of that session, so that
	// a later erasure with include_shared still finds it.
	if shared && ex.owned == nil {
		for _, id := range stored.Memory(n.Node).SessionIds {
			source, err := stored.In(ex.view)(id)
			if err != nil {
				return err
			}
			subject.AddNames(n.Node, subject.Names(source))
		}
	}
	if len(lost) > 0 || thread != "" {
		n.Recording = cmp.Or(n.Recording, &pb.Recording{})
		n.Recording.LostKeys = lost
		n.Recording.Thread = thread
	}
	return nil
}

// A description is what describeSubjects adds to a node.
type description struct {
	lost      []string
	thread    string
	ownership *pb.Ownership
	// keepsNames is false if plugins are active, because plugins do not see the names of users. Only the digests of the
	// names are stored then.
	keepsNames bool
}

// takeDescription removes the description from an imported node.
func takeDescription(n *pb.Node) description {
	r := n.GetRecording()
	d := description{lost: r.GetLostKeys(), thread: r.GetThread(), ownership: r.GetOwnership()}
	if len(d.lost) > 0 || d.thread != "" || d.ownership != nil {
		r.LostKeys = nil
		r.Thread = ""
		r.Ownership = nil
		if n.GetSession() != nil && proto.Size(r) == 0 {
			n.Recording = nil
		}
	}
	return d
}

// restoreSubjects gives the sessions and memories of an import their subject digests, as far as this cluster can derive
// them.
func (s *Service) restoreSubjects(ctx context.Context, op *logpb.Import) error {
	var st *txn.Snapshot
	threads := map[string]string{} // exports of release 0.2.0 name a thread only in its checkpoints
	for _, n := range op.Nodes {
		if checkpoint := stored.Checkpoint(n); checkpoint != nil {
			threads[n.SessionId] = checkpoint.Thread
		}
	}
	for _, n := range op.Nodes {
		d := takeDescription(n)
		d.thread = cmp.Or(d.thread, threads[n.Id])
		if !needsRestoring(n, d) && n.GetSession() == nil {
			continue
		}
		if st == nil {
			opened, err := s.Engine.OpenCurrentSnapshot(ctx)
			if err != nil {
				return err
			}
			st = opened
			defer opened.Close()
		}
		if len(d.ownership.GetUsers()) > 0 {
			active, err := s.Engine.HasActivePlugins(ctx)
			d.keepsNames = err == nil && !active
		}
		if err := restoreSubjectsOf(st, op, n, d); err != nil {
			return err
		}
	}
	return nil
}

// needsRestoring reports whether a node has subjects that its metadata does not show.
func needsRestoring(n *pb.Node, d description) bool {
	isDescribed := len(d.lost) > 0 || d.ownership != nil
	return isDescribed || graph.OriginOf(n) != nil || subject.HasMasked(n.GetSession().GetMetadata())
}

// restoreSubjectsOf is restoreSubjects for one node. If the node is stored already, the imported copy gets the fields
// that the export left out or the earlier import added, so that the two compare as equal.
func restoreSubjectsOf(st *txn.Snapshot, op *logpb.Import, n *pb.Node, d description) error {
	lost := d.lost
	thread := d.thread
	var users []string
	for _, name := range d.ownership.GetUsers() {
		users = append(users, st.Digester().DigestOfName(name))
	}
	old, err := stored.Decode(st.Graph.NodeByID(n.Id))
	if err != nil {
		return err
	}
	r := n.Recording
	session := n.GetSession()
	if session != nil && old.GetSession() != nil {
		if err := refuseChangedSession(st, old.Node, n, d, users); err != nil {
			return err
		}
	}
	if !needsRestoring(n, d) {
		return nil
	}
	if r == nil || !mask.In(session.GetMetadata()[stored.SessionKeyMetadata]) {
		thread = ""
	}
	switch {
	case old.Node != nil && graph.OriginOf(n) != nil:
		r.SubjectDigests = old.GetRecording().GetSubjectDigests()
		r.Ownership = old.GetRecording().GetOwnership()
	case old.Node != nil && r != nil:
		r.Keys = old.GetRecording().GetKeys()
		r.SessionKeys = old.GetRecording().GetSessionKeys()
	case graph.OriginOf(n) != nil:
		added := st.Digester().LostMarks(lost)
		for _, digest := range users {
			added = append(added, []byte(digest))
		}
		r.SubjectDigests = subject.Union(r.SubjectDigests, added, nil)
		subject.SetOwnership(n, &pb.Ownership{Shared: d.ownership.GetShared(), Derived: d.ownership.GetDerived()})
		if d.keepsNames {
			subject.AddNames(n, d.ownership.GetUsers())
		}
	case session != nil:
		if op.SubjectDigests == nil {
			op.SubjectDigests = map[string][]byte{}
		}
		op.SubjectDigests[cmp.Or(session.Id, n.Id)] = []byte(subject.WithUsers(string(st.Digester().Imported(session, lost, thread)), users))
		if thread != "" {
			return checkpoint.AdoptThread(st, n, thread)
		}
	}
	return nil
}
