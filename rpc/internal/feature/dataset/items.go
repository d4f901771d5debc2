package dataset

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// maxVersionsRead bounds the earlier versions of an item that a write reads.
const maxVersionsRead = 20

func itemOf(n *pb.Node) *pb.StoredDatasetItem {
	return cmp.Or(n.GetRecording().GetDatasetItem(), &pb.StoredDatasetItem{})
}

// CopiedItemID returns the default id of the item that is a copy of a call.
func CopiedItemID(datasetID, responseID string) string {
	return stored.DerivedID("copied call", datasetID, responseID)
}

func (r *reader) item(id string) *pb.Node {
	r.ok(checkName("id", id, true))
	n := r.node(stored.ItemNodeID(id), stored.ItemType).Node
	if n == nil {
		r.ok(stored.NotFound("dataset item", "Dataset item", id))
	}
	return n
}

// asOf returns an item as it was at a time, or nil if it did not exist. A nil time means now.
func (r *reader) asOf(n *pb.Node, at *timestamppb.Timestamp) *pb.Node {
	existed := func(version *pb.Node) bool {
		return !cmp.Or(itemOf(version).UpdatedAt, n.GetCreatedAt()).AsTime().After(at.AsTime())
	}
	if n == nil || at == nil || existed(n) {
		return n
	}
	for version := range r.lookup(versions.of(n.Id)) {
		if existed(version) {
			version.CreatedAt = n.CreatedAt
			return version
		}
	}
	return nil
}

// history yields a stored item, and then its newest earlier versions.
func (r *reader) history(n *pb.Node) iter.Seq[*pb.StoredDatasetItem] {
	return func(yield func(*pb.StoredDatasetItem) bool) {
		if !yield(itemOf(n)) {
			return
		}
		count := 0
		for version := range r.lookup(versions.of(n.Id)) {
			count++
			if !yield(itemOf(version)) || count == maxVersionsRead {
				return
			}
		}
	}
}

func (r *reader) showItem(n *pb.Node, asJSON bool) *pb.DatasetItem {
	it := itemOf(n)
	shown := &pb.DatasetItem{
		Id: it.Id, Dataset: r.datasetName(it.DatasetId), DatasetId: it.DatasetId, Archived: &it.Archived, Incomplete: it.Incomplete,
		SourceResponseId: it.SourceResponseId, SourceTraceId: graph.OriginOf(n).GetTraceId(), SourceSpanId: it.SourceSpanId,
		CreatedAt: n.GetCreatedAt(), UpdatedAt: cmp.Or(it.UpdatedAt, n.GetCreatedAt()), Inferred: it.Inferred,
	}
	if asJSON {
		shown.Json = &pb.DatasetItemJson{Input: it.Input, ExpectedOutput: it.ExpectedOutput, Metadata: it.Metadata, Variables: it.Variables}
	} else {
		shown.Input = valueOf(it.Input)
		shown.ExpectedOutput = valueOf(it.ExpectedOutput)
		shown.Metadata = valueOf(it.Metadata)
		shown.Variables = valueOf(it.Variables)
	}
	return shown
}

// PutItem creates or updates an item.
func (s *Service) PutItem(ctx context.Context, req *pb.DatasetItem) (*pb.DatasetItem, error) {
	err := cmp.Or(checkName("id", req.Id, req.Id != ""), checkName("source_response_id", req.SourceResponseId, false),
		checkName("source_trace_id", req.SourceTraceId, false), checkName("source_span_id", req.SourceSpanId, false))
	if err != nil {
		return nil, err
	}
	if req.Json != nil && cmp.Or(req.Input, req.ExpectedOutput, req.Metadata, req.Variables) != nil {
		return nil, graph.Invalidf("json", "cannot be combined with input, expected_output, metadata or variables")
	}
	var uploads []itemUpload
	item, err := write(ctx, s, req, change[*pb.DatasetItem]{
		lock: req.Id,
		plan: func(p *planner) {
			if txn.CallOf(ctx).RefuseErased {
				s.refuseErasedItem(p.reader, req)
			}
			p.putItem(req)
			uploads = p.uploads
		},
		reply: func(r *reader, n *pb.Node) *pb.DatasetItem { return r.showItem(n, req.Json != nil) },
	})
	if err != nil {
		return nil, err
	}
	return item, s.copyUploads(ctx, uploads)
}

