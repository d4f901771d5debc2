package records

import (
	"cmp"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// Placeholders for a text that the graph requires and the file lacks.
const (
	StartText = "(conversation start)"
	EmptyText = "(no text)"
	// UnreadableText stands for a user message that was reported, so that its answer does not join an earlier prompt.
	UnreadableText = "(unreadable message)"
	Unknown        = "unknown"
)

const defaultTemperature = 0.7

// A PromptSpec describes a prompt. An empty text becomes "(no text)" with custom synthetic=true.
type PromptSpec struct {
	Where string
	// ID is the file's; kept when it is a UUID. Key identifies the prompt inside of its session; without both it is known
	// by its number. The specs of responses and calls have the same.
	ID   string
	Key  []string
	Text string
	Time *timestamppb.Timestamp
	// Model, Temperature and Tools, when unset, are those of the session.
	Model       string
	Temperature *float64
	MaxTokens   int64
	Tools       []string
	Custom      []Pair
	synthetic   bool
	// Follows are the prompts that it follows, at any earlier position: a branch. nil is the prompt added before; one that
	// follows nothing has Root set.
	Follows []*PromptRef
	Root    bool
	// Message has all parts of the message, if the reader has them. The specs of responses and results have the same.
	Message message.Message
}

// A PromptRef is a prompt that was added.
type PromptRef struct {
	Ref
	Node *pb.PromptNode
	// Tip is the turn that the next answer to the prompt, or the next prompt, follows.
	Tip *Turn
}

// Prompt adds a prompt, with its FOLLOWS edges, and INSTANTIATES edges to the system texts that were added before.
func (s *Session) Prompt(spec PromptSpec) *PromptRef {
	custom := make(map[string]string)
	if spec.Text == "" {
		spec.Text = EmptyText
		spec.synthetic = true
	}
	if spec.synthetic {
		custom["synthetic"] = "true"
	}
	AddMetadata(custom, spec.Custom)
	meta := &pb.PromptMetadata{Model: modelName(spec.Model, s.Spec.Model),
		Temperature: temperature(spec.Temperature, s.Spec.Temperature), Custom: custom}
	meta.ToolsAvailable = toolNames(spec.Tools)
	if spec.Tools == nil {
		meta.ToolsAvailable = toolNames(s.Spec.Tools)
	}
	if spec.MaxTokens > 0 && spec.MaxTokens == int64(int32(spec.MaxTokens)) {
		meta.MaxTokens = proto.Int32(int32(spec.MaxTokens))
	}
	p := &pb.PromptNode{SessionId: s.Record.Id, Content: s.bounded(spec.Where, spec.Text, MaxTextBytes),
		Timestamp: spec.Time, Metadata: meta}
	p.Id = s.nodeID(spec.ID, "prompt", spec.Key)
	return s.addPrompt(spec, p)
}

func (s *Session) addPrompt(spec PromptSpec, p *pb.PromptNode) *PromptRef {
	added := &PromptRef{Node: p}
	stated := slices.ContainsFunc([]*float64{spec.Temperature, s.Spec.Temperature}, func(t *float64) bool { return t != nil && *t == p.Metadata.Temperature })
	n := &pb.Node{Id: p.Id, Type: pb.NodeType_NODE_TYPE_PROMPT, NodeData: &pb.Node_Prompt{Prompt: p},
		Recording: recording(len(p.Content) > graph.MaxContentBytes, unless(p.Metadata.Model != Unknown, "model"),
			unless(stated, "temperature"))}
	added.Ref = s.add(spec.Where, n, p.Content)
	if !added.OK {
		return added
	}
	before := spec.Follows
	if before == nil && !spec.Root && s.Last != nil {
		before = []*PromptRef{s.Last}
	}
	for _, b := range before {
		s.follows(added, b)
	}
	s.Graph.Chat.addPrompt(added, spec, before)
	s.Last = added
	s.InstantiateWaiting(added)
	return added
}

// Opening is the prompt "(conversation start)" for responses that come before any prompt. It is added once.
func (s *Session) Opening() *PromptRef {
	if s.start == nil {
		p := &pb.PromptNode{Id: s.id("", "start", s.identity...), SessionId: s.Record.Id, Content: StartText, Metadata: &pb.PromptMetadata{
			Model: modelName("", s.Spec.Model), Temperature: temperature(nil, s.Spec.Temperature),
			ToolsAvailable: toolNames(s.Spec.Tools),
			Custom:         map[string]string{"synthetic": "true"},
		}}
		s.start = s.addPrompt(PromptSpec{}, p)
	}
	return s.start
}

// LastOrOpening is the prompt added last, or the opening.
func (s *Session) LastOrOpening() *PromptRef {
	if s.Last != nil {
		return s.Last
	}
	return s.Opening()
}

// A ResponseSpec describes a response. Its text may be empty.
type ResponseSpec struct {
	Where        string
	ID           string
	Key          []string
	Text         string
	Time         *timestamppb.Timestamp
	Model        string // empty is the session's
	Provider     string // goes to custom
	Usage        Usage
	LatencyMs    int64
	Cost         *float64 // in USD; only a call stores it
	FinishReason string   // empty is stop
	Custom       []Pair
	Message      message.Message
}

// A ResponseRef is a response that was added.
type ResponseRef struct {
	Ref
	Node      *pb.ResponseNode
	recording *pb.Recording
	calls     int
	prompt    *PromptRef
	turn      *Turn
}

// SetUsage adds token counts to a response that was written without them.
func (r *ResponseRef) SetUsage(u Usage) {
	r.Node.TokenUsage = u.record()
	if r.turn != nil {
		r.turn.Spec.Usage = u
	}
	if u.Stated() && r.recording != nil {
		r.recording.Unstated = slices.DeleteFunc(r.recording.Unstated, func(field string) bool { return field == "token_usage" })
	}
}

// Response adds a response to a prompt, with its RESPONDS_TO edge.
func (s *Session) Response(to *PromptRef, spec ResponseSpec) *ResponseRef {
	if to == nil || !to.OK {
		s.Problem(s.Position(spec.Where), "is left out with the prompt that it answers")
		return &ResponseRef{}
	}
	if len(s.Graph.Events) == 0 && !s.Graph.Chat.AsCalls { // only a call has steps of other models
		spec.Usage.Steps = spec.Usage.Steps.WithoutOthers()
	}
	if problem := spec.Usage.Steps.Problem(); problem != "" {
		s.NoteOnce("usage steps", s.Position(spec.Where), "%s; such responses have the metadata usage_warning", problem)
	}
	custom := make(map[string]string)
	if spec.Provider != "" {
		AddMetadata(custom, []Pair{Entry("provider", spec.Provider)})
	}
	AddMetadata(custom, slices.Concat(spec.Usage.billing(), spec.Custom, Prefixed("usage.", Flatten(spec.Usage.Details))))
	if to == s.start && to.Node.Timestamp == nil {
		to.Node.Timestamp = cmp.Or(s.Record.CreatedAt, spec.Time)
	}
	spec.FinishReason = message.NormalizeFinishReason(spec.FinishReason)
	meta := &pb.ResponseMetadata{Model: modelName(spec.Model, s.Spec.Model), FinishReason: spec.FinishReason,
		LatencyMs: max(0, spec.LatencyMs), Custom: custom}
	if spec.FinishReason == "" || len(spec.FinishReason) > graph.MaxNameBytes {
		meta.FinishReason = "stop"
	}
	r := &pb.ResponseNode{PromptId: to.ID, Content: s.bounded(spec.Where, spec.Text, MaxTextBytes),
		Timestamp: spec.Time, TokenUsage: spec.Usage.record(), Metadata: meta}
	r.Id = s.nodeID(spec.ID, "response", spec.Key)
	u := spec.Usage
	added := &ResponseRef{Node: r, recording: recording(len(r.Content) > graph.MaxContentBytes ||
		u.Cached+u.CacheCreation+u.Reasoning > 0,
		unless(meta.Model != Unknown, "model"), unless(meta.FinishReason == spec.FinishReason, "finish_reason"),
		unless(u.Stated(), "token_usage"), unless(spec.LatencyMs > 0, "latency_ms"))}
	added.Ref = s.add(spec.Where, &pb.Node{Id: r.Id, Type: pb.NodeType_NODE_TYPE_RESPONSE,
		NodeData: &pb.Node_Response{Response: r}, Recording: added.recording}, r.Content)
	if added.OK {
		added.prompt = to
		added.turn = s.Graph.Chat.addAnswer(to, r, spec)
	}
	s.link(EdgeSpec{Kind: pb.EdgeType_EDGE_TYPE_RESPONDS_TO, From: added.Ref, To: to.Ref, properties: map[string]string{
		"latency_ms": strconv.FormatInt(meta.LatencyMs, 10), "model": meta.Model,
	}})
	return added
}

// A CallSpec describes a tool call.
type CallSpec struct {
	Where string
	id    string
	Key   []string
	// CallID is the id that the provider gave the call; it goes to metadata as tool_call_id.
	CallID     string
	Name       string
	Parameters string
	Time       *timestamppb.Timestamp
	Retry      int
	Metadata   []Pair
}

// A CallRef is a tool call that was added, and waits for its result.
type CallRef struct {
	Ref
	CallID  string
	Node    *pb.ToolInvocationNode
	whole   *pb.Node
	edge    *pb.Edge
	prompt  *PromptRef
	Settled bool
}

// Call adds a tool call of a response, with its INVOKES edge.
func (s *Session) Call(of *ResponseRef, spec CallSpec) *CallRef {
	if of == nil || !of.OK {
		s.Problem(s.Position(spec.Where), "is left out with the response that made it")
		return &CallRef{}
	}
	t := &pb.ToolInvocationNode{ResponseId: of.ID, ToolName: spec.Name,
		Parameters: s.bounded(spec.Where, spec.Parameters, maxParametersBytes), Status: StatusPending,
		Timestamp: spec.Time, RetryCount: int32(max(0, spec.Retry)), Metadata: make(map[string]string)}
	if spec.CallID != "" {
		AddMetadata(t.Metadata, []Pair{Entry("tool_call_id", spec.CallID)})
	}
	AddMetadata(t.Metadata, spec.Metadata)
	t.Id = s.nodeID(spec.id, "tool", spec.Key)
	added := &CallRef{Node: t, CallID: spec.CallID, prompt: of.prompt}
	added.whole = &pb.Node{Id: t.Id, Type: pb.NodeType_NODE_TYPE_TOOL_INVOCATION, NodeData: &pb.Node_ToolInvocation{ToolInvocation: t},
		Recording: recording(len(t.Parameters) > graph.MaxContentBytes)}
	added.Ref = s.add(spec.Where, added.whole, t.Parameters, t.ToolName)
	if !added.OK {
		of.calls++
		return added
	}
	of.turn.Calls = append(of.turn.Calls, added)
	added.edge = s.link(EdgeSpec{Kind: pb.EdgeType_EDGE_TYPE_INVOKES, From: of.Ref, To: added.Ref, properties: map[string]string{
		"invocation_order": strconv.Itoa(of.calls), "success": "false",
	}})
	of.calls++
	return added
}

// A ResultSpec describes how a tool call ended.
type ResultSpec struct {
	Where  string
	Text   string
	Failed bool
	// DurationMs is how long it took; 0 is the time from the call to Time, when both are known.
	DurationMs int64
	Time       *timestamppb.Timestamp
	Metadata   []Pair
	Message    message.Message
}

// Result completes a call. The result of a call that was left out is left out, too.
func (s *Session) Result(of *CallRef, spec ResultSpec) {
	if of == nil || !of.OK {
		s.Problem(s.Position(spec.Where), "is left out with the tool call that it answers")
		return
	}
	spec.Text = s.bounded(spec.Where, spec.Text, MaxTextBytes)
	if len(spec.Text) > graph.MaxContentBytes {
		of.whole.Recording = &pb.Recording{}
	}
	if !of.Settled {
		s.Graph.Chat.addResult(of, spec)
	}
	of.Settled = true
	switch {
	case spec.DurationMs > 0:
		of.Node.DurationMs = spec.DurationMs
	case of.Node.DurationMs == 0:
		of.Node.DurationMs = Elapsed(of.Node.Timestamp, spec.Time)
	}
	AddMetadata(of.Node.Metadata, spec.Metadata)
	if spec.Failed {
		of.Node.Status = StatusFailed
		of.Node.Error = proto.String(spec.Text)
		of.Node.Result = nil
		return
	}
	of.Node.Status = statusSuccess
	of.Node.Result = proto.String(spec.Text)
	of.Node.Error = nil
	of.edge.Properties["success"] = "true"
}

// MaxTextBytes bounds a text. The server keeps one above graph.MaxContentBytes in chunks. A tool call's parameters and result
// travel in one request, so each may have a little less than half of it.
const (
	MaxTextBytes       = recorded.MaxPartBytes
	maxParametersBytes = graph.MaxCallBytes - MaxTextBytes - 1<<20
)

// bounded truncates a text to a limit, and reports the truncation. The record is kept, so references to it stay valid.
func (s *Session) bounded(where, text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	s.Problem(s.Position(where), "a text has %d bytes; only the first %d are kept", len(text), limit)
	return truncate.Bytes(text, limit)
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
	return Unknown
}

// temperature returns the first valid value, or else the server's default for a prompt.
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

// Elapsed is the time between two known instants in milliseconds, 0 when one is unknown or they run backwards.
func Elapsed(from, to *timestamppb.Timestamp) int64 {
	if from == nil || to == nil {
		return 0
	}
	return max(0, to.AsTime().Sub(from.AsTime()).Milliseconds())
}

// Statuses of tool invocations that an import gives.
const (
	StatusPending = "pending"
	statusRunning = "running"
	statusSuccess = "success"
	StatusFailed  = "failed"
)

// Identity is the id of a prompt, for keys.
func (p *PromptRef) Identity() string {
	if p == nil {
		return ""
	}
	return p.ID
}
