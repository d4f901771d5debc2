package record

import (
	"cmp"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/erased"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// checkErased refuses a call or a span that an erasure would have removed, had it arrived in time.
func (r *Result) checkErased(d *txn.Draft, c *request.Prepared) error {
	if len(c.SessionMetadata) > 0 {
		r.checked = c
		erased.WatchSubject(d, c)
	}
	earlierSessionID, err := erased.CheckCall(d, c)
	if earlierSessionID != "" {
		r.noteErased(d, earlierSessionID, c)
	}
	return err
}

// noteErased records which session holds an earlier report of an erased call. If that session is another user's, it
// records only the call's response.
func (r *Result) noteErased(d *txn.Draft, sessionID string, c *request.Prepared) {
	if routing.NamesOtherUser(d, sessionID, c) {
		r.erasedResponseID = dedup.FindCall(d, c, nil).GetId()
	} else {
		r.erasedSessionID = sessionID
	}
}

func (r *Result) hasErasedReport() bool { return r.erasedSessionID != "" || r.erasedResponseID != "" }

// EraseLate erases what the items of a committed batch have shown to belong to an erasure, and refuses those items.
func EraseLate(t *txn.Txn, results Results) error {
	for i := range results.all {
		if err := results.all[i].EraseEarlierReport(t); err != nil {
			return err
		}
	}
	if !slices.ContainsFunc(results.all, func(r Result) bool { return r.checked != nil }) {
		return nil
	}
	return eraseRacing(t, results.all)
}

// eraseRacing refuses and erases the committed items whose subject was marked after they were planned. The marks are a
// condition only from feature level 9 on. The erasure itself finds the items that were committed before its mark.
func eraseRacing(t *txn.Txn, results []Result) error {
	if possible, err := t.MayBeErased(); err != nil || !possible {
		return err
	}
	var racing []*Result
	err := t.View(func(snap *txn.Snapshot) error {
		d := txn.NewDraft(t, snap)
		for i, r := range results {
			if r.Err != nil || r.checked == nil || r.SessionID == "" {
				continue
			}
			if err := erased.CheckSubject(d, r.checked, stored.FirstTime(r.checked.Start, r.checked.End)); err != nil {
				results[i] = Result{Err: err}
				results[i].noteErased(d, r.SessionID, r.checked)
				racing = append(racing, &results[i])
			}
		}
		return d.Err
	})
	for _, r := range racing { // each is tried, even after a failure
		err = cmp.Or(err, r.EraseEarlierReport(t))
	}
	return err
}

// EraseEarlierReport erases the session or the response that noteErased recorded for a refused call. Calling it again
// does nothing.
func (r *Result) EraseEarlierReport(t *txn.Txn) (err error) {
	switch {
	case r.erasedSessionID != "":
		err = t.EraseSession(r.erasedSessionID)
	case r.erasedResponseID != "":
		err = t.EraseTasks([]*pb.DatasetRunItem{{CallIds: []string{r.erasedResponseID}}})
	}
	r.erasedSessionID = ""
	r.erasedResponseID = ""
	return err
}