// putItem plans to create or update an item, and returns the item as it will be stored.
func (p *planner) putItem(req *pb.DatasetItem) *pb.StoredDatasetItem {
	values := cmp.Or(proto.CloneOf(req.Json), &pb.DatasetItemJson{
		Input: p.textOf(req.Input), ExpectedOutput: p.textOf(req.ExpectedOutput), Metadata: p.textOf(req.Metadata),
		Variables: p.textOf(req.Variables),
	})
	dataset := p.dataset(req.Dataset).GetId()
	source := p.source(req, values.Input != "")
	id := req.Id
	if id == "" && source != nil && values.Input == "" {
		id = CopiedItemID(dataset, source.Response.Id)
	}
	id = cmp.Or(id, txn.NewID())
	old, n := p.edit(stored.ItemNodeID(id), stored.ItemType)
	it := itemOf(n)
	if old != nil && it.DatasetId != dataset {
		p.ok(&graph.Error{Kind: graph.Exists, ResourceType: "dataset item", ResourceName: id, Message: fmt.Sprintf(
			"item %q is in dataset %q: the id of an item is unique among all datasets", id, p.datasetName(it.DatasetId))})
	}
	n.Recording.Kind = &pb.Recording_DatasetItem{DatasetItem: it}
	it.Id = id
	it.DatasetId = dataset
	it.SourceSpanId = cmp.Or(req.SourceSpanId, it.SourceSpanId)
	it.Archived = *cmp.Or(req.Archived, &it.Archived)
	it.Incomplete = it.Incomplete && values.Input == ""
	it.Inferred = it.Inferred && values.Input == ""
	copiesCall := source != nil && values.Input == "" && it.Input == ""
	if source != nil {
		it.SourceResponseId = source.Response.Id
		p.deriveFrom(n, source.Response.SessionId)
	}
	if copiesCall {
		p.copyCall(source, it, values)
	}
	p.belongTo(n, dataset)
	p.deriveFromTrace(n, req.SourceTraceId)
	p.setJSON(n, "input", &it.Input, values.Input)
	p.setJSON(n, "expected_output", &it.ExpectedOutput, values.ExpectedOutput)
	p.setJSON(n, "metadata", &it.Metadata, values.Metadata)
	if old != nil && values.Input != "" {
		values.Variables = cmp.Or(p.renewedVariables(old, it, values.Variables), values.Variables)
	}
	p.setVariables(n, values.Variables)
	p.setSubjects(n, values.Metadata, it.Metadata)
	if copiesCall {
		p.noteUploads(n)
	}
	lists := [][]byte{allItems.of(dataset), allItems.of("")}
	if !it.Archived {
		lists = append(lists, activeItems.of(dataset), activeItems.of(""))
	}
	if p.save(old, n, &it.UpdatedAt, lists...) {
		version := &pb.Node{Id: txn.NewID(), Type: stored.ItemType, Recording: old.Recording}
		version.Recording.Keys = [][]byte{versions.of(n.Id)}
		originOf(version).SourceIds = []string{n.Id}
		p.add(txn.Create(version), version)
	}
	p.plan.ResultID = n.Id
	return it
}

// source returns the call that a put names. It returns nil if the item already has that source, because the call may
// have been deleted since. A put with an input copies nothing, so the result has only the response, which may be
// archived.
func (r *reader) source(req *pb.DatasetItem, hasInput bool) *recorded.Context {
	id := req.SourceResponseId
	if id == "" || id == itemOf(r.node(stored.ItemNodeID(req.Id), stored.ItemType).Node).SourceResponseId {
		return nil
	}
	if hasInput {
		if response := r.response(id); response != nil {
			return &recorded.Context{Response: response}
		}
	}
	call, err := recorded.ReadContext(r.Graph, id)
	if !r.ok(txn.RenameField(err, "response_id", "source_response_id")) {
		return nil
	}
	return call
}

// chat returns a message as JSON, or "" if it was deleted or refused.
func (r *reader) chat(it recorded.Item, err error) string {
	if !r.ok(err) || it.Deleted || it.Refused {
		return ""
	}
	it.Changed = false // providers refuse the mark
	return r.encode(it.Chat())
}

