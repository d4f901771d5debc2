package rpc

import (
	"context"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// importHookRecords returns the records of an import, which pass the same before-hooks as new records. They have no
// after-hook, because the result does not say which of them existed already.
func importHookRecords(op *logpb.Import) []hookRecord {
	all := make([]hookRecord, 0, len(op.Nodes)+len(op.Edges))
	for i, n := range op.Nodes {
		one := hookRecord{before: sdk.BeforeCreateNode, record: plugin.Record{Message: n, Imported: true, Recorded: n.Recording != nil}, path: at("nodes", i) + "." + dataField(n)}
		switch {
		case n.GetSession() != nil:
			one.before, one.record.Message = sdk.BeforeCreateSession, n.GetSession()
		case n.GetTemplate() != nil:
			one.before = sdk.BeforeCreateTemplate
		}
		all = append(all, one)
	}
	for i, e := range op.Edges {
		all = append(all, hookRecord{before: sdk.BeforeCreateEdge, record: plugin.Record{Message: e, Imported: true}, path: at("edges", i) + "."})
	}
	return all
}

// runBeforeHooksOnRecorded passes a node to the plugins without its recording: those that were built before that field
// must be able to return the node.
func (s *Server) runBeforeHooksOnRecorded(ctx context.Context, caller *plugin.Caller, n *pb.Node, one *hookRecord) error {
	recording := n.Recording
	n.Recording = nil
	err := s.cfg.Plugins.Before(ctx, one.before, caller, &one.record)
	n.Recording = recording
	return withFieldPath(err, one.path)
}

// runBeforeHooksOnHidden passes an imported hidden node to the plugins. They see the text of a message as a prompt. A
// chunk is refused, because they must see a text whole.
func (s *Server) runBeforeHooksOnHidden(ctx context.Context, caller *plugin.Caller, n *pb.Node, one *hookRecord) error {
	r := n.GetRecording()
	switch {
	case r.GetMemory() != nil:
		return s.newMemoryHooks(ctx, caller).beforeImport(n, one)
	case n.Type == pb.NodeType_NODE_TYPE_CHUNK:
		one.refusal = graph.Invalidf(one.path+"text", "is a chunk, which plugins cannot check; import an export with without_plugins (--without-plugins)")
	case r.GetText() != "":
		shown := record.AsPrompt(n, r.Text, "role", r.Role)
		one.record.Message = shown
		err := s.cfg.Plugins.Before(ctx, one.before, caller, &one.record)
		if text := shown.GetPrompt().GetContent(); text != r.Text {
			r.Text, r.Changed = text, []string{"content"}
		}
		return withFieldPath(err, one.path)
	}
	return nil
}

// skipStored removes from an import the records that a plugin modified or refused and that are stored already. Nothing
// would be written for them, and they cannot be compared: the stored record may predate the plugin, or have passed a
// plugin on another node that adds that node's name.
func (s *Server) skipStored(ctx context.Context, op *logpb.Import, all []hookRecord) error {
	if !slices.ContainsFunc(all, hookRecord.modifiedOrRefused) {
		return nil
	}
	st, err := s.openCurrentSnapshot(ctx)
	if err != nil {
		return err
	}
	defer st.Close()
	nodes, err := withoutStored(op.Nodes, all, st.hasNode)
	if err != nil {
		return err
	}
	edges, err := withoutStored(op.Edges, all[len(op.Nodes):], func(e *pb.Edge) (bool, error) {
		_, exists, err := st.view.EdgeByID(e.Id)
		return exists, err
	})
	if err == nil {
		op.Nodes, op.Edges = nodes, edges
	}
	return err
}

// openCurrentSnapshot returns a snapshot with all recent writes, whatever consistency level the caller asked for.
func (s *Server) openCurrentSnapshot(ctx context.Context) (*readState, error) {
	if err := s.retryUntilLeader(ctx, func(ctx context.Context) error { return s.log.Barrier(ctx, 0) }); err != nil {
		return nil, err
	}
	return s.openSnapshot(ctx)
}

// modifiedOrRefused reports whether a plugin modified or refused the record.
func (one hookRecord) modifiedOrRefused() bool { return one.record.Changed || one.refusal != nil }

// withoutStored returns the records, less those that a plugin modified or refused and that are stored. It returns the
// refusal of the first refused record that is not stored.
func withoutStored[R any](records []R, all []hookRecord, isStored func(R) (bool, error)) ([]R, error) {
	var left []R
	for i, r := range records {
		if all[i].modifiedOrRefused() {
			exists, err := isStored(r)
			if err != nil {
				return nil, err
			}
			if exists {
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

// hasNode reports whether a node with the same id and type is stored.
func (st *readState) hasNode(n *pb.Node) (bool, error) {
	rec, ok, err := st.view.NodeByID(n.Id)
	if err != nil || !ok {
		return false, err
	}
	stored, err := rec.Node()
	return stored.GetType() == n.Type, err
}

// proposeImport is propose for an import. Records that skipStored removed count as unchanged, and an error names a
// record by its index in the request.
func (w *write) proposeImport(ctx context.Context, c *logpb.Command) (fsm.Result, error) {
	op := c.GetImport()
	nodes, edges := op.Nodes, op.Edges
	done, err := w.propose(ctx, c)
	done.Imported.NodesUnchanged += int64(len(nodes) - len(op.Nodes))
	done.Imported.EdgesUnchanged += int64(len(edges) - len(op.Edges))
	return done, restoreIndex(restoreIndex(err, "nodes", nodes, op.Nodes), "edges", edges, op.Edges)
}

// restoreIndex rewrites the index in an error's field from the record's index in left to its index in all. It goes
// backwards so that no index is rewritten twice.
func restoreIndex[R comparable](err error, field string, all, left []R) error {
	if err == nil || len(all) == len(left) {
		return err
	}
	for i, one := range slices.Backward(left) {
		err = renameField(err, at(field, i), at(field, slices.Index(all, one)))
	}
	return err
}
