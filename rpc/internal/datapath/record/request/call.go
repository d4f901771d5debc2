package request

import (
	"slices"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
)

// HasFailed reports whether the run is marked as failed or has an error.
func (e *Execution) HasFailed() bool { return e.Failed || e.Error != "" }

// A Call is one report of a model call. Any field may be missing: a later report with the same CallID, or the same
// TraceID and SpanID, completes it. Strings must be valid UTF-8.
type Call struct {
	// SessionKey or SessionID selects the session. With neither, the call joins one by its ids, trace or history.
	SessionKey, SessionID string
	SessionMetadata       map[string]string
	// BodyUser is the user in the request body, if SessionMetadata names a user of its own.
	BodyUser string
	// UserInMetadata is true if the user_id of SessionMetadata comes from Metadata. It never becomes a session's second user.
	UserInMetadata bool
	// CallID is the provider's id of the response. PreviousCallID is the call whose conversation the provider continued.
	CallID, PreviousCallID string
	// RequestID is the provider's id of the request, which another reporter may have as its CallID.
	RequestID string
	// Rekeyed is true if SessionKey replaces the key that was sent, under which an earlier release may have stored this span.
	Rekeyed bool
	// TraceID and SpanID are in hex.
	Service, TraceID, SpanID string
	// ParentSpanID lets a model span and the model span directly above it count as one call, if they agree.
	ParentSpanID string
	// Reporter names the instrumentation. Reports without common ids are merged only if both name a reporter, and the
	// reporters differ.
	Reporter string
	// SharedSpan is true if the span may be around several calls, such as a failed attempt and its retry.
	SharedSpan bool
	// Amendment marks a report that only completes a known call, and is otherwise ignored.
	Amendment bool
	// Update, if not nil, lets the report replace what earlier ones said. The batch must have its span too.
	Update *Update
	// Aside marks a call about recorded data, which needs a CallID. It is not part of the conversation, and its response has no
	// prompt. The server's own has a SessionID, and its input is stored as hidden messages. A client's has no messages, and
	// About is as in RecordAsideRequest.
	Aside bool
	About string
	// IgnoreTrace keeps the call from joining a session only because that session has a call of its trace.
	IgnoreTrace bool
	// Instrumentation, with Service, is the sender that the call is counted for. It is not stored.
	Instrumentation string
	// SeveralUsers is true if the trace names more than one user. record.SeparateUsers must follow the batch.
	SeveralUsers bool
	// ProvisionalKey is the session key that the call of an amendment may have taken while its ancestors were missing.
	ProvisionalKey string
	// Assembled marks an input that was put together from log records, of which some may still be missing.
	Assembled bool
	// Input is the whole input or none of it, system messages included. Both lists must be merged ([message.Merge]).
	Input, Output []message.Message
	// Usage is nil if the report has none. Of several reports the highest counts are kept.
	Usage               *message.Usage
	Model, FinishReason string
	// Error is the sender's, which may be a cancellation. SpanOutcome is set if the call's span has decided its outcome.
	Error, SpanOutcome string
	// Start and End are zero if unknown.
	Start, End time.Time
	Agent      string
	Template   *Template
	// Tools and Parameters are decoded JSON.
	Tools      []any
	Parameters map[string]any
	// Metadata becomes custom metadata of the response.
	Metadata  map[string]string
	MemoryIDs []string
	// Executions are runs of the tools that this call's input or output names.
	Executions []*Execution
	// Steps may raise the tokens that are stored above Usage, which alone identifies the call. It may be nil.
	Steps *message.Steps
	// needsAllTurns is true if HourWrites depends on the cache breakpoints of every turn.
	needsAllTurns bool
	// UsageProblem describes the token counts that Usage does not account for.
	UsageProblem string
	// RawStream is true if the output is a string of server-sent events.
	RawStream bool
	// Incomplete marks an input that lacks something that the model saw.
	Incomplete bool
	// AnswerID is set if the call is a part of an imported chat. It, ResponseID and PromptTime are as in ImportAnswer, and
	// Chat has the other fields of that.
	AnswerID   string
	ResponseID string
	PromptTime time.Time
	Chat       *pb.ImportAnswer

	// Of several reports, the first value of each field below is kept.
	Labels    recorded.Labels
	Documents []*pb.Document
	// FirstToken is the time from Start to the first token, 0 if unknown.
	FirstToken time.Duration
	// PromptName and PromptVersion name a managed prompt.
	PromptName, PromptVersion string
	// Cost is the cost in USD that the application reports, or nil.
	Cost        *float64
	ServiceTier string
	Sent        *pb.SentRequest

	// Host is who served the call ([message.Host]), and HourWrites the share of its cache writes that lasts one hour.
	Host       string
	HourWrites int64
	// WebSearches is nil if the call does not state them. See [message.BilledSearches].
	WebSearches *int64
	// ToolInput is that of [message.Counts].
	ToolInput int64
	// Media and ImageTool are as in [message.Response].
	Media     *pb.MediaUsage
	ImageTool *message.Step

	RequestedModel string
	// Omitted is as in [message.Request].
	Omitted                     []string
	ToolsOrder, ParametersOrder message.Order

	// Resent stands for the part of the request that was recognized. Input lacks its messages.
	Resent resent
	// Shortened is set if the request left out the input of an earlier call.
	Shortened *shortened
	// MatchAll matches the input from its first message. Tests compare the result with the result of resuming.
	MatchAll bool
}

