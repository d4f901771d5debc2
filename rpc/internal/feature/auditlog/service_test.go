package auditlog

import (
	"slices"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi/graphtest"
)

const retainedRecords = 1000

func start(t *testing.T) *Service {
	e := txntest.New(t).Engine
	s := &Service{Engine: e, Writer: NewWriter(e, retainedRecords)}
	t.Cleanup(s.Writer.Close)
	return s
}

// commit appends n administrative records of a method.
func commit(t *testing.T, s *Service, method string, n int) {
	t.Helper()
	if err := s.Writer.Commit(t.Context(), slices.Repeat([]*pb.AuditRecord{{Chain: fsm.AuditAdmin, Method: method}}, n)); err != nil {
		t.Fatal(err)
	}
}

func TestVerifyComparesWithASavedHead(t *testing.T) {
	t.Parallel()
	a, other := start(t), start(t)
	verify := func(a *Service, head string) *pb.VerifyAuditResponse {
		return txntest.Must(a.Verify(t.Context(), &pb.VerifyAuditRequest{Head: head}))(t)
	}
	wantProblem := func(r *pb.VerifyAuditResponse, text string) {
		t.Helper()
		if r.Intact || r.Head != "" || r.BrokenSequence != 2 || !strings.Contains(r.Problem, text) {
			t.Errorf("got %v, want %q", r, text)
		}
	}
	commit(t, a, "Export", 2)
	saved := verify(a, "").Head
	commit(t, a, "Export", 2)
	if r := verify(a, strings.ToUpper(saved)); !r.Intact || r.Head == saved {
		t.Errorf("after more records: %v", r)
	}
	wantProblem(verify(other, saved), "not in the log")
	commit(t, other, "Import", 2)
	wantProblem(verify(other, saved), "differs from the saved head")
	for range retainedRecords / fsm.MaxAuditBatch {
		commit(t, a, "Export", fsm.MaxAuditBatch)
	}
	wantProblem(verify(a, saved), "has expired")
	if r := verify(a, ""); !r.Intact || r.Chains[0].Records != retainedRecords || r.Chains[0].Expired != 4 {
		t.Errorf("after expiry: %v", r)
	}
	for _, head := range []string{"x", "admin:2", saved + "0", saved + "," + saved, "other" + saved[5:]} {
		_, err := a.Verify(t.Context(), &pb.VerifyAuditRequest{Head: head})
		graphtest.WantRefusal(t, err, graph.Invalid, "", "head")
	}
}
