package rpc

import (
	"context"
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// atLevel2 reports whether this node has applied feature level 2. The level never falls, but a node that lags may not
// have seen it rise.
func (s *Server) atLevel2() bool { return s.machine.Store().System().FeatureLevel >= 2 }

// requireLevel2 refuses an action unless the cluster is at feature level 2. action is the subject of the message. This
// node may lag, so it waits for a read index before it refuses.
func (s *Server) requireLevel2(ctx context.Context, action string) error {
	if s.atLevel2() {
		return nil
	}
	if err := s.retryUntilLeader(ctx, func(ctx context.Context) error { return s.log.Barrier(ctx, 0) }); err != nil || s.atLevel2() {
		return err
	}
	return &graph.Error{Kind: graph.Precondition, Reason: "FEATURE_LEVEL", Message: fmt.Sprintf(
		"%s needs feature level 2, and this cluster is at level %d: upgrade every node, then run `memory-graph cluster finalize`",
		action, s.machine.Store().System().FeatureLevel)}
}

// checkNodeFields refuses a command whose nodes have fields of feature level 2 below that level. A node of the previous
// release would drop them, and diverge.
func (s *Server) checkNodeFields(ctx context.Context, c *logpb.Command) error {
	isNew := func(n *pb.Node) bool {
		u := n.GetResponse().GetTokenUsage()
		return n.GetRecording() != nil || u.GetCachedTokens()|u.GetCacheCreationTokens()|u.GetReasoningTokens() != 0
	}
	if !slices.ContainsFunc(c.GetCreateNodes().GetNodes(), isNew) && !slices.ContainsFunc(c.GetImport().GetNodes(), isNew) && !isNew(c.GetUpdateNode().GetNode()) {
		return nil
	}
	return s.requireLevel2(ctx, "storing recorded calls, or counts of cached or reasoning tokens,")
}
