package alert

// This file tells a tenant that its last check failed. Only the leader knows that, as the failure of its job.

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/jobfailure"
)

const (
	// checkCodePrefix tells the failure code of a check from that of a delivery.
	checkCodePrefix = "check: "
	// leaderTimeout bounds the wait for the leader's jobs.
	leaderTimeout = 3 * time.Second
)

// ofCheck marks an error, which may be nil, as that of a check.
func ofCheck(err error) error {
	if err == nil {
		return nil
	}
	return jobfailure.WithCode(err, checkCodePrefix+jobfailure.Code(err))
}

// checkFailure returns a sentence if the last check of the tenant of ctx failed.
func (s *Service) checkFailure(ctx context.Context) (string, error) {
	if s.Jobs == nil || !s.config.IsOn() {
		return "", nil
	}
	tenant, err := s.Engine.Tenants.RowByID(txn.TenantOf(ctx))
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	reply, err := s.Jobs(ctx)
	for _, job := range reply.GetJobs() {
		if code := checkCode(job, tenant.GetName()); code != "" {
			return fmt.Sprintf("the last check for alerts failed (%s), so a fault may have no alert; the leader's log has the cause", code), nil
		}
	}
	return "", err
}

// checkCode returns the failure code of a tenant's check, or "". A job that failed as a whole has checked no tenant.
func checkCode(job *pb.ClusterJob, tenant string) string {
	if job.Name != jobs.Alerts {
		return ""
	}
	if len(job.TenantFailureCodes) == 0 {
		return job.FailureCode
	}
	if code, isOfCheck := strings.CutPrefix(job.TenantFailureCodes[tenant], checkCodePrefix); isOfCheck {
		return code
	}
	return ""
}