// answerOf returns the output of a call as JSON, or "" if the call failed.
func (r *reader) answerOf(call *recorded.Context) string {
	if _, failed := stored.Failure(call.Response); failed {
		return ""
	}
	return r.chat(call.Output())
}

// copyCall fills the values that a put lacks from a call, and marks the item if the input is inferred or incomplete.
func (r *reader) copyCall(call *recorded.Context, it *pb.StoredDatasetItem, values *pb.DatasetItemJson) {
	input := struct {
		Messages   []json.RawMessage `json:"messages"`
		Tools      json.RawMessage   `json:"tools,omitempty"`
		Parameters json.RawMessage   `json:"parameters,omitempty"`
		Model      string            `json:"model,omitempty"`
	}{Messages: []json.RawMessage{}, Model: stored.Model(call.Response)}
	lacksMessage := false
	for i, size := 0, 0; i < call.Len() && r.err == nil; {
		item, next, err := call.Joined(i)
		i = next
		if text := r.chat(item, err); text != "" {
			input.Messages = append(input.Messages, json.RawMessage(text))
			size += len(text)
		} else {
			lacksMessage = true
		}
		if size > maxRecordBytes {
			r.ok(graph.Invalidf("source_response_id", "has a context of more than %d bytes, the limit of an item", maxRecordBytes))
		}
	}
	tools, parameters := call.OrderedSettings()
	input.Tools = tools.JSON
	input.Parameters = parameters.JSON
	r.ok(call.Err)
	values.Input = r.encode(input)
	if values.ExpectedOutput == "" {
		values.ExpectedOutput = r.answerOf(call)
	}
	if r.err == nil {
		it.Inferred = call.Inferred
		// The variables repeat the input, and must not make an item too large to store.
		if found := r.variablesOf(call.Response, input.Messages); proto.Size(values)+len(found) < maxRecordBytes*9/10 {
			values.Variables = cmp.Or(values.Variables, found)
		}
	}
	isFullyInferred := it.Inferred && call.Len() < recorded.MaxMessages
	isWhole := call.Complete || isFullyInferred
	it.Incomplete = !isWhole || lacksMessage
}

// GetItem returns an item.
func (s *Service) GetItem(ctx context.Context, req *pb.DatasetItemRequest) (*pb.DatasetItem, error) {
	return read(ctx, s, func(r *reader) *pb.DatasetItem { return r.showItem(r.item(req.Id), req.AsJson) })
}

// ListItems returns a page of items.
func (s *Service) ListItems(ctx context.Context, req *pb.ListDatasetItemsRequest) (*pb.ListDatasetItemsResponse, error) {
	return read(ctx, s, func(r *reader) *pb.ListDatasetItemsResponse {
		r.ok(graph.CheckTime("as_of", req.AsOf))
		candidates := activeItems
		if req.IncludeArchived || req.AsOf != nil {
			candidates = allItems
		}
		all := r.positions(candidates.of(r.optionalDataset(req.Dataset)))
		if req.AsOf != nil || req.SourceTraceId != "" || req.SourceSpanId != "" {
			all = slices.DeleteFunc(all, func(at graph.Position) bool { return !selects(req, r.asOf(r.at(at), req.AsOf)) })
		}
		found, next := page(r, req, all, req.NewestFirst, func(n *pb.Node) *pb.DatasetItem {
			n = r.asOf(n, req.AsOf)
			shown := r.showItem(n, req.AsJson)
			if req.ChatRequest {
				shown.ChatRequest = r.chatRequest(itemOf(n), true)
			}
			return shown
		})
		return &pb.ListDatasetItemsResponse{Items: found, NextPageToken: next, Total: length(all)}
	})
}

func selects(req *pb.ListDatasetItemsRequest, n *pb.Node) bool {
	switch {
	case n == nil:
		return false
	case !req.IncludeArchived && itemOf(n).Archived:
		return false
	case req.SourceTraceId != "" && req.SourceTraceId != graph.OriginOf(n).GetTraceId():
		return false
	}
	return req.SourceSpanId == "" || req.SourceSpanId == itemOf(n).SourceSpanId
}

// DeleteItem deletes an item with its versions and results.
func (s *Service) DeleteItem(ctx context.Context, req *pb.DatasetItemRequest) (*emptypb.Empty, error) {
	return s.delete(ctx, req, func(r *reader) *pb.Node { return r.item(req.Id) })
}
