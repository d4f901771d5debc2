package console

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

const (
	// correctionName is the name and the data type of the score that holds a better answer.
	correctionName  = "correction"
	maxReviewScores = 200
)

// A reviewView is the form that scores a trace.
type reviewView struct {
	Trace    traceRow
	Datasets []*pb.Dataset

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

// reviewPage shows the trace in the parameter `trace`, or else the first selected one, with a count of the traces so far.
func (c *console) reviewPage(v *visit) error {
	v.Section = "review"
	seen, err := v.number("seen", 0)
	total, totalErr := v.number("of", 0)
	if err := cmp.Or(err, totalErr); err != nil {
		return err
	}
	id := v.Typed("trace", v.Param("trace")) // a refused form stays with its trace, even if a newer one has arrived
	if id == "" && v.Param("done") == "" {
		list, err := c.listTraces(v.pageCtx(), v, 1)
		if list.GetStoppedEarly() && len(list.Traces) == 0 { // a review has no empty page
			list, err = c.listTraces(v.ctx, v, 1)
		}
		if err != nil {
			return err
		}
		if !list.GetTotalIsLowerBound() {
			total = cmp.Or(int(list.GetTotal()), total)
		}
		for _, first := range list.Traces {
			id = first.TraceId
		}
	}
	if id == "" {
		return v.show("review", "Review", map[string]any{"Seen": seen, "Reviewed": reviewedTraces(v)})
	}
	if err := c.showTrace(v, id, tracePlace{Position: seen + 1, Total: total}); err != nil {
		return err
	}
	v.setParams("trace", id, "of", total, "page", "") // links and forms stay with this trace
	return nil
}

// reviewForm returns nil unless the user can score the trace.
func (c *console) reviewForm(v *visit, t *turn) (*reviewView, error) {
	if t == nil || !v.Can("writer") {
		return nil, nil
	}
	form := &reviewView{CriteriaText: strings.TrimSpace(v.Typed("criteria", v.Param("criteria"))), Datasets: c.suggestedDatasets(v)}
	defined, err := v.definitions()
	if err == nil && form.CriteriaText == "" {
		form.CriteriaText, err = c.teamCriteria(v, defined)
	}
	if err != nil {
		return nil, err
	}
	form.Criteria, err = parseCriteria(form.CriteriaText, defined)
	v.Refusal = problem(err)
	form.Trace, err = c.withScores(v, t.TraceSummary, maxReviewScores)
	if err != nil {
		return nil, err
	}
	form.findOwnScores(v)
	return form, nil
}

// resumeCondition returns the filter that skips the scored traces, if a review would restart with one that the user has scored.
func (r *reviewView) resumeCondition(v *visit) string {
	if v.Submitted("trace") || v.Param("score")+v.Param("trace_id")+v.Param("trace")+v.Param("seen") != "" {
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

// reviewedTraces returns the URL of the reviewed traces, which now have the scores that they lacked.
func reviewedTraces(v *visit) string {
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

// reviewScores returns the scores that the user has changed. One that the user has cleared has no value.
func (c *console) reviewScores(v *visit) (scores []*pb.Score, err error) {
	defined, err := v.definitions()
	if err != nil {
		return nil, err
	}
	criteria, err := parseCriteria(v.field("criteria"), defined)
	if err != nil {
		return nil, err
	}
	metadata, err := structpb.NewValue(map[string]any{criteriaKey: v.field("criteria")})
	if err != nil {
		return nil, err
	}
	for _, criterion := range append(criteria, criterion{Name: correctionName}) {
		s := &pb.Score{
			Id: reviewID(v, cmp.Or(v.field("response"), v.field("trace")), criterion.Name), Name: criterion.Name,
			Source: "annotation", Comment: v.field("comment"), Metadata: metadata, ResponseId: v.field("response"),
		}
		if s.ResponseId == "" {
			s.TraceId = v.field("trace")
		}
		if s.Name == correctionName {
			s.DataType = correctionName
		}
		switch field := criterion.Field(); {
		case v.changed(field):
			s.Value, err = criterion.parse(v.field(field))
		case v.changed("comment") && v.field(field) != "":
			var earlier *pb.Score
			earlier, err = graphgrpc.NewScoreServiceClient(c.cfg.Conn).Get(v.ctx, &pb.ScoreRequest{Id: s.Id})
			s.Value = earlier.GetValue()
		default:
			continue
		}
		if err != nil && !hasStatus(err, http.StatusNotFound) {
			return nil, err
		}
		scores = append(scores, s)
	}
	return scores, nil
}

// saveReview stores the scores first, so that a correction becomes the expected output of the trace's dataset item.
func (c *console) saveReview(v *visit) (string, error) {
	next, err := url.ParseQuery(v.field("next"))
	if err != nil {
		return "", badRequest("The form's field next is not a query string.")
	}
	collects := v.Submitted("collect") || v.field("dataset") != ""
	if collects && v.trimmed("dataset") == "" {
		return "", errNoDataset
	}
	if err := c.saveScores(v); err != nil {
		return "", err
	}
	switch {
	case collects:
		return "", c.addTraces(v, []string{v.field("trace")})
	case v.Submitted("stay") || len(next) == 0:
		next = maps.Clone(v.query)
		next.Set("trace", v.field("trace"))
	}
	return v.Step(next), nil
}

// saveScores stores the scores that the user has changed, and deletes the cleared ones.
func (c *console) saveScores(v *visit) error {
	scores, err := c.reviewScores(v)
	if err != nil {
		return err
	}
	client := graphgrpc.NewScoreServiceClient(c.cfg.Conn)
	given := slices.DeleteFunc(slices.Clone(scores), func(s *pb.Score) bool { return s.Value == nil })
	if len(given) > 0 {
		reply, err := client.Batch(v.ctx, &pb.BatchScoresRequest{Scores: given})
		if err != nil {
			return err
		}
		for i, result := range reply.Results {
			if result.Error != "" {
				return badRequest("The score %.60q was not saved: %s", given[i].Name, result.Error)
			}
		}
	} else if v.changed("comment") && v.field("comment") != "" {
		return badRequest("A comment belongs to a score. Choose one, or write a correction.")
	}
	for _, s := range scores {
		if s.Value == nil {
			if _, err := client.Delete(v.ctx, &pb.ScoreRequest{Id: s.Id}); err != nil && !hasStatus(err, http.StatusNotFound) {
				return err
			}
		}
	}
	return nil
}
