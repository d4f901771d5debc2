package recorded

import (
	"encoding/json"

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

// A layoutPart of kind text has only the Length of its share of the node's text, so the text is stored once.
type layoutPart struct {
	message.Part
	Length int `json:"length,omitempty"`
}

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
	isOneText := len(m.Parts) == 1 && m.Parts[0].Kind == message.Text
	onlyText := isOneText || len(m.Parts) == 0 && !m.Role.IsPrompt()
	if onlyText && len(l.Handoffs) == 0 && l.Screened == nil {
		return nil
	}
	for _, p := range m.Parts {
		if p.Kind == message.Text {
			l.Parts = append(l.Parts, layoutPart{message.Part{Kind: message.Text}, len(p.Text)})
		} else {
			l.Parts = append(l.Parts, layoutPart{Part: p.WithoutCredentials()})
		}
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
// first text part gets all of it.
func (l *Layout) parts(text string) []message.Part {
	var pieces []string
	rest := text + "\n"
	fits := true
	for _, p := range l.Parts {
		if p.Kind != message.Text {
			continue
		}
		inRange := p.Length >= 0 && p.Length < len(rest)
		fits = fits && inRange && rest[p.Length] == '\n'
		if fits {
			pieces = append(pieces, rest[:p.Length])
			rest = rest[p.Length+1:]
		}
	}
	if !fits || rest != "" {
		pieces = []string{text}
	}
	var parts []message.Part
	for _, p := range l.Parts {
		if p.Kind == message.Text {
			if len(pieces) == 0 {
				continue
			}
			p.Text = pieces[0]
			pieces = pieces[1:]
		}
		parts = append(parts, p.Part)
	}
	return parts
}

// readLayout returns the layout of a stored node, or nil.
func readLayout(r *stored.Cache, n *pb.Node) *Layout {
	l := &Layout{}
	text, err := stored.In(r.View).Attachment(n, stored.PartsField)
	if !r.OK(err) || text == "" || json.Unmarshal([]byte(text), l) != nil {
		return nil
	}
	return l
}
