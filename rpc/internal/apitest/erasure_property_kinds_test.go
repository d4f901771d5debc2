package apitest

import (
	"crypto/sha256"
	"encoding/hex"

	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
)

// This file has the write paths of the property test for scores, datasets and media.

// derive returns the model of a record that is erased with others.
func (h *privacyHistory) derive(sources ...*owned) *owned {
	o := h.own()
	o.sources = sources
	return o
}

func (h *privacyHistory) markedValue(o *owned) *structpb.Value {
	return structpb.NewStringValue(h.mark(o))
}

func (h *privacyHistory) putScore(o *owned, s *pb.Score) {
	s.Name, s.Value, s.Comment, s.Metadata = "tone", h.markedValue(o), h.mark(o), h.markedValue(o)
	must[*pb.Score](h.t)(graphgrpc.NewScoreServiceClient(h.conn).Put(h.ctx(), s))
}

func (h *privacyHistory) putMedia(o *owned, req *pb.PutMediaRequest) {
	req.Data, req.ContentType = []byte(h.mark(o)), "text/plain"
	sum := sha256.Sum256(req.Data)
	req.Sha256 = sum[:]
	must[*pb.Media](h.t)(graphgrpc.NewTraceServiceClient(h.conn).PutMedia(h.ctx(), req))
}

// putItem writes two versions of an item, its media and a result.
func (h *privacyHistory) putItem(o *owned, item *pb.DatasetItem) {
	must[*pb.Dataset](h.t)(h.datasets().PutDataset(h.ctx(), &pb.Dataset{Name: "d"}))
	h.putMedia(o, &pb.PutMediaRequest{DatasetItemId: o.key})
	for _, put := range []*pb.DatasetItem{item, {Metadata: h.markedValue(o)}} {
		put.Dataset, put.Id, put.ExpectedOutput = "d", o.key, h.markedValue(o)
		must[*pb.DatasetItem](h.t)(h.datasets().PutItem(h.ctx(), put))
	}
	h.putResult(o, "d", &pb.DatasetRunItem{})
}

func (h *privacyHistory) putResult(o *owned, dataset string, result *pb.DatasetRunItem) {
	result.ItemId, result.Output, result.Error = o.key, h.markedValue(o), h.mark(o)
	must[*pb.DatasetRunResponse](h.t)(h.datasets().PutRun(h.ctx(), &pb.PutDatasetRunRequest{
		Run: &pb.DatasetRun{Dataset: dataset, Name: "r"}, Items: []*pb.DatasetRunItem{result},
	}))
}

// ownItem writes an item that names its user.
func (h *privacyHistory) ownItem(user string) {
	h.putItem(h.own(user), &pb.DatasetItem{Metadata: must[*structpb.Value](h.t)(structpb.NewValue(obj{recorded.UserMetadata: user}))})
}

// watchSession stores a score rule that selects a session.
func (h *privacyHistory) watchSession(o *owned) {
	selection := &pb.ListTracesRequest{SessionId: o.id, Metadata: map[string]string{"topic": h.mark(h.derive(o))}}
	rule := &pb.ScoreRule{Judge: "relevance", Model: "m", Selection: selection}
	must[*pb.ScoreRule](h.t)(graphgrpc.NewScoreServiceClient(h.conn).SetRule(h.ctx(), rule))
}

// evaluatedCall writes a call, and records that refer to it, before and after it arrives.
func (h *privacyHistory) evaluatedCall(user string) {
	o := h.own(user)
	h.traces++
	span := chatSpan(h.traces, 2, 1, h.mark(o), "a:"+h.mark(o))
	trace, call := hex.EncodeToString(span.TraceId), "c"+o.key
	refer := func() {
		h.putScore(o, &pb.Score{TraceId: trace})
		h.putScore(o, &pb.Score{CallId: call})
		h.putMedia(o, &pb.PutMediaRequest{TraceId: trace})
		h.putItem(h.derive(o), &pb.DatasetItem{SourceTraceId: trace})
		h.putResult(h.derive(o), "", &pb.DatasetRunItem{CallIds: []string{call}})
	}
	refer()
	if h.IntN(4) == 0 {
		h.takeBackup("")
		o.changedSince = true
	}
	o.id = h.record(obj{"session_key": o.key, "session_metadata": asUser(user), "call_id": call, "input": h.mark(o), "output": "ok"}).SessionId
	h.ingest(spans(span, testSpan(h.traces, 1, 0, obj{"session.id": o.key})))
	refer()
	h.putItem(h.derive(o), &pb.DatasetItem{SourceResponseId: call})
	h.sessions = append(h.sessions, o)
}
