package rpc

import (
	"slices"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
)

func TestOnlyStatusCallsAreExemptFromAudit(t *testing.T) {
	t.Parallel()
	reports := []string{"List", "Show", "Status", "Members", "Health", "Debug", "Digest", "Jobs", "Key", "Model", "Usage", "Verify"}
	readerReports := []string{"MemoryGraphService/GetMetrics", "KeyService/WhoAmI", "UsageService/ListPrices", "SearchService/Status"}
	for name, role := range methodRoles {
		own, isOwn := strings.CutPrefix(name, ownServices)
		_, method, _ := strings.Cut(own, "/")
		isReport := slices.ContainsFunc(reports, func(prefix string) bool { return strings.HasPrefix(method, prefix) })
		switch mode := auditModes[name]; {
		case !isOwn:
		case role == auth.Reader && mode != auditRead && !slices.Contains(readerReports, own):
			t.Errorf("%s is not audited as a read", name)
		case role >= auth.Admin && mode == auditNever && !isReport:
			t.Errorf("%s is not audited", name)
		}
	}
}

// It changes the role table, so it must not be parallel.
func TestServerDoesNotStartWithAMethodWithoutARole(t *testing.T) {
	const method = graphgrpc.BackupService_Create_FullMethodName
	log := fixture.NewLog(t)
	row := methodRoles[method]
	delete(methodRoles, method)
	defer func() { methodRoles[method] = row }()
	if _, err := New(DefaultConfig(), log, log.Machine); err == nil || !strings.Contains(err.Error(), method) {
		t.Errorf("got %v, want an error that names %s", err, method)
	}
}
