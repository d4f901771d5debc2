package apitest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A capture is what a real instrumentation sent, and the graph that it must give.
type capture struct {
	requests []proto.Message
	files    []string
	want     summary
}

// A summary has the form of a capture's expected.json.
type summary struct {
	Counts             map[string]int
	Prompts, Responses []string
	Tools              []toolSummary
	InputTokens        int64  `json:"input_tokens"`
	OutputTokens       int64  `json:"output_tokens"`
	Conversation       string `json:"conversation_id"`
	Agents, Templates  []string
	Transfers          [][2]string
}

type toolSummary struct {
	Name   string
	Failed bool
}

// eachCapture runs a test for each capture in testdata/otlp-instrumentations.
func eachCapture(t *testing.T, test func(*testing.T, capture)) {
	found := must[[]string](t)(filepath.Glob(filepath.Join("testdata", "otlp-instrumentations", "*", "expected.json")))
	if len(found) == 0 {
		t.Fatal("no captures in testdata/otlp-instrumentations")
	}
	eachCaptureOf(t, found, test)
}

// eachCaptureOf runs a test for each capture, given the paths of their expected.json.
func eachCaptureOf(t *testing.T, paths []string, test func(*testing.T, capture)) {
	for _, path := range paths {
		t.Run(filepath.Base(filepath.Dir(path)), func(t *testing.T) {
			c := capture{files: must[[]string](t)(filepath.Glob(filepath.Join(filepath.Dir(path), "[0-9]*")))}
			if err := json.Unmarshal(must[[]byte](t)(os.ReadFile(path)), &c.want); err != nil {
				t.Fatal(err)
			}
			c.requests = readRequests(t, c.files)
			test(t, c)
		})
	}
}

// postOTLP sends a body over HTTP. headers are pairs.
func (r *rig) postOTLP(path string, body []byte, headers ...string) (*http.Response, []byte) {
	r.t.Helper()
	transport := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return r.lis.DialContext(ctx) }}
	defer transport.CloseIdleConnections()
	req := must[*http.Request](r.t)(http.NewRequestWithContext(r.ctx(), http.MethodPost, "http://localhost"+path, bytes.NewReader(body)))
	for pair := range slices.Chunk(headers, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	reply := must[*http.Response](r.t)(transport.RoundTrip(req))
	defer reply.Body.Close()
	return reply, must[[]byte](r.t)(io.ReadAll(reply.Body))
}

func (r *rig) summarize() summary {
	r.t.Helper()
	s := summary{Counts: map[string]int{}}
	_, nodes, edges := r.export()
	for _, n := range nodes {
		switch d := n.NodeData.(type) {
		case *pb.Node_Session:
			s.Counts["sessions"]++
			s.Conversation += d.Session.Metadata["session_key"]
		case *pb.Node_Prompt:
			s.Counts["prompts"]++
			s.Prompts = append(s.Prompts, d.Prompt.Content)
		case *pb.Node_Response:
			s.Counts["responses"]++
			s.InputTokens, s.OutputTokens = s.InputTokens+d.Response.TokenUsage.PromptTokens, s.OutputTokens+d.Response.TokenUsage.CompletionTokens
			if d.Response.Content != "" {
				s.Responses = append(s.Responses, d.Response.Content)
			}
		case *pb.Node_ToolInvocation:
			s.Counts["tool_invocations"]++
			s.Tools = append(s.Tools, toolSummary{d.ToolInvocation.ToolName, d.ToolInvocation.Status == "failed"})
		case *pb.Node_Agent:
			s.Agents = append(s.Agents, d.Agent.Name)
		case *pb.Node_Template:
			s.Templates = append(s.Templates, d.Template.TemplateText)
		}
	}
	for _, e := range edges {
		if e.Type == pb.EdgeType_EDGE_TYPE_TRANSFERS_TO {
			from := nodes[nodes[e.FromNodeId].GetRecording().GetCall().GetAgentId()]
			s.Transfers = append(s.Transfers, [2]string{from.GetAgent().GetName(), nodes[e.ToNodeId].GetAgent().GetName()})
		}
	}
	return s
}

func (r *rig) wantSummary(want summary) {
	r.t.Helper()
	got := r.summarize()
	for _, s := range []summary{got, want} {
		for _, list := range [][]string{s.Prompts, s.Responses, s.Agents} {
			slices.Sort(list)
		}
		slices.SortFunc(s.Tools, func(a, b toolSummary) int { return strings.Compare(a.Name, b.Name) })
	}
	if diff := gocmp.Diff(want, got); diff != "" {
		r.t.Errorf("(-want +got):\n%.3000s", diff)
	}
	r.checkState()
}

