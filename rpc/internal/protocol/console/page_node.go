package console

import (
	"html/template"

	"google.golang.org/protobuf/encoding/protojson"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/provenance"
)

// nodePage shows one node whole, and as the API returns it.
func (c *console) nodePage(v *visit) error {
	v.Section = "sessions"
	n, err := c.graph.GetNode(v.ctx, &pb.GetNodeRequest{NodeId: v.r.PathValue("id")})
	if err != nil {
		return err
	}
	v.readLocally()
	raw, err := protojson.MarshalOptions{UseProtoNames: true, Multiline: true}.Marshal(n)
	if err != nil {
		return err
	}
	b := c.newBuilder(v, wholeLimits)
	e := b.entry(n)
	e.LacksWhy = !provenance.CanWalk(n.Type)
	if n.GetPrompt() != nil || n.GetResponse() != nil {
		b.relate(e)
	}
	b.addSpan(e, n)
	b.addScores(n.GetSessionId(), nil, []*entry{e})
	b.markQuarantined([]*pb.Node{n}, []*entry{e})
	return v.show("node", "Details", struct {
		Crumb   crumb
		Node    *pb.Node
		Entry   *entry
		JSON    template.HTML
		Problem string
	}{c.crumb(v, n.GetSessionId(), n.GetId()), n, e, b.data(string(raw)), problem(b.err)})
}
