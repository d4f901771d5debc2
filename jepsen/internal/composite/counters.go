package composite

import (
	"context"
	"sync"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// counters is the workload that treats the usage counts of templates as counters.
type counters struct {
	mu        sync.Mutex
	session   string
	templates []string
	uses      int
}

const (
	// A template is replaced after counterUses uses. The last countersLast templates are read at the end.
	counterUses, countersLast = 100, 16
	// mostAttempts is the maximum number of times that one request is sent.
	mostAttempts = 4
)

func (k *counters) open(ctx context.Context, c *client) (err error) {
	if k.session, err = c.session(ctx); err != nil {
		return err
	}
	return k.renew(ctx, c)
}

func (k *counters) renew(ctx context.Context, c *client) error {
	id, err := c.template(ctx)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.templates = append(k.templates, id)
	k.templates = k.templates[max(0, len(k.templates)-countersLast):]
	return err
}

// template creates a template that renders to the value of v.
func (c *client) template(ctx context.Context) (id string, err error) {
	id = c.unique()
	return id, c.must(ctx, "CreateTemplate", send(graph.CreateTemplate, &pb.CreateTemplateRequest{Template: &pb.TemplateNode{
		Id: id, Name: id, TemplateText: "{{v}}", Variables: []*pb.VariableSpec{{Name: "v", Required: true}},
	}}))
}

func (k *counters) take() (template string, full bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.uses++
	return k.templates[len(k.templates)-1], k.uses%counterUses == 0
}

func (k *counters) step(ctx context.Context, c *client) error {
	template, full := k.take()
	if full {
		return k.renew(ctx, c)
	}
	if c.random.IntN(100) < 30 {
		_, err := c.read(ctx, readCounter(template, "", false))
		return err
	}
	w := call{What: history.What{F: check.CountAdd, Value: template, RPC: "InstantiateTemplate", Request: c.unique()}}
	w.do = send(graph.InstantiateTemplate, &pb.InstantiateTemplateRequest{
		TemplateId: template, SessionId: k.session, VariableValues: map[string]string{"v": w.Request},
	})
	for range mostAttempts {
		a, err := c.write(ctx, w)
		if err != nil {
			return err
		}
		if a.Type == history.OK && c.random.IntN(100) < 70 { // otherwise repeat even an acknowledged request
			return nil
		}
	}
	return nil
}

// readCounter reads a template's usage count. With records it also counts the edges that the uses created; the template
// must not be in use then.
func readCounter(template, address string, records bool) call {
	return call{
		What: history.What{F: check.CountRead, Value: check.CountAnswer{Key: template}, Node: address, RPC: "GetNode"},
		do: func(ctx context.Context, g graph, o ...grpc.CallOption) (any, error) {
			n, err := g.GetNode(ctx, &pb.GetNodeRequest{NodeId: template}, o...)
			answer := check.CountAnswer{Key: template, Value: int(n.GetTemplate().GetUsageCount())}
			if err != nil || !records {
				return answer, err
			}
			in, kind := pb.EdgeDirection_EDGE_DIRECTION_INCOMING, pb.EdgeType_EDGE_TYPE_INSTANTIATES
			r, err := g.GetEdges(ctx, &pb.GetEdgesRequest{NodeId: template, Direction: &in, Type: &kind})
			uses := len(r.GetEdges())
			answer.Records = &uses
			return answer, err
		},
	}
}

func (k *counters) last(ctx context.Context, c *client, address string) error {
	for _, template := range k.templates {
		if err := c.ask(ctx, readCounter(template, address, true)); err != nil {
			return err
		}
	}
	return nil
}
