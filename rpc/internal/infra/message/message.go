// Package message reads chat messages and token counts in the forms of model providers into one model, and renders that
// model in OpenAI chat form.
//
// It recognizes a message by its shape, not by its producer: OpenAI chat, the Responses API, Anthropic, Gemini, Bedrock
// Converse, LangChain, the Vercel AI SDK and the OpenTelemetry GenAI conventions. Input is decoded JSON: maps, slices,
// strings, bools, nil, and numbers as float64, int64 or json.Number. An object or an array may also be a valid
// json.RawMessage; tool arguments and results then keep their bytes. A part of an unknown kind is kept as JSON, never
// dropped. The package knows nothing of the graph.
package message

import (
	"cmp"
	"slices"
	"strings"
)

// Role is the author of a message.
type Role string

// The roles that providers define. An application may use any other name of up to maxNameBytes.
const (
	System    Role = "system"
	Developer Role = "developer"
	User      Role = "user"
	Assistant Role = "assistant"
	Tool      Role = "tool"
)

// IsInstruction reports whether the role is System or Developer.
func (r Role) IsInstruction() bool { return r == System || r == Developer }

// IsPrompt reports whether the role is User or one of the application's own, such as "critic".
func (r Role) IsPrompt() bool { return !r.IsInstruction() && r != Assistant && r != Tool }

// maxNameBytes bounds the name of a role or a service tier.
const maxNameBytes = 64

// Kind is the kind of a part. Kinds are stored: never rename one.
type Kind string

// The kinds.
const (
	Text      Kind = "text"
	Reasoning Kind = "reasoning"
	Refusal   Kind = "refusal"
	Image     Kind = "image"
	Audio     Kind = "audio"
	File      Kind = "file"
	// Other is a part of an unknown kind; its Text is the part as JSON.
	Other Kind = "other"
)

// A Part is a piece of a message's content. Its JSON form is stored: never rename a member.
type Part struct {
	Kind Kind   `json:"kind"`
	Text string `json:"text,omitempty"`
	// Media have either Data, in base64, or a URL or a provider's FileID.
	MediaType string `json:"media_type,omitempty"`
	Data      string `json:"data,omitempty"`
	URL       string `json:"url,omitempty"`
	FileID    string `json:"file_id,omitempty"`
	Filename  string `json:"filename,omitempty"`
	// Detail is the resolution at which an image is read.
	Detail string `json:"detail,omitempty"`
	// Title is that of a document, and Transcript has the words of a recording. No digest covers them.
	Title      string `json:"title,omitempty"`
	Transcript string `json:"transcript,omitempty"`
}

// ShownKind returns File for a PDF, Audio for the Realtime API's audio, and otherwise Kind. Kind stays as the first
// releases read it, because stored digests cover it.
func (p Part) ShownKind() Kind {
	if isAudio(p.other()) {
		return Audio
	}
	if name, _, _ := strings.Cut(p.MediaType, ";"); strings.EqualFold(name, "application/pdf") {
		return File
	}
	return p.Kind
}

// ShownFilename is Filename, also for audio that was recorded without its data.
func (p Part) ShownFilename() string {
	if o := p.other(); isAudio(o) {
		return o.text("filename")
	}
	return p.Filename
}

// Size returns the bytes of the part's largest field, with Data counted as decoded.
func (p Part) Size() int {
	decoded := len(strings.TrimRight(p.Data, "=")) * 3 / 4
	return max(len(p.Text), decoded, len(p.URL), len(p.FileID), len(p.Filename), len(p.MediaType), len(p.Detail),
		len(p.Title), len(p.Transcript))
}

// A ToolCall is a model's request to run a tool. Its JSON form is stored: never rename a member.
type ToolCall struct {
	// ID is empty if the provider gives none.
	ID   string `json:"id,omitempty"`
	Name string `json:"name"`
	// Arguments is the text that the model wrote, or the JSON of an object.
	Arguments string `json:"arguments,omitempty"`
	// Handoff names the agent that the call transfers control to. The parser never sets it.
	Handoff string `json:"handoff,omitempty"`
}

// A Message is one message of a conversation. The result of a tool is always a message of its own, with the role Tool.
type Message struct {
	Role Role
	// Name is the speaker or, in a tool result, the tool.
	Name      string
	Parts     []Part
	ToolCalls []ToolCall
	// ToolCallID and IsError belong to a tool result.
	ToolCallID string
	IsError    bool
	// FinishReason is set on an output that states one, in OpenAI's vocabulary.
	FinishReason string
	// Index is the message's place in the list that it was parsed from.
	Index int
	// Turn distinguishes equal prompts of a sender that reports no history. It is usually empty.
	Turn string `json:"-"`
	// Omitted names what the model saw of the message and its parts lack.
	Omitted []string `json:"-"`
	// Screened is set on a message that plugins changed or refused while it waited for the rest of its call.
	Screened *Screened
	// IsStep marks a step of an interaction. Adjacent steps of the model are one reply, never alternatives.
	IsStep bool `json:"-"`
}

