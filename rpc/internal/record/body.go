package record

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/message"
)

const (
	contentField    = "content"
	parametersField = "parameters"
	resultField     = "result"
	partsField      = "parts"

	// prefixBytes is how much of a text over the content limit stays in its node.
	prefixBytes = 64 << 10
)

// A layout is what a message has besides the text in its node. Its JSON is the attachment "parts".
type layout struct {
	Parts    []layoutPart `json:"parts,omitempty"`
	Handoffs []handoff    `json:"handoffs,omitempty"`
	screened *message.Screened
}

// A layoutPart of kind text has only the Length of its share of the node's text, so the text is stored once.
type layoutPart struct {
	message.Part
	Length int `json:"length,omitempty"`
}

// A handoff is a tool call without an invocation. Index is its place among the message's tool calls.
type handoff struct {
	message.ToolCall
	Index int `json:"index"`
}

// layoutOf returns the layout of a message, or nil if its text says everything.
func layoutOf(m message.Message) *layout {
	l := &layout{screened: m.Screened}
	for i, c := range m.ToolCalls {
		if c.Handoff != "" {
			l.Handoffs = append(l.Handoffs, handoff{c, i})
		}
	}
	onlyText := len(m.Parts) == 1 && m.Parts[0].Kind == message.Text || len(m.Parts) == 0 && m.Role != message.User
	if onlyText && len(l.Handoffs) == 0 && l.screened == nil {
		return nil
	}
	for _, p := range m.Parts {
		if p.Kind == message.Text {
			l.Parts = append(l.Parts, layoutPart{message.Part{Kind: message.Text}, len(p.Text)})
		} else {
			l.Parts = append(l.Parts, layoutPart{Part: p})
		}
	}
	return l
}

func (l *layout) encode() string {
	if l == nil {
		return ""
	}
	return message.JSONText(l)
}

// parts puts the text of a node back into its parts. If the text was changed so that the lengths no longer fit, the
// first text part gets all of it.
func (l *layout) parts(text string) []message.Part {
	var pieces []string
	rest, fits := text+"\n", true
	for _, p := range l.Parts {
		if p.Kind != message.Text {
			continue
		}
		if fits = fits && p.Length >= 0 && p.Length < len(rest) && rest[p.Length] == '\n'; fits {
			pieces, rest = append(pieces, rest[:p.Length]), rest[p.Length+1:]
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
			p.Text, pieces = pieces[0], pieces[1:]
		}
		parts = append(parts, p.Part)
	}
	return parts
}

// promptText returns the content of a message's prompt, which must not be empty: its text, or what kinds of parts it has.
func promptText(m message.Message) string {
	if text := m.Text(); text != "" {
		return text
	}
	var kinds []string
	for _, p := range m.Parts {
		if !slices.Contains(kinds, string(p.Kind)) {
			kinds = append(kinds, string(p.Kind))
		}
	}
	if len(kinds) == 0 {
		return "[empty]"
	}
	return "[" + strings.Join(kinds, ", ") + "]"
}

// Texts returns the texts of a node in the order of graph.TextFields.
func Texts(n *pb.Node) (all [3]string) {
	for i, field := range graph.TextFields() {
		if text := graph.TextField(n, field); text != nil {
			all[i] = *text
		}
	}
	return all
}

// HasLongText reports whether a node with a recording has a text that [Attach] would move into chunks.
func HasLongText(n *pb.Node) bool {
	all := Texts(n)
	return n.GetRecording() != nil && n.GetNodeData() != nil && max(len(all[0]), len(all[1]), len(all[2])) > graph.MaxContentBytes
}

func dropAttachment(n *pb.Node, field string) {
	n.Recording.Attachments = slices.DeleteFunc(n.Recording.Attachments, func(a *pb.Attachment) bool { return a.Field == field })
}

// Attach moves each text of a node that exceeds the content limit into chunks and leaves a marked prefix. parts, if not
// empty, becomes the attachment of that name. It returns the chunks, which must be written before the node.
func Attach(n *pb.Node, parts string, newID func() string) (chunks []*pb.Node) {
	attach := func(field, text string) {
		a := &pb.Attachment{Field: field}
		for text != "" {
			end := min(len(text), graph.MaxContentBytes)
			for end < len(text) && !utf8.RuneStart(text[end]) {
				end--
			}
			c := &pb.Node{Id: newID(), Type: chunkType, SessionId: n.SessionId, Recording: &pb.Recording{Text: text[:end]}}
			chunks, a.ChunkIds, text = append(chunks, c), append(a.ChunkIds, c.Id), text[end:]
		}
		if n.Recording == nil {
			n.Recording = &pb.Recording{}
		}
		n.Recording.Attachments = append(n.Recording.Attachments, a)
	}
	for _, field := range graph.TextFields() {
		if text := graph.TextField(n, field); text != nil && len(*text) > graph.MaxContentBytes {
			attach(field, *text)
			*text = fmt.Sprintf("%s\n[truncated: the whole text has %d bytes; GetContext returns it]", clip(*text, prefixBytes), len(*text))
		}
	}
	if parts != "" {
		attach(partsField, parts)
	}
	return chunks
}

// attachment returns the text of a node's attachment. found is false if it has none, or a chunk is missing, as it is in
// the middle of an import.
func (r *reader) attachment(n *pb.Node, field string) (text string, found bool) {
	for _, a := range n.GetRecording().GetAttachments() {
		if a.Field != field {
			continue
		}
		var whole strings.Builder
		for _, id := range a.ChunkIds {
			c := r.read(r.view.NodeByID(id))
			if c.GetType() != chunkType || c.SessionId != n.SessionId || whole.Len() > maxReplyBytes {
				return "", false
			}
			whole.WriteString(c.Recording.GetText())
		}
		return whole.String(), true
	}
	return "", false
}

// text returns the whole of a node's text.
func (r *reader) text(n *pb.Node, field string) string {
	if whole, ok := r.attachment(n, field); ok {
		return whole
	}
	if text := graph.TextField(n, field); text != nil {
		return *text
	}
	return ""
}

// layout returns the layout of a stored node, or nil.
func (r *reader) layout(n *pb.Node) *layout {
	l := &layout{}
	if text, ok := r.attachment(n, partsField); !ok || json.Unmarshal([]byte(text), l) != nil {
		return nil
	}
	return l
}
