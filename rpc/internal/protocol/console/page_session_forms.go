package console

// This file has the forms that score and delete a whole session.

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// DefinedScores returns the definitions that a form suggests.
func (v *visit) DefinedScores() scoreDefinitions {
	all, _ := v.definitions() // they are only suggestions
	return all
}

// scoreSession stores or removes the user's score of a name for a conversation.
func (c *console) scoreSession(v *visit) (string, error) {
	session, err := c.usage.GetSessionSummary(v.ctx, &pb.GetSessionSummaryRequest{SessionId: v.r.PathValue("id")})
	if err != nil {
		return "", err
	}
	scores := graphgrpc.NewScoreServiceClient(c.cfg.Conn)
	name := v.trimmed("score")
	s := &pb.Score{Id: reviewID(v, session.Id, name), Name: name, SessionId: session.Id, Source: "annotation", Comment: v.field("reason")}
	if v.Submitted("remove") {
		_, err = scores.Delete(v.ctx, &pb.ScoreRequest{Id: s.Id})
		return link("sessions", session.Id), err
	}
	defined, err := v.definitions()
	if err != nil {
		return "", err
	}
	s.Value, err = typedScore(v.trimmed("score_value"), defined[name])
	if err != nil {
		return "", err
	}
	if defined[name].GetDataType() == "text" {
		s.DataType = "text"
	}
	if _, err := scores.Put(v.ctx, s); err != nil {
		return "", err
	}
	v.Notice = &reference{"scores?session_id=" + url.QueryEscape(session.Id), "All its scores", "Saved your score of this conversation."}
	return "", nil
}

// typedScore reads a value on the scale of a definition. Without one, the text decides the type.
func typedScore(text string, d *pb.ScoreDefinition) (*structpb.Value, error) {
	choices := append(choicesOf("yes/no"), choicesOf("true/false")...)
	if d != nil {
		choices = definedChoices(d)
	}
	if d.GetDataType() == "boolean" && d.Name != ratingName {
		choices = append(choices, choice{Label: "Yes", Value: true}, choice{Label: "No", Value: false})
	}
	var labels []string
	for _, choice := range choices {
		isYesOrNo := len(d.GetLabels()) == 0 && strings.EqualFold(choice.Label, text)
		if isYesOrNo || fmt.Sprint(choice.Value) == text {
			return structpb.NewValue(choice.Value)
		}
		labels = append(labels, choice.Label)
	}
	number, err := strconv.ParseFloat(text, 64)
	switch {
	case text == "":
		return nil, badRequest("A score needs a value.")
	case d == nil && err == nil:
		return structpb.NewNumberValue(number), nil
	case d != nil && scoring.DataType(d) == "numeric":
		return criterion{Name: d.Name, Definition: d}.parse(text)
	case d != nil && len(labels) > 0:
		return nil, badRequest("%.40q is not a value of %.60q. Use one of: %s.", text, d.Name, strings.Join(labels, ", "))
	}
	return structpb.NewStringValue(text), nil
}

func (c *console) deleteSession(v *visit) (string, error) {
	_, err := c.graph.DeleteSession(v.ctx, &pb.DeleteSessionRequest{SessionId: v.r.PathValue("id")})
	return "sessions", err
}
