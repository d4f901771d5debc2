// Package auditlog writes, lists and verifies the audit log.
//
// The request chain decides which calls are recorded, and package fsm chains and stores the records.
package auditlog

import (
	"cmp"
	"context"
	"iter"
	"math"
	"slices"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/code"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/audit"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
)

// Service implements AuditService.
type Service struct {
	graphgrpc.UnimplementedAuditServiceServer
	Engine *txn.Engine
	Writer *Writer
	NodeID string
	// Methods are the short names of all methods of the server.
	Methods []string
}

// beginRead opens a snapshot after an attempt to commit the queue of this node, so that a caller finds the refusals
// that it has just caused.
func (s *Service) beginRead(ctx context.Context) (*txn.Snapshot, error) {
	if s.Engine.Log.Ready() == nil {
		s.Writer.Summarize()
		_ = s.Writer.flushBriefly(ctx) // what is committed can be read even so
	}
	return s.Engine.BeginRead(ctx)
}

func (s *Service) List(ctx context.Context, req *pb.ListAuditRecordsRequest) (*pb.ListAuditRecordsResponse, error) {
	limit, err := txn.Limit(req.Limit)
	if err != nil {
		return nil, err
	}
	if err := s.checkList(req); err != nil {
		return nil, err
	}
	matches, err := newFilter(txn.CallOf(ctx), req)
	if err != nil {
		return nil, err
	}
	st, err := s.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	tokens := st.PageTokens(req)
	below := uint64(math.MaxUint64)
	if req.PageToken != "" {
		if below, _, err = tokens.Verify(req.PageToken); err != nil {
			return nil, err
		}
	}
	page := txn.NewPage[*pb.AuditRecord](ctx, limit)
	for r, err := range newestRecords(st, req.Chain, below) {
		if err != nil {
			return nil, err
		}
		if req.After != nil && r.Time.AsTime().Before(req.After.AsTime()) {
			break
		}
		cursor := graph.Place{Time: int64(r.Sequence)}
		if !matches(r) {
			page.Skip(cursor)
		} else if _, err := page.Add(r, cursor); err != nil {
			return nil, err
		}
		if page.Next != nil {
			break
		}
	}
	return &pb.ListAuditRecordsResponse{Records: page.Items, NextPageToken: tokens.Token(page.Next)}, nil
}

const maxOtherIDs = 100

func (s *Service) checkList(req *pb.ListAuditRecordsRequest) error {
	if req.Chain != "" && !slices.Contains(fsm.AuditChains(), req.Chain) {
		return graph.Invalidf("chain", "%.40q is unknown; use one of %s", req.Chain, strings.Join(fsm.AuditChains(), ", "))
	}
	if req.Outcome != "" && !isOutcome(strings.ToUpper(req.Outcome)) {
		return graph.Invalidf("outcome", "%.40q is unknown; use STARTED, SUPPRESSED or a status code such as OK or PERMISSION_DENIED", req.Outcome)
	}
	for _, f := range [][2]string{{"tenant", req.Tenant}, {"credential_id", req.CredentialId}, {"method", req.Method}, {"id", req.Id}} {
		if len(f[1]) > graph.MaxNameBytes {
			return graph.Invalidf(f[0], "is %d bytes, at most %d", len(f[1]), graph.MaxNameBytes)
		}
	}
	if n := len(req.OtherIds); n > maxOtherIDs {
		return graph.Invalidf("other_ids", "has %d entries, at most %d", n, maxOtherIDs)
	}
	if len(req.OtherIds) > 0 && req.Id == "" {
		return graph.Invalidf("other_ids", "needs an id")
	}
	return cmp.Or(s.checkMethod(req.Method), graph.CheckTime("after", req.After), graph.CheckTime("before", req.Before))
}

// checkMethod refuses a filter that no record can match, because an empty list would read as "it never happened".
func (s *Service) checkMethod(method string) error {
	known := []string{"ErasureBegin", "ErasureFinish", "BackupRestore", "ClusterRecover", "RetentionDelete"}
	known = append(known, s.Methods...)
	if method == "" || slices.ContainsFunc(known, func(name string) bool { return strings.EqualFold(name, method) }) {
		return nil
	}
	slices.Sort(known)
	similar := slices.DeleteFunc(slices.Clone(known), func(name string) bool {
		return !strings.Contains(strings.ToLower(name), strings.ToLower(method))
	})
	if len(similar) > 0 {
		known = similar
	}
	return graph.Invalidf("method", "%.40q is unknown; use one of %s", method, strings.Join(slices.Compact(known), ", "))
}

