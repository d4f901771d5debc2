package langfuse

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// maxItemMedia bounds the media that are resolved in one item.
const maxItemMedia = 1000

func (a *API) datasetRoutes() []route {
	return append(a.experimentRoutes(), []route{ // those come first, because a name may have slashes
		{"POST /v2/datasets", a.putDataset}, {"POST /datasets", a.putDataset},
		{"GET /v2/datasets", a.listDatasets}, {"GET /v2/datasets/{name...}", a.getDataset},
		{"POST /dataset-items", a.putItem}, {"GET /dataset-items", a.listItems},
		{"GET /dataset-items/{id...}", a.getItem}, {"DELETE /dataset-items/{id...}", a.deleteItem},
	}...)
}

func (a *API) datasets() graphgrpc.DatasetServiceClient {
	return graphgrpc.NewDatasetServiceClient(a.conn)
}

// fillPage returns a page of a list. Our lists end a page at a size in bytes, so it may take several calls.
func fillPage(r *request, fetch func(offset, limit int32) (entries []object, total int32, err error)) (any, error) {
	p, err := r.page()
	if err != nil {
		return nil, err
	}
	for found := []object{}; ; {
		entries, total, err := fetch(int32(p.offset()+len(found)), int32(p.limit-len(found))) // #nosec G115 -- a page is bounded
		found = append(found, entries...)
		if err != nil || len(entries) == 0 || len(found) >= min(p.limit, int(total)-p.offset()) {
			return p.reply(found, int(total)), err
		}
	}
}

func presentEach[T any](all []T, present func(T) object) []object {
	shown := make([]object, len(all))
	for i, entry := range all {
		shown[i] = present(entry)
	}
	return shown
}

// findDataset returns the dataset with a name, which Python 2 and some JavaScript calls escape twice.
func (a *API) findDataset(r *request, name string) (*pb.Dataset, error) {
	d, err := a.datasets().GetDataset(r.ctx, &pb.DatasetRequest{Dataset: name})
	if err == nil {
		return d, nil
	}
	plain, _ := url.PathUnescape(name)
	if plain != "" && plain != name && utf8.ValidString(plain) {
		return a.datasets().GetDataset(r.ctx, &pb.DatasetRequest{Dataset: plain})
	}
	return d, err
}

func (r *request) presentDataset(d *pb.Dataset) object {
	return object{
		"id": d.GetId(), "name": d.GetName(), "description": orNull(d.GetDescription()), "metadata": d.GetMetadata(),
		"inputSchema": d.GetInputSchema(), "expectedOutputSchema": d.GetExpectedOutputSchema(), "projectId": r.project,
		"createdAt": timeOf(d.GetCreatedAt()), "updatedAt": timeOf(d.GetUpdatedAt()),
	}
}

func (a *API) putDataset(r *request) (any, error) {
	var body struct {
		Name                                        string
		Description                                 *string
		Metadata, InputSchema, ExpectedOutputSchema *structpb.Value
	}
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	d, err := a.datasets().PutDataset(r.ctx, &pb.Dataset{
		Name: body.Name, Description: body.Description, Metadata: body.Metadata,
		InputSchema: body.InputSchema, ExpectedOutputSchema: body.ExpectedOutputSchema,
	})
	return r.presentDataset(d), err
}

func (a *API) getDataset(r *request) (any, error) {
	d, err := a.findDataset(r, r.path("name"))
	return r.presentDataset(d), err
}

func (a *API) listDatasets(r *request) (any, error) {
	return fillPage(r, func(offset, limit int32) ([]object, int32, error) {
		reply, err := a.datasets().ListDatasets(r.ctx, &pb.ListDatasetsRequest{Offset: offset, Limit: limit})
		return presentEach(reply.GetDatasets(), r.presentDataset), reply.GetTotal(), r.hold(reply, err)
	})
}

// itemValue is compact JSON text. It is empty for null, which the SDKs send for a field that they leave out.
type itemValue string

func (v *itemValue) UnmarshalJSON(text []byte) error {
	if !utf8.Valid(text) {
		return errors.New("a value is not UTF-8")
	}
	var compact bytes.Buffer
	err := json.Compact(&compact, text)
	if compact.String() != "null" {
		*v = itemValue(compact.String())
	}
	return err
}

