package console

import (
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const auditRecordsPerPage = 50

// clusterPage shows what it can: without a leader the members are known, but jobs and plugins may not be.
func (c *console) clusterPage(v *visit) (err error) {
	v.Section = "cluster"
	cluster := graphgrpc.NewClusterServiceClient(c.cfg.Conn)
	var view struct {
		Status                      *pb.ClusterStatusResponse
		Health                      *pb.ClusterHealthResponse
		Jobs                        []*pb.ClusterJob
		Backups                     *pb.ClusterJob
		Plugins                     []*pb.Plugin
		JobsProblem, PluginsProblem string
	}
	if view.Status, err = cluster.Status(v.ctx, &pb.ClusterStatusRequest{}); err != nil {
		return err
	}
	if view.Health, err = cluster.Health(v.ctx, &pb.ClusterHealthRequest{}); err != nil {
		return err
	}
	if view.Status.GetLeader() == "" {
		view.JobsProblem, view.PluginsProblem = "Unknown while there is no leader.", "Unknown while there is no leader."
		return v.show("cluster", "Cluster", view)
	}
	jobs, err := cluster.Jobs(v.ctx, &pb.ClusterJobsRequest{})
	view.Jobs, view.JobsProblem = jobs.GetJobs(), problem(err)
	if i := slices.IndexFunc(view.Jobs, func(j *pb.ClusterJob) bool { return j.GetName() == "backups" }); i >= 0 {
		view.Backups = view.Jobs[i]
	}
	plugins, err := graphgrpc.NewPluginServiceClient(c.cfg.Conn).List(v.ctx, &pb.ListPluginsRequest{})
	view.Plugins, view.PluginsProblem = plugins.GetPlugins(), problem(err)
	return v.show("cluster", "Cluster", view)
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
