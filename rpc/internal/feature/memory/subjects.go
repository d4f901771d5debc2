package memory

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// KeepSubjects copies the subjects of a session to the records that were derived from it. Call it before the session is
// deleted. Until then an erasure finds those memories through the session, even by a subject that the session gained
// after they were written. The memories of a private session also get its mark.
func (m *Service) KeepSubjects(ctx context.Context, sessionID string) error {
	t, err := m.Graph.Begin(ctx, nil)
	if err != nil {
		return err
	}
	var digests [][]byte
	var names []string
	var derived []graph.Position
	var isPrivate bool
	err = t.View(func(st *txn.Snapshot) error {
		session, err := stored.Decode(st.Graph.NodeByID(sessionID))
		if err != nil || session.GetSession() == nil {
			return err
		}
		for at, err := range st.Graph.Lookup(0, graph.ReferenceKey(sessionID)) {
			if err != nil {
				return err
			}
			derived = append(derived, at)
		}
		names = subject.Names(session.Node)
		isPrivate = stored.IsPrivate(session.GetSession())
		digests, err = st.Digester().Of(st.Graph, session)
		return err
	})
	if err != nil {
		return err
	}
	return editEach(t, len(derived), func(p *planner, i int) { p.addSubjects(derived[i], digests, names, isPrivate) })
}

// editEach plans and commits a number of edits, as many in one command as fit.
func editEach(t *txn.Txn, count int, edit func(p *planner, i int)) (err error) {
	for done, next := 0, 0; err == nil && done < count; done = next {
		_, err = t.Run(func(st *txn.Snapshot) (*txn.Plan, error) {
			p := newPlanner(st)
			for next = done; next < count && p.bytes < txn.MaxCommandBytes/4 && p.rows < graph.MaxRowsPerApply; next++ {
				edit(p, next)
			}
			return p.Plan(), p.Err
		})
	}
	return err
}

// addSubjects plans to add to a record the subject digests, the names and the private mark that it lacks. Its version
// and its times stay.
func (p *planner) addSubjects(at graph.Position, digests [][]byte, names []string, isPrivate bool) {
	s, err := stored.Decode(p.Snap.Graph.NodeAt(at))
	if !p.OK(err) || graph.OriginOf(s.Node) == nil {
		return
	}
	all := subject.Union(s.Recording.SubjectDigests, digests, nil)
	named := subject.AddNames(s.Node, names)
	m := stored.Memory(s.Node)
	needsMark := isPrivate && m != nil && !stored.HasPrivateMark(m.Metadata)
	if needsMark {
		m.Metadata = stored.WithPrivateMark(m.Metadata)
	}
	if needsMark || named || len(all) > len(s.Recording.SubjectDigests) {
		s.Recording.SubjectDigests = all
		p.watch(s)
		p.spend(proto.Size(s.Node), 0)
		p.replace(s.Node, "")
	}
}
