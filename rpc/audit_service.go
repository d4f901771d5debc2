package rpc

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/audit"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
)

// auditService implements AuditService.
type auditService struct {
	graphgrpc.UnimplementedAuditServiceServer
	*Server
}

// beginAuditRead is beginRead after an attempt to commit the queue of this node, so that a caller finds the refusals
// that it has just caused.
func (a *auditService) beginAuditRead(ctx context.Context) (*txn.Snapshot, error) {
	if err := a.engine.RequireLevel2(ctx, "the audit log"); err != nil {
		return nil, err
	}
	if a.log.Ready() == nil {
		flush, cancel := context.WithTimeout(ctx, auditWait)
		defer cancel()
		a.audit.Summarize()
		_ = a.audit.Flush(flush) // what is committed can be read even so
	}
	return a.engine.BeginRead(ctx)
}

func (a *auditService) List(ctx context.Context, req *pb.ListAuditRecordsRequest) (*pb.ListAuditRecordsResponse, error) {
	limit, err := txn.Limit(req.Limit)
	if err := cmp.Or(err, checkAuditList(req)); err != nil {
		return nil, err
	}
	matches, err := auditFilter(callOf(ctx), req)
	if err != nil {
		return nil, err
	}
	st, err := a.beginAuditRead(ctx)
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
	for r, err := range newestAuditRecords(st, req.Chain, below) {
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

func checkAuditList(req *pb.ListAuditRecordsRequest) error {
	if req.Chain != "" && !slices.Contains(fsm.AuditChains(), req.Chain) {
		return graph.Invalidf("chain", "%.40q is unknown; use one of %s", req.Chain, strings.Join(fsm.AuditChains(), ", "))
	}
	if req.Outcome != "" && !isAuditOutcome(strings.ToUpper(req.Outcome)) {
		return graph.Invalidf("outcome", "%.40q is unknown; use STARTED, SUPPRESSED or a status code such as OK or PERMISSION_DENIED", req.Outcome)
	}
	for _, f := range [][2]string{{"tenant", req.Tenant}, {"credential_id", req.CredentialId}, {"method", req.Method}, {"id", req.Id}} {
		if len(f[1]) > graph.MaxNameBytes {
			return graph.Invalidf(f[0], "is %d bytes, at most %d", len(f[1]), graph.MaxNameBytes)
		}
	}
	return cmp.Or(checkAuditMethod(req.Method), graph.CheckTime("after", req.After), graph.CheckTime("before", req.Before))
}

// checkAuditMethod refuses a filter that no record can match, because an empty list would read as "it never happened".
func checkAuditMethod(method string) error {
	known := []string{"ErasureBegin", "ErasureFinish", "BackupRestore", "ClusterRecover", "RetentionDelete"}
	for fullMethod := range methodRoles {
		known = append(known, shortName(fullMethod))
	}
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

// auditFilter returns the predicate for the records that a caller asks for and may see. It compares the tenant's id,
// not its name, which a later tenant may reuse.
func auditFilter(c *call, req *pb.ListAuditRecordsRequest) (func(*pb.AuditRecord) bool, error) {
	if req.Tenant != "" && req.Tenant != c.TenantName {
		if err := c.Identity.Require(auth.Operator, "reading the audit records of another tenant"); err != nil {
			return nil, err
		}
	}
	opaque := audit.Opaque(req.Id)
	hasID := func(id string) bool {
		_, value, _ := strings.Cut(id, "=")
		return value == req.Id || value == opaque
	}
	return func(r *pb.AuditRecord) bool {
		return (c.Identity.Role == auth.Operator || graph.Tenant(r.TenantId) == c.Tenant) &&
			(req.Tenant == "" || r.Tenant == req.Tenant) &&
			(req.CredentialId == "" || r.CredentialId == req.CredentialId) &&
			(req.Method == "" || strings.EqualFold(r.Method, req.Method)) &&
			(req.Outcome == "" || strings.EqualFold(r.Outcome, req.Outcome)) &&
			(req.Id == "" || slices.ContainsFunc(r.Ids, hasID)) &&
			(req.Before == nil || !r.Time.AsTime().After(req.Before.AsTime()))
	}, nil
}

// newestAuditRecords merges the records below a sequence, newest first. An empty chain means all.
func newestAuditRecords(st *txn.Snapshot, chain string, below uint64) iter.Seq2[*pb.AuditRecord, error] {
	type source struct {
		next   func() (*pb.AuditRecord, error, bool)
		record *pb.AuditRecord // nil at the end
	}
	return func(yield func(*pb.AuditRecord, error) bool) {
		head, err := st.AuditHead()
		var sources []*source
		for _, c := range head.GetChains() {
			if err == nil && (chain == "" || chain == c.Name) {
				next, stop := iter.Pull2(st.AuditRecords(c.Name, c.ExpiredSequence+1, below, true))
				defer stop()
				s := &source{next: next}
				s.record, err, _ = next()
				sources = append(sources, s)
			}
		}
		for err == nil && len(sources) > 0 {
			newest := slices.MaxFunc(sources, func(a, b *source) int { return cmp.Compare(a.record.GetSequence(), b.record.GetSequence()) })
			if newest.record == nil || !yield(newest.record, nil) {
				return
			}
			newest.record, err, _ = newest.next()
		}
		if err != nil {
			yield(nil, err)
		}
	}
}

func (a *auditService) Verify(ctx context.Context, req *pb.VerifyAuditRequest) (*pb.VerifyAuditResponse, error) {
	saved, err := parseAuditHead(req.GetHead())
	if err != nil {
		return nil, err
	}
	st, err := a.beginAuditRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	head, err := st.AuditHead()
	if err != nil {
		return nil, err
	}
	breaks, err := fsm.VerifyAudit(st.Snapshot, func(r *pb.AuditRecord) error {
		if s := saved[r.Chain]; s != nil && s.sequence == r.Sequence {
			s.found = r.Hash
		}
		return ctx.Err()
	})
	if err != nil {
		return nil, err
	}
	for _, name := range fsm.AuditChains() {
		broken := slices.ContainsFunc(breaks, func(b fsm.AuditBreak) bool { return b.Chain == name })
		if s := saved[name]; s != nil && (!broken || s.found != "") {
			if problem := s.compare(name, head.Chains); problem != "" {
				breaks = append(breaks, fsm.AuditBreak{Chain: name, Sequence: s.sequence, Problem: problem})
			}
		}
	}
	reply := &pb.VerifyAuditResponse{Intact: len(breaks) == 0, Chains: head.Chains, NodeId: a.cfg.NodeID}
	if reply.Intact {
		reply.Head = formatAuditHead(head.Chains)
		return reply, nil
	}
	first := slices.MinFunc(breaks, func(a, b fsm.AuditBreak) int { return cmp.Compare(a.Sequence, b.Sequence) })
	reply.BrokenSequence, reply.Problem = first.Sequence, fmt.Sprintf("record %d of chain %s %s", first.Sequence, first.Chain, first.Problem)
	return reply, nil
}

// A savedHead is the end of a chain at an earlier verification. found is the hash that this record has now.
type savedHead struct {
	sequence    uint64
	hash, found string
}

// compare returns what is wrong with the saved record, or "".
func (s *savedHead) compare(name string, chains []*pb.AuditChain) string {
	for _, c := range chains {
		if c.Name == name && s.sequence == c.ExpiredSequence {
			s.found = c.ExpiredHash
		}
		if c.Name == name && s.sequence < c.ExpiredSequence {
			return "has expired, so the saved head cannot be compared: use a later head, or omit this chain from it"
		}
	}
	switch s.found {
	case s.hash:
		return ""
	case "":
		return "is in the saved head but not in the log: the log was truncated, or restored from an earlier backup"
	default:
		return "differs from the saved head: the log was rewritten, or restored from an earlier backup"
	}
}

func formatAuditHead(chains []*pb.AuditChain) string {
	var parts []string
	for _, c := range chains {
		parts = append(parts, fmt.Sprintf("%s:%d:%s", c.Name, c.LastSequence, c.LastHash))
	}
	slices.Sort(parts)
	return strings.Join(parts, ",")
}

// parseAuditHead reads what formatAuditHead wrote, and returns the parts by chain.
func parseAuditHead(text string) (map[string]*savedHead, error) {
	saved := map[string]*savedHead{}
	if text == "" {
		return saved, nil
	}
	for part := range strings.SplitSeq(text, ",") {
		chain, rest, _ := strings.Cut(strings.ToLower(strings.TrimSpace(part)), ":")
		number, hash, _ := strings.Cut(rest, ":")
		sequence, err := strconv.ParseUint(number, 10, 64)
		sum, hashErr := hex.DecodeString(hash)
		if err != nil || hashErr != nil || sequence == 0 || len(sum) != 32 || !slices.Contains(fsm.AuditChains(), chain) {
			return nil, graph.Invalidf("head", "%.100q is not CHAIN:SEQUENCE:HASH as `memory-graph audit verify` prints it", part)
		}
		if saved[chain] != nil {
			return nil, graph.Invalidf("head", "names the chain %s twice", chain)
		}
		saved[chain] = &savedHead{sequence: sequence, hash: hash}
	}
	return saved, nil
}