// IsFromChat reports whether the input is inferred from an imported chat.
func (c *Call) IsFromChat() bool { return c.AnswerID != "" }

// BilledMedia returns Media, and whether the input has a recording. It may be nil.
func (c *Call) BilledMedia() *pb.MediaUsage {
	resendsAudio := slices.ContainsFunc(c.Resent.Pieces, func(p *piece) bool { return p.gaps.HasAudio })
	if resendsAudio || slices.ContainsFunc(c.Input, message.Message.HasRecording) {
		return message.HighestMedia(c.Media, &pb.MediaUsage{HasAudio: true})
	}
	return c.Media
}

// IsUnanswered reports whether the input is the end of an imported chat, and no model was called with it.
func (c *Call) IsUnanswered() bool { return c.Chat.GetUnanswered() != nil }

// AddsSteps reports whether the call is billed for more tokens than its top-level counts.
func (c *Call) AddsSteps() bool { return c.Usage != nil && *c.Steps.Raise(c.Usage) != *c.Usage }

// A Template is an existing template (ID), or one that is created on first use.
type Template struct {
	ID, Name, Version, Text string
	Variables               map[string]string
}

// An Execution is one run of a tool. It completes the invocation with the same ToolCallID or, if either lacks one, the
// first of that Name that has no execution yet, preferring equal Arguments.
type Execution struct {
	// TraceID and SessionKey say where to look: among the responses of the trace, then the latest of the session.
	// An execution within a Call needs neither.
	SessionKey, TraceID, SpanID string
	ToolCallID, Name, Arguments string
	// User, if not empty, excludes the responses of other users in the trace.
	User string `json:"-"`
	// Result is nil if unknown. A result in a later call's input replaces it, because that is what the model saw.
	Result     *string
	Failed     bool
	Error      string
	Start, End time.Time
	// SpanOutcome is as in [Call].
	SpanOutcome string `json:",omitempty"`
	// Echo marks a run that is known from a message, not from a report of the run itself. It is never a retry.
	Echo bool `json:",omitempty"`
	// Create adds an invocation to the trace's latest response if no tool call matches, as when content is not captured.
	Create bool
	// Provisional marks a run that waits for its call, although the root of its trace has arrived. It is stored as with Create,
	// but keeps waiting, and leaves that invocation if its call arrives after all.
	Provisional bool `json:"-"`
	// MayBeProvisional marks a waiting run that another request, which saw the root of the trace, may have stored provisionally.
	MayBeProvisional bool `json:"-"`
	// Streamed marks a run that may begin, and even end, before its call does. Create then takes the first response after
	// Requested, when that call was sent, or the response nearest to Start if Requested is zero.
	Streamed  bool      `json:",omitempty"`
	Requested time.Time `json:",omitzero"`
	// ReportedTwice marks a run that both a span and a log record may report, even in two traces. Create then makes one
	// invocation of the reports that have the same SessionKey and ToolCallID, and overlap in time.
	ReportedTwice bool `json:",omitempty"`
}

// UnnamedMCPTool is the name that Claude Code's log records give to every MCP tool.
const UnnamedMCPTool = "mcp_tool"

// NamesPrompt reports whether t, which may be nil, refers to a managed prompt by its name and version.
func (t *Template) NamesPrompt() bool {
	isReference := t != nil && t.ID == "" && t.Text == ""
	return isReference && t.Name != "" && t.Version != ""
}

// RecordCallReporter is the Reporter of every RecordCall request, and so of the SDKs' wrap.
const RecordCallReporter = "RecordCall"

// A Span is a span to keep.
type Span struct {
	// StoredSpan must fit into a node. Its documents are set when it is planned.
	*pb.StoredSpan
	Documents []*pb.Document
	// SessionKey and User come from the span, or else from an ancestor.
	SessionKey, User string
	// SessionMetadata is added to the session of a span without a User.
	SessionMetadata map[string]string
	// Private marks the session of the span as a private chat.
	Private bool
	// BodyUser is as in a Call.
	BodyUser string
	// Unattributed marks a span without a key in a trace that has one. It may belong to another conversation.
	Unattributed bool
	// SeveralUsers is as in [Call].
	SeveralUsers bool
	// OfCall marks the span of a call in the same batch. The span is not kept if the call is refused.
	OfCall bool
	// Move marks a span that is kept already and only names its ids. It moves to the session of its key.
	Move bool
	// Update, if not nil, merges the span into the one that is kept.
	Update *Update
	// Sender has the service of the span. An embedding or reranking call is counted for this sender.
	Sender tally.Sender
}

// TokenUsage returns the stored form of token counts, or nil if there are none.
func TokenUsage(u *message.Usage) *pb.TokenUsage {
	if u == nil || u.Prompt+u.Completion == 0 {
		return nil
	}
	return &pb.TokenUsage{
		PromptTokens: u.Prompt, CompletionTokens: u.Completion, TotalTokens: u.Prompt + u.Completion,
		CachedTokens: u.Cached, CacheCreationTokens: u.CacheCreation, ReasoningTokens: u.Reasoning,
	}
}
