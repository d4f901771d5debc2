package console

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestALongCycleOfAgentsFitsAndNamesTheLimit(t *testing.T) {
	reply := &pb.AgentGraph{Currency: "USD"}
	for i := range 20 {
		reply.Edges = append(reply.Edges, &pb.AgentEdge{
			Id: fmt.Sprint("e", i), Kind: "handoff", Source: fmt.Sprint("<i>", i), Target: fmt.Sprint("<i>", (i+1)%20), Count: 3,
		})
	}
	reply.Edges = append(reply.Edges, &pb.AgentEdge{Kind: "tool", Source: "<i>0", Target: "<i>", Count: 2, Failures: 1, Cost: new(1.5)})
	g := newAgentGraph(reply, url.Values{"edge": {"earlier"}, "user": {"ada"}})
	if len(g.Agents) != maxDrawnAgents || g.Width > 1050 {
		t.Errorf("the drawing has %d agents, and is %d pixels wide", len(g.Agents), g.Width)
	}
	site, err := embeddedSite()
	if err != nil {
		t.Fatal(err)
	}
	var page strings.Builder
	if err := site.templates.ExecuteTemplate(&page, "agent-graph", g); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"limit of 12 agents", "12 of 21 edges", "1 failed", "1.50 USD", "traces?edge=earlier&amp;edge=e19&amp;infer_agents=1&amp;user=ada"} {
		if !strings.Contains(page.String(), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	if strings.Contains(page.String(), "<i>") {
		t.Error("a name became markup")
	}
}
