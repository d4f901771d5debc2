package search

import (
	"cmp"
	"encoding/json"
	"io"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// This file decides what of a node is searched and filtered. A new node type needs an entry in searchable, its texts in
// fieldsOf and, for its filters, labels in labelsOf and in newFilter. Any change here needs a new formatVersion.

const (
	sessionType  = pb.NodeType_NODE_TYPE_SESSION
	promptType   = pb.NodeType_NODE_TYPE_PROMPT
	responseType = pb.NodeType_NODE_TYPE_RESPONSE
	toolType     = pb.NodeType_NODE_TYPE_TOOL_INVOCATION
	agentType    = pb.NodeType_NODE_TYPE_AGENT
	templateType = pb.NodeType_NODE_TYPE_TEMPLATE
	messageType  = pb.NodeType_NODE_TYPE_MESSAGE
	memoryType   = pb.NodeType_NODE_TYPE_MEMORY
	chunkType    = pb.NodeType_NODE_TYPE_CHUNK
)

// searchable holds the types that can be hits, and whether they are without being asked for.
var searchable = map[pb.NodeType]bool{promptType: true, responseType: true, toolType: true, templateType: true, memoryType: true, messageType: false}

// isIndexed also accepts sessions, which have no text, but labels for their metadata.
func isIndexed(t pb.NodeType) bool {
	_, ok := searchable[t]
	return ok || t == sessionType
}

// isTurn reports whether nodes of a type are each other's neighbors in a session.
func isTurn(t pb.NodeType) bool { return t == promptType || t == responseType || t == toolType }

// A field is one text of a node.
type field struct{ name, text string }

// fieldsOf returns the texts of a node. A text that is stored in chunks is whole if the view has them all.
func fieldsOf(v graph.View, n *pb.Node) (fields []field, err error) {
	switch d := n.NodeData.(type) {
	case *pb.Node_Prompt:
		fields = []field{{"content", d.Prompt.Content}}
	case *pb.Node_Response:
		fields = []field{{"content", d.Response.Content}, {"error", d.Response.GetMetadata().GetCustom()["error"]}}
	case *pb.Node_ToolInvocation:
		t := d.ToolInvocation
		fields = []field{{"result", t.GetResult()}, {"error", t.GetError()}, {"parameters", t.Parameters}, {"tool_name", t.ToolName}}
	case *pb.Node_Template:
		fields = []field{{"template_text", d.Template.TemplateText}, {"name", d.Template.Name}}
	default:
		fields = []field{{"content", n.GetRecording().GetText() + graph.MemoryValue(n.GetRecording().GetMemory())}}
		if key := n.GetRecording().GetMemory().GetKey(); key != n.Id {
			fields = append(fields, field{"key", key})
		}
	}
	fields = slices.DeleteFunc(fields, func(f field) bool { return f.text == "" })
	for _, a := range textAttachments(n) {
		whole, err := readChunks(v, n, a.ChunkIds)
		if err != nil {
			return nil, err
		}
		// The attachment of a failed tool's error is named result.
		i := slices.IndexFunc(fields, func(f field) bool { return f.name == a.Field || f.name == "error" && a.Field == "result" })
		if i >= 0 && whole != "" {
			fields[i].text = whole
		}
	}
	for i := range fields {
		fields[i].text = graph.WithoutRecalled(unescapeJSON(fields[i].text)) // that text is found at its source
	}
	return fields, nil
}

func textAttachments(n *pb.Node) (list []*pb.Attachment) {
	for _, a := range n.GetRecording().GetAttachments() {
		if a.Field != "parts" {
			list = append(list, a)
		}
	}
	return list
}

// maxChunkedBytes bounds the text of one attachment. Only an import can exceed it.
const maxChunkedBytes = 17 << 20

// readChunks returns "" if a chunk is missing, as it is in the middle of an import.
func readChunks(v graph.View, owner *pb.Node, ids []string) (string, error) {
	var whole strings.Builder
	for _, id := range ids {
		rec, ok, err := v.NodeByID(id)
		if err != nil || !ok {
			return "", err
		}
		chunk, err := rec.Node()
		if err != nil || chunk.Type != chunkType || chunk.SessionId != owner.SessionId {
			return "", err
		}
		if whole.WriteString(chunk.Recording.GetText()); whole.Len() > maxChunkedBytes {
			break
		}
	}
	return whole.String(), nil
}

// unescapeJSON resolves the escapes in the strings of a JSON text. Otherwise "a\nzebra" would have the word nzebra.
func unescapeJSON(text string) string {
	if !strings.ContainsAny(text[:1], `{["`) || !strings.Contains(text, `\`) {
		return text
	}
	var out strings.Builder
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	for from := 0; ; from = int(d.InputOffset()) {
		t, err := d.Token()
		if err == io.EOF {
			return out.String()
		} else if err != nil {
			return text
		}
		raw := text[from:d.InputOffset()]
		if s, ok := t.(string); ok {
			raw = raw[:strings.IndexByte(raw, '"')+1] + s + `"`
		}
		out.WriteString(raw)
	}
}

// label returns the term for an exact property. No word has it, because no word has a NUL.
func label(name string, values ...string) term {
	var b []byte
	for _, v := range values {
		b = appendUvarints(b, uint64(len(v)))
		b = append(b, v...)
	}
	return newTerm("\x00" + name + "\x00" + string(b))
}

func labelsOf(n *pb.Node) (labels []term) {
	add := func(name, value string) {
		if value != "" {
			labels = append(labels, label(name, value))
		}
	}
	for key, value := range n.GetSession().GetMetadata() {
		labels = append(labels, label("metadata", key, value))
	}
	namespace := n.GetRecording().GetMemory().GetNamespace()
	for i := range namespace {
		labels = append(labels, label("namespace", namespace[:i+1]...))
	}
	if n.Type != sessionType {
		add("session", n.SessionId)
	}
	if !slices.Contains(n.GetRecording().GetUnstated(), "model") {
		add("model", cmp.Or(n.GetPrompt().GetMetadata().GetModel(), n.GetResponse().GetMetadata().GetModel()))
	}
	if add("status", n.GetToolInvocation().GetStatus()); n.GetRecording().GetCall().GetFailed() {
		add("status", "failed")
	}
	for _, a := range textAttachments(n) {
		for _, id := range a.ChunkIds {
			add("chunk", id)
		}
	}
	return labels
}

// nameOf returns the name of an agent, or of the speaker of a message.
func nameOf(n *pb.Node) string {
	return cmp.Or(n.GetAgent().GetName(), n.GetPrompt().GetMetadata().GetCustom()["name"], n.GetResponse().GetMetadata().GetCustom()["name"])
}

// nameTerm returns the term of a sequence of words, extended by one. That of the empty sequence is 0.
func nameTerm(before, word term) term { return before*1099511628211 + word }

func (a *analyzer) name(text string) (name term) {
	a.tokens(text, func(t token) {
		if t.span == 0 {
			name = nameTerm(name, t.term)
		}
	})
	return name
}

// severalAgents stands for the agents of a node that has more than one. Readers then ask the graph.
const severalAgents = ^graph.Position(0)

// agentsOf returns the agents that handled a node.
func agentsOf(v graph.View, at graph.Position) (agents []graph.Position, err error) {
	for e, err := range v.Edges(graph.EdgeWalk{Node: at, Type: pb.EdgeType_EDGE_TYPE_HANDLED_BY}) {
		if err != nil {
			return nil, err
		}
		agents = append(agents, e.To)
	}
	return agents, nil
}
