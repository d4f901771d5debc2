package render

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func valueOfScore(s *pb.Score) string { return fmt.Sprint(s.GetValue().AsInterface()) }

func commentOfScore(s *pb.Score) string { return cmp.Or(s.Comment, archivedMark(s.Archived)) }

func targetOfScore(s *pb.Score) string {
	for _, target := range [][2]string{
		{"call", s.CallId}, {"response", s.ResponseId}, {"trace", s.TraceId}, {"run", s.RunId}, {"session", s.SessionKey},
	} {
		if target[1] != "" {
			return target[0] + " " + target[1]
		}
	}
	return "session " + s.SessionId
}

// Score formats one score.
func Score(s *pb.Score) string {
	var waiting string
	if s.AwaitsRestoreOf != "" {
		waiting = "its session is archived; the score counts after `memory-graph archive restore " + s.AwaitsRestoreOf + "`"
	} else if s.ExpiresAt != nil {
		waiting = "the target is not recorded yet; without it the score expires at " + Timestamp(s.ExpiresAt)
	}
	return Fields("id", s.Id, "name", s.Name, "value", valueOfScore(s), "label", s.Label, "comment", commentOfScore(s), "source", s.Source,
		"target", targetOfScore(s), "span", s.SpanId, "session", s.SessionId, "time", Timestamp(s.Timestamp), "waiting", waiting)
}

// Scores formats a page of scores.
func Scores(r *pb.ListScoresResponse) string {
	var rows [][]string
	for _, s := range r.Scores {
		target := targetOfScore(s)
		if s.ExpiresAt != nil || s.AwaitsRestoreOf != "" {
			target = "(waiting) " + target
		}
		rows = append(rows, []string{s.Id, Timestamp(s.Timestamp), s.Name, valueOfScore(s), s.Source, target, commentOfScore(s)})
	}
	text := "no scores\n"
	if r.GetStoppedEarly() {
		text = "no scores so far\n"
	}
	if len(rows) > 0 {
		text = Table(strings.Fields("id time name value source target comment"), rows)
	}
	if r.NextPageToken != "" {
		text = strings.TrimSuffix(text, "\n") + "\nmore: --page-token " + Sanitize(r.NextPageToken)
	}
	return text
}

// ScoreCSV returns the cells of scores.
func ScoreCSV(scores []*pb.Score) (heading []string, rows [][]string) {
	for _, s := range scores {
		rows = append(rows, []string{
			s.Id, s.Timestamp.AsTime().Format(time.RFC3339Nano), s.Name, valueOfScore(s), s.Label, s.Source,
			s.ResponseId, s.CallId, s.SessionId, s.SessionKey, s.TraceId, s.SpanId, s.RunId, s.Comment,
		})
	}
	return strings.Fields(`id timestamp name value label source response_id call_id session_id session_key trace_id span_id
		run_id comment`), rows
}

// ScoreSources formats what is behind the low-scored answers.
func ScoreSources(r *pb.ScoreSourcesResponse) string {
	if r.LowResponses+r.OtherResponses == 0 {
		return "no answer has a score with this name; for the scores of whole sessions, use --with-session-scores"
	}
	text := fmt.Sprintf("low-scored answers: %d of %d", r.LowResponses, r.LowResponses+r.OtherResponses)
	if r.Below != nil {
		text += fmt.Sprintf(" (below %g)", *r.Below)
	}
	if r.Above != nil {
		text += fmt.Sprintf(" (above %g)", *r.Above)
	}
	if r.LowSessions > 0 {
		text += fmt.Sprintf("; whole sessions among them: %d", r.LowSessions)
	}
	if r.Truncated {
		text += "; older ones were not examined"
	}
	if len(r.Sources) == 0 {
		return text + "\nnone has a recorded document, memory or prompt version"
	}
	var rows [][]string
	for _, s := range r.Sources {
		name := strings.TrimSpace(s.Node.GetName() + " " + s.Node.GetVersion())
		if s.Kind == "memory" || name == "" {
			name = cmp.Or(s.Node.GetText(), "(deleted)")
		}
		beyondChance := "no"
		if s.BeyondChance {
			beyondChance = "yes"
		}
		rows = append(rows, []string{
			s.Kind, name, fmt.Sprintf("%d/%d", s.Low, r.LowResponses), fmt.Sprintf("%d/%d", s.Others, r.OtherResponses), s.Node.GetId(),
			beyondChance,
		})
	}
	return text + "\n" + Table([]string{"kind", "source", "low", "others", "node", "beyond chance"}, rows)
}

// ScoreDefinitions formats the definitions of scores.
func ScoreDefinitions(r *pb.ListScoreDefinitionsResponse) string {
	if len(r.Definitions) == 0 {
		return "no score definitions"
	}
	number := func(n *float64) string {
		if n == nil {
			return ""
		}
		return fmt.Sprint(*n)
	}
	var rows [][]string
	for _, d := range r.Definitions {
		var labels []string
		for _, l := range d.Labels {
			text := l.Label
			if l.Good {
				text += " (good)"
			}
			labels = append(labels, text)
		}
		rows = append(rows, []string{
			d.Name, d.Direction, number(d.Min), number(d.Max), number(d.Threshold), strings.Join(labels, ", "), d.Description,
		})
	}
	return Table(strings.Fields("name better min max threshold labels description"), rows)
}
