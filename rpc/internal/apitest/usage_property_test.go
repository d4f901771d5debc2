//test:norace-file

package apitest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
)

// A usageHistory makes random writes and queries.
type usageHistory struct {
	*archiveRig
	*rand.Rand
	model *usageModel
	// conversations are the messages that the recorded calls of each key have had.
	conversations map[string][]any
}

func (h *usageHistory) oneOf(values ...string) string { return values[h.IntN(len(values))] }

func (h *usageHistory) someModel() string { return h.oneOf("m1", "m1-2026-01-31", "m1-mini", "") }

// when returns a time in the four days around a new month, often exactly on an hour.
func (h *usageHistory) when() *timestamppb.Timestamp {
	t := time.Date(2026, 1, 30, h.IntN(96), 0, 0, 0, time.UTC)
	return timestamppb.New(t.Add([]time.Duration{0, -1, time.Duration(h.Int64N(int64(time.Hour)))}[h.IntN(3)]))
}

// some returns a node of one of the types, or nil.
func (h *usageHistory) some(types ...pb.NodeType) *pb.Node {
	nodes := slices.DeleteFunc(slices.Clone(h.model.nodes), func(n *pb.Node) bool { return !slices.Contains(types, n.Type) })
	if len(nodes) == 0 {
		return nil
	}
	return nodes[h.IntN(len(nodes))]
}

func (h *usageHistory) metadata() map[string]string {
	metadata := map[string]string{"team": h.oneOf("red", "blue", ""), "app": h.oneOf("x", "y")}
	delete(metadata, h.oneOf("team", "app", ""))
	return metadata
}

const (
	aPromptNode   = pb.NodeType_NODE_TYPE_PROMPT
	aResponseNode = pb.NodeType_NODE_TYPE_RESPONSE
	aToolNode     = pb.NodeType_NODE_TYPE_TOOL_INVOCATION
	anAgentNode   = pb.NodeType_NODE_TYPE_AGENT
	aTemplateNode = pb.NodeType_NODE_TYPE_TEMPLATE
)

// node returns random data of a type. Without a parent it serves as an update.
func (h *usageHistory) node(typ pb.NodeType, parent string) *pb.Node {
	var at *timestamppb.Timestamp
	if parent != "" {
		at = h.when()
	}
	ms, tokens := h.Int64N(3)*h.Int64N(30_000), h.Int64N(3)*h.Int64N(1000)
	switch typ {
	case aPromptNode:
		return &pb.Node{NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{
			SessionId: parent, Content: "q", Timestamp: at, Metadata: &pb.PromptMetadata{Model: h.someModel()},
		}}}
	case aResponseNode:
		return &pb.Node{NodeData: &pb.Node_Response{Response: &pb.ResponseNode{
			PromptId: parent, Timestamp: at, Metadata: &pb.ResponseMetadata{Model: h.someModel(), LatencyMs: ms, FinishReason: h.oneOf("", "", "", "error")},
			TokenUsage: &pb.TokenUsage{PromptTokens: tokens, CachedTokens: tokens / 3, CompletionTokens: tokens / 2, ReasoningTokens: tokens / 5},
		}}}
	case aToolNode:
		return &pb.Node{NodeData: &pb.Node_ToolInvocation{ToolInvocation: &pb.ToolInvocationNode{
			ResponseId: parent, Timestamp: at, ToolName: h.oneOf("find", "run"), Status: h.oneOf("success", "pending", "failed"), DurationMs: ms,
		}}}
	case anAgentNode:
		return &pb.Node{NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{Name: h.oneOf("ada", "bob")}}}
	default:
		return &pb.Node{NodeData: &pb.Node_Template{Template: &pb.TemplateNode{Name: h.oneOf("t1", "t2"), TemplateText: "t", Version: h.oneOf("1.0.0", "2.0.0")}}}
	}
}

