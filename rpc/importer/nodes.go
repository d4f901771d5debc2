package importer

import (
	"cmp"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// Placeholders for a text that the graph requires and the file lacks.
const (
	startText = "(conversation start)"
	emptyText = "(no text)"
	// unreadableText stands for a user message that was reported, so that its answer does not join an earlier prompt.
	unreadableText = "(unreadable message)"
	unknown        = "unknown"
)

const defaultTemperature = 0.7

// A promptSpec says what a prompt is. An empty text becomes "(no text)" with custom synthetic=true.
type promptSpec struct {
	where string
	// id is the file's; kept when it is a UUID. key identifies the prompt inside of its session; without both it is known
	// by its number. The specs of responses and calls have the same.
	id   string
	key  []string
	text string
	time *timestamppb.Timestamp
	// model, temperature and tools, when unset, are those of the session.
	model       string
	temperature *float64
	maxTokens   int64
	tools       []string
	custom      []pair
	synthetic   bool
	// follows are the prompts that it follows, at any earlier position: a branch. nil is the prompt added before; one that
	// follows nothing has root set.
	follows []*promptRef
	root    bool
}

// A promptRef is a prompt that was added.
type promptRef struct {
	ref
	node *pb.PromptNode
}

// prompt adds a prompt, with its FOLLOWS edges, and INSTANTIATES edges to the system texts that were added before.
func (s *session) prompt(spec promptSpec) *promptRef {
	custom := make(map[string]string)
	if spec.text == "" {
		spec.text, spec.synthetic = emptyText, true
	}
	if spec.synthetic {
		custom["synthetic"] = "true"
	}
	addMetadata(custom, spec.custom)
	meta := &pb.PromptMetadata{Model: modelName(spec.model, s.spec.model), Temperature: temperature(spec.temperature, s.spec.temperature), Custom: custom}
	meta.ToolsAvailable = toolNames(spec.tools)
	if spec.tools == nil {
		meta.ToolsAvailable = toolNames(s.spec.tools)
	}
	if spec.maxTokens > 0 && spec.maxTokens == int64(int32(spec.maxTokens)) {
		meta.MaxTokens = proto.Int32(int32(spec.maxTokens))
	}
	p := &pb.PromptNode{SessionId: s.rec.Id, Content: s.bounded(spec.where, spec.text, maxTextBytes), Timestamp: spec.time, Metadata: meta}
	p.Id = s.nodeID(spec.id, "prompt", spec.key)
	return s.addPrompt(spec, p)
}

func (s *session) addPrompt(spec promptSpec, p *pb.PromptNode) *promptRef {
	added := &promptRef{node: p}
	stated := slices.ContainsFunc([]*float64{spec.temperature, s.spec.temperature}, func(t *float64) bool { return t != nil && *t == p.Metadata.Temperature })
	n := &pb.Node{Id: p.Id, Type: pb.NodeType_NODE_TYPE_PROMPT, NodeData: &pb.Node_Prompt{Prompt: p},
		Recording: recording(len(p.Content) > graph.MaxContentBytes, unless(p.Metadata.Model != unknown, "model"), unless(stated, "temperature"))}
	added.ref = s.add(spec.where, n, p.Content)
	if !added.ok {
		return added
	}
	before := spec.follows
	if before == nil && !spec.root && s.last != nil {
		before = []*promptRef{s.last}
	}
	for _, b := range before {
		s.follows(added, b)
	}
	s.last = added
	s.instantiateWaiting(added)
	return added
}

// opening is the prompt "(conversation start)" for responses that come before any prompt. It is added once.
func (s *session) opening() *promptRef {
	if s.start == nil {
		p := &pb.PromptNode{Id: s.id("", "start", s.identity...), SessionId: s.rec.Id, Content: startText, Metadata: &pb.PromptMetadata{
			Model: modelName("", s.spec.model), Temperature: temperature(nil, s.spec.temperature), ToolsAvailable: toolNames(s.spec.tools),
			Custom: map[string]string{"synthetic": "true"},
		}}
		s.start = s.addPrompt(promptSpec{}, p)
	}
	return s.start
}

// lastOrOpening is the prompt added last, or the opening.
func (s *session) lastOrOpening() *promptRef {
	if s.last != nil {
		return s.last
	}
	return s.opening()
}

// A responseSpec says what a response is. Its text may be empty.
type responseSpec struct {
	where        string
	id           string
	key          []string
	text         string
	time         *timestamppb.Timestamp
	model        string // empty is the session's
	provider     string // goes to custom
	usage        usage
	latencyMs    int64
	finishReason string // empty is stop
	custom       []pair
}

// A responseRef is a response that was added.
type responseRef struct {
	ref
	node      *pb.ResponseNode
	recording *pb.Recording
	calls     int
}

// setUsage gives a response that was written without token counts those that came later.
func (r *responseRef) setUsage(u usage) {
	r.node.TokenUsage = u.record()
	if u.stated() && r.recording != nil {
		r.recording.Unstated = slices.DeleteFunc(r.recording.Unstated, func(field string) bool { return field == "token_usage" })
	}
}

// response adds a response to a prompt, with its RESPONDS_TO edge.
func (s *session) response(to *promptRef, spec responseSpec) *responseRef {
	if to == nil || !to.ok {
		s.problem(s.position(spec.where), "is left out with the prompt that it answers")
		return &responseRef{}
	}
	custom := make(map[string]string)
	if spec.provider != "" {
		addMetadata(custom, []pair{entry("provider", spec.provider)})
	}
	addMetadata(custom, slices.Concat(spec.custom, prefixed("usage.", flatten(spec.usage.details))))
	if to == s.start && to.node.Timestamp == nil {
		to.node.Timestamp = cmp.Or(s.rec.CreatedAt, spec.time)
	}
	spec.finishReason = message.NormalizeFinishReason(spec.finishReason)
	meta := &pb.ResponseMetadata{Model: modelName(spec.model, s.spec.model), FinishReason: spec.finishReason, LatencyMs: max(0, spec.latencyMs), Custom: custom}
	if spec.finishReason == "" || len(spec.finishReason) > graph.MaxNameBytes {
		meta.FinishReason = "stop"
	}
	r := &pb.ResponseNode{PromptId: to.id, Content: s.bounded(spec.where, spec.text, maxTextBytes), Timestamp: spec.time, TokenUsage: spec.usage.record(), Metadata: meta}
	r.Id = s.nodeID(spec.id, "response", spec.key)
	u := spec.usage
	added := &responseRef{node: r, recording: recording(len(r.Content) > graph.MaxContentBytes || u.cached+u.cacheCreation+u.reasoning > 0,
		unless(meta.Model != unknown, "model"), unless(meta.FinishReason == spec.finishReason, "finish_reason"),
		unless(u.stated(), "token_usage"), unless(spec.latencyMs > 0, "latency_ms"))}
	added.ref = s.add(spec.where, &pb.Node{Id: r.Id, Type: pb.NodeType_NODE_TYPE_RESPONSE, NodeData: &pb.Node_Response{Response: r}, Recording: added.recording}, r.Content)
	s.link(edgeSpec{kind: pb.EdgeType_EDGE_TYPE_RESPONDS_TO, from: added.ref, to: to.ref, properties: map[string]string{
		"latency_ms": strconv.FormatInt(meta.LatencyMs, 10), "model": meta.Model,
	}})
	return added
}

// A callSpec says what a tool call is.
type callSpec struct {
	where string
	id    string
	key   []string
	// callID is the id that the provider gave the call; it goes to metadata as tool_call_id.
	callID     string
	name       string
	parameters string
	time       *timestamppb.Timestamp
	retry      int
	metadata   []pair
}

// A callRef is a tool call that was added, and waits for its result.
type callRef struct {
	ref
	callID  string
	node    *pb.ToolInvocationNode
	whole   *pb.Node
	edge    *pb.Edge
	settled bool
}

// call adds a tool call of a response, with its INVOKES edge.
func (s *session) call(of *responseRef, spec callSpec) *callRef {
	if of == nil || !of.ok {
		s.problem(s.position(spec.where), "is left out with the response that made it")
		return &callRef{}
	}
	t := &pb.ToolInvocationNode{ResponseId: of.id, ToolName: spec.name, Parameters: s.bounded(spec.where, spec.parameters, maxParametersBytes), Status: statusPending,
		Timestamp: spec.time, RetryCount: int32(max(0, spec.retry)), Metadata: make(map[string]string)}
	if spec.callID != "" {
		addMetadata(t.Metadata, []pair{entry("tool_call_id", spec.callID)})
	}
	addMetadata(t.Metadata, spec.metadata)
	t.Id = s.nodeID(spec.id, "tool", spec.key)
	added := &callRef{node: t, callID: spec.callID}
	added.whole = &pb.Node{Id: t.Id, Type: pb.NodeType_NODE_TYPE_TOOL_INVOCATION, NodeData: &pb.Node_ToolInvocation{ToolInvocation: t},
		Recording: recording(len(t.Parameters) > graph.MaxContentBytes)}
	added.ref = s.add(spec.where, added.whole, t.Parameters, t.ToolName)
	if !added.ok {
		of.calls++
		return added
	}
	added.edge = s.link(edgeSpec{kind: pb.EdgeType_EDGE_TYPE_INVOKES, from: of.ref, to: added.ref, properties: map[string]string{
		"invocation_order": strconv.Itoa(of.calls), "success": "false",
	}})
	of.calls++
	return added
}

// A resultSpec says how a tool call ended.
type resultSpec struct {
	where  string
	text   string
	failed bool
	// durationMs is how long it took; 0 is the time from the call to time, when both are known.
	durationMs int64
	time       *timestamppb.Timestamp
	metadata   []pair
}

// result completes a call. The result of a call that was left out is left out, too.
func (s *session) result(of *callRef, spec resultSpec) {
	if of == nil || !of.ok {
		s.problem(s.position(spec.where), "is left out with the tool call that it answers")
		return
	}
	spec.text = s.bounded(spec.where, spec.text, maxTextBytes)
	if len(spec.text) > graph.MaxContentBytes {
		of.whole.Recording = &pb.Recording{}
	}
	of.settled = true
	switch {
	case spec.durationMs > 0:
		of.node.DurationMs = spec.durationMs
	case of.node.DurationMs == 0:
		of.node.DurationMs = elapsed(of.node.Timestamp, spec.time)
	}
	addMetadata(of.node.Metadata, spec.metadata)
	if spec.failed {
		of.node.Status, of.node.Error, of.node.Result = statusFailed, proto.String(spec.text), nil
		return
	}
	of.node.Status, of.node.Result, of.node.Error = statusSuccess, proto.String(spec.text), nil
	of.edge.Properties["success"] = "true"
}

// maxTextBytes bounds a text. The server keeps one above graph.MaxContentBytes in chunks. A tool call's parameters and result
// travel in one request, so each may have a little less than half of it.
const (
	maxTextBytes       = record.MaxPartBytes
	maxParametersBytes = graph.MaxCallBytes - maxTextBytes - 1<<20
)

// bounded cuts a text to a limit and reports that. The record stays, so that what refers to it stays valid.
func (s *session) bounded(where, text string, limit int) string {
	if len(text) > limit {
		s.problem(s.position(where), "a text has %d bytes; only the first %d are kept", len(text), limit)
	}
	return cutText(text, limit)
}

// recording returns the recording of a node: the fields that hold a default although the file does not state them. It is
// nil if there is nothing to record, and no text or count needs feature level 2.
func recording(needed bool, unstated ...string) *pb.Recording {
	unstated = slices.DeleteFunc(unstated, func(field string) bool { return field == "" })
	if len(unstated) == 0 && !needed {
		return nil
	}
	return &pb.Recording{Unstated: unstated}
}

// unless returns the name of a field, or "" if it is stated.
func unless(stated bool, field string) string {
	if stated {
		return ""
	}
	return field
}

// modelName is the first name that the graph takes.
func modelName(names ...string) string {
	for _, name := range names {
		if name != "" && len(name) <= graph.MaxNameBytes {
			return name
		}
	}
	return unknown
}

// temperature is the first that the graph takes, else the one that the server gives to a prompt that names none.
func temperature(given ...*float64) float64 {
	for _, t := range given {
		if t != nil && *t >= 0 && *t <= graph.MaxTemperature {
			return *t
		}
	}
	return defaultTemperature
}

// toolNames are the names that the graph takes.
func toolNames(names []string) []string {
	var taken []string
	for _, name := range names {
		if name != "" && len(name) <= graph.MaxNameBytes && len(taken) < graph.MaxToolsAvailable {
			taken = append(taken, name)
		}
	}
	return taken
}

// elapsed is the time between two known instants in milliseconds, 0 when one is unknown or they run backwards.
func elapsed(from, to *timestamppb.Timestamp) int64 {
	if from == nil || to == nil {
		return 0
	}
	return max(0, to.AsTime().Sub(from.AsTime()).Milliseconds())
}

// Statuses of tool invocations that an import gives.
const (
	statusPending = "pending"
	statusRunning = "running"
	statusSuccess = "success"
	statusFailed  = "failed"
)

// identity is the id of a prompt, for keys.
func (p *promptRef) identity() string {
	if p == nil {
		return ""
	}
	return p.id
}
