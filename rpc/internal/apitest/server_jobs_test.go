package apitest

import (
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func TestASuspendedTenantFailsNoJob(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.createTenant("acme", nil)
	acme := r.adminOf("acme")
	acme.quarantineSource("bad.md")
	acme.poison("bad.md")
	r.updateTenant(&pb.UpdateTenantRequest{Name: "acme", Suspended: new(true)})
	if err := r.server.Archives.Graph().EachTenant(t.Context(), r.server.Memories.Quarantines.Refresh); err == nil {
		t.Fatal("the quarantine has nothing to write")
	}
	if err := r.server.RefreshQuarantines(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestAnErasureReportsThatItsJobIsPaused(t *testing.T) {
	t.Parallel()
	r := start(t)
	pause := &logpb.SetJob{State: jobs.DutyState(jobs.Erasure, logpb.JobMode_JOB_MODE_PAUSED)}
	command := &logpb.Command{Operation: &logpb.Command_SetJob{SetJob: pause}}
	if _, err := r.server.Engine.ProposeInternal(t.Context(), 0, command); err != nil {
		t.Fatal(err)
	}
	client := graphgrpc.NewErasureServiceClient(r.conn)
	e := must[*pb.Erasure](t)(client.Erase(r.ctx(), &pb.EraseRequest{SessionId: r.session().Id}))
	e = must[*pb.Erasure](t)(client.Show(r.ctx(), &pb.ShowErasureRequest{ErasureId: e.ErasureId}))
	if !strings.Contains(e.Problem, "cluster jobs resume erasure") {
		t.Errorf("the problem is %q", e.Problem)
	}
}
