package console

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/scoring"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

const (
	// correctionName is the name and the data type of the score that holds a better answer.
	correctionName  = "correction"
	maxReviewScores = 200
)

// A reviewView is one trace of a filter, with the form that scores it.
type reviewView struct {
	// Trace has no summary after the last one.
	Trace traceRow
	// Position counts from 1. Total is 0 if it is unknown.
	Position, Total int
	// Next is the query string of the next trace's page.
	Next    string
	Turn    *turn
	Problem string

	CriteriaText string
	Criteria     []criterion
	// Own has the values of the user's earlier review by score name, and Comment its comment.
	Own     map[string]string
	Comment string
}

// reviewID gives each user one score of a name for an answer or a trace. A rating in a conversation is that same score.
func reviewID(v *visit, target, name string) string {
	if name == ratingName {
		return ratingID(v, target)
	}
	return stored.DerivedID("review", v.Who.GetCredentialId(), target, name)
}

// reviewPage walks a filter with the list's page token, so a review that takes a trace out of the filter skips no other.
func (c *console) reviewPage(v *visit) error {
	v.Section = "review"
	seen, err := v.number("seen", 0)
	total, totalErr := v.number("of", 0)
	view := &reviewView{Position: seen + 1, CriteriaText: strings.TrimSpace(v.Typed("criteria", v.Param("criteria")))}
	if err := cmp.Or(err, totalErr); err != nil || v.Param("done") != "" {
		return cmp.Or(err, v.show("review", "Review", view))
	}
	list, err := c.listTraces(v, 1)
	view.Total = cmp.Or(int(list.GetTotal()), total)
	if err == nil && v.Submitted("trace") { // a refused form stays with its trace, even if a newer one has arrived
		list, err = c.traces.ListTraces(v.ctx, &pb.ListTracesRequest{TraceIds: []string{v.field("trace")}})
	}
	if err != nil || len(list.Traces) == 0 {
		return cmp.Or(err, v.show("review", "Review", view))
	}
	defined, err := v.definitions()
	if err != nil {
		return err
	}
	if view.CriteriaText == "" {
		view.CriteriaText, err = c.teamCriteria(v, defined)
		if err != nil {
			return err
		}
	}
	view.Criteria, err = parseCriteria(view.CriteriaText, defined)
	v.Refusal = problem(err)
	view.Next = v.Typed("next", view.nextQuery(v, list.NextPageToken))
	if view.Trace, err = c.withScores(v, list.Traces[0], maxReviewScores); err != nil {
		return err
	}
	view.findOwnScores(v)
	if condition := view.resumeCondition(v); condition != "" {
		return v.redirect(v.withParams("score", condition))
	}
	b := c.newBuilder(v, previewLimits)
	view.Turn = b.turn(view.Trace.TraceId)
	view.Problem = problem(b.err)
	return v.show("review", "Review", view)
}

func (r *reviewView) nextQuery(v *visit, token string) string {
	query := maps.Clone(v.query)
	query.Set("page", token)
	query.Set("seen", fmt.Sprint(r.Position))
	query.Set("of", fmt.Sprint(r.Total))
	query.Set("criteria", r.CriteriaText)
	if token == "" {
		query.Set("done", "1")
	}
	return query.Encode()
}

// resumeCondition returns the filter that skips the scored traces, if a review would restart with one that the user has scored.
func (r *reviewView) resumeCondition(v *visit) string {
	if v.Submitted("trace") || v.Param("score")+v.Param("trace_id")+v.Param("seen") != "" {
		return ""
	}
	for _, c := range r.Criteria {
		if r.Own[c.Name] != "" {
			return scoring.Quote(c.Name) + "="
		}
	}
	return ""
}

