package graph

import (
	"crypto/sha256"
	"encoding/binary"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// maxEmbeddingBytes bounds the text that is embedded: about 500 tokens, which is what small models read.
const maxEmbeddingBytes = 2000

// EmbeddingText returns the text that the vector of a node stands for, or "" if it gets none. Apply removes a vector
// when this text changes, so changing the function for an existing node type needs a feature level.
func EmbeddingText(n *pb.Node) string {
	clip := func(s string, bytes int) string {
		if len(s) > bytes {
			s = strings.ToValidUTF8(s[:bytes], "")
		}
		return s
	}
	var text string
	switch d := n.GetNodeData().(type) {
	case *pb.Node_Prompt:
		text = d.Prompt.GetContent()
	case *pb.Node_Response:
		text = d.Response.GetContent()
	case *pb.Node_Template:
		text = d.Template.GetTemplateText()
	case *pb.Node_ToolInvocation:
		t := d.ToolInvocation
		text = t.GetToolName() + "\n" + clip(t.GetParameters(), maxEmbeddingBytes/4) + "\n" +
			clip(t.GetError(), maxEmbeddingBytes) + clip(t.GetResult(), maxEmbeddingBytes)
	case nil:
		text = MemoryValue(n.GetRecording().GetMemory())
	}
	return clip(strings.TrimSpace(WithoutRecalled(text)), maxEmbeddingBytes)
}

// EmbeddingDigest identifies the result of [EmbeddingText] in a command.
func EmbeddingDigest(text string) uint64 {
	sum := sha256.Sum256([]byte(text))
	return binary.BigEndian.Uint64(sum[:])
}
