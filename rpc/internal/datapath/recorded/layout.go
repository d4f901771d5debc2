package recorded

import (
	"encoding/json"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A Layout is what a message has besides the text in its node. Its JSON is the attachment "parts".
type Layout struct {
	Parts    []layoutPart      `json:"parts,omitempty"`
	Handoffs []handoff         `json:"handoffs,omitempty"`
	Screened *message.Screened `json:"-"`
}

// A layoutPart has only the Length of its share of the node's text, which is its text or its transcript.
type layoutPart struct {
	message.Part
	Length int `json:"length,omitempty"`
}

func (p layoutPart) sharesText() bool { return p.Kind == message.Text || p.Length > 0 }

// A handoff is a tool call without an invocation. Index is its position among the message's tool calls.
type handoff struct {
	message.ToolCall
	Index int `json:"index"`
}

// LayoutOf returns the layout of a message, or nil if its text says everything. It has no credential of a tool.
func LayoutOf(m message.Message) *Layout {
	l := &Layout{Screened: m.Screened}
	for i, c := range m.ToolCalls {
		if c.Handoff != "" {
			l.Handoffs = append(l.Handoffs, handoff{c, i})
		}
	}
	isOneText := len(m.Parts) == 1 && m.Parts[0].Kind == message.Text && m.Parts[0].Title == ""
	onlyText := isOneText || len(m.Parts) == 0 && !m.Role.IsPrompt()
	if onlyText && len(l.Handoffs) == 0 && l.Screened == nil {
		return nil
	}
	for _, p := range m.Parts {
		if p.Kind == message.Text {
			l.Parts = append(l.Parts, layoutPart{message.Part{Kind: message.Text, Title: p.Title}, len(p.Text)})
			continue
		}
		length := len(p.Transcript)
		p.Transcript = ""
		l.Parts = append(l.Parts, layoutPart{p.WithoutCredentials(), length})
	}
	return l
}

// Encode returns the attachment of a layout, or "" if it is nil.
func (l *Layout) Encode() string {
	if l == nil {
		return ""
	}
	return message.JSONText(l)
}

// parts puts the text of a node back into its parts. If the text was changed so that the lengths no longer fit, the
// first text part gets all of it, or else the first transcript.
func (l *Layout) parts(text string) []message.Part {
	var pieces []string
	rest := text + "\n"
	fits := true
	for _, p := range l.Parts {
		if !p.sharesText() {
			continue
		}
		inRange := p.Length >= 0 && p.Length < len(rest)
		fits = fits && inRange && rest[p.Length] == '\n'
		if fits {
			pieces = append(pieces, rest[:p.Length])
			rest = rest[p.Length+1:]
		}
	}
	takesTranscripts := true
	if !fits || rest != "" {
		pieces = []string{text}
		takesTranscripts = !slices.ContainsFunc(l.Parts, func(p layoutPart) bool { return p.Kind == message.Text })
	}
	var parts []message.Part
	for _, p := range l.Parts {
		switch {
		case p.Kind == message.Text && len(pieces) == 0:
			continue
		case p.Kind == message.Text:
			p.Text = pieces[0]
			pieces = pieces[1:]
		case p.sharesText() && takesTranscripts && len(pieces) > 0:
			p.Transcript = pieces[0]
			pieces = pieces[1:]
		}
		parts = append(parts, p.Part)
	}
	return parts
}

// readLayout returns the layout of a stored node, or nil.
func readLayout(r *stored.Cache, n *pb.Node) *Layout {
	text, err := stored.In(r.View).Attachment(n, stored.PartsField)
	r.OK(err)
	return decodeLayout(text)
}

// decodeLayout returns nil unless the text is the attachment of a layout.
func decodeLayout(text string) *Layout {
	l := &Layout{}
	if text == "" || json.Unmarshal([]byte(text), l) != nil {
		return nil
	}
	return l
}
