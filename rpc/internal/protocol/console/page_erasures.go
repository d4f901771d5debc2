package console

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// maxErasureRows bounds the records that a dry run lists for each action and kind.
const maxErasureRows = 100

func (c *console) erasures() graphgrpc.ErasureServiceClient {
	return graphgrpc.NewErasureServiceClient(c.cfg.Conn)
}

// An erasurePlan is the result of a dry run.
type erasurePlan struct {
	*pb.ErasurePreview
	// Groups has the records by action and kind.
	Groups map[string]erasureGroup
	// Digest identifies the records that would change. The form sends it back, so that the user confirms what the page showed.
	Digest string
}

type erasureGroup struct {
	Count   int
	Records []*pb.ErasureRecord
}

func newErasurePlan(preview *pb.ErasurePreview) erasurePlan {
	plan := erasurePlan{ErasurePreview: preview, Groups: map[string]erasureGroup{}}
	for _, r := range slices.Concat(preview.Records, preview.NearMisses) {
		key := r.Action + " " + r.Kind
		group := plan.Groups[key]
		group.Count++
		if group.Count <= maxErasureRows {
			group.Records = append(group.Records, r)
		}
		plan.Groups[key] = group
	}
	var listed []string
	for _, r := range preview.Records {
		if r.Action != "review" { // those stay, and a search that stops early may find others
			listed = append(listed, r.Action, r.Id)
		}
	}
	plan.Digest = stored.DerivedID("dry run", strings.Join(listed, " "))
	return plan
}

func (c *console) erasuresPage(v *visit) error {
	v.Section = "settings"
	list, err := c.erasures().List(v.ctx, &pb.ListErasuresRequest{})
	if err != nil || v.unchanged(stored.DerivedID("erasures", fmt.Sprint(list))) {
		return err
	}
	slices.SortFunc(list.Erasures, func(a, b *pb.Erasure) int { return b.StartedAt.AsTime().Compare(a.StartedAt.AsTime()) })
	return v.show("erasures", "Erasures", erasureRows(list.Erasures))
}

// erase shows a dry run, and starts the erasure once the user has confirmed that dry run by typing the id. Both steps are
// POSTs, which keeps the id out of the browser's history and of access logs.
func (c *console) erase(v *visit) error {
	if v.Submitted("confirmation") {
		return submit(c.confirmErasure, c.dryRunPage)(v)
	}
	return c.dryRunPage(v)
}

// previewErasure returns the request of the form, and its dry run.
func (c *console) previewErasure(v *visit) (req *pb.EraseRequest, plan erasurePlan, err error) {
	req = &pb.EraseRequest{IncludeShared: v.Submitted("shared"), DeletedBefore: v.Submitted("deleted")}
	if v.field("kind") == "session" {
		req.SessionId, err = c.oneSession(v, v.field("subject"))
	} else {
		req.User = v.field("subject")
	}
	if err != nil {
		return nil, plan, err
	}
	preview, err := c.erasures().Preview(v.ctx, &pb.PreviewErasureRequest{Erasure: req})
	if err != nil {
		return nil, plan, err
	}
	return req, newErasurePlan(preview), nil
}

func (c *console) dryRunPage(v *visit) error {
	v.Section = "settings"
	_, plan, err := c.previewErasure(v)
	if err != nil {
		return v.refuse(err, c.erasuresPage)
	}
	return v.show("erasure_plan", "Dry run of an erasure", plan)
}

func (c *console) confirmErasure(v *visit) (string, error) {
	req, plan, err := c.previewErasure(v)
	switch {
	case err != nil:
	case v.field("confirmation") != v.field("subject"):
		err = badRequest("The id that you typed differs. Nothing was erased.")
	case v.field("plan") != plan.Digest:
		err = &pageError{http.StatusConflict, "The records have changed since the dry run. Nothing was erased. Check them and confirm again."}
	default:
		_, err = c.erasures().Erase(v.ctx, req)
	}
	return "erasures", err
}

// readReceipt returns an erasure, if it has a receipt.
func (c *console) readReceipt(v *visit, id string) (*pb.Erasure, error) {
	e, err := c.erasures().Show(v.ctx, &pb.ShowErasureRequest{ErasureId: id})
	if err != nil {
		return nil, err
	}
	if len(e.Receipt) == 0 && e.FinishedAt != nil {
		return nil, &pageError{http.StatusGone, "The cluster no longer has the receipt of this erasure, only its list."}
	}
	if len(e.Receipt) == 0 {
		return nil, &pageError{http.StatusConflict, "This erasure is not complete and has no receipt yet."}
	}
	return e, nil
}

func (c *console) downloadReceipt(v *visit) error {
	e, err := c.readReceipt(v, v.r.PathValue("id"))
	if err != nil {
		return err
	}
	return v.sendFile("receipt-"+e.ErasureId+".json", len(e.Receipt), bytes.NewReader(e.Receipt))
}
