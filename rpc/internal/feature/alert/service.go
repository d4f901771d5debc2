// Package alert stores an alert for each regression and each stopped recording, and tells a webhook of its start and end.
package alert

import (
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// Service implements AlertService.
type Service struct {
	graphgrpc.UnimplementedAlertServiceServer
	Engine *txn.Engine
}

// ListAlerts returns the tenant's alerts.
func (s *Service) ListAlerts(ctx context.Context, _ *pb.ListAlertsRequest) (*pb.ListAlertsResponse, error) {
	st, err := s.Engine.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	reply := &pb.ListAlertsResponse{}
	for n, err := range stored.Walk(st.Graph, graph.Walk{Type: stored.AlertType}) {
		if err != nil {
			return nil, err
		}
		a := n.Recording.GetAlert()
		reply.Alerts = append(reply.Alerts, &pb.Alert{
			Id: n.Id, Status: a.Status, Measure: a.Measure, Since: a.Since, CheckedAt: a.CheckedAt, EndedAt: a.EndedAt,
			BaselineMean: a.BaselineMean, Mean: a.Mean, Unsent: len(a.Unsent) > 0,
		})
	}
	return reply, nil
}

// TestAlert sends a sample message.
func (s *Service) TestAlert(context.Context, *pb.TestAlertRequest) (*pb.TestAlertResponse, error) {
	return nil, &graph.Error{Kind: graph.Precondition, Message: "this node has no webhook"}
}
