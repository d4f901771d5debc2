package nodeapi

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// ReportJob records the result of an attempt of a background job on this node. nil means that it succeeded or stopped.
// It may be called before SetNode.
func (a *Admin) ReportJob(job string, err error) { a.local.ReportJob(job, err) }

// ReportJob implements [Admin.ReportJob], also for the jobs of package rpc.
func (a *localAdmin) ReportJob(job string, err error) { a.failures.Report(job, err) }

// LocalFailures lists the jobs that are failing on this node, by name.
func (a *Admin) LocalFailures() []*pb.ClusterJob { return a.local.LocalFailures() }

// LocalFailures implements [Admin.LocalFailures].
func (a *localAdmin) LocalFailures() (all []*pb.ClusterJob) {
	failing := a.failures.Failing()
	for _, name := range slices.Sorted(maps.Keys(failing)) {
		f := failing[name]
		all = append(all, &pb.ClusterJob{
			Name: name, NodeId: a.node.Identity().NodeID, Due: true,
			Failure: f.String(), FailureCode: f.Code, TenantFailureCodes: f.TenantCodes,
			Tries: f.Tries, FailingSince: timestamppb.New(f.Since),
			Detail: fmt.Sprintf("failing, will be retried: %v (attempt %d, since %s)", f, f.Tries, f.Since.UTC().Format(time.RFC3339)),
		})
	}
	return all
}

// withFailures marks the failing ones among the leader's jobs, and appends the failing maintenance of all members.
func (a *localAdmin) withFailures(ctx context.Context, all []*pb.ClusterJob) []*pb.ClusterJob {
	for _, f := range a.LocalFailures() {
		at := slices.IndexFunc(all, func(j *pb.ClusterJob) bool { return j.Name == f.Name })
		if at < 0 {
			all = append(all, f)
		} else if j := all[at]; j.Mode != pb.ClusterJob_MODE_PAUSED && j.Mode != pb.ClusterJob_MODE_OFF {
			f.Mode = j.Mode
			f.Behind = j.Behind
			f.BehindSince = j.BehindSince
			all[at] = f
		}
	}
	return append(all, a.peerFailures(ctx)...)
}

// peerFailures asks the other members for their failing jobs. It skips those that do not answer, which Health reports.
func (a *localAdmin) peerFailures(ctx context.Context) []*pb.ClusterJob {
	ctx, cancel := context.WithTimeout(ctx, memberStatusTimeout)
	defer cancel()
	others := a.node.Progress()
	failures := make([][]*pb.ClusterJob, len(others))
	var asking panics.Group
	for i, other := range others {
		if other.Silence > maxLeaderSilence {
			continue
		}
		asking.Go(func() {
			failures[i], _ = callMember(&forwardingAdmin{a}, other.NodeID, func(c graphgrpc.ClusterServiceClient) ([]*pb.ClusterJob, error) {
				reply, err := c.Jobs(ctx, &pb.ClusterJobsRequest{LocalFailures: true})
				return reply.GetJobs(), err
			})
		})
	}
	asking.Wait()
	return slices.Concat(failures...)
}
