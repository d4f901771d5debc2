package rpc

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/jobfailure"
)

// trackingCluster is a fake cluster that tracks the failures of jobs.
type trackingCluster struct {
	fixture.Cluster
	jobfailure.Tracker
}

func (c *trackingCluster) ReportJob(job string, err error) { c.Report(job, err) }

func TestTenantJobsRunAndReportFailuresWithoutTheirText(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cluster := &trackingCluster{}
		r := newUnconnected(t, func(c *Config) { c.Cluster = cluster })
		txntest.Must(r.server.memories.Put(t.Context(), &pb.PutMemoryRequest{Key: "gone", Text: "x", TtlSeconds: 60}))(t)
		r.log.Set(func() { r.log.Stamp += int64(time.Hour) })
		r.server.startTenantJob("broken", func(context.Context) error { return errors.Join(errors.New("private"), archives.ErrNoVault) })
		time.Sleep(2*tenantJobInterval + time.Second)
		left := txntest.Must(r.server.graph.Query(t.Context(), &pb.QueryRequest{NodeType: new(memory.Type)}))(t).Nodes
		if len(left) > 0 {
			t.Errorf("not expired: %v", left)
		}
		failing := cluster.Failing()
		if f := failing["broken"]; len(failing) != 1 || f.Tries != 2 || f.String() != "NO_VAULT" {
			t.Errorf("failing: %#v", failing)
		}
	})
}

func TestAPanicForOneTenantIsTheJobsFailure(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		cluster := &trackingCluster{}
		r := newUnconnected(t, func(c *Config) { c.Cluster = cluster })
		r.server.startTenantJob("broken", func(ctx context.Context) error {
			return r.server.eachTenant(ctx, func(context.Context) error { panic("private") })
		})
		time.Sleep(2*tenantJobInterval + time.Second)
		if f := cluster.Failing()["broken"]; f.Tries != 2 || f.String() != "INTERNAL" {
			t.Errorf("the failure is %#v", f)
		}
		txntest.Must(r.server.memories.Put(t.Context(), &pb.PutMemoryRequest{Key: "served", Text: "x"}))(t)
	})
}
