package nodeapi

import (
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

// ErasureMembers adapts the cluster's members to the erasure worker.
type ErasureMembers struct{ Node *cluster.Node }

// Members returns the voters and the non-voters.
func (m ErasureMembers) Members() (all []erasure.Member, err error) {
	c, err := m.Node.Configuration()
	for _, s := range c.Servers {
		all = append(all, erasure.Member{ID: s.NodeID, Address: s.Address, Leads: s.NodeID == m.Node.Identity().NodeID})
	}
	return all, err
}

// Pad extends the log until members can truncate it up to index.
func (m ErasureMembers) Pad(ctx context.Context, index uint64) error { return m.Node.Pad(ctx, index) }

// Purge asks a member to purge up to index, and reports whether it has finished.
func (m ErasureMembers) Purge(ctx context.Context, to erasure.Member, index uint64) (bool, error) {
	return m.Node.PurgeMember(ctx, to.ID, to.Address, index)
}
