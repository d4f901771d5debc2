package console

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

const (
	// ratingName is the score that a rating in the console gives.
	ratingName    = "helpful"
	scoresPerPage = 50
	// A conversation shows maxEntryScores for each answer, from the session's newest maxSessionScores.
	maxEntryScores, maxSessionScores = 10, 1000
)

type scoreRow struct {
	*pb.Score
	// Verdict is "good", "bad" or "".
	Verdict string
	// Question is that of the target, or the title of a session. Only the page Scores sets it.
	Question string
}

// Giver returns the source of the score, or else the credential that wrote it.
func (s scoreRow) Giver() string { return excerpt(cmp.Or(s.Source, s.WrittenBy), 24) }

// Shown returns the value as text.
func (s scoreRow) Shown() string {
	return strings.TrimSpace(excerpt(fmt.Sprint(s.GetValue().AsInterface()), 200) + " " + s.Label)
}

// Target returns the kind of the target as its label, and its URL as its id, unless the target has not arrived.
func (s scoreRow) Target() reference {
	switch {
	case s.SessionId == "" || s.ExpiresAt != nil || s.AwaitsRestoreOf != "":
		return reference{Label: cmp.Or(s.RunId, s.CallId, s.ResponseId, s.TraceId, s.SessionKey, s.SessionId)}
	case s.ResponseId != "":
		return reference{Label: "Answer", ID: linkInSession(s.SessionId, s.ResponseId)}
	case s.TraceId != "":
		return reference{Label: "Trace", ID: link("traces", s.TraceId)}
	}
	return reference{Label: "Session", ID: link("sessions", s.SessionId)}
}

// A rating is the form with which the user rates an answer.
type rating struct {
	// Value is "1", "0" or, without a rating, "".
	Value, Comment string
	// Refused is true if the form is shown again with what the user sent.
	Refused bool
}

// ratingID gives each user one rating of an answer.
func ratingID(v *visit, responseID string) string {
	return stored.DerivedID("rating", v.Who.GetCredentialId(), responseID)
}

// addScores gives the answers among the entries of a session their scores, and a writer the form to rate them. The score
// of a trace is shown at the last of its answers.
func (b *builder) addScores(sessionID string, nodes []*pb.Node, entries []*entry) {
	answers, lastOfTrace := map[string]*entry{}, map[string]*entry{}
	for _, e := range entries {
		if e.IsResponse {
			answers[e.ID] = e
			if b.v.Can("writer") {
				e.Rating = &rating{}
			}
		}
	}
	if len(answers) == 0 {
		return
	}
	for _, n := range nodes {
		last := lastOfTrace[stored.TraceOrTurnID(n)]
		followsProduction := stored.InExperiment(n) && last != nil && !stored.InExperiment(b.node(last.ID))
		if n.GetResponse() != nil && !followsProduction {
			lastOfTrace[stored.TraceOrTurnID(n)] = answers[n.Id]
		}
	}
	req := &pb.ListScoresRequest{SessionId: sessionID, Limit: maxSessionScores}
	reply, err := graphgrpc.NewScoreServiceClient(b.cfg.Conn).List(b.v.ctx, req)
	b.note(err)
	if reply.GetNextPageToken() != "" {
		b.v.noteCut("Only the newest %s scores of this session are shown. The page Scores has all.", count(len(reply.Scores)))
	}
	for _, s := range reply.GetScores() {
		e := answers[s.ResponseId]
		if s.ResponseId == "" {
			e = lastOfTrace[s.TraceId]
		}
		if e != nil && len(e.Scores) < maxEntryScores {
			e.Scores = append(e.Scores, newScoreRow(b.v, s))
		} else if e != nil {
			b.v.noteCut("An answer shows only its newest %d scores. The page Scores has all.", maxEntryScores)
		}
		if e != nil && e.Rating != nil && s.Id == ratingID(b.v, e.ID) {
			e.Rating = &rating{Value: scoreRow{Score: s}.Shown(), Comment: s.Comment}
		}
	}
	if e := answers[b.v.field("response")]; e != nil && e.Rating != nil {
		e.Rating = &rating{b.v.field("value"), b.v.field("comment"), true}
	}
}

func (c *console) rate(v *visit) (string, error) {
	value, err := strconv.ParseUint(v.field("value"), 10, 1)
	if err != nil {
		return "", badRequest("Choose whether the answer was helpful.")
	}
	scores := graphgrpc.NewScoreServiceClient(c.cfg.Conn)
	id := v.field("response")
	if v.Submitted("remove") {
		_, err = scores.Delete(v.ctx, &pb.ScoreRequest{Id: ratingID(v, id)})
	} else {
		_, err = scores.Put(v.ctx, &pb.Score{
			Id: ratingID(v, id), Name: ratingName, Value: structpb.NewNumberValue(float64(value)),
			Comment: v.field("comment"), Source: "annotation", ResponseId: id,
		})
	}
	return linkInSession(v.r.PathValue("id"), id), err
}