func (a *API) putItem(r *request) (any, error) {
	var body struct {
		ID, DatasetName, SourceTraceID, SourceObservationID, Status string
		Input, ExpectedOutput, Metadata                             itemValue
	}
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	archived, known := map[string]*bool{"": nil, "ACTIVE": new(false), "ARCHIVED": new(true)}[body.Status]
	if !known {
		return nil, graph.Invalidf("status", "must be ACTIVE or ARCHIVED, got %.40q", body.Status)
	}
	item, err := a.datasets().PutItem(r.ctx, &pb.DatasetItem{
		Id: body.ID, Dataset: body.DatasetName, Archived: archived,
		SourceTraceId: body.SourceTraceID, SourceSpanId: body.SourceObservationID,
		Json: &pb.DatasetItemJson{Input: string(body.Input), ExpectedOutput: string(body.ExpectedOutput), Metadata: string(body.Metadata)},
	})
	if err != nil {
		return nil, err
	}
	return a.presentItem(r, item)
}

func (a *API) getItem(r *request) (any, error) {
	item, err := a.datasets().GetItem(r.ctx, &pb.DatasetItemRequest{Id: r.path("id"), AsJson: true})
	if err != nil {
		return nil, err
	}
	return a.presentItem(r, item)
}

func (a *API) deleteItem(r *request) (any, error) {
	_, err := a.datasets().DeleteItem(r.ctx, &pb.DatasetItemRequest{Id: r.path("id")})
	return object{"message": "Dataset item successfully deleted"}, err
}

func (a *API) listItems(r *request) (any, error) {
	version, err := r.time("version")
	var d *pb.Dataset
	if name := r.query.Get("datasetName"); name != "" && err == nil {
		d, err = a.findDataset(r, name)
	}
	if err != nil {
		return nil, err
	}
	return fillPage(r, func(offset, limit int32) (entries []object, total int32, err error) {
		reply, err := a.datasets().ListItems(r.ctx, &pb.ListDatasetItemsRequest{
			Dataset: d.GetName(), Offset: offset, Limit: limit, NewestFirst: true, AsJson: true, AsOf: stored.EndOfMillisecond(version),
			SourceTraceId: r.query.Get("sourceTraceId"), SourceSpanId: r.query.Get("sourceObservationId"),
		})
		for _, item := range reply.GetItems() {
			shown, err := a.presentItem(r, item)
			if err != nil {
				return nil, 0, err
			}
			entries = append(entries, shown)
		}
		return entries, reply.GetTotal(), r.hold(reply, err)
	})
}

func (a *API) presentItem(r *request, item *pb.DatasetItem) (object, error) {
	shown := object{
		"id": item.Id, "status": "ACTIVE", "datasetId": item.DatasetId, "datasetName": item.Dataset,
		"sourceTraceId": orNull(item.SourceTraceId), "sourceObservationId": orNull(item.SourceSpanId),
		"createdAt": timeOf(item.CreatedAt), "updatedAt": timeOf(item.UpdatedAt), "version": timeOf(item.UpdatedAt),
	}
	if item.GetArchived() {
		shown["status"] = "ARCHIVED"
	}
	texts := []string{item.Json.Input, item.Json.ExpectedOutput, item.Json.Metadata}
	references := []object{}
	for i, field := range []string{"input", "expectedOutput", "metadata"} {
		shown[field] = jsonValue(texts[i])
		var value any
		if !strings.Contains(texts[i], "@@@langfuseMedia:") || json.Unmarshal([]byte(texts[i]), &value) != nil {
			continue
		}
		for _, found := range appendItemMedia(nil, "$", value) {
			media, err := a.describeMedia(r, found.id)
			if err == nil {
				references = append(references, object{"field": field, "referenceString": found.text, "jsonPath": found.path, "media": media})
			} else if !isNotFound(err) {
				return nil, err
			}
		}
	}
	shown["mediaReferences"] = references
	return shown, nil
}

// An itemMedia is a string in a value that refers to media.
type itemMedia struct{ path, text, id string }

func appendItemMedia(found []itemMedia, path string, value any) []itemMedia {
	const maxPathBytes = 4096
	if len(found) == maxItemMedia || len(path) > maxPathBytes {
		return found
	}
	switch v := value.(type) {
	case string:
		if id := message.UploadID(v); id != "" {
			found = append(found, itemMedia{path, v, id})
		}
	case []any:
		for i, element := range v {
			found = appendItemMedia(found, fmt.Sprintf("%s[%d]", path, i), element)
		}
	case object:
		for _, key := range slices.Sorted(maps.Keys(v)) {
			found = appendItemMedia(found, path+"['"+key+"']", v[key]) // the SDKs read no escapes
		}
	}
	return found
}
