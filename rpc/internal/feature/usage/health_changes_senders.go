package usage

// This file finds that recording has resumed.

import (
	"context"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// EachSender visits the causes of each silence that a trace of the period ends: none for that of the whole
// selection, an environment, and an application with an environment. It may repeat them.
func (u *Service) EachSender(ctx context.Context, req *pb.PeriodRequest, visit func(causes []*pb.RiseCause)) error {
	return u.compare(ctx, req, func(c *comparison) error {
		seen := map[[2]string]bool{}
		return c.sumTraces([]int64{c.current.from, c.current.to}, func(_ int, traces traceGroup, _ *totals) {
			key := [2]string{traces.services, traces.environment}
			if seen[key] || stored.IsExperiment(traces.environment) {
				return
			}
			seen[key] = true
			environment := &pb.RiseCause{Kind: "environment", Name: traces.environment}
			visit(nil)
			visit([]*pb.RiseCause{environment})
			for _, s := range c.sendersOf(traces) {
				visit([]*pb.RiseCause{{Kind: "service", Name: s.service}, environment})
			}
		})
	})
}