// recordCall reports a call whose history has answers of calls that arrive later, in part, twice or never.
func (h *usageHistory) recordCall() error {
	key := h.oneOf("k1", "k2", "k3")
	n := len(h.conversations[key])
	h.conversations[key] = append(h.conversations[key], say(fmt.Sprint("q", n), fmt.Sprint("a:", n))...)
	end := 2 + 2*h.IntN(n/2+1)
	start := h.when().AsTime()
	call := obj{
		"session_key": key, "call_id": fmt.Sprint(key, end), "input": h.conversations[key][:end-1], "output": h.conversations[key][end-1 : end],
		"session_metadata": h.metadata(), "model": h.someModel(), "agent": h.oneOf("ada", "cy", ""), "error": h.oneOf("", "", "", "timeout"),
		"usage": obj{"prompt_tokens": 10 * end, "completion_tokens": end}, "start_time": start, "end_time": start.Add(time.Duration(h.IntN(3)) * time.Second),
	}
	if h.IntN(4) == 0 {
		call["output"] = []any{callsTools(fmt.Sprint(key, end)), obj{"role": "assistant", "content": "another choice"}}
	}
	for range h.IntN(3) {
		delete(call, h.oneOf("usage", "input", "start_time", "session_key"))
	}
	_, err := h.tryRecord(call)
	return err
}

// write makes one change, which the server may refuse.
func (h *usageHistory) write() (err error) {
	ctx, session := h.ctx(), h.some(sessionType).GetId()
	create := func(typ pb.NodeType, parent string) error {
		_, err := h.CreateNode(ctx, &pb.CreateNodeRequest{Node: h.node(typ, parent)})
		return err
	}
	target := h.some(aPromptNode, aResponseNode, aToolNode, anAgentNode, aTemplateNode)
	switch op := h.IntN(40); {
	case op < 2:
		_, err = h.CreateSession(ctx, &pb.CreateSessionRequest{Metadata: h.metadata()})
	case op < 6:
		err = create(aPromptNode, session)
	case op < 12:
		err = create(aResponseNode, h.some(aPromptNode).GetId())
	case op < 16:
		err = create(aToolNode, h.some(aResponseNode).GetId())
	case op < 18:
		err = create([]pb.NodeType{anAgentNode, aTemplateNode}[op-16], "")
	case op < 21:
		_, err = h.CreateEdge(ctx, &pb.CreateEdgeRequest{Edge: &pb.Edge{
			FromNodeId: h.some(aPromptNode, aResponseNode).GetId(), ToNodeId: h.some(anAgentNode).GetId(), Type: pb.EdgeType_EDGE_TYPE_HANDLED_BY,
		}})
	case op < 23:
		_, err = h.CreateEdge(ctx, &pb.CreateEdgeRequest{Edge: &pb.Edge{
			FromNodeId: h.some(aPromptNode).GetId(), ToNodeId: h.some(aTemplateNode).GetId(), Type: pb.EdgeType_EDGE_TYPE_INSTANTIATES,
		}})
	case op < 27:
		n := h.node(target.GetType(), "")
		n.Id = target.GetId()
		_, err = h.UpdateNode(ctx, &pb.UpdateNodeRequest{Node: n})
	case op < 33:
		err = h.recordCall()
	default:
		err = h.remove(op-33, session, target.GetId())
	}
	return err
}

func (h *usageHistory) remove(op int, session, node string) (err error) {
	switch ctx := h.ctx("memory-graph-cascade", h.oneOf("true", "false")); op {
	case 0, 1:
		_, err = h.DeleteNode(ctx, &pb.DeleteNodeRequest{NodeId: node})
	case 2:
		edges, _ := h.GetEdges(ctx, &pb.GetEdgesRequest{NodeId: node})
		if n := len(edges.GetEdges()); n > 0 {
			_, err = h.DeleteEdge(ctx, &pb.DeleteEdgeRequest{EdgeId: edges.Edges[n-1].Id})
		}
	case 3:
		_, err = h.DeleteSession(ctx, &pb.DeleteSessionRequest{SessionId: session})
	case 4:
		_, err = h.Archive(ctx, &pb.ArchiveSessionRequest{SessionId: session})
	default:
		if i := slices.IndexFunc(h.model.sessions, func(s *pb.Session) bool { return s.Metadata[graph.ArchiveKey] != "" }); i >= 0 {
			_, err = h.Restore(ctx, &pb.RestoreSessionRequest{SessionId: h.model.sessions[i].Id})
		}
	}
	return err
}

