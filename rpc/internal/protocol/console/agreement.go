package console

// This file compares the stored scores of a judge with people's reviews.

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"strconv"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
)

// disagreementLinks returns the disagreements in lists whose addresses are short enough for a proxy. Each session has its own link.
func disagreementLinks(a *evaluate.Agreement) (links []reference) {
	if a.Unit == "session" {
		for i, id := range a.Disagreements {
			links = append(links, reference{ID: "sessions/" + url.PathEscape(id), Label: "disagreement " + strconv.Itoa(i+1)})
		}
		return links
	}
	for ids := range slices.Chunk(a.Disagreements, tracesPerPage) {
		links = append(links, reference{ID: "traces?" + url.Values{"trace_id": ids}.Encode(), Label: plural(len(ids), "disagreement")})
	}
	return links
}

type agreementPanel struct {
	Agreement *evaluate.Agreement
	Outdated  map[string]int
	// Model gave the judge's newest score.
	Judge, Model, ReviewScore string
	HasReviews, OfSessions    bool
	Problem                   string
}

// Missed counts the answers that people rated bad and the judge passed. The panel may be nil.
func (p *agreementPanel) Missed() int {
	if p == nil || p.Agreement == nil {
		return 0
	}
	return p.Agreement.ReviewedBad - p.Agreement.FoundBad
}

// agreementOf returns nil unless a judge has the name.
func (c *console) agreementOf(v *visit, name string, selected *pb.UsageRequest) *agreementPanel {
	req := selection.Copy(&pb.ListScoresRequest{Name: name, Source: "judge", Limit: 1}, selected)
	newest, listErr := graphgrpc.NewScoreServiceClient(c.cfg.Conn).List(v.pageCtx(), req)
	model := cmp.Or(newest.GetScores()...).GetMetadata().GetStructValue().GetFields()["model"].GetStringValue()
	isJudge := model != "" || slices.Contains(v.Judges(v.TrafficJudges(c.models())...), name)
	if !isJudge {
		return nil
	}
	panel := &agreementPanel{Judge: name, Model: model, ReviewScore: cmp.Or(v.Param("review_score"), name)}
	panel.OfSessions = evaluate.ReadsSessions(v.ctx, c.cfg.Conn, name)
	ids, err := c.reviewedTraces(v.pageCtx(), v, panel.ReviewScore, panel.OfSessions)
	panel.HasReviews = len(ids) > 0
	if panel.HasReviews {
		var report *evaluate.TrafficReport
		report, err = evaluate.CompareScores(v.ctx, c.cfg.Conn, model, *scoreOptions(name, panel.ReviewScore, ids))
		if err == nil {
			panel.Agreement = report.Agreement
			panel.Outdated = report.Outdated
		}
	}
	panel.Problem = problem(cmp.Or(listErr, err))
	return panel
}

// reviewedTraces returns the traces of the newest reviews with a name. For reviews of sessions, each session has its last trace.
func (c *console) reviewedTraces(ctx context.Context, v *visit, name string, ofSessions bool) (traceIDs []string, err error) {
	ids, err := c.reviewedIDs(ctx, v, name, ofSessions)
	if !ofSessions || err != nil {
		return ids, err
	}
	for _, id := range ids {
		list, err := c.traces.ListTraces(v.ctx, &pb.ListTracesRequest{SessionId: id, Limit: 1, WithoutContent: true})
		if err != nil {
			return nil, err
		}
		for _, trace := range list.Traces {
			traceIDs = append(traceIDs, trace.TraceId)
		}
	}
	return traceIDs, nil
}

// reviewedIDs returns the traces or the sessions of the newest reviews with a name, within the page's selection.
func (c *console) reviewedIDs(ctx context.Context, v *visit, name string, ofSessions bool) (ids []string, err error) {
	selected, err := c.selection(v)
	if err != nil {
		return nil, err
	}
	// The first list is of all sources. The others reach the reviews behind many scores of a judge.
	for _, source := range append([]string{""}, evaluate.HumanSources()...) {
		req := selection.Copy(&pb.ListScoresRequest{Name: name, Source: source, Limit: maxSessionScores}, selected)
		page, err := graphgrpc.NewScoreServiceClient(c.cfg.Conn).List(ctx, req)
		if err != nil {
			return nil, err
		}
		for _, s := range page.Scores {
			isReview := slices.Contains(evaluate.HumanSources(), strings.ToLower(s.Source))
			id := cmp.Or(s.ListedTraceId, s.SessionId)
			isOfKind := ofSessions == (s.ListedTraceId == "")
			hasTarget := isOfKind && id != "" && s.ExpiresAt == nil
			if isReview && hasTarget && !slices.Contains(ids, id) {
				ids = append(ids, id)
			}
		}
		isFull := len(ids) > maxJudgedTraces
		if isFull || source != "" && page.NextPageToken != "" {
			v.noteCut("Only the newest reviews are compared, of at most %d traces or sessions. The command score run compares all.", maxJudgedTraces)
		}
		if isFull || source+page.NextPageToken == "" {
			break
		}
	}
	return ids[:min(len(ids), maxJudgedTraces)], nil
}
