package erase

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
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
	for _, r := range p.previewRecords() {
		if r.Id <= req.PageToken {
			continue
		}
		if len(reply.Records) == previewPage {
			reply.NextPageToken = reply.Records[previewPage-1].Id
			break
		}
		reply.Records = append(reply.Records, r)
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
	if p.stoppedEarly {
		reply.Warnings = append(reply.Warnings, "the search for quotes stopped early to answer in time, so the erasure may list other records")
	}
	if n := p.findings.Unsearched; n > 0 {
		reply.Warnings = append(reply.Warnings, receipt.UnsearchedWarning(n))
	}
	for _, v := range p.verdicts {
		if v.refusal != nil {
			reply.Warnings = append(reply.Warnings, "this decision would be refused: "+v.refusal.Error())
		}
	}
	return reply, nil
}

// previewRecords returns the findings and the verdicts of a plan, ordered by id.
func (p *erasurePlan) previewRecords() (all []*pb.ErasureRecord) {
	listed := map[string]bool{}
	for _, v := range p.verdicts {
		r := &pb.ErasureRecord{
			Id: v.Id, Kind: v.Kind, Action: string(v.action), Reason: v.Reason, Listed: true,
			User: v.user, SessionId: v.SessionId, Begins: v.begins, Calls: v.calls,
		}
		if v.NearMiss {
			r.Reason = "near miss: " + r.Reason
		}
		listed[v.Id] = true
		all = append(all, r)
	}
	for _, f := range p.findings.All {
		if f.Action != ownership.Keep && !listed[f.ID] {
			exported := f.Exported() && !f.HasSeveralUsers && !p.draft.IsDecision()
			all = append(all, &pb.ErasureRecord{Id: f.ID, Kind: f.Kind(), Action: string(f.Action), Reason: f.Reason, SourceId: f.SourceID, Exported: exported})
		}
	}
	slices.SortFunc(all, func(a, b *pb.ErasureRecord) int { return strings.Compare(a.Id, b.Id) })
	return all
}