// describeVisible returns what users see of a graph, without ids and times: texts, outcomes, totals, edges and contexts.
func (r *rig) describeVisible() (lines []string) {
	_, nodes, edges := r.export()
	name := func(id string) string {
		n := nodes[id]
		t := n.GetToolInvocation()
		return fmt.Sprintf("%d %v%.30s%.30s%s%s", n.GetType(), n.GetSession().GetMetadata(), n.GetPrompt().GetContent(), n.GetResponse().GetContent(),
			t.GetToolName(), n.GetAgent().GetName())
	}
	for id, n := range nodes {
		switch t, response := n.GetToolInvocation(), n.GetResponse(); {
		case t != nil:
			lines = append(lines, fmt.Sprint(name(id), t.Status, t.GetResult(), t.GetError(), t.DurationMs, " of ", name(t.ResponseId)))
		case response != nil:
			line := fmt.Sprint(name(id), response.TokenUsage.TotalTokens, response.Metadata.Model, n.Recording.Inferred, " to ", name(response.PromptId))
			for _, m := range r.contextMessages(id) {
				line += fmt.Sprintf(" saw %v:%.20v", m.(obj)["role"], m.(obj)["content"])
			}
			lines = append(lines, line)
		}
	}
	for _, e := range edges {
		lines = append(lines, fmt.Sprint(name(e.FromNodeId), " ", e.Type, " ", name(e.ToNodeId)))
	}
	slices.Sort(lines)
	return lines
}

// sendAll spreads requests over nodes, one after the other or all at once.
func sendAll(nodes []*rig, requests []proto.Message, concurrently bool) {
	var all sync.WaitGroup
	for i, req := range requests {
		if all.Go(func() { nodes[i%len(nodes)].ingest(req) }); !concurrently {
			all.Wait()
		}
	}
	all.Wait()
}

// wantSameInAnyOrder checks that requests give a graph in order, reversed, twice, on three nodes, and shuffled with
// duplicates. Odd seeds are sent concurrently, and every second pair of seeds with one span or record in a request.
func wantSameInAnyOrder(t *testing.T, requests []proto.Message, want summary, seeds uint64) {
	inOrder := startNodes(t, 1)[0]
	inOrder.ingest(requests...)
	inOrder.wantSummary(want)
	visible := inOrder.describeVisible()
	try := func(name string, count int, requests []proto.Message, concurrently bool) {
		t.Run(name, func(t *testing.T) {
			nodes := startNodes(t, count)
			sendAll(nodes, requests, concurrently)
			nodes[0].wantSummary(want)
			if diff := gocmp.Diff(visible, nodes[0].describeVisible()); diff != "" {
				t.Errorf("(-in order +got):\n%.2500s", diff)
			}
		})
	}
	reversed := slices.Clone(requests)
	slices.Reverse(reversed)
	try("reversed", 1, reversed, false)
	try("twice", 1, slices.Concat(requests, requests), false)
	try("three nodes", 3, requests, true)
	for seed := range seeds {
		rnd, shuffled := rand.New(rand.NewPCG(seed, 25)), slices.Clone(requests)
		if seed&2 != 0 {
			shuffled = singly(requests)
		}
		for range len(shuffled) / 3 {
			shuffled = append(shuffled, pick(rnd, shuffled))
		}
		rnd.Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
		try(fmt.Sprint("seed ", seed), 3, shuffled, seed&1 != 0)
	}
}

//test:norace
func TestOTLPCapturesGiveTheirGraphInAnyOrder(t *testing.T) {
	t.Parallel()
	eachCapture(t, func(t *testing.T, c capture) {
		seeds := uint64(40)
		if testing.Short() || len(c.requests) > 20 {
			seeds = 3
		}
		wantSameInAnyOrder(t, c.requests, c.want, seeds)
	})
}

//test:norace
func TestOTLPCapturesGiveTheirGraphOverHTTP(t *testing.T) {
	t.Parallel()
	eachCapture(t, func(t *testing.T, c capture) {
		r := startNodes(t, 1)[0]
		for _, file := range c.files {
			name := strings.Split(filepath.Base(file), ".")
			contentType := map[string]string{"pb": "application/x-protobuf", "json": "application/json"}[name[2]]
			reply, body := r.postOTLP("/v1/"+name[1], must[[]byte](t)(os.ReadFile(file)), "Content-Type", contentType)
			if reply.StatusCode != http.StatusOK || reply.Header.Get("Content-Type") != contentType || len(body) > len("{}") {
				t.Errorf("%s: %s %q", file, reply.Status, body)
			}
		}
		r.wantSummary(c.want)
	})
}
