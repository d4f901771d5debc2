package console

// This file has the pages about the list of an erasure: the form that decides it, and what was kept.

import (
	"cmp"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
)

// maxUndecidedRows bounds the rows of one form. The other records of a list need the choice for all.
const maxUndecidedRows = 1000

// An undecidedList is the list of an incomplete erasure.
type undecidedList struct {
	ID      string
	Records []*pb.ErasureRecord
	// HasMore is true if Records is only the beginning of the list.
	HasMore bool
}

func (c *console) readUndecided(v *visit) (undecidedList, error) {
	list := undecidedList{ID: v.r.PathValue("id")}
	req := &pb.PreviewErasureRequest{Erasure: &pb.EraseRequest{Finish: &pb.ErasureDecision{ErasureId: list.ID}}}
	for more := true; more && !list.HasMore; more = req.PageToken != "" {
		preview, err := c.erasures().Preview(v.ctx, req)
		if err != nil {
			return list, err
		}
		list.Records = append(list.Records, slices.DeleteFunc(preview.Records, func(r *pb.ErasureRecord) bool { return !r.Listed })...)
		list.HasMore = len(list.Records) > maxUndecidedRows
		req.PageToken = preview.NextPageToken
	}
	list.Records = list.Records[:min(len(list.Records), maxUndecidedRows)]
	return list, nil
}

func (c *console) undecidedPage(v *visit) error {
	v.Section = "settings"
	list, err := c.readUndecided(v)
	if err != nil {
		return err
	}
	return v.show("erasure_list", "Finish an erasure", list)
}

// unlessDecided leads to the erasures if the list of the one in the path is decided, as after a reload or a second click.
func (c *console) unlessDecided(page func(*visit) error) func(*visit) error {
	return func(v *visit) error {
		e, err := c.erasures().Show(v.ctx, &pb.ShowErasureRequest{ErasureId: v.r.PathValue("id")})
		if err != nil {
			return err
		}
		if e.State == "done" || e.Awaits != "" {
			return v.redirect(v.Base + "erasures")
		}
		return page(v)
	}
}

// finishErasure sends the choices of the form, if they decide every record.
func (c *console) finishErasure(v *visit) (string, error) {
	list, err := c.readUndecided(v)
	if err != nil {
		return "", err
	}
	others := v.field("others")
	decision := &pb.ErasureDecision{ErasureId: list.ID, KeepAll: others == "keep", EraseAll: others == "erase", EraseUnnamed: others == "unnamed"}
	hasOthers := list.HasMore
	for _, r := range list.Records {
		switch v.field("record-" + r.Id) {
		case "erase":
			decision.Erase = append(decision.Erase, r.Id)
		case "keep":
			decision.Keep = append(decision.Keep, r.Id)
		default:
			hasOthers = true
		}
	}
	if hasOthers && others == "" {
		return "", badRequest("Choose Erase or Keep for each record, or choose for all records without a choice. Nothing was erased.")
	}
	_, err = c.erasures().Erase(v.ctx, &pb.EraseRequest{Finish: decision})
	return "erasures", err
}

// finishersOf returns the erasures that finish another, by the id of that.
func finishersOf(all []*pb.Erasure) map[string]*pb.Erasure {
	finishers := map[string]*pb.Erasure{}
	for _, e := range all {
		finishers[e.Finishes] = e
	}
	return finishers
}

// An erasureRow is an erasure on the page of all.
type erasureRow struct {
	*pb.Erasure
	// ToDecide is the erasure whose list it waits for, unless that is being finished.
	ToDecide string
	// KeptAny is true if it is done, and it or one of its finishers has left a record. Only the first of them says so, because
	// its receipt describes the records.
	KeptAny bool
}

func erasureRows(all []*pb.Erasure) (rows []erasureRow) {
	finishers := finishersOf(all)
	for _, e := range all {
		var kept int64
		for next := e; next != nil; next = finishers[next.ErasureId] {
			kept += next.Kept
			if finishers[next.ErasureId] == nil { // no decision has erased what it lists
				kept += next.RecordsToReview + next.NearMisses
			}
		}
		isFirst := !slices.ContainsFunc(all, func(earlier *pb.Erasure) bool { return earlier.ErasureId == e.Finishes })
		row := erasureRow{Erasure: e, KeptAny: isFirst && e.State == "done" && kept > 0}
		if id := cmp.Or(e.Awaits, e.ErasureId); e.State == "incomplete" && finishers[id] == nil {
			row.ToDecide = id
		}
		rows = append(rows, row)
	}
	return rows
}

// receiptsFrom returns the receipt of an erasure, followed by those of its finishers.
func (c *console) receiptsFrom(v *visit, id string) (receipts []receipt.Receipt, _ error) {
	list, err := c.erasures().List(v.ctx, &pb.ListErasuresRequest{})
	if err != nil {
		return nil, err
	}
	finishers := finishersOf(list.Erasures)
	for ; id != ""; id = finishers[id].GetErasureId() {
		e, err := c.readReceipt(v, id)
		if err != nil {
			return nil, err
		}
		r, _, err := receipt.Open(e.Receipt)
		if err != nil {
			return nil, err
		}
		receipts = append(receipts, r)
	}
	return receipts, nil
}

// keptPage lists the records that an erasure and its finishers have left, as their receipts name them.
func (c *console) keptPage(v *visit) error {
	v.Section = "settings"
	receipts, err := c.receiptsFrom(v, v.r.PathValue("id"))
	if err != nil {
		return err
	}
	var records []receipt.ListedRecord
	var unnamed int64
	listed := map[string]receipt.ListedRecord{}
	for _, r := range receipts {
		for _, id := range r.Kept {
			records = append(records, keptByDecision(id, listed))
		}
		unnamed += r.KeptCount - int64(len(r.Kept))
		for _, record := range slices.Concat(r.ToReview, r.NearMisses, r.Gaps) {
			neededNoDecision := record.OtherUser || r.Undecided == 0
			if neededNoDecision {
				records = append(records, record)
			}
			record.Reason = receipt.JoinReasons(listed[record.ID].Reason, record.Reason)
			listed[record.ID] = record
		}
		if r.Undecided == 0 {
			unnamed += r.ToReviewCount + r.NearMissCount - int64(len(r.ToReview)+len(r.NearMisses))
		}
	}
	if unnamed > 0 {
		v.noteCut("The receipt names only %s of the %s records.", count(len(records)), count(int64(len(records))+unnamed))
	}
	return v.show("erasure_kept", "Records that an erasure kept", records)
}

// keptByDecision describes a record that an admin has kept, as an earlier receipt lists it.
func keptByDecision(id string, listed map[string]receipt.ListedRecord) receipt.ListedRecord {
	if r, found := listed[id]; found {
		return r
	}
	r := receipt.ListedRecord{ID: id, Kind: "record", Reason: "an admin chose to keep it"}
	if receipt.IsGapID(id) {
		r.Kind = receipt.GapKind
	}
	return r
}
