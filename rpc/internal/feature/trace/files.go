package trace

// This file reads the files of messages and dataset items, whether they came inline or as uploads.

import (
	"cmp"
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// maxListedFiles bounds the reply of ListMedia, and the uploads that it reads.
const maxListedFiles = 1000

// ListMedia returns the files of a node or a call, without their data.
func (s *Service) ListMedia(ctx context.Context, req *pb.ListMediaRequest) (*pb.ListMediaResponse, error) {
	if (req.GetNodeId() == "") == (req.GetResponseId() == "") {
		return nil, graph.Invalidf("node_id", "or response_id is required, but not both")
	}
	if err := cmp.Or(checkIDLength("node_id", req.NodeId), checkIDLength("response_id", req.ResponseId)); err != nil {
		return nil, err
	}
	defer s.Graph.TimeRead()()
	st, err := s.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	nodes, err := fileHolders(st.Graph, req)
	if err != nil {
		return nil, err
	}
	r := stored.NewCache(st.Graph)
	reply := &pb.ListMediaResponse{}
	seen := map[string]bool{}
	for _, id := range nodes {
		n := r.Decode(r.View.NodeByID(id))
		if n == nil { // a message that was deleted
			continue
		}
		for _, p := range recorded.FileParts(r, n) {
			if err := cmp.Or(r.Err, ctx.Err()); err != nil {
				return nil, err
			}
			if id := p.UploadID(); id != "" && seen[id] {
				continue
			}
			m := recorded.ReadFile(r, n, p)
			m.Data = nil
			if key := cmp.Or(m.MediaId, m.Reference); !seen[key] {
				seen[key] = true
				reply.Media = append(reply.Media, m)
			}
			if len(reply.Media) > maxListedFiles {
				return nil, graph.Invalidf(holderField(req), "has more than %d files", maxListedFiles)
			}
		}
	}
	return reply, r.Err
}

func holderField(req *pb.ListMediaRequest) string {
	if req.NodeId != "" {
		return "node_id"
	}
	return "response_id"
}

func checkIDLength(field, id string) error {
	if len(id) > graph.MaxNameBytes {
		return graph.Invalidf(field, "is %d bytes, at most %d", len(id), graph.MaxNameBytes)
	}
	return nil
}

// fileHolders returns the ids of the nodes whose files a request asks for.
func fileHolders(v graph.View, req *pb.ListMediaRequest) ([]string, error) {
	if req.NodeId != "" {
		_, err := requireNode(stored.NewCache(v), req.NodeId)
		return []string{req.NodeId}, err
	}
	call, err := recorded.ReadContext(v, req.ResponseId)
	if err != nil {
		return nil, err
	}
	return call.NodeIDs(), nil
}

func requireNode(r *stored.Cache, id string) (*pb.Node, error) {
	n := r.Node(id)
	if n == nil {
		return nil, cmp.Or(r.Err, stored.NotFound("node", "Node", id))
	}
	return n, nil
}

// readNodeFile returns the file with an id among those of a node.
func readNodeFile(ctx context.Context, v graph.View, nodeID, id string) (*pb.Media, error) {
	r := stored.NewCache(v)
	n, err := requireNode(r, nodeID)
	if err != nil {
		return nil, err
	}
	for _, p := range recorded.FileParts(r, n) {
		if upload := p.UploadID(); upload != "" && upload != id {
			continue
		}
		if m := recorded.ReadFile(r, n, p); m.MediaId == id {
			return m, txn.CallOf(ctx).ReserveReply(len(m.Data))
		}
		if p.UploadID() == id { // it is missing, so no later reference finds it either
			break
		}
	}
	return nil, cmp.Or(r.Err, stored.NotFound("media", "Media", id))
}
