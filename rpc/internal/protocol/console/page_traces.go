package console

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/dataset"
)

const (
	tracesPerPage = 50
	// maxRowScores bounds the scores in a row, and maxDatasetNames the names that the form suggests.
	maxRowScores    = 6
	maxDatasetNames = 100
	// maxCallsOfTrace bounds the calls that are searched for an archived item.
	maxCallsOfTrace = 1000
)

type traceRow struct {
	*pb.TraceSummary
	Scores     []scoreRow
	MoreScores bool
	// SessionScores are the scores of its whole conversation that the filter names.
	SessionScores []scoreRow
}

// Duration formats how long the trace took.
func (t traceRow) Duration() string {
	if t.DurationMs == 0 {
		return absent
	}
	return millis(float64(t.DurationMs))
}

// Comment returns the newest comment of its scores.
func (t traceRow) Comment() (comment string) {
	for _, s := range slices.Concat(t.SessionScores, t.Scores) {
		comment = cmp.Or(comment, s.Comment)
	}
	return comment
}

// traceFilter returns the request for all traces that the address selects.
func (c *console) traceFilter(v *visit) (*pb.ListTracesRequest, error) {
	filters, err := c.callFilter(v)
	if err != nil {
		return nil, err
	}
	req := selection.Copy(&pb.ListTracesRequest{TraceIds: v.filterList("trace_id"), Edges: v.filterList("edge")}, filters)
	return req, v.readFilters(req)
}

// listTraces returns the page that the address names. It counts the traces unless that would read the documents of all.
func (c *console) listTraces(ctx context.Context, v *visit, limit int32) (*pb.ListTracesResponse, error) {
	req, err := c.traceFilter(v)
	if err != nil {
		return nil, err
	}
	req.Limit = limit
	req.OrderBy = v.Param("order_by")
	req.PageToken = v.Param("page")
	req.WithTotal = req.Source == "" || req.GetFailed() || len(req.Score) > 0
	list, err := c.traces.ListTraces(ctx, req)
	if err == nil && req.PageToken+list.NextPageToken == "" {
		list.Total = new(int64(len(list.Traces)))
		list.TotalIsLowerBound = nil
	}
	return list, err
}

// withScores adds the newest scores to a trace.
func (c *console) withScores(v *visit, t *pb.TraceSummary, limit int32) (traceRow, error) {
	row := traceRow{TraceSummary: t}
	if len(t.Usage.GetScores()) == 0 {
		return row, nil
	}
	list, err := graphgrpc.NewScoreServiceClient(c.cfg.Conn).List(v.ctx, &pb.ListScoresRequest{TraceId: t.TraceId, Limit: limit})
	for _, s := range list.GetScores() {
		row.Scores = append(row.Scores, newScoreRow(v, s))
	}
	row.MoreScores = list.GetNextPageToken() != ""
	return row, err
}

// conditionName matches the quoted or plain name in a condition on a score.
var conditionName = regexp.MustCompile(`(?s)^\s*(?:"(.+?)"|(.*?))\s*(?:!=|[<>=]|$)`)

// sessionScores returns the scores of a whole session that the filter names.
func (c *console) sessionScores(v *visit, sessionID string) (rows []scoreRow) {
	var names []string
	for _, condition := range v.filterList("score") {
		match := conditionName.FindStringSubmatch(condition) // every text matches
		names = append(names, match[1]+match[2])
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		req := &pb.ListScoresRequest{SessionId: sessionID, Name: name, Limit: maxSessionScores}
		list, err := graphgrpc.NewScoreServiceClient(c.cfg.Conn).List(v.ctx, req)
		if err != nil {
			v.noteCut("The scores of some conversations are not shown: %s", problem(err))
		}
		for _, s := range list.GetScores() {
			if s.ResponseId+s.TraceId == "" && len(rows) < maxRowScores {
				rows = append(rows, newScoreRow(v, s))
			}
		}
	}
	return rows
}

func (c *console) tracesPage(v *visit) error {
	v.Section = "traces"
	list, err := c.listTraces(v.pageCtx(), v, tracesPerPage)
	if err != nil {
		return err
	}
	v.StoppedEarly = list.GetStoppedEarly()
	version := fnv.New64a()
	_, _ = fmt.Fprint(version, list.GetTotal(), list.Traces) // a hash does not fail
	if v.listUnchanged(version) {
		return nil
	}
	rows := make([]traceRow, len(list.Traces))
	ofSession := map[string][]scoreRow{}
	for i, t := range list.Traces {
		rows[i], err = c.withScores(v, t, maxRowScores)
		if err != nil {
			return err
		}
		if _, isRead := ofSession[t.SessionId]; !isRead {
			ofSession[t.SessionId] = c.sessionScores(v, t.SessionId)
		}
		rows[i].SessionScores = ofSession[t.SessionId]
	}
	ticked := map[string]bool{}
	for _, id := range v.r.PostForm["trace_id"] {
		ticked[id] = true
	}
	return v.show("traces", "Traces", map[string]any{"List": list, "Rows": rows, "Datasets": c.suggestedDatasets(v), "Ticked": ticked})
}

