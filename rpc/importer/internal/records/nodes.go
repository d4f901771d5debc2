package records

import (
	"cmp"
	"slices"
	"unicode/utf8"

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

// SyntheticKey marks the metadata of a message that stands for a missing one.
const SyntheticKey = "synthetic"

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
	// Follows is the prompt that it follows, at any earlier position: a branch. nil is the prompt added before; one that
	// follows nothing has Root set.
	Follows *PromptRef
	Root    bool
	// Message has all parts of the message, if the reader has them. The specs of responses and results have the same.
	Message message.Message
}

// A PromptRef is a prompt that was added.
type PromptRef struct {
	Ref
	Node     *pb.PromptNode
	settings Sampling
	// Tip is the turn that the next answer to the prompt, or the next prompt, follows.
	Tip *Turn
}

// Prompt adds a user message.
func (s *Session) Prompt(spec PromptSpec) *PromptRef {
	custom := make(map[string]string)
	if spec.Text == "" {
		custom[SyntheticKey] = "true"
	}
	AddMetadata(custom, spec.Custom)
	text := s.bounded(spec.Where, cmp.Or(spec.Text, EmptyText), MaxTextBytes)
	added := s.addPrompt(spec, &pb.PromptNode{
		Id: s.nodeID(spec.ID, "prompt", spec.Key), Content: text, Timestamp: spec.Time, Metadata: &pb.PromptMetadata{Custom: custom},
	})
	if added.OK {
		added.Tip = s.Graph.Chat.add(newTurn(message.User, text, spec.Text, spec.Message), added.Tip)
		added.Tip.Prompt = added.Node
	}
	return added
}

func (s *Session) addPrompt(spec PromptSpec, p *pb.PromptNode) *PromptRef {
	p.SessionId = s.Record.Id
	p.Metadata.Model = modelName(spec.Model, s.Spec.Model)
	added := &PromptRef{Node: p}
	added.settings = Sampling{Temperature: cmp.Or(spec.Temperature, s.Spec.Temperature), MaxTokens: spec.MaxTokens, Tools: spec.Tools}
	if spec.Tools == nil {
		added.settings.Tools = s.Spec.Tools
	}
	added.Ref = s.add(spec.Where, &pb.Node{Id: p.Id, Type: pb.NodeType_NODE_TYPE_PROMPT, NodeData: &pb.Node_Prompt{Prompt: p}}, p.Content)
	if !added.OK {
		return added
	}
	before := spec.Follows
	if before == nil && !spec.Root {
		before = s.Last
	}
	if before != nil {
		added.Tip = before.Tip
	}
	s.Last = added
	return added
}

// Opening stands for the prompt of responses that come before any. It is no message of the chat.
func (s *Session) Opening() *PromptRef {
	if s.start == nil {
		s.start = s.addPrompt(PromptSpec{}, &pb.PromptNode{
			Id: s.id("", "start", s.identity...), Content: StartText,
			Metadata: &pb.PromptMetadata{Custom: map[string]string{SyntheticKey: "true"}},
		})
	}
	return s.start
}

// System adds a system prompt, before the next message.
func (s *Session) System(where, text string) {
	s.Instruction(where, message.NewText(message.System, text))
}

// Instruction is System for a system or developer message.
func (s *Session) Instruction(where string, m message.Message) {
	switch text := m.Text(); {
	case text == "":
	case !utf8.ValidString(text):
		s.Problem(s.Position(where), "is not valid UTF-8")
	default:
		s.Graph.Chat.addSystem(newTurn(m.Role, s.bounded(where, text, MaxTextBytes), text, m))
	}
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
	Cost         *float64 // in USD
	FinishReason string   // empty is stop
	Custom       []Pair
	Message      message.Message
}

// A ResponseRef is a response that was added.
type ResponseRef struct {
	Ref
	Node   *pb.ResponseNode
	prompt *PromptRef
	turn   *Turn
}

// HandledBy names the agent that gave the response. A name that the graph does not take is no agent.
func (r *ResponseRef) HandledBy(agent string) {
	if r.isWritten() && isAgentName(agent) {
		r.turn.Agent = agent
	}
}

// TransfersTo records that the response handed the conversation over to an agent.
func (r *ResponseRef) TransfersTo(agent string) {
	if r.isWritten() && isAgentName(agent) && !slices.Contains(r.turn.Transfers, agent) {
		r.turn.Transfers = append(r.turn.Transfers, agent)
	}
}

// isWritten reports whether the response, which may be nil, is in its chat.
func (r *ResponseRef) isWritten() bool { return r != nil && r.OK }

func isAgentName(name string) bool {
	return name != "" && len(name) <= graph.MaxNameBytes && utf8.ValidString(name)
}

// SetUsage adds token counts to a response that was written without them.
func (r *ResponseRef) SetUsage(u Usage) {
	r.Node.TokenUsage = u.record()
	if r.turn != nil {
		r.turn.Spec.Usage = u
	}
}

// Response adds a response to a prompt.
func (s *Session) Response(to *PromptRef, spec ResponseSpec) *ResponseRef {
	if to == nil || !to.OK {
		s.Problem(s.Position(spec.Where), "is left out with the prompt that it answers")
		return &ResponseRef{}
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
	added := &ResponseRef{Node: r}
	added.Ref = s.add(spec.Where, &pb.Node{Id: r.Id, Type: pb.NodeType_NODE_TYPE_RESPONSE, NodeData: &pb.Node_Response{Response: r}}, r.Content)
	if added.OK {
		added.prompt = to
		added.turn = s.Graph.Chat.addAnswer(to, r, spec)
	}
	return added
}

// A CallSpec describes a tool call.
type CallSpec struct {
	Where string
	// CallID is the id that the provider gave the call.
	CallID     string
	Name       string
	Parameters string
	Time       *timestamppb.Timestamp
	Metadata   []Pair
}

// A CallRef is a tool call that was added, and waits for its result.
type CallRef struct {
	Ref
	CallID  string
	Node    *pb.ToolInvocationNode
	prompt  *PromptRef
	Settled bool
}

// Call adds a tool call of a response.
func (s *Session) Call(of *ResponseRef, spec CallSpec) *CallRef {
	if of == nil || !of.OK {
		s.Problem(s.Position(spec.Where), "is left out with the response that made it")
		return &CallRef{}
	}
	t := &pb.ToolInvocationNode{ResponseId: of.ID, ToolName: spec.Name,
		Parameters: s.bounded(spec.Where, spec.Parameters, maxParametersBytes), Status: StatusPending,
		Timestamp: spec.Time, Metadata: make(map[string]string)}
	AddMetadata(t.Metadata, spec.Metadata)
	added := &CallRef{Node: t, CallID: spec.CallID, prompt: of.prompt}
	n := &pb.Node{Type: pb.NodeType_NODE_TYPE_TOOL_INVOCATION, NodeData: &pb.Node_ToolInvocation{ToolInvocation: t}}
	added.Ref = s.add(spec.Where, n, t.Parameters, t.ToolName)
	if added.OK {
		of.turn.Calls = append(of.turn.Calls, added)
	}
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
	whole := spec.Text
	spec.Text = s.bounded(spec.Where, whole, MaxTextBytes)
	if !of.Settled {
		s.Graph.Chat.addResult(of, newTurn(message.Tool, spec.Text, whole, spec.Message), spec.Message.Role == message.Tool && whole == spec.Text)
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

// modelName is the first name that the graph takes.
func modelName(names ...string) string {
	for _, name := range names {
		if name != "" && len(name) <= graph.MaxNameBytes {
			return name
		}
	}
	return Unknown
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
