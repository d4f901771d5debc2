package stored

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// PartsField names the attachment with the parts of a message other than its text. The other attachments have the names
// of graph.TextFields.
const PartsField = "parts"

const (
	// prefixBytes is how much of a text over the content limit stays in its node.
	prefixBytes = 64 << 10
	// maxAttachmentBytes bounds what is read of one attachment. Only an import can exceed it.
	maxAttachmentBytes = graph.MaxContextBytes
)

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
			c := &pb.Node{Id: newID(), Type: ChunkType, SessionId: n.SessionId, Recording: &pb.Recording{Text: text[:end]}}
			chunks = append(chunks, c)
			a.ChunkIds = append(a.ChunkIds, c.Id)
			text = text[end:]
		}
		if n.Recording == nil {
			n.Recording = &pb.Recording{}
		}
		n.Recording.Attachments = append(n.Recording.Attachments, a)
	}
	for _, field := range graph.TextFields() {
		if text := graph.TextField(n, field); text != nil && len(*text) > graph.MaxContentBytes {
			attach(field, *text)
			*text = fmt.Sprintf("%s\n[truncated: the whole text has %d bytes; GetContext returns it]",
				strings.ToValidUTF8((*text)[:prefixBytes], ""), len(*text))
		}
	}
	if parts != "" {
		attach(PartsField, parts)
	}
	return chunks
}

// A Source returns the node with an id, or nil if there is none.
type Source func(id string) (*pb.Node, error)

// In returns the Source of a view.
func In(v graph.View) Source {
	return func(id string) (*pb.Node, error) {
		n, err := Decode(v.NodeByID(id))
		return n.Node, err
	}
}

// ChunkIDs returns the chunks of a node's attachment, or nil if it has none of that name.
func ChunkIDs(n *pb.Node, field string) []string {
	for _, a := range n.GetRecording().GetAttachments() {
		if a.Field == field {
			return a.ChunkIds
		}
	}
	return nil
}

// Attachment joins the chunks of a node's attachment. It returns "" if there is none, if it is too large, or if a chunk
// is missing, as it is in the middle of an import.
func (read Source) Attachment(n *pb.Node, field string) (string, error) {
	var whole strings.Builder
	for _, id := range ChunkIDs(n, field) {
		chunk, err := read(id)
		isOwnChunk := chunk.GetType() == ChunkType && chunk.SessionId == n.SessionId
		if err != nil || !isOwnChunk || whole.Len() > maxAttachmentBytes {
			return "", err
		}
		whole.WriteString(chunk.Recording.GetText())
	}
	return whole.String(), nil
}

// Text returns the whole of a node's text, by its name in graph.TextFields.
func (read Source) Text(n *pb.Node, field string) (string, error) {
	whole, err := read.Attachment(n, field)
	if text := graph.TextField(n, field); whole == "" && text != nil {
		return *text, err
	}
	return whole, err
}

const (
	ContentField    = "content"
	ParametersField = "parameters"
	ResultField     = "result"
)

func DropAttachment(n *pb.Node, field string) {
	n.Recording.Attachments = slices.DeleteFunc(n.Recording.Attachments, func(a *pb.Attachment) bool { return a.Field == field })
}