// largeSession creates a session whose removal leaves a tombstone.
func (h *usageHistory) largeSession() string {
	id := h.session().Id
	prompt := h.prompt(id, "q").Id
	batch := &pb.BatchCreateNodesRequest{}
	for range 1000 {
		batch.Nodes = append(batch.Nodes, h.node(aResponseNode, prompt))
	}
	must[*pb.BatchCreateNodesResponse](h.t)(h.BatchCreateNodes(h.ctx(), batch))
	return id
}

func (h *usageHistory) look() {
	snap := h.log.Machine.Store().Snapshot()
	defer snap.Close()
	priced := h.model != nil && h.model.priced
	h.model = newUsageModel(h.t, snap.View(graph.DefaultTenant), h.model)
	h.model.priced = priced
}

func (h *usageHistory) sometimes(values ...string) *string {
	if h.IntN(8) > 0 {
		return nil
	}
	return new(h.oneOf(values...))
}

func (h *usageHistory) timeRange() (after, before *timestamppb.Timestamp) {
	after = h.when()
	before = timestamppb.New(after.AsTime().Add(time.Duration(1+h.IntN(120)) * 30 * time.Minute))
	return []*timestamppb.Timestamp{nil, after}[h.IntN(2)], []*timestamppb.Timestamp{nil, before}[h.IntN(2)]
}

var usageTolerances = cmp.Options{
	protocmp.Transform(), cmpopts.EquateEmpty(),
	protocmp.FilterField(&pb.UsageRow{}, "cost", cmpopts.EquateApprox(1e-12, 0)),
	protocmp.FilterField(&pb.Latency{}, "p50_ms", cmpopts.EquateApprox(0.016, 0)), protocmp.FilterField(&pb.Latency{}, "p90_ms", cmpopts.EquateApprox(0.016, 0)),
	protocmp.FilterField(&pb.Latency{}, "p95_ms", cmpopts.EquateApprox(0.016, 0)), protocmp.FilterField(&pb.Latency{}, "p99_ms", cmpopts.EquateApprox(0.016, 0)),
	protocmp.IgnoreFields(&pb.UsageRow{}, "lost_tokens", "lost_cost"), // the model has no prompt cache; see compareFollower
	protocmp.IgnoreFields(&pb.SessionSummary{}, "created_at", "updated_at", "metadata", "is_active", "state", "first_prompt"),
}

// compare asks a server one random query of each kind.
func (h *usageHistory) compare(r *rig) {
	req := &pb.UsageRequest{
		TimeZone: h.oneOf("", "", "America/New_York", "Asia/Kathmandu"), Model: h.sometimes("m1", ""), Agent: h.sometimes("ada", ""),
		Tool: h.sometimes("find"), Template: h.sometimes("t1", ""),
	}
	dimensions := []string{"model", "agent", "tool", "template", "template_version", "session", "metadata.team", "metadata.app", h.oneOf("hour", "day", "week", "month")}
	for i, name := range dimensions {
		if h.IntN(6) == 0 || i == len(dimensions)-1 && h.IntN(2) == 0 {
			req.GroupBy = append(req.GroupBy, name)
		}
	}
	if team := h.sometimes("red", ""); team != nil {
		req.Metadata = map[string]string{"team": *team}
	}
	if req.After, req.Before = h.timeRange(); h.IntN(10) == 0 {
		req.SessionId = h.some(sessionType).GetId()
	}
	reply, rows := must[*pb.UsageResponse](h.t)(r.usage().Usage(r.ctx(), req)), map[string]*pb.UsageRow{}
	for _, row := range reply.Rows {
		rows[fmt.Sprint(row.Group)] = row
	}
	want, total := h.model.usage(h.t, req)
	if diff := cmp.Diff([]any{want, total, len(want)}, []any{rows, reply.Total, len(reply.Rows)}, usageTolerances); diff != "" {
		h.t.Fatalf("usage %v (-want +got):\n%s", req, diff)
	}

	list := &pb.ListSessionSummariesRequest{
		Model: req.Model, Agent: req.Agent, Tool: req.Tool, Template: req.Template, Metadata: req.Metadata, HasFailure: h.IntN(5) == 0, Limit: 1 + h.Int32N(8),
	}
	if kind := h.IntN(3); kind == 0 {
		list.After, list.Before = req.After, req.Before
	} else if kind == 1 {
		list.ActiveAfter, list.ActiveBefore = req.After, req.Before
	}
	var sessions []*pb.SessionSummary
	for more := true; more; more = list.PageToken != "" {
		page := must[*pb.ListSessionSummariesResponse](h.t)(r.usage().ListSessionSummaries(r.ctx(), list))
		sessions, list.PageToken = append(sessions, page.Sessions...), page.NextPageToken
	}
	if diff := cmp.Diff(h.model.summaries(list), sessions, usageTolerances); diff != "" {
		h.t.Fatalf("sessions %v (-want +got):\n%s", list, diff)
	}
}

