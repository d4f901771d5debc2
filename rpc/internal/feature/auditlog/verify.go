package auditlog

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func (s *Service) Verify(ctx context.Context, req *pb.VerifyAuditRequest) (*pb.VerifyAuditResponse, error) {
	saved, err := parseHead(req.GetHead())
	if err != nil {
		return nil, err
	}
	st, err := s.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	head, err := st.AuditHead()
	if err != nil {
		return nil, err
	}
	breaks, err := fsm.VerifyAudit(st.Snapshot, func(r *pb.AuditRecord) error {
		if old := saved[r.Chain]; old != nil && old.sequence == r.Sequence {
			old.found = r.Hash
		}
		return ctx.Err()
	})
	if err != nil {
		return nil, err
	}
	for _, name := range fsm.AuditChains() {
		broken := slices.ContainsFunc(breaks, func(b fsm.AuditBreak) bool { return b.Chain == name })
		if old := saved[name]; old != nil && (!broken || old.found != "") {
			if problem := old.compare(name, head.Chains); problem != "" {
				breaks = append(breaks, fsm.AuditBreak{Chain: name, Sequence: old.sequence, Problem: problem})
			}
		}
	}
	reply := &pb.VerifyAuditResponse{Intact: len(breaks) == 0, Chains: head.Chains, NodeId: s.NodeID}
	if reply.Intact {
		reply.Head = formatHead(head.Chains)
		return reply, nil
	}
	first := slices.MinFunc(breaks, func(a, b fsm.AuditBreak) int { return cmp.Compare(a.Sequence, b.Sequence) })
	reply.BrokenSequence = first.Sequence
	reply.Problem = fmt.Sprintf("record %d of chain %s %s", first.Sequence, first.Chain, first.Problem)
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

func formatHead(chains []*pb.AuditChain) string {
	var parts []string
	for _, c := range chains {
		parts = append(parts, fmt.Sprintf("%s:%d:%s", c.Name, c.LastSequence, c.LastHash))
	}
	slices.Sort(parts)
	return strings.Join(parts, ",")
}

// parseHead reads what formatHead wrote, and returns the parts by chain.
func parseHead(text string) (map[string]*savedHead, error) {
	saved := map[string]*savedHead{}
	if text == "" {
		return saved, nil
	}
	for part := range strings.SplitSeq(text, ",") {
		chain, rest, _ := strings.Cut(strings.ToLower(strings.TrimSpace(part)), ":")
		number, hash, _ := strings.Cut(rest, ":")
		sequence, err := strconv.ParseUint(number, 10, 64)
		sum, hashErr := hex.DecodeString(hash)
		validSequence := err == nil && sequence > 0
		validHash := hashErr == nil && len(sum) == sha256.Size
		if !validSequence || !validHash || !slices.Contains(fsm.AuditChains(), chain) {
			return nil, graph.Invalidf("head", "%.100q is not CHAIN:SEQUENCE:HASH as `memory-graph audit verify` prints it", part)
		}
		if saved[chain] != nil {
			return nil, graph.Invalidf("head", "names the chain %s twice", chain)
		}
		saved[chain] = &savedHead{sequence: sequence, hash: hash}
	}
	return saved, nil
}
