package console

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const auditRecordsPerPage = 50

// leaderWait bounds the Cluster page's requests to the leader, so that the page can still report a leader that hangs.
const leaderWait = 4 * time.Second

// A clusterView has what is known: without a leader the members are, but jobs and plugins may not be.
type clusterView struct {
	Status                      *pb.ClusterStatusResponse
	Health                      *pb.ClusterHealthResponse
	Jobs                        []*pb.ClusterJob
	Backups                     *pb.ClusterJob
	Plugins                     []*pb.Plugin
	JobsProblem, PluginsProblem string
}

func (c *console) clusterPage(v *visit) error {
	v.Section = "cluster"
	cluster := graphgrpc.NewClusterServiceClient(c.cfg.Conn)
	view := &clusterView{}
	var statusErr, healthErr error
	var asking panics.Group // each request waits for a member that hangs
	asking.Go(func() { view.Status, statusErr = cluster.Status(v.ctx, &pb.ClusterStatusRequest{}) })
	view.Health, healthErr = cluster.Health(v.ctx, &pb.ClusterHealthRequest{})
	asking.Wait()
	if err := cmp.Or(statusErr, healthErr); err != nil {
		return err
	}
	if view.Status.GetLeader() == "" {
		view.JobsProblem = "Unknown while there is no leader."
		view.PluginsProblem = view.JobsProblem
	} else {
		c.askLeader(v.ctx, view)
	}
	if v.unchanged(digestOf(view)) {
		return nil
	}
	return v.show("cluster", "Cluster", view)
}

func (c *console) askLeader(ctx context.Context, view *clusterView) {
	ctx, cancel := context.WithTimeout(ctx, leaderWait)
	defer cancel()
	var asking panics.Group
	defer asking.Wait()
	asking.Go(func() {
		plugins, err := graphgrpc.NewPluginServiceClient(c.cfg.Conn).List(ctx, &pb.ListPluginsRequest{})
		view.Plugins = plugins.GetPlugins()
		view.PluginsProblem = problem(err)
	})
	jobs, err := graphgrpc.NewClusterServiceClient(c.cfg.Conn).Jobs(ctx, &pb.ClusterJobsRequest{})
	view.Jobs = jobs.GetJobs()
	view.JobsProblem = problem(err)
	if i := slices.IndexFunc(view.Jobs, func(j *pb.ClusterJob) bool { return j.GetName() == "backups" }); i >= 0 {
		view.Backups = view.Jobs[i]
	}
}

// StateOf returns the state of a job in a word. The API gives a job that is not configured the mode running.
func (*clusterView) StateOf(job *pb.ClusterJob) string {
	lacksSettings := job.NodeId == "" || job.LacksSettings
	switch {
	case job.Failure != "":
		return "failing"
	case job.Mode == pb.ClusterJob_MODE_PAUSED:
		return "paused"
	case job.Mode == pb.ClusterJob_MODE_OFF, lacksSettings:
		return "off"
	case job.Mode == pb.ClusterJob_MODE_RUNNING:
		return "enabled"
	case job.Due:
		return "due"
	}
	return "idle"
}

func (c *console) auditPage(v *visit) error {
	v.Section = "audit"
	reply, err := graphgrpc.NewAuditServiceClient(c.cfg.Conn).List(v.ctx, &pb.ListAuditRecordsRequest{
		Limit: auditRecordsPerPage, PageToken: v.Param("page"), Tenant: v.r.PathValue("tenant"),
		Chain: v.Param("chain"), Method: v.Param("method"), CredentialId: v.Param("credential"), Id: v.Param("id"),
	})
	if err != nil {
		return err
	}
	return v.show("audit", "Audit log", reply)
}

func (c *console) tenantsPage(v *visit) error {
	v.Section = "tenants"
	reply, err := graphgrpc.NewTenantServiceClient(c.cfg.Conn).List(v.ctx, &pb.ListTenantsRequest{})
	if err != nil {
		return err
	}
	return v.show("tenants", "Tenants", reply)
}
