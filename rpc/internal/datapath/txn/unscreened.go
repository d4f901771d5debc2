package txn

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/retention"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// ReasonLevelUnmet is the reason of a refusal that keeps the requirement of a retention level.
const ReasonLevelUnmet = "LEVEL_UNMET"

// RefuseUnscreened returns a refusal if the retention policy of a session allows only data that plugins have read. what
// names the data that they have not.
func (st *Snapshot) RefuseUnscreened(s *pb.Session, what string) (refusal, err error) {
	policies, err := st.Policies()
	return refuseUnscreened(policies, s, what), err
}

func refuseUnscreened(policies []*logpb.RetentionPolicy, s *pb.Session, what string) error {
	p := retention.Of(policies, s.GetMetadata())
	if s == nil || p.GetLevel() != retention.PCI {
		return nil
	}
	return &graph.Error{Kind: graph.Precondition, Reason: ReasonLevelUnmet, Message: fmt.Sprintf(
		"the session is under retention policy %s of level pci, which refuses %s: plugins cannot check such data for card numbers",
		p.Name, what)}
}

// SkipPlugins hides the transaction's writes from the plugins. It refuses if the tenant has any pci policy, because the
// sessions of the writes are not known yet.
func (t *Txn) SkipPlugins() error {
	return t.View(func(st *Snapshot) error {
		policies, err := st.Policies()
		if slices.ContainsFunc(policies, isPCI) {
			return &graph.Error{Kind: graph.Precondition, Reason: ReasonLevelUnmet,
				Message: "a retention policy of level pci refuses an import of spans or calls without plugins"}
		}
		t.hooks = nil
		return err
	})
}

func isPCI(p *logpb.RetentionPolicy) bool { return p.Level == retention.PCI }

// CheckUnscreenedImport applies RefuseUnscreened to the new nodes of an import that plugins will not read: those of an
// unreadable kind or, if the import is verbatim, all. The earlier parts of the import must be committed.
func (e *Engine) CheckUnscreenedImport(ctx context.Context, nodes []*pb.Node, verbatim bool) error {
	unscreened := func(n *pb.Node) bool { return verbatim || stored.KindOf(n.Type).Screening == stored.Unreadable }
	if !slices.ContainsFunc(nodes, unscreened) {
		return nil
	}
	st, err := e.OpenCurrentSnapshot(ctx)
	if err != nil {
		return err
	}
	defer st.Close()
	policies, err := st.Policies()
	if err != nil || !slices.ContainsFunc(policies, isPCI) {
		return err
	}
	what := "checkpoints"
	sent := map[string]*pb.Node{}
	if verbatim {
		what = "an import without plugins"
	}
	for _, n := range slices.Backward(nodes) {
		sent[n.Id] = n
	}
	for _, n := range nodes {
		exists, err := st.HasNode(n)
		if err != nil {
			return err
		}
		if exists || !unscreened(n) {
			continue
		}
		s, err := st.sessionOfImported(n, sent)
		if err != nil {
			return err
		}
		if err := refuseUnscreened(policies, s, what); err != nil {
			return err
		}
	}
	return nil
}

// sessionOfImported returns the session of a node, or nil. It follows the node's parents among the stored and the sent
// nodes, because an import may leave out session_id.
func (st *Snapshot) sessionOfImported(n *pb.Node, sent map[string]*pb.Node) (*pb.Session, error) {
	const maxDepth = 3 // a tool invocation, its response, its prompt
	for range maxDepth {
		id := cmp.Or(n.GetPrompt().GetSessionId(), n.GetResponse().GetPromptId(), n.GetToolInvocation().GetResponseId(), n.GetSessionId())
		if n.GetSession() != nil || id == "" {
			break
		}
		parent, err := stored.In(st.Graph)(id)
		if err != nil {
			return nil, err
		}
		n = cmp.Or(parent, sent[id])
	}
	return n.GetSession(), nil
}
