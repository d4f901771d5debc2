package console

import (
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// A sendersView is what the templates "senders" and "connect" show.
type sendersView struct {
	Arrived *pb.ListSendersResponse
	Origin  string
	// HasTraces is set by the page Senders. The counts of Arrived begin anew with each restart.
	HasTraces bool
}

func (c *console) senders(v *visit) (sendersView, error) {
	reply, err := graphgrpc.NewSenderServiceClient(c.cfg.Conn).ListSenders(v.ctx, &pb.ListSendersRequest{})
	return sendersView{Arrived: reply, Origin: c.cfg.origin(v.r)}, err
}

func (c *console) sendersPage(v *visit) error {
	v.Section = "senders"
	view, err := c.senders(v)
	if err != nil {
		return err
	}
	// This page explains why nothing is recorded, so it must also work while traces cannot be listed.
	latest, _ := c.traces.ListTraces(v.quietCtx(), &pb.ListTracesRequest{Limit: 1, WithoutContent: true})
	view.HasTraces = len(latest.GetTraces()) > 0
	return v.show("senders", "Senders", view)
}
