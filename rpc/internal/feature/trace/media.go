package trace

import (
	"bytes"
	"context"
	"crypto/sha256"
	"mime"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// PutMedia stores a file, or, if the request has no data, copies the stored file with the same SHA-256.
func (s *Service) PutMedia(ctx context.Context, req *pb.PutMediaRequest) (*pb.Media, error) {
	contentType, err := checkMedia(req)
	if err != nil {
		return nil, err
	}
	t, err := s.Graph.Begin(ctx, nil)
	if err != nil {
		return nil, err
	}
	m := &pb.Media{MediaId: stored.MediaID(req.Sha256), ContentType: contentType, Data: req.Data}
	if len(req.Data) == 0 {
		err = t.View(func(st *txn.Snapshot) (err error) {
			m, err = readMedia(ctx, st, m.MediaId)
			return err
		})
	}
	if err == nil {
		err = putMedia(t, m, req)
	}
	if err == nil && req.TraceId != "" {
		err = s.Pipeline.Adopt(ctx, t, req.TraceId)
	}
	if err != nil {
		return nil, err
	}
	return &pb.Media{MediaId: m.MediaId, ContentType: m.ContentType, Size: int64(len(m.Data))}, nil
}

// checkMedia returns the content type without its parameters, which may hold a file name that plugins would not see.
func checkMedia(req *pb.PutMediaRequest) (contentType string, err error) {
	contentType, _, err = mime.ParseMediaType(req.GetContentType())
	sum := sha256.Sum256(req.GetData())
	isWrongSum := len(req.GetData()) > 0 && !bytes.Equal(req.GetSha256(), sum[:])
	switch {
	case err != nil || !strings.Contains(contentType, "/") || len(contentType) > graph.MaxNameBytes:
		return "", graph.Invalidf("content_type", "%.80q is not a media type such as image/png", req.GetContentType())
	case len(req.Data) > stored.MaxMediaBytes:
		return "", graph.Invalidf("data", "is %d bytes, at most %d", len(req.Data), stored.MaxMediaBytes)
	case len(req.Sha256) != len(sum) || isWrongSum:
		return "", graph.Invalidf("sha256", "is not the SHA-256 of the file")
	case req.TraceId == "" && req.DatasetItemId == "":
		return "", graph.Invalidf("trace_id", "is required without a dataset_item_id")
	}
	return contentType, nil
}

// GetMedia returns a file.
func (s *Service) GetMedia(ctx context.Context, req *pb.GetMediaRequest) (*pb.Media, error) {
	if n := len(req.GetMediaId()); n == 0 || n > graph.MaxNameBytes {
		return nil, graph.Invalidf("media_id", "is %d bytes, must be 1 to %d", n, graph.MaxNameBytes)
	}
	if err := checkIDLength("node_id", req.NodeId); err != nil {
		return nil, err
	}
	defer s.Graph.TimeRead()()
	st, err := s.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	var m *pb.Media
	if req.NodeId == "" {
		m, err = readMedia(ctx, st, req.MediaId)
	} else {
		m, err = readNodeFile(ctx, st.Graph, req.NodeId, req.MediaId)
	}
	if err == nil && req.WithoutData {
		m.Data = nil
	}
	return m, err
}

func readMedia(ctx context.Context, st *txn.Snapshot, id string) (*pb.Media, error) {
	m, err := recorded.ReadMedia(st.Graph, id)
	if err != nil {
		return nil, err
	}
	m.Filename = message.Part{Kind: message.File}.SafeName(m.ContentType)
	return m, txn.CallOf(ctx).ReserveReply(len(m.Data))
}
