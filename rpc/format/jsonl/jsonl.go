// Package jsonl implements the JSON Lines export format of a graph.
//
// It encodes a line in one pass without reflection, because files have millions of lines. A round trip
// preserves every field except the revision, which belongs to the source store. Encoding is deterministic, and each
// line is valid protobuf JSON for its message, so other tools can read and write it. Files, streams and the order of
// lines are left to the caller.
//
// A file has a header, then one record per line with nodes before the edges that join them, and finally a trailer with
// the record counts. A file without a trailer is truncated.
//
//	{"memory_graph_export":{"version":1,"lineage":"5d0a41c2","revision":812}}
//	{"node":{"id":"…","created_at":"…","session":{…}}}
//	{"edge":{"id":"…","from_node_id":"…","to_node_id":"…","type":"EDGE_TYPE_FOLLOWS","created_at":"…"}}
//	{"end":{"nodes":1,"edges":1}}
package jsonl

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"

	"google.golang.org/protobuf/encoding/protojson"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// Version is the version of the format. A reader refuses a higher one.
const Version = 1

// BeginningBytes is how much of a file [Begins] needs.
const BeginningBytes = 64

var beginning = regexp.MustCompile(`^\{ *"memory_graph_export" *: *\{`)

// Begins reports whether a file begins as an export. A tool that has rewritten it may have added spaces, or sorted the keys.
func Begins(file []byte) bool { return beginning.Match(file) }

// A Header is the first line of a file.
type Header struct {
	// Version is the version of the format.
	Version int64
	// Lineage and Revision name the state of the store that was exported.
	Lineage  string
	Revision uint64
}

// A Trailer is the last line of a file. It counts the records before it.
type Trailer struct{ Nodes, Edges int64 }

// A Line is one decoded line. One of its members is set.
type Line struct {
	Header  *Header
	Node    *pb.Node
	Edge    *pb.Edge
	Trailer *Trailer
}

// AppendHeader appends a header line.
func AppendHeader(b []byte, h Header) []byte {
	e := encoder{b: append(b, `{"memory_graph_export":{`...)}
	e.whole("version", h.Version)
	e.text("lineage", h.Lineage)
	e.unsigned("revision", h.Revision)
	return append(e.b, "}}\n"...)
}

// AppendTrailer appends a trailer line.
func AppendTrailer(b []byte, t Trailer) []byte {
	return fmt.Appendf(b, "{\"end\":{\"nodes\":%d,\"edges\":%d}}\n", t.Nodes, t.Edges)
}

// AppendRecords appends the lines of records, nodes first.
func AppendRecords(b []byte, nodes []*pb.Node, edges []*pb.Edge) []byte {
	for _, n := range nodes {
		b = AppendNode(b, n)
	}
	for _, e := range edges {
		b = AppendEdge(b, e)
	}
	return b
}

// AppendNode appends the line of a node. Its revision is left out.
func AppendNode(b []byte, n *pb.Node) []byte {
	e := encoder{b: append(b, `{"node":{`...)}
	e.node(n)
	return append(e.b, "}}\n"...)
}

// AppendEdge appends the line of an edge. Its revision is left out.
func AppendEdge(b []byte, edge *pb.Edge) []byte {
	e := encoder{b: append(b, `{"edge":{`...)}
	e.edge(edge)
	return append(e.b, "}}\n"...)
}

var errLine = errors.New("is no line of an export: it has none of memory_graph_export, node, edge, end")

// Decode reads a line, which must be valid UTF-8. What it returns shares no memory with it.
func Decode(line []byte) (Line, error) {
	if !json.Valid(line) {
		return Line{}, errors.New("is not JSON, or was cut off")
	}
	var l Line
	for key, body := range rawjson.Members(bytes.TrimSpace(line)) {
		if l != (Line{}) || body[0] != '{' {
			return Line{}, errLine
		}
		if err := l.decodeMember(key, body); err != nil {
			return Line{}, err
		}
	}
	if l == (Line{}) {
		return l, errLine
	}
	complete(l.Node)
	return l, nil
}

func (l *Line) decodeMember(key string, body []byte) error {
	switch key {
	case "node":
		l.Node = &pb.Node{}
		return protojson.Unmarshal(body, l.Node)
	case "edge":
		l.Edge = &pb.Edge{}
		return protojson.Unmarshal(body, l.Edge)
	case "memory_graph_export":
		return json.Unmarshal(body, &l.Header) // a later version may have more members
	case "end":
		d := json.NewDecoder(bytes.NewReader(body))
		d.DisallowUnknownFields()
		return d.Decode(&l.Trailer)
	}
	return errLine
}

// complete sets the fields that a line omits because they follow from the others.
func complete(n *pb.Node) {
	switch d := n.GetNodeData().(type) {
	case *pb.Node_Session:
		n.Type = pb.NodeType_NODE_TYPE_SESSION
		n.SessionId = n.Id
		d.Session.Id = n.Id
		if d.Session.CreatedAt == nil {
			d.Session.CreatedAt = n.CreatedAt
		}
		d.Session.WrittenBy = cmp.Or(d.Session.WrittenBy, n.WrittenBy)
	case *pb.Node_Prompt:
		n.Type = pb.NodeType_NODE_TYPE_PROMPT
		d.Prompt.Id = n.Id
		d.Prompt.SessionId = cmp.Or(d.Prompt.SessionId, n.SessionId)
	case *pb.Node_Response:
		n.Type = pb.NodeType_NODE_TYPE_RESPONSE
		d.Response.Id = n.Id
	case *pb.Node_ToolInvocation:
		n.Type = pb.NodeType_NODE_TYPE_TOOL_INVOCATION
		d.ToolInvocation.Id = n.Id
	case *pb.Node_Agent:
		n.Type = pb.NodeType_NODE_TYPE_AGENT
		d.Agent.Id = n.Id
	case *pb.Node_Template:
		n.Type = pb.NodeType_NODE_TYPE_TEMPLATE
		d.Template.Id = n.Id
	}
}