// newFilter returns the predicate for the records that a caller asks for and may see. It compares the tenant's id,
// not its name, which a later tenant may reuse.
func newFilter(c *txn.Call, req *pb.ListAuditRecordsRequest) (func(*pb.AuditRecord) bool, error) {
	if req.Tenant != "" && req.Tenant != c.TenantName {
		if err := c.Identity.Require(auth.Operator, "reading the audit records of another tenant"); err != nil {
			return nil, err
		}
	}
	wanted := map[string]bool{}
	for _, id := range append([]string{req.Id}, req.OtherIds...) {
		wanted[id] = true
		wanted[audit.Opaque(id)] = true
	}
	hasID := func(id string) bool {
		_, value, _ := strings.Cut(id, "=")
		return wanted[value]
	}
	return func(r *pb.AuditRecord) bool {
		visible := c.Identity.Role == auth.Operator || graph.Tenant(r.TenantId) == c.Tenant
		ofTenant := req.Tenant == "" || r.Tenant == req.Tenant
		ofCredential := req.CredentialId == "" || r.CredentialId == req.CredentialId
		if !visible || !ofTenant || !ofCredential {
			return false
		}
		ofMethod := req.Method == "" || strings.EqualFold(r.Method, req.Method)
		ofOutcome := req.Outcome == "" || strings.EqualFold(r.Outcome, req.Outcome)
		inPeriod := req.Before == nil || !r.Time.AsTime().After(req.Before.AsTime())
		if !ofMethod || !ofOutcome || !inPeriod {
			return false
		}
		return req.Id == "" || slices.ContainsFunc(r.Ids, hasID)
	}, nil
}

// newestRecords merges the records below a sequence, newest first. An empty chain means all.
func newestRecords(st *txn.Snapshot, chain string, below uint64) iter.Seq2[*pb.AuditRecord, error] {
	type source struct {
		next   func() (*pb.AuditRecord, error, bool)
		record *pb.AuditRecord // nil at the end
	}
	return func(yield func(*pb.AuditRecord, error) bool) {
		head, err := st.AuditHead()
		if err != nil {
			yield(nil, err)
			return
		}
		advance := func(s *source) (ok bool) {
			s.record, err, _ = s.next()
			if err != nil {
				yield(nil, err)
			}
			return err == nil
		}
		var sources []*source
		for _, c := range head.GetChains() {
			if chain != "" && chain != c.Name {
				continue
			}
			next, stop := iter.Pull2(st.AuditRecords(c.Name, c.ExpiredSequence+1, below, true))
			defer stop()
			s := &source{next: next}
			if !advance(s) {
				return
			}
			sources = append(sources, s)
		}
		for len(sources) > 0 {
			newest := slices.MaxFunc(sources, func(a, b *source) int { return cmp.Compare(a.record.GetSequence(), b.record.GetSequence()) })
			if newest.record == nil || !yield(newest.record, nil) {
				return
			}
			if !advance(newest) {
				return
			}
		}
	}
}

func isOutcome(name string) bool {
	_, isCode := code.Code_value[name]
	return isCode || name == audit.Started || name == audit.Suppressed
}

func (s *Service) SetReadAuditing(ctx context.Context, req *pb.SetReadAuditingRequest) (*pb.ReadAuditing, error) {
	if req.Enabled == nil {
		return nil, graph.Invalidf("enabled", "is required")
	}
	c := txn.CallOf(ctx)
	set := &logpb.SetReadAuditing{Tenant: uint32(c.Tenant), Enabled: req.GetEnabled()}
	if _, err := s.Engine.ProposeInternal(ctx, 0, &logpb.Command{Operation: &logpb.Command_SetReadAuditing{SetReadAuditing: set}}); err != nil {
		return nil, err
	}
	return &pb.ReadAuditing{Tenant: c.TenantName, Enabled: set.Enabled}, nil
}
