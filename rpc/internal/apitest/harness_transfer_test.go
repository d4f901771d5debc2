package apitest

import (
	"errors"
	"io"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/jsonl"
)

// lines is an export as text.
func (r *rig) lines() []string {
	r.t.Helper()
	var lines []string
	chunks, _ := r.exportAs(&pb.ExportRequest{})
	for _, c := range chunks {
		for _, n := range c.Nodes {
			lines = append(lines, string(jsonl.AppendNode(nil, n)))
		}
		for _, e := range c.Edges {
			lines = append(lines, string(jsonl.AppendEdge(nil, e)))
		}
	}
	return lines
}

// take imports lines.
func (r *rig) take(lines []string) {
	r.t.Helper()
	chunk := &pb.ImportRequest{}
	var chunks []*pb.ImportRequest
	for _, line := range lines {
		l, err := jsonl.Decode([]byte(line))
		if err != nil {
			r.t.Fatalf("%s: %v", line, err)
		}
		if full := len(chunk.Nodes)+len(chunk.Edges) >= 7; full || l.Node != nil && len(chunk.Edges) > 0 {
			chunks, chunk = append(chunks, chunk), &pb.ImportRequest{}
		}
		if l.Node != nil {
			chunk.Nodes = append(chunk.Nodes, l.Node)
		} else {
			chunk.Edges = append(chunk.Edges, l.Edge)
		}
	}
	must[*pb.ImportResponse](r.t)(r.importChunks(append(chunks, chunk)...))
}

// importChunks sends chunks on one Import stream and returns the reply.
func (r *rig) importChunks(chunks ...*pb.ImportRequest) (*pb.ImportResponse, error) {
	r.t.Helper()
	stream := must[grpc.ClientStreamingClient[pb.ImportRequest, pb.ImportResponse]](r.t)(r.transfer.Import(r.ctx()))
	for _, c := range chunks {
		if err := stream.Send(c); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			r.t.Fatal(err)
		}
	}
	return stream.CloseAndRecv()
}

// export collects an export.
func (r *rig) export(sessions ...string) (chunks []*pb.ImportRequest, nodes map[string]*pb.Node, edges map[string]*pb.Edge) {
	r.t.Helper()
	stream := must[grpc.ServerStreamingClient[pb.ExportResponse]](r.t)(r.transfer.Export(r.ctx(), &pb.ExportRequest{SessionIds: sessions}))
	nodes, edges = map[string]*pb.Node{}, map[string]*pb.Edge{}
	revision := uint64(0)
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return chunks, nodes, edges
		}
		if err != nil {
			r.t.Fatal(err)
		}
		if m.Revision == 0 || (revision != 0 && m.Revision != revision) {
			r.t.Errorf("revision %d after %d", m.Revision, revision)
		}
		revision = m.Revision
		for _, n := range m.Nodes {
			if n.SessionId != "" && nodes[n.SessionId] == nil && n.Id != n.SessionId {
				r.t.Errorf("%s comes before its session", n.Id)
			}
			nodes[n.Id] = proto.CloneOf(n)
			nodes[n.Id].Revision = 0
		}
		for _, e := range m.Edges {
			edges[e.Id] = proto.CloneOf(e)
			edges[e.Id].Revision = 0
		}
		chunks = append(chunks, &pb.ImportRequest{Nodes: m.Nodes, Edges: m.Edges})
	}
}

// exportAs collects an export of any kind, in order, and how many edges it left out.
func (r *rig) exportAs(req *pb.ExportRequest) (chunks []*pb.ImportRequest, leftOut int64) {
	r.t.Helper()
	stream := must[grpc.ServerStreamingClient[pb.ExportResponse]](r.t)(r.transfer.Export(r.ctx(), req))
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return chunks, leftOut
		}
		if err != nil {
			r.t.Fatal(err)
		}
		chunks, leftOut = append(chunks, &pb.ImportRequest{Nodes: m.Nodes, Edges: m.Edges}), m.EdgesLeftOut
	}
}

func agentChunk(names ...string) *pb.ImportRequest {
	req := &pb.ImportRequest{}
	for _, name := range names {
		req.Nodes = append(req.Nodes, &pb.Node{Id: name, NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{Name: name}}})
	}
	return req
}

// importFrom imports a whole export, one node to a chunk, and returns how many nodes were new.
func (r *rig) importFrom(source *rig) int64 {
	r.t.Helper()
	var chunks []*pb.ImportRequest
	exported, _ := source.exportAs(&pb.ExportRequest{})
	for _, chunk := range exported {
		for _, n := range chunk.Nodes {
			chunks = append(chunks, &pb.ImportRequest{Nodes: []*pb.Node{n}, WithoutPlugins: true})
		}
		chunks = append(chunks, &pb.ImportRequest{Edges: chunk.Edges, WithoutPlugins: true})
	}
	return must[*pb.ImportResponse](r.t)(r.importChunks(chunks...)).NodesCreated
}