// compareFollower starts a replica on its directory, brings it up to date by the log or by a snapshot, and compares it.
func (h *usageHistory) compareFollower(t *testing.T, dir string) {
	machine := fsm.New(must[*store.Store](t)(store.OpenPebble(dir, store.Options{CacheBytes: 16 << 20, MemTableBytes: 1 << 20})))
	fixture.CleanUp(t, func() {
		if err := errors.Join(machine.Store().Flush(), machine.Close()); err != nil {
			t.Error(err)
		}
	})
	keys := [][]string{{"team"}, {"team"}, {"team"}, {"app", "team"}}[h.IntN(4)]
	r := startOn(t, &fixture.Log{Machine: machine}, func(c *rpc.Config) { c.UsageMetadataKeys = keys })
	if h.IntN(3) == 0 {
		checkpoint, err := h.log.Machine.Store().OpenCheckpoint()
		if err != nil {
			t.Fatal(err)
		}
		staged := must[*store.Staged](t)(machine.Store().Stage(checkpoint))
		if err := errors.Join(checkpoint.Close(), machine.Install(staged, h.log.Index, 1)); err != nil {
			t.Fatal(err)
		}
	}
	for entries := range slices.Chunk(h.log.Applied[machine.Applied():], 1+h.IntN(10)) {
		if machine.Apply(entries); h.IntN(2) == 0 {
			must[bool](t)(r.server.Engine.Indexer.Step())
		}
	}
	for range 6 {
		h.compare(r)
	}
	causes := func(r *rig) []*pb.UsageRow {
		return must[*pb.UsageResponse](t)(r.usage().Usage(r.ctx(), &pb.UsageRequest{GroupBy: []string{"session,cache_cause,error"}})).Rows
	}
	if diff := cmp.Diff(causes(h.rig), causes(r), protocmp.Transform()); diff != "" {
		t.Errorf("cache causes (-leader +follower):\n%s", diff)
	}
}

func TestUsageAgreesWithABruteForceModel(t *testing.T) {
	t.Parallel()
	seeds := uint64(3)
	if testing.Short() {
		seeds = 1
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			h := &usageHistory{Rand: rand.New(rand.NewPCG(seed, 28)), conversations: map[string][]any{}}
			h.archiveRig = startArchiveRigOn(t, newPebbleLog(t), func(c *rpc.Config) { c.UsageMetadataKeys = []string{"team"} })
			dir := t.TempDir()
			h.look()
			for i := range 250 {
				err := h.write()
				if code := status.Code(err); !slices.Contains([]codes.Code{codes.OK, codes.NotFound, codes.InvalidArgument, codes.FailedPrecondition}, code) {
					t.Fatal(err)
				}
				if i == 100 {
					must[*pb.PriceTable](t)(h.usage().UpdatePrices(h.ctx(), &pb.UpdatePricesRequest{Prices: []*pb.ModelPrice{modelPrice}}))
					h.model.priced = true
				}
				if h.look(); h.IntN(2) == 0 {
					h.compare(h.rig)
				}
				if i%40 == 39 {
					t.Run("follower", func(t *testing.T) { h.compareFollower(t, dir) })
				}
			}
			h.checkTraces()
			h.checkRebuiltTraces()
			h.removeEverything(seed%2 == 0)
		})
	}
}

