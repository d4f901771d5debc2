package dataset

// This file keeps an import from bringing back the items that an erasure removed.

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/lasting"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// Erasures are the erasures that the cluster remembers.
type Erasures interface {
	// Names reports whether one of a tenant names the id of a record, a response, a call or a trace.
	Names(t graph.Tenant, id string) (bool, error)
}

// refuseErasedItem refuses an item whose source is gone, if an erasure names its id or its source. An item that is
// stored with that source may still be updated. It also refuses a new item whose content has the mark of an erasure, unless
// its source exists.
func (s *Service) refuseErasedItem(r *reader, req *pb.DatasetItem) {
	id := stored.ItemNodeID(req.Id)
	old := r.node(id, stored.ItemType).Node
	hasNewResponse := req.SourceResponseId != "" && req.SourceResponseId != itemOf(old).SourceResponseId
	hasNewTrace := req.SourceTraceId != "" && req.SourceTraceId != graph.OriginOf(old).GetTraceId()
	d := r.Draft()
	defer func() { r.ok(d.Err) }()
	isMarked := old == nil && !lasting.Erased.At(d, r.contentMarks(req)...).IsZero()
	if !hasNewResponse && !hasNewTrace && !isMarked {
		return
	}
	names := func(id string) bool {
		if id == "" {
			return false
		}
		found, err := s.Erasures.Names(r.Tenant, id)
		return r.ok(err) && (found || !lasting.Erased.At(d, recorded.IDMarks(id)...).IsZero())
	}
	namesID := names(id)
	namesTrace := names(req.SourceTraceId)
	namesSource := namesTrace || names(req.SourceResponseId)
	isNamed := isMarked || namesID || namesSource
	// What is left of an erased trace belongs to other users, so it is no source for an erased id.
	lostItsPart := namesID && namesTrace && req.SourceResponseId == ""
	if lostItsPart || isNamed && !r.hasLiveSource(req) {
		r.ok(&graph.Error{
			Kind: graph.Precondition, Reason: "ITEM_ERASED", ResourceType: "dataset item", ResourceName: req.Id,
			Message: fmt.Sprintf("item %q or its source was erased", req.Id),
		})
	}
}

// contentMarks returns the marks of the subjects in the metadata of an item, or that of its messages if it has nothing else.
func (r *reader) contentMarks(req *pb.DatasetItem) (marks [][]byte) {
	if isBareChat(req) {
		return [][]byte{recorded.ChatMark(r.Digester(), req.Json.Input, req.Json.ExpectedOutput)}
	}
	for key, value := range subjectsIn(req.GetJson().GetMetadata()) {
		marks = append(marks, recorded.SubjectMark(r.Digester(), key, value))
	}
	return marks
}

// isBareChat reports whether an item has messages, and no source or metadata that could show whose they are.
func isBareChat(req *pb.DatasetItem) bool {
	if req.SourceResponseId != "" || req.SourceTraceId != "" || req.GetJson().GetMetadata() != "" {
		return false
	}
	var input struct{ Messages []struct{} }
	return json.Unmarshal([]byte(req.GetJson().GetInput()), &input) == nil && len(input.Messages) > 0
}

// hasLiveSource reports whether the narrowest source that an item names exists: its call, its span or its trace.
func (r *reader) hasLiveSource(req *pb.DatasetItem) bool {
	if req.SourceResponseId != "" {
		return r.response(req.SourceResponseId) != nil
	}
	if req.SourceTraceId == "" {
		return false
	}
	for _, traceID := range []string{req.SourceTraceId, strings.ToLower(req.SourceTraceId)} {
		trace := recorded.Trace{View: r.withRemnants, ID: traceID}
		for range r.each(trace.Spans(req.SourceSpanId)) {
			return true
		}
		for response := range r.each(trace.Responses()) {
			if req.SourceSpanId == "" || req.SourceSpanId == stored.Call(response).GetSpanId() {
				return true
			}
		}
	}
	return false
}