// Queues returns, for each criterion, the URL of the review of the selected traces that lack it.
func (r *reviewView) Queues(v *visit) (all []reference) {
	for _, c := range r.Criteria {
		query := traceQuery(v)
		query.Del("trace_id")
		query["score"] = slices.DeleteFunc(v.filterList("score"), func(condition string) bool { return strings.HasSuffix(condition, "=") })
		address := figures{filters: query}.To("review", "score", scoring.Quote(c.Name)+"=", "criteria", r.CriteriaText)
		all = append(all, reference{ID: address, Label: c.Name})
	}
	return all
}

// Reviewed returns the URL of the reviewed traces, which now have the scores that they lacked.
func (r *reviewView) Reviewed(v *visit) string {
	query := traceQuery(v)
	query.Del("score")
	for _, condition := range v.scoreFilters() {
		query.Add("score", strings.TrimSuffix(condition, "="))
	}
	return figures{filters: query}.To("traces")
}

func (r *reviewView) findOwnScores(v *visit) {
	r.Own = map[string]string{}
	for _, s := range r.Trace.Scores {
		if s.Id == reviewID(v, cmp.Or(r.Trace.ResponseId, r.Trace.TraceId), s.Name) {
			r.Own[s.Name] = fmt.Sprint(s.Value.AsInterface())
			r.Comment = cmp.Or(r.Comment, s.Comment)
		}
	}
}

// Progress returns the share of the traces that precede this one.
func (r *reviewView) Progress() float64 { return min(1, ratio(r.Position-1, r.Total)) }

// reviewScores returns a score for each field of the form. That of an empty field has no value.
func reviewScores(v *visit) (scores []*pb.Score, err error) {
	defined, err := v.definitions()
	if err != nil {
		return nil, err
	}
	criteria, err := parseCriteria(v.field("criteria"), defined)
	if err != nil {
		return nil, err
	}
	for _, c := range criteria {
		value, err := c.parse(v.field(c.Field()))
		if err != nil {
			return nil, err
		}
		scores = append(scores, &pb.Score{Name: c.Name, Value: value})
	}
	correction := &pb.Score{Name: correctionName, DataType: correctionName}
	if text := v.field("correction"); strings.TrimSpace(text) != "" {
		correction.Value = structpb.NewStringValue(text)
	}
	scores = append(scores, correction)
	metadata, err := structpb.NewValue(map[string]any{criteriaKey: v.field("criteria")})
	for _, s := range scores {
		s.Id = reviewID(v, cmp.Or(v.field("response"), v.field("trace")), s.Name)
		s.Source = "annotation"
		s.Comment = v.field("comment")
		s.Metadata = metadata
		s.ResponseId = v.field("response")
		if s.ResponseId == "" {
			s.TraceId = v.field("trace")
		}
	}
	return scores, err
}

// saveReview stores the scores of the form, deletes those that the user has cleared, and advances.
func (c *console) saveReview(v *visit) (string, error) {
	scores, err := reviewScores(v)
	if err != nil {
		return "", err
	}
	client := graphgrpc.NewScoreServiceClient(c.cfg.Conn)
	given := slices.DeleteFunc(slices.Clone(scores), func(s *pb.Score) bool { return s.Value == nil })
	if len(given) > 0 {
		reply, err := client.Batch(v.ctx, &pb.BatchScoresRequest{Scores: given})
		if err != nil {
			return "", err
		}
		for i, result := range reply.Results {
			if result.Error != "" {
				return "", badRequest("The score %.60q was not saved: %s", given[i].Name, result.Error)
			}
		}
	} else if v.field("comment") != "" {
		return "", badRequest("A comment belongs to a score. Choose one, or write a correction.")
	}
	for _, s := range scores {
		if s.Value == nil && slices.Contains(v.r.PostForm["saved"], s.Name) {
			if _, err := client.Delete(v.ctx, &pb.ScoreRequest{Id: s.Id}); err != nil && !hasStatus(err, http.StatusNotFound) {
				return "", err
			}
		}
	}
	return "review?" + v.field("next"), nil
}