func (c *console) suggestedDatasets(v *visit) []*pb.Dataset {
	list, _ := c.datasets().ListDatasets(v.ctx, &pb.ListDatasetsRequest{Limit: maxDatasetNames}) // a form works without them
	return list.GetDatasets()
}

// actOnTraces opens Review or Judge for the ticked traces, or adds them to a dataset. Without any, it takes all that the address selects.
func (c *console) actOnTraces(v *visit) (string, error) {
	ids := v.r.PostForm["trace_id"]
	page := "review"
	if v.Submitted("judge") {
		page = "judge"
	}
	switch {
	case !v.Submitted(page):
		return "", c.addTraces(v, ids)
	case len(ids) > 0:
		return page + "?" + url.Values{"trace_id": ids}.Encode(), nil
	}
	return v.AsTraces(page), nil
}

var errNoDataset = badRequest("Name a dataset, new or existing.")

func (c *console) addTraces(v *visit, ids []string) error {
	traces, err := c.traceFilter(v)
	if err != nil {
		return err
	}
	if len(ids) > 0 {
		traces = &pb.ListTracesRequest{TraceIds: ids}
	}
	name := strings.TrimSpace(v.field("dataset"))
	if name == "" {
		return errNoDataset
	}
	d, err := c.datasets().PutDataset(v.ctx, &pb.Dataset{Name: name})
	if err != nil {
		return err
	}
	skips := v.field("skip_duplicates") != ""
	expects := v.field("expect_answers") != ""
	reply, err := c.datasets().AddItems(v.quietCtx(), &pb.AddDatasetItemsRequest{
		Dataset: d.Name, Traces: traces, SkipDuplicates: skips, ExpectAnswers: expects,
	})
	if err != nil {
		return err
	}
	var restored int32
	if reply.Existing > 0 {
		restored, err = c.restoreItems(v, d.Id, ids)
		if err != nil {
			return err
		}
	}
	text := "Added " + plural(reply.Added, "item") + "."
	if expects {
		text += " Each expects its recorded answer, unless that has a correction or failed."
	} else {
		text += " Only a correction becomes an expected output."
	}
	if restored > 0 {
		text += fmt.Sprintf(" Restored %s.", plural(restored, "archived item"))
	}
	if reply.Existing > restored {
		text += fmt.Sprintf(" Already there: %s.", count(reply.Existing-restored))
	}
	if reply.Existing > 0 && len(ids) == 0 {
		text += " An archived item is restored only if you tick its trace."
	}
	if reply.Updated > 0 {
		text += fmt.Sprintf(" Expected outputs updated: %s.", count(reply.Updated))
	}
	if reply.Duplicates > 0 && skips {
		text += fmt.Sprintf(" Duplicates left out: %s.", count(reply.Duplicates))
	} else if reply.Duplicates > 0 {
		text += fmt.Sprintf(" Duplicates among the new items: %s.", count(reply.Duplicates))
	}
	if reply.Skipped > 0 {
		text += fmt.Sprintf(" Skipped: %s (%s).", count(reply.Skipped), excerpt(strings.Join(reply.Warnings, "; "), 300))
	}
	v.Notice = &reference{link("datasets", d.Id), "Open " + d.Name, text}
	return nil
}

// restoreItems makes the archived items of some traces active, and counts them. It is for traces that the user has picked: adding
// a whole filter again must not undo the archiving.
func (c *console) restoreItems(v *visit, datasetID string, traceIDs []string) (restored int32, _ error) {
	for _, id := range traceIDs {
		list, err := c.usage.ListCalls(v.quietCtx(), &pb.ListCallsRequest{TraceId: id, Limit: maxCallsOfTrace})
		if err != nil {
			return 0, err
		}
		for _, call := range list.Calls {
			item, err := c.datasets().GetItem(v.ctx, &pb.DatasetItemRequest{Id: dataset.CopiedItemID(datasetID, call.ResponseId)})
			if item.GetArchived() {
				restored++
				_, err = c.datasets().PutItem(v.ctx, &pb.DatasetItem{Id: item.Id, Dataset: datasetID, Archived: new(false)})
			}
			if err != nil && !hasStatus(err, http.StatusNotFound) {
				return 0, err
			}
		}
	}
	return restored, nil
}
