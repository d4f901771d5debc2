package txn

import (
	"context"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// importHookRecords returns the records of an import, which pass the same before-hooks as new records. They have no
// after-hook, because the result does not say which of them existed already.
func importHookRecords(op *logpb.Import) []hookRecord {
	all := make([]hookRecord, 0, len(op.Nodes)+len(op.Edges))
	for i, n := range op.Nodes {
		before, _ := hooksOf(n, false)
		shown := plugin.Record{Message: shownAs(n), Imported: true, Recorded: n.Recording != nil}
		all = append(all, hookRecord{before: before, record: shown, path: At("nodes", i) + "." + dataField(n)})
	}
	for i, e := range op.Edges {
		shown := plugin.Record{Message: e, Imported: true}
		all = append(all, hookRecord{before: sdk.BeforeCreateEdge, record: shown, path: At("edges", i) + "."})
	}
	return all
}

// beforeImport passes an imported node to the plugins.
func (h *hooks) beforeImport(n *pb.Node, one *hookRecord) error {
	text := n.GetRecording().GetText()
	switch kind := stored.KindOf(n.Type); {
	case kind.Screening == stored.AsMemory:
		// A change is checked as in a put.
		one.record.Imported = false
		one.record.Recorded = false
		digests, err := h.beforeMemory(stored.Memory(n), &one.record, one.path+"memory.")
		one.record.Imported = true
		n.Recording.SubjectDigests = append(n.Recording.SubjectDigests, digests...)
		if len(digests) > 0 {
			h.engine.digester(h.ctx).SetOriginals(n, digests)
		}
		return err
	case kind.Screening == stored.Whole, text != "" && len(kind.Text) == 0:
		one.refusal = graph.Invalidf(one.path+"text",
			"is a chunk, which plugins cannot check; import an export with without_plugins (--without-plugins)")
		return nil
	}
	err := h.before(one.before, n, &one.record)
	if n.GetRecording().GetText() != text {
		n.Recording.Changed = []string{"content"}
	}
	return withFieldPath(err, one.path)
}

// skipStored removes from an import the records that a plugin modified or refused and that are stored already. Nothing
// would be written for them, and they cannot be compared: the stored record may predate the plugin, or have passed a
// plugin on another node that adds that node's name.
func (e *Engine) skipStored(ctx context.Context, op *logpb.Import, all []hookRecord) error {
	if !slices.ContainsFunc(all, hookRecord.modifiedOrRefused) {
		return nil
	}
	st, err := e.OpenCurrentSnapshot(ctx)
	if err != nil {
		return err
	}
	defer st.Close()
	nodes, err := withoutStored(op.Nodes, all, st.HasNode)
	if err != nil {
		return err
	}
	edges, err := withoutStored(op.Edges, all[len(op.Nodes):], func(e *pb.Edge) (bool, error) {
		_, exists, err := st.Graph.EdgeByID(e.Id)
		return exists, err
	})
	if err == nil {
		op.Nodes, op.Edges = nodes, edges
	}
	return err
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

// ScreenImport runs the before-hooks on an import command, and removes the stored records that a plugin modified or
// refused.
func (e *Engine) ScreenImport(ctx context.Context, c *logpb.Command) error {
	_, err := e.runBeforeHooks(ctx, c)
	return err
}
