package console

import (
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// A sendersView is what the templates "senders" and "connect" show.
type sendersView struct {
	Arrived *pb.ListSendersResponse
	Origin  string
}

func (c *console) senders(v *visit) (sendersView, error) {
	reply, err := graphgrpc.NewSenderServiceClient(c.cfg.Conn).ListSenders(v.ctx, &pb.ListSendersRequest{})
	return sendersView{reply, c.cfg.origin(v.r)}, err
}

func (c *console) sendersPage(v *visit) error {
	v.Section = "senders"
	view, err := c.senders(v)
	if err != nil {
		return err
	}
	return v.show("senders", "Senders", view)
}