func (c *console) scoresPage(v *visit) error {
	v.Section = "scores"
	selected, err := c.selection(v)
	if err != nil {
		return err
	}
	scores := graphgrpc.NewScoreServiceClient(c.cfg.Conn)
	list, err := scores.List(v.pageCtx(), selection.Copy(&pb.ListScoresRequest{
		Name: v.Param("name"), Source: v.Param("source"), Limit: scoresPerPage, PageToken: v.Param("page"),
	}, selected))
	if err != nil {
		return err
	}
	v.StoppedEarly = list.GetStoppedEarly()
	v.readLocally()
	view := struct {
		Rows                   []scoreRow
		Sources                *pb.ScoreSourcesResponse
		NextPageToken, Problem string
		Answers                string // the URL of the traces that scored low
		Judges                 *judgesPanel
		Agreement              *agreementPanel
		Names                  []scoreName
	}{Judges: c.judges(v), NextPageToken: list.NextPageToken}
	for _, s := range list.Scores {
		view.Rows = append(view.Rows, newScoreRow(v, s))
	}
	c.addQuestions(v, view.Rows)
	if v.Param("name")+v.Param("page")+v.Param("source") == "" {
		view.Names = c.scoreNames(v, selected)
	}
	if v.Param("name") != "" && v.Param("page")+v.Param("source") == "" {
		req := selection.Copy(&pb.ScoreSourcesRequest{Name: v.Param("name"), TimeOf: "call", WithSessionScores: true}, selected)
		setLow(req, v.Param("low"))
		view.Sources, err = scores.Sources(v.ctx, req)
		view.Problem = problem(err)
		if view.Sources.GetLowResponses() > 0 {
			view.Answers = figures{filters: v.selected}.ofAllTime().To("traces", "score", view.Sources.Condition)
		}
		view.Agreement = c.agreementOf(v, v.Param("name"), selected)
	}
	return v.show("scores", "Scores", view)
}

// addQuestions reads each trace and session of the rows once.
func (c *console) addQuestions(v *visit, rows []scoreRow) {
	var traceIDs, sessionIDs []string
	for _, s := range rows {
		switch {
		case s.Target().ID == "":
		case s.ResponseId+s.TraceId == "":
			sessionIDs = append(sessionIDs, s.SessionId)
		case s.ListedTraceId != "":
			traceIDs = append(traceIDs, s.ListedTraceId)
		}
	}
	questions := map[string]string{}
	for id, label := range c.labels(v, sessionIDs...) {
		questions[id] = label.Title
	}
	if len(traceIDs) > 0 {
		list, err := c.traces.ListTraces(v.ctx, &pb.ListTracesRequest{TraceIds: traceIDs, Limit: scoresPerPage})
		if err != nil {
			v.noteCut("The questions are not shown: %s", problem(err))
		}
		for _, t := range list.GetTraces() {
			questions[t.TraceId] = cmp.Or(t.Question, t.Name)
		}
	}
	for i, s := range rows {
		if s.Target().ID != "" {
			rows[i].Question = questions[cmp.Or(s.ListedTraceId, s.ResponseId, s.SessionId)]
		}
	}
}

// A scoreName sums up the scores with one name.
type scoreName struct {
	Name    string
	Count   int64
	Figures []scoreFigure
}

func (c *console) scoreNames(v *visit, selected *pb.UsageRequest) (names []scoreName) {
	usage, err := c.usage.Usage(v.ctx, selected)
	if err != nil {
		v.noteCut("The totals by name are not shown: %s", problem(err))
	}
	all := usage.GetTotal().GetScores()
	for _, name := range byFrequency(all) {
		row := &pb.UsageRow{Scores: map[string]*pb.ScoreSummary{name: all[name]}}
		names = append(names, scoreName{Name: name, Count: all[name].Count, Figures: v.Figures(row).ScoreFigures()})
	}
	return names
}

// setLow reads what counts as a low score: <3, >0.8 or a label.
func setLow(req *pb.ScoreSourcesRequest, low string) {
	switch bound, err := strconv.ParseFloat(strings.TrimLeft(low, "<> "), 64); {
	case err == nil && low[0] == '>':
		req.Above = &bound
	case err == nil:
		req.Below = &bound
	case low != "":
		req.Labels = []string{low}
	}
}