// removeEverything compares while a large session is under a tombstone, and wants no row to outlive the sessions.
func (h *usageHistory) removeEverything(archive bool) {
	check := func() {
		h.look()
		h.checkTraceTotals()
		for range 4 {
			h.compare(h.rig)
		}
	}
	large := h.largeSession()
	if check(); archive {
		h.archiveNow(large)
		check()
		h.sweep()
		h.restoreNow(large)
		check()
	}
	for _, s := range h.model.sessions {
		if _, err := h.Show(h.ctx(), &pb.ShowArchiveRequest{SessionId: s.Id}); err == nil {
			h.deleteArchive(s.Id)
		}
		if _, err := h.DeleteSession(h.ctx(), &pb.DeleteSessionRequest{SessionId: s.Id}); err != nil && status.Code(err) != codes.NotFound {
			h.t.Fatal(err)
		}
		if s.Id == large {
			if must[[]byte](h.t)(h.log.Machine.GC(fsm.Retention{})) == nil {
				h.t.Error("the large session left no tombstone")
			}
			check()
		}
	}
	h.sweep()
	check()
	h.checkState()
	snap := h.log.Machine.Store().Snapshot()
	defer snap.Close()
	if err := snap.WalkRows(func(key, _ []byte) error {
		if key[0] == 0x20 && key[1] >= 0x20 && key[1] <= 0x3f {
			return fmt.Errorf("the usage row %x remains", key)
		}
		return nil
	}); err != nil {
		h.t.Error(err)
	}
}

func TestUsageCountsACallOnceWhileItsPartsArriveAndItsSessionIsMerged(t *testing.T) {
	t.Parallel()
	first := say("q1", callsTools("c1"))
	second := slices.Concat(first, say(toolResult("c1", "found"), "a:r1"))
	requests := slices.Concat(messageLogs(1, 2, first...), eachSpan(chatSpan(1, 2, 1), toolSpan(1, 3, 1, "found"), chatSpan(1, 4, 1, second...),
		chatSpan(2, 6, 5, slices.Concat(second, say("q2", "a:r2"))...), keySpan(1, 1, 0, "k"), keySpan(2, 5, 0, "k")))
	for seed := range uint64(10) {
		r := start(t, func(c *rpc.Config) { c.UsageMetadataKeys = []string{"session_key"} })
		h := &usageHistory{archiveRig: &archiveRig{rig: r}, Rand: rand.New(rand.NewPCG(seed, 28))}
		h.Shuffle(len(requests), func(i, j int) { requests[i], requests[j] = requests[j], requests[i] })
		for _, req := range requests {
			r.ingest(req)
			h.look()
			h.compare(r)
		}
		rows := must[*pb.UsageResponse](t)(r.usage().Usage(r.ctx(), &pb.UsageRequest{GroupBy: []string{"metadata.session_key"}})).Rows
		if len(rows) != 1 || rows[0].Group["metadata.session_key"] != "k" || rows[0].Calls != 3 || rows[0].TotalTokens != 33 || rows[0].ToolCalls != 1 {
			t.Errorf("seed %d: got %v, want 3 calls with 33 tokens and 1 tool call under the key k", seed, rows)
		}
	}
}

func newPebbleLog(t *testing.T) *fixture.Log {
	dir := t.TempDir() // first, so that it is removed after the store is closed
	l := fixture.NewBlankLog(t)
	if err := l.Machine.Close(); err != nil {
		t.Fatal(err)
	}
	// Pebble charges memtables to the block cache, so a cache that is no larger than they are holds no block.
	l.Machine = fsm.New(must[*store.Store](t)(store.OpenPebble(dir, store.Options{CacheBytes: 32 << 20, MemTableBytes: 4 << 20})))
	l.Boot(t)
	return l
}
