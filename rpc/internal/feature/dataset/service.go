// Package dataset stores datasets, their items, and the runs of experiments on them.
//
// Its records belong to no session, so they outlive retention and archival. Each record's origin names the source with
// which it is deleted and erased. Node ids are derived from names, which keeps names unique even across an import. A
// result stores only the ids of its calls; their cost and scores are looked up on read. The package calls no model and
// knows no transport.
package dataset

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// Graph is the part of [txn.Engine] that the service uses.
type Graph interface {
	Begin(ctx context.Context, req proto.Message) (*txn.Txn, error)
	BeginRead(context.Context) (*txn.Snapshot, error)
}

// Service implements DatasetService.
type Service struct {
	graphgrpc.UnimplementedDatasetServiceServer
	Graph Graph
	// Lists is needed only by AddItems.
	Lists Lists
	// Erasures is needed only by PutItem, for a call that asks to refuse erased items.
	Erasures Erasures
}

func datasetID(name string) string { return stored.DerivedID("dataset", name) }

// dataset returns the dataset with a name or an id.
func (r *reader) dataset(ref string) *pb.Node {
	r.ok(checkName("dataset", ref, true))
	n := cmp.Or(r.node(datasetID(ref), stored.DatasetType).Node, r.node(ref, stored.DatasetType).Node)
	if n == nil {
		r.ok(stored.NotFound("dataset", "Dataset", ref))
	}
	return n
}

// optionalDataset returns the id of a dataset, or "" if ref is empty.
func (r *reader) optionalDataset(ref string) string {
	if ref == "" {
		return ""
	}
	return r.dataset(ref).GetId()
}

func (r *reader) datasetName(id string) string {
	if _, known := r.names[id]; !known {
		r.names[id] = r.node(id, stored.DatasetType).GetRecording().GetDataset().GetName()
	}
	return r.names[id]
}

func (r *reader) showDataset(n *pb.Node) *pb.Dataset {
	d := n.GetRecording().GetDataset()
	return &pb.Dataset{
		Id: n.GetId(), Name: d.GetName(), Description: optional(d.GetDescription()), Metadata: valueOf(d.GetMetadata()),
		InputSchema: valueOf(d.GetInputSchema()), ExpectedOutputSchema: valueOf(d.GetExpectedOutputSchema()),
		CreatedAt: n.GetCreatedAt(), UpdatedAt: cmp.Or(d.GetUpdatedAt(), n.GetCreatedAt()),
		ItemCount: r.count(activeItems.of(n.GetId())), RunCount: r.count(runs.of(n.GetId())),
	}
}

// PutDataset creates or updates a dataset.
func (s *Service) PutDataset(ctx context.Context, req *pb.Dataset) (*pb.Dataset, error) {
	if err := checkName("name", req.Name, true); err != nil {
		return nil, err
	}
	id := datasetID(req.Name)
	return write(ctx, s, req, change[*pb.Dataset]{lock: id, reply: (*reader).showDataset, plan: func(p *planner) {
		old, n := p.edit(id, stored.DatasetType)
		d := cmp.Or(n.Recording.GetDataset(), &pb.StoredDataset{Name: req.Name})
		n.Recording.Kind = &pb.Recording_Dataset{Dataset: d}
		p.setText(n, "description", &d.Description, req.Description)
		p.setValue(n, "metadata", &d.Metadata, req.Metadata)
		p.setValue(n, "input_schema", &d.InputSchema, req.InputSchema)
		p.setValue(n, "expected_output_schema", &d.ExpectedOutputSchema, req.ExpectedOutputSchema)
		p.save(old, n, &d.UpdatedAt, datasets.of(""))
		p.plan.ResultID = id
	}})
}

// GetDataset returns a dataset.
func (s *Service) GetDataset(ctx context.Context, req *pb.DatasetRequest) (*pb.Dataset, error) {
	return read(ctx, s, func(r *reader) *pb.Dataset { return r.showDataset(r.dataset(req.Dataset)) })
}

// ListDatasets returns a page of datasets.
func (s *Service) ListDatasets(ctx context.Context, req *pb.ListDatasetsRequest) (*pb.ListDatasetsResponse, error) {
	return read(ctx, s, func(r *reader) *pb.ListDatasetsResponse {
		all := r.positions(datasets.of(""))
		found, next := page(r, req, all, true, r.showDataset)
		return &pb.ListDatasetsResponse{Datasets: found, NextPageToken: next, Total: length(all)}
	})
}

// DeleteDataset deletes a dataset with its items and runs.
func (s *Service) DeleteDataset(ctx context.Context, req *pb.DatasetRequest) (*emptypb.Empty, error) {
	return s.delete(ctx, req, func(r *reader) *pb.Node { return r.dataset(req.Dataset) })
}
