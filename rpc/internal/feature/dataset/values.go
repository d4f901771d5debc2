package dataset

import (
	"cmp"
	"encoding/json"
	"strings"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// maxDepth bounds the nesting of a value. A level takes three messages, and Python's protobuf reads a hundred.
const maxDepth = 30

func checkName(field, name string, required bool) error {
	switch {
	case required && strings.TrimSpace(name) == "":
		return graph.Invalidf(field, "is required")
	case len(name) > graph.MaxNameBytes:
		return graph.Invalidf(field, "is %d bytes, at most %d", len(name), graph.MaxNameBytes)
	case name == "." || name == "..":
		return graph.Invalidf(field, "must not be %q, which no URL can hold", name)
	}
	return nil
}

func optional(text string) *string {
	if text == "" {
		return nil
	}
	return &text
}

// valueOf parses stored text as JSON. Other text becomes a string, and empty text nil.
func valueOf(text string) *structpb.Value {
	var decoded any
	if text == "" {
		return nil
	}
	if json.Unmarshal([]byte(text), &decoded) != nil || depth(decoded) > maxDepth {
		return structpb.NewStringValue(text)
	}
	v, _ := structpb.NewValue(decoded) // it takes all decoded JSON
	return v
}

func depth(v any) (levels int) {
	switch v := v.(type) {
	case []any:
		for _, element := range v {
			levels = max(levels, 1+depth(element))
		}
	case map[string]any:
		for _, element := range v {
			levels = max(levels, 1+depth(element))
		}
	}
	return levels
}

func (r *reader) encode(v any) string {
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	r.ok(encoder.Encode(v))
	return strings.TrimSpace(text.String())
}

// textOf returns a value as JSON, or "" for nil.
func (r *reader) textOf(v *structpb.Value) string {
	if v == nil {
		return ""
	}
	return r.encode(v.AsInterface())
}

// setText passes a text through the plugins, and stores the result in a field of a node. A nil text leaves the field
// unchanged.
func (p *planner) setText(n *pb.Node, field string, to, text *string) {
	if text == nil || p.err != nil {
		return
	}
	if len(*text) > maxRecordBytes {
		p.ok(graph.Invalidf(field, "is %d bytes, at most %d", len(*text), maxRecordBytes))
		return
	}
	*to = *text
	refusal, err := p.txn.ScreenText(&pb.Node{Id: n.Id, SessionId: noSession}, field, to)
	p.ok(cmp.Or(err, txn.RenameField(refusal, "content", field)))
}

// noSession is the session id that plugins see, as for a memory.
const noSession = "00000000-0000-0000-0000-000000000000"

func (p *planner) setValue(n *pb.Node, field string, to *string, v *structpb.Value) {
	p.setJSON(n, field, to, p.textOf(v))
}

// setJSON is setText for JSON. An empty text leaves the field unchanged, and null clears it.
func (p *planner) setJSON(n *pb.Node, field string, to *string, text string) {
	if text == "" {
		return
	}
	var decoded any
	if err := json.Unmarshal([]byte(text), &decoded); err != nil {
		p.ok(graph.Invalidf(field, "is not valid JSON: %.200v", err))
	} else if levels := depth(decoded); levels > maxDepth {
		p.ok(graph.Invalidf(field, "is nested %d levels deep, at most %d", levels, maxDepth))
	}
	if decoded == nil {
		*to = ""
		return
	}
	if p.txn.HasPlugins() {
		message.EditEmbedded(&text, func(inner *string) { p.setText(n, field, inner, inner) })
	}
	p.setText(n, field, to, &text)
	if !json.Valid([]byte(*to)) {
		p.ok(graph.Invalidf(field, "is no longer valid JSON after a plugin changed it"))
	}
}
