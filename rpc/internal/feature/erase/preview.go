package erase

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
)

// previewPage is how many records one reply of Preview has.
const previewPage = 10_000

// Preview lists what Erase would do. A page token is the id of the last record.
func (a *Service) Preview(ctx context.Context, req *pb.PreviewErasureRequest) (*pb.ErasurePreview, error) {
	if req.GetErasure() == nil {
		return nil, graph.Invalidf("erasure", "is required")
	}
	p, err := a.plan(ctx, req.Erasure, true)
	if err != nil {
		return nil, err
	}
	reply := &pb.ErasurePreview{}
	slices.SortFunc(p.findings.All, func(a, b *ownership.Finding) int { return strings.Compare(a.ID, b.ID) })
	for _, f := range p.findings.All {
		if f.Action == ownership.Keep || f.ID <= req.PageToken {
			continue
		}
		if len(reply.Records) == previewPage {
			reply.NextPageToken = reply.Records[previewPage-1].Id
			break
		}
		reply.Records = append(reply.Records, &pb.ErasureRecord{
			Id: f.ID, Kind: f.Kind(), Action: string(f.Action), Reason: f.Reason, SourceId: f.SourceID, Exported: f.Exported(),
		})
	}
	if req.PageToken == "" {
		for _, r := range p.draft.NearMisses {
			reply.NearMisses = append(reply.NearMisses, &pb.ErasureRecord{Id: r.ID, Kind: r.Kind, Action: string(ownership.Keep), Reason: r.Reason})
		}
	}
	if listed := int64(len(p.draft.NearMisses)); listed < p.draft.NearMissCount {
		reply.Warnings = append(reply.Warnings, fmt.Sprintf("only %d of %d near misses are listed", listed, p.draft.NearMissCount))
	}
	if u := p.draft.Unmatched; u != nil {
		reply.Warnings = append(reply.Warnings, u.Warning)
	}
	if p.findings.Incomplete {
		reply.Warnings = append(reply.Warnings, "an archive could not be read, so copies of its calls may be missing")
	}
	return reply, nil
}
