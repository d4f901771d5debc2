package rpc

import (
	"context"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// importedSubjects are the records of an import, which plugins see as they see new ones. They have no hook afterwards: the log does not say
// which of them were there before.
func importedSubjects(op *logpb.Import) []subject {
	all := make([]subject, 0, len(op.Nodes)+len(op.Edges))
	for i, n := range op.Nodes {
		one := subject{before: sdk.BeforeCreateNode, record: plugin.Record{Message: n, Imported: true}, path: at("nodes", i) + "." + dataField(n)}
		switch {
		case n.GetSession() != nil:
			one.before, one.record.Message = sdk.BeforeCreateSession, n.GetSession()
		case n.GetTemplate() != nil:
			one.before = sdk.BeforeCreateTemplate
		}
		all = append(all, one)
	}
	for i, e := range op.Edges {
		all = append(all, subject{before: sdk.BeforeCreateEdge, record: plugin.Record{Message: e, Imported: true}, path: at("edges", i) + "."})
	}
	return all
}

// leaveStored takes out of an import the records that plugins have changed or refused and that are there already. Nothing would be written for them,
// and they cannot be compared: what is there may have come before the plugin, or past another node that adds its own name.
func (s *Server) leaveStored(ctx context.Context, op *logpb.Import, all []subject) error {
	if !slices.ContainsFunc(all, subject.differs) {
		return nil
	}
	// What was stored a moment ago counts, however old a state the caller is content with.
	if err := s.insist(ctx, func(ctx context.Context) error { return s.log.Barrier(ctx, 0) }); err != nil {
		return err
	}
	st, err := s.open(ctx)
	if err != nil {
		return err
	}
	defer st.Close()
	nodes, err := missing(op.Nodes, all, st.hasNode)
	if err != nil {
		return err
	}
	edges, err := missing(op.Edges, all[len(op.Nodes):], func(e *pb.Edge) (bool, error) {
		_, there, err := st.view.EdgeByID(e.Id)
		return there, err
	})
	if err == nil {
		op.Nodes, op.Edges = nodes, edges
	}
	return err
}

// differs reports that a record is not what its caller sent.
func (one subject) differs() bool { return one.record.Changed || one.refusal != nil }

// missing are the records without those that plugins have changed or refused and that are there. The error is the refusal of one that is not.
func missing[R any](records []R, all []subject, isThere func(R) (bool, error)) ([]R, error) {
	var left []R
	for i, r := range records {
		if all[i].differs() {
			there, err := isThere(r)
			if err != nil {
				return nil, err
			}
			if there {
				continue
			}
		}
		if all[i].refusal != nil {
			return nil, all[i].refusal
		}
		left = append(left, r)
	}
	return left, nil
}

// hasNode reports whether a node of that id and type is there.
func (st *state) hasNode(n *pb.Node) (bool, error) {
	rec, ok, err := st.view.NodeByID(n.Id)
	if err != nil || !ok {
		return false, err
	}
	stored, err := rec.Node()
	return stored.GetType() == n.Type, err
}

// proposeImport is propose for an import. What leaveStored has taken out counts as unchanged, and a refusal names the place that a record had in
// the request.
func (w *write) proposeImport(ctx context.Context, c *logpb.Command) (fsm.Result, error) {
	op := c.GetImport()
	nodes, edges := op.Nodes, op.Edges
	done, err := w.propose(ctx, c)
	done.Imported.NodesUnchanged += int64(len(nodes) - len(op.Nodes))
	done.Imported.EdgesUnchanged += int64(len(edges) - len(op.Edges))
	return done, movedBack(movedBack(err, "nodes", nodes, op.Nodes), "edges", edges, op.Edges)
}

// movedBack names in an error about a record that is left the place that it had among all. It begins with the last: none moves twice.
func movedBack[R comparable](err error, field string, all, left []R) error {
	if err == nil || len(all) == len(left) {
		return err
	}
	for i, record := range slices.Backward(left) {
		err = moved(err, at(field, i), at(field, slices.Index(all, record)))
	}
	return err
}
