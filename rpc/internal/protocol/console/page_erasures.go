package console

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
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
	return v.show("erasures", "Erasures", list.Erasures)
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

// maxUndecidedRows bounds the boxes of one form. The other records of a list get the default decision.
const maxUndecidedRows = 1000

// An undecidedList is the list of an incomplete erasure, with the default decisions.
type undecidedList struct {
	ID      string
	Records []*pb.ErasureRecord
	// HasMore is true if Records is only the beginning of the list.
	HasMore bool
}

func (c *console) undecidedPage(v *visit) error {
	v.Section = "settings"
	list := undecidedList{ID: v.r.PathValue("id")}
	req := &pb.PreviewErasureRequest{Erasure: &pb.EraseRequest{Finish: &pb.ErasureDecision{ErasureId: list.ID}}}
	for more := true; more && !list.HasMore; more = req.PageToken != "" {
		preview, err := c.erasures().Preview(v.ctx, req)
		if err != nil {
			return err
		}
		list.Records = append(list.Records, slices.DeleteFunc(preview.Records, func(r *pb.ErasureRecord) bool { return !r.Listed })...)
		list.HasMore = len(list.Records) > maxUndecidedRows
		req.PageToken = preview.NextPageToken
	}
	list.Records = list.Records[:min(len(list.Records), maxUndecidedRows)]
	if v.Submitted("listed") { // a refused form keeps its ticks
		for _, r := range list.Records {
			r.Action = "keep"
			if slices.Contains(v.r.PostForm["erase"], r.Id) {
				r.Action = "erase"
			}
		}
	}
	return v.show("erasure_list", "Finish an erasure", list)
}

// unlessDecided leads to the erasures if the one in the path is done, as after a reload or a second click.
func (c *console) unlessDecided(page func(*visit) error) func(*visit) error {
	return func(v *visit) error {
		e, err := c.erasures().Show(v.ctx, &pb.ShowErasureRequest{ErasureId: v.r.PathValue("id")})
		if err != nil {
			return err
		}
		if e.State == "done" {
			return v.redirect(v.Base + "erasures")
		}
		return page(v)
	}
}

// finishErasure erases the ticked records of a list, and keeps the others that the page showed.
func (c *console) finishErasure(v *visit) (string, error) {
	decision := &pb.ErasureDecision{ErasureId: v.r.PathValue("id"), Erase: v.r.PostForm["erase"]}
	for _, id := range v.r.PostForm["listed"] {
		if !slices.Contains(decision.Erase, id) {
			decision.Keep = append(decision.Keep, id)
		}
	}
	_, err := c.erasures().Erase(v.ctx, &pb.EraseRequest{Finish: decision})
	return "erasures", err
}

// keptPage lists the records that an erasure has left, as its receipt names them.
func (c *console) keptPage(v *visit) error {
	v.Section = "settings"
	e, err := c.readReceipt(v)
	if err != nil {
		return err
	}
	r, _, err := receipt.Open(e.Receipt)
	if err != nil {
		return err
	}
	records := slices.Concat(r.ToReview, r.NearMisses)
	for _, id := range r.Kept {
		records = append(records, receipt.KeptRecord{ID: id, Kind: "record", Reason: "an admin chose to keep it"})
	}
	if total := r.ToReviewCount + r.NearMissCount + r.KeptCount; total > int64(len(records)) {
		v.noteCut("The receipt names only %s of the %s records.", count(len(records)), count(total))
	}
	return v.show("erasure_kept", "Records that an erasure kept", records)
}

// readReceipt returns the erasure of the path, if it has a receipt.
func (c *console) readReceipt(v *visit) (*pb.Erasure, error) {
	e, err := c.erasures().Show(v.ctx, &pb.ShowErasureRequest{ErasureId: v.r.PathValue("id")})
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
	e, err := c.readReceipt(v)
	if err != nil {
		return err
	}
	return v.sendFile("receipt-"+e.ErasureId+".json", len(e.Receipt), bytes.NewReader(e.Receipt))
}
