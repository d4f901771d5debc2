package rpc

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/jobfailure"
)

// trackingCluster is a fakeCluster that tracks the failures of jobs.
type trackingCluster struct {
	fakeCluster
	jobfailure.Tracker
}

func (c *trackingCluster) ReportJob(job string, err error) { c.Report(job, err) }

func TestTenantJobsRunAndReportFailuresWithoutTheirText(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cluster := &trackingCluster{}
		r := start(t, func(c *Config) { c.Cluster = cluster })
		r.putMemory(&pb.PutMemoryRequest{Key: "gone", Text: "x", TtlSeconds: 60})
		r.log.set(func() { r.log.stamp += int64(time.Hour) })
		r.server.startTenantJob("broken", func(context.Context) error { return errors.Join(errors.New("private"), archives.ErrNoVault) })
		time.Sleep(2*tenantJobInterval + time.Second)
		if left := r.nodesOf(memory.Type); len(left) > 0 {
			t.Errorf("not expired: %v", left)
		}
		failing := cluster.Failing()
		if f := failing["broken"]; len(failing) != 1 || f.Tries != 2 || f.String() != "NO_VAULT" {
			t.Errorf("failing: %#v", failing)
		}
	})
}

func TestASuspendedTenantFailsNoJob(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.createTenant("acme", nil)
	acme := r.adminOf("acme")
	acme.quarantineSource("bad.md")
	acme.poison("bad.md")
	r.updateTenant(&pb.UpdateTenantRequest{Name: "acme", Suspended: new(true)})
	if err := r.server.Archives().EachTenant(t.Context(), r.server.memories.Quarantines.Refresh); err == nil {
		t.Fatal("the quarantine has nothing to write")
	}
	if err := r.server.refreshQuarantines(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestAnErasureReportsThatItsJobIsPaused(t *testing.T) {
	t.Parallel()
	r := start(t)
	pause := &logpb.SetJob{State: jobs.DutyState(jobs.Erasure, logpb.JobMode_JOB_MODE_PAUSED)}
	command := &logpb.Command{Operation: &logpb.Command_SetJob{SetJob: pause}}
	if _, err := r.server.engine.ProposeInternal(t.Context(), 0, command); err != nil {
		t.Fatal(err)
	}
	client := graphgrpc.NewErasureServiceClient(r.conn)
	e := must[*pb.Erasure](t)(client.Erase(r.ctx(), &pb.EraseRequest{SessionId: r.session().Id}))
	e = must[*pb.Erasure](t)(client.Show(r.ctx(), &pb.ShowErasureRequest{ErasureId: e.ErasureId}))
	if !strings.Contains(e.Problem, "cluster jobs resume erasure") {
		t.Errorf("the problem is %q", e.Problem)
	}
}