// Screened is what is known of a message from before plugins ran.
type Screened struct {
	// Digest is that of the message as it was sent, or nil if it has been merged with another since.
	Digest  []byte
	Refused bool
}

// NewText returns a message that is only text.
func NewText(role Role, text string) Message {
	m := Message{Role: role}
	m.addText(Text, text)
	return m
}

// addText appends a part unless its text is empty.
func (m *Message) addText(kind Kind, text string) {
	if text != "" {
		m.Parts = append(m.Parts, Part{Kind: kind, Text: text})
	}
}

// Size returns the bytes of the message's parts and tool arguments.
func (m Message) Size() (bytes int) {
	for _, p := range m.Parts {
		bytes += p.Size()
	}
	for _, c := range m.ToolCalls {
		bytes += len(c.Arguments)
	}
	return bytes
}

// Text returns the text parts, joined by line breaks.
func (m Message) Text() string { return m.join(Text) }

// Words returns the text parts and the transcripts, joined by line breaks. It is the text of the message's node.
func (m Message) Words() string {
	var texts []string
	for _, p := range m.Parts {
		if p.Kind == Text {
			texts = append(texts, p.Text)
		} else if p.Transcript != "" {
			texts = append(texts, p.Transcript)
		}
	}
	return strings.Join(texts, "\n")
}

func (m Message) join(kind Kind) string {
	var texts []string
	for _, p := range m.Parts {
		if p.Kind == kind {
			texts = append(texts, p.Text)
		}
	}
	return strings.Join(texts, "\n")
}

// Has reports whether the message has a part of a kind.
func (m Message) Has(kind Kind) bool {
	return slices.ContainsFunc(m.Parts, func(p Part) bool { return p.Kind == kind })
}

// Merge joins adjacent assistant messages that are one reply: the Responses API and some frameworks send its reasoning,
// its text and each tool call separately. Two messages with text and no tool call stay two, and so do alternatives that
// each have a finish reason. Parse merges already; call Merge on messages that were built otherwise.
func Merge(messages []Message) []Message {
	merged := make([]Message, 0, len(messages))
	for _, m := range messages {
		if len(merged) == 0 || !continues(merged[len(merged)-1], m) {
			// Appending must not write to the caller's arrays.
			m.Parts = slices.Clip(m.Parts)
			m.ToolCalls = slices.Clip(m.ToolCalls)
			merged = append(merged, m)
			continue
		}
		last := &merged[len(merged)-1]
		last.Parts = append(last.Parts, m.Parts...)
		last.ToolCalls = append(last.ToolCalls, m.ToolCalls...)
		if last.Omitted == nil {
			last.Omitted = m.Omitted
		}
		if s := cmp.Or(last.Screened, m.Screened); s != nil {
			last.Screened = &Screened{Refused: s.Refused}
		}
		if m.FinishReason != "" {
			last.FinishReason = m.FinishReason
		}
	}
	return merged
}

func continues(a, b Message) bool {
	bothReplies := a.Role == Assistant && b.Role == Assistant
	bothFinished := a.FinishReason != "" && b.FinishReason != ""
	otherSpeaker := b.Name != "" && b.Name != a.Name
	if !bothReplies || bothFinished || otherSpeaker {
		return false
	}
	hasToolCalls := len(a.ToolCalls)+len(b.ToolCalls) > 0
	if b.IsStep || hasToolCalls {
		return true // checked first, because a grows with each merge and scanning it every time would be quadratic
	}
	return !b.Has(Text) || !a.Has(Text)
}

// NormalizeFinishReason translates a provider's finish reason into OpenAI's vocabulary: stop, length, tool_calls or
// content_filter. Any other is returned in lower case.
func NormalizeFinishReason(reason string) string {
	switch reason = strings.ToLower(reason); strings.ReplaceAll(reason, "-", "_") {
	case "end_turn", "stop_sequence":
		return "stop"
	case "max_tokens", "max_output_tokens":
		return "length"
	case "tool_call", "tool_calls", "tool_use", "tooluse", "function_call", "function_calls":
		return "tool_calls"
	case "content_filter", "content_filtered", "safety":
		return "content_filter"
	}
	return reason
}
