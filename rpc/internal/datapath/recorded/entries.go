package recorded

import (
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// EntryPath returns an entry and its ancestors, up to most entries, in the order of the conversation.
func EntryPath(d *txn.Draft, id string, most int) (entries []*pb.Node) {
	for n := d.Node(id); stored.Entry(n) != nil && len(entries) < most; n = d.Node(stored.Entry(n).ParentId) {
		entries = append(entries, n)
	}
	slices.Reverse(entries)
	return entries
}

// ContextEntries returns the entries of a call's context, in order.
func ContextEntries(d *txn.Draft, c *pb.ModelCall) (entries []*pb.Node) {
	for _, run := range c.GetContext() {
		entries = append(entries, EntryPath(d, run.LastEntryId, int(run.Count))...)
	}
	return entries
}
