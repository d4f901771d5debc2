package dataset

// An item outlives the call that it was copied from. If that call showed the model an uploaded photo, the item has only a
// reference, and the photo goes when the call's session is archived or deleted. So the item gets a copy of the upload, which
// is deleted and erased with the item.

import (
	"context"
	"errors"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// An itemUpload is an upload that a planned item refers to.
type itemUpload struct{ itemID, mediaID string }

// noteUploads remembers the uploads of an item that is a copy of a call.
func (p *planner) noteUploads(item *pb.Node) {
	if !p.hasAny(stored.MediaType) {
		return
	}
	files, err := recorded.FilePartsFrom(stored.In(p.Graph), item)
	p.ok(err)
	for _, file := range files {
		if id := file.UploadID(); id != "" {
			p.uploads = append(p.uploads, itemUpload{itemID: itemOf(item).Id, mediaID: id})
		}
	}
}

// copyUploads gives committed items their uploads. A file may exceed a command, so it is not part of the item's.
func (s *Service) copyUploads(ctx context.Context, uploads []itemUpload) error {
	for _, upload := range uploads {
		t, err := s.Graph.Begin(ctx, nil)
		if err != nil {
			return err
		}
		if _, err := t.Run(func(st *txn.Snapshot) (*txn.Plan, error) { return upload.plan(txn.NewDraft(t, st)) }); err != nil {
			return err
		}
	}
	return nil
}

// plan is empty if the item was not stored after all, or the upload has not arrived.
func (u itemUpload) plan(d *txn.Draft) (*txn.Plan, error) {
	item := d.Node(stored.ItemNodeID(u.itemID))
	file, err := recorded.ReadMedia(d.Snap.Graph, u.mediaID)
	if item == nil || errors.Is(err, graph.NotFound) {
		return d.Plan(), d.Err
	}
	if err != nil {
		return nil, err
	}
	d.RequireNode(item.Id)
	recorded.PutItemMedia(d, file, u.itemID)
	return d.Plan(), d.Err
}
