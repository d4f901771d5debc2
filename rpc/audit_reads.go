package rpc

import (
	"context"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

func (a *auditService) SetReadAuditing(ctx context.Context, req *pb.SetReadAuditingRequest) (*pb.ReadAuditing, error) {
	if req.Enabled == nil {
		return nil, graph.Invalidf("enabled", "is required")
	}
	if err := a.engine.RequireLevel2(ctx, "read auditing"); err != nil {
		return nil, err
	}
	c := callOf(ctx)
	set := &logpb.SetReadAuditing{Tenant: uint32(c.Tenant), Enabled: req.GetEnabled()}
	if _, err := a.engine.ProposeInternal(ctx, 0, &logpb.Command{Operation: &logpb.Command_SetReadAuditing{SetReadAuditing: set}}); err != nil {
		return nil, err
	}
	return &pb.ReadAuditing{Tenant: c.TenantName, Enabled: set.Enabled}, nil
}

// missingForHIPAA names what the retention level hipaa requires and a tenant lacks, or returns "".
func (s *Server) missingForHIPAA(st *txn.Snapshot, c *txn.Call) (string, error) {
	audited, err := st.AuditedTenants()
	if err != nil {
		return "", err
	}
	var missing []string
	if !slices.Contains(audited.Ids, uint32(c.Tenant)) {
		missing = append(missing, "read auditing (an operator runs `memory-graph audit reads on --tenant "+c.TenantName+"`)")
	}
	if !s.cfg.EncryptedAtRest {
		missing = append(missing, "encryption at rest (start every node with --encryption-key-file)")
	}
	if len(missing) == 0 {
		return "", nil
	}
	return "hipaa requires " + strings.Join(missing, " and ") + "; for the retention period alone, use level standard with 2555 days", nil
}
