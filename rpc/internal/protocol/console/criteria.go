package console

// This file defines the scores that a review asks for.

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

const (
	maxCriteria      = 12
	maxChoices       = 20
	maxCriteriaBytes = 4096
	// criteriaKey is where the metadata of a review's score has the criteria of its form.
	criteriaKey = "review_criteria"
	// The default criteria come from the newest scoresPerName scores of each of the maxScoreNames most frequent names.
	scoresPerName = 20
	maxScoreNames = 30
	// definedScale is the scale of a criterion that follows its score's definition.
	definedScale = "defined"
	// maxDefinedSteps is the width of the widest defined range that is offered as choices.
	maxDefinedSteps = 10
)

// A criterion is a named score. Without choices it takes a number.
type criterion struct {
	Name    string
	Choices []choice
	// Scale is as in the text of the criteria. Definition is nil unless the criterion follows it.
	Scale      string
	Definition *pb.ScoreDefinition
}

// A choice is a value of a criterion. Key is the digit that selects it, if any does.
type choice struct {
	Label, Key string
	Value      any
}

var (
	// namedScales may be typed in any case, and with spaces.
	namedScales = []string{"yes/no", "true/false", "number", definedScale}
	wholeRange  = regexp.MustCompile(`^(-?\d{1,6}) ?- ?(\d{1,6})$`)
	// scaleInName matches a line that has a scale, but no colon before it.
	scaleInName = regexp.MustCompile(`\s.*(\d\D{1,4}\d|[/,]|\bnumber$)`)
)

// parseCriteria reads lines of the form NAME or NAME: SCALE.
func parseCriteria(text string, defined scoreDefinitions) (all []criterion, err error) {
	for line := range strings.Lines(text) {
		name, scale := strings.TrimSpace(line), "yes/no"
		if name == "" {
			continue
		}
		if defined[name] != nil {
			scale = definedScale
		} else if at := strings.LastIndex(name, ":"); at >= 0 {
			name, scale = strings.TrimSpace(name[:at]), strings.TrimSpace(name[at+1:])
		} else if scaleInName.MatchString(name) {
			return nil, badRequest("The criterion %.60q needs a colon between its name and its scale, as in accuracy: 1-5.", name)
		}
		if folded := strings.ToLower(strings.Join(strings.Fields(scale), "")); slices.Contains(namedScales, folded) {
			scale = folded
		}
		next := criterion{Name: name, Scale: scale, Choices: choicesOf(scale)}
		hasScale := scale == "number" || len(next.Choices) >= 2 && len(next.Choices) <= maxChoices
		if scale == definedScale && defined[name] != nil {
			next.Definition = defined[name]
			next.Choices = definedChoices(next.Definition)
			hasScale = true
		}
		switch {
		case name == "" || !hasScale:
			return nil, badRequest("The criterion %.60q needs a name and a scale: yes/no, true/false, number, a range such as 1-5, "+
				"or labels with commas between them. A scale has 2 to %d values.", strings.TrimSpace(line), maxChoices)
		case name == correctionName || slices.ContainsFunc(all, func(c criterion) bool { return c.Name == name }):
			return nil, badRequest("The form already has a score named %.60q.", name)
		case len(all) == maxCriteria || len(text) > maxCriteriaBytes:
			return nil, badRequest("A review has at most %d criteria in %d bytes.", maxCriteria, maxCriteriaBytes)
		}
		all = append(all, next)
	}
	return all, nil
}

func choicesOf(scale string) (choices []choice) {
	switch bounds := wholeRange.FindStringSubmatch(scale); {
	case scale == "yes/no":
		return []choice{{"Yes", "1", 1.0}, {"No", "0", 0.0}}
	case scale == "true/false":
		return []choice{{"True", "1", true}, {"False", "0", false}}
	case bounds != nil:
		lowest, _ := strconv.Atoi(bounds[1]) // the pattern matches only numbers
		highest, _ := strconv.Atoi(bounds[2])
		for n := lowest; n <= min(highest, lowest+maxChoices); n++ {
			choices = append(choices, choice{strconv.Itoa(n), strconv.Itoa(n), float64(n)})
		}
	case scale != "number":
		for i, label := range strings.FieldsFunc(scale, func(r rune) bool { return r == ',' }) {
			choices = append(choices, choice{strings.TrimSpace(label), strconv.Itoa(i + 1), strings.TrimSpace(label)})
		}
	}
	return choices
}

// definedChoices returns the labels of a definition, or the whole numbers of a short range other than 0 to 1.
func definedChoices(d *pb.ScoreDefinition) (choices []choice) {
	steps := *cmp.Or(d.Max, new(math.Inf(1))) - *cmp.Or(d.Min, new(math.Inf(-1)))
	wholeNumbers := fmt.Sprint(d.GetMin(), "-", d.GetMax())
	switch {
	case scoring.DataType(d) == "categorical":
		for i, l := range d.Labels {
			choices = append(choices, choice{Label: l.Label, Key: strconv.Itoa(i + 1), Value: l.Label})
		}
	case d.Name == ratingName && (wholeNumbers == "0-1" || d.DataType == "boolean"): // the same score as a rating in a conversation
		return choicesOf("yes/no")
	case d.DataType == "boolean":
		return choicesOf("true/false")
	case steps > 1 && steps <= maxDefinedSteps && wholeRange.MatchString(wholeNumbers):
		return choicesOf(wholeNumbers)
	}
	return choices
}

// Hint returns the definition's guidance for a reviewer.
func (c criterion) Hint() string {
	d := cmp.Or(c.Definition, &pb.ScoreDefinition{})
	hint := map[string]string{scoring.Higher: "Higher is better. ", scoring.Lower: "Lower is better. "}[d.Direction]
	if len(c.Choices) == 0 && d.Min != nil && d.Max != nil {
		hint = fmt.Sprintf("From %g to %g. %s", *d.Min, *d.Max, hint)
	}
	return strings.TrimSpace(hint + d.Description)
}

// Field returns the name of the criterion's field in the form.
func (c criterion) Field() string {
	if c.Name == correctionName {
		return correctionName
	}
	return "score." + c.Name
}

// Accepts reports whether a value is empty or on the scale. A score from before a change of the scale may not be.
func (c criterion) Accepts(text string) bool {
	_, err := c.parse(text)
	return err == nil
}

// parse returns the value that the form sent, or nil for "".
func (c criterion) parse(text string) (*structpb.Value, error) {
	if strings.TrimSpace(text) == "" {
		return nil, nil
	}
	if c.Name == correctionName {
		return structpb.NewStringValue(text), nil
	}
	for _, choice := range c.Choices {
		if fmt.Sprint(choice.Value) == text {
			return structpb.NewValue(choice.Value)
		}
	}
	number, err := strconv.ParseFloat(text, 64)
	if err != nil || len(c.Choices) > 0 {
		return nil, badRequest("%.40q is not a value of %.60q.", text, c.Name)
	}
	if c.Definition != nil && !scoring.InRange(c.Definition, number) {
		return nil, badRequest("%g is outside the range of %.60q.", number, c.Name)
	}
	return structpb.NewNumberValue(number), nil
}

// teamCriteria returns the criteria of the tenant's latest review, or else those that its scores suggest.
func (c *console) teamCriteria(v *visit, defined scoreDefinitions) (string, error) {
	usage, err := c.usage.Usage(v.ctx, &pb.UsageRequest{ExcludeEnvironment: stored.ExperimentEnvironment})
	if err != nil {
		return "", err
	}
	var latest *timestamppb.Timestamp
	var saved, suggested string
	names := byFrequency(usage.Total.GetScores())
	for _, name := range names[:min(len(names), maxScoreNames)] {
		list, err := graphgrpc.NewScoreServiceClient(c.cfg.Conn).List(v.ctx, &pb.ListScoresRequest{Name: name, Limit: scoresPerName})
		if err != nil {
			return "", err
		}
		for _, s := range list.Scores {
			text := s.Metadata.GetStructValue().GetFields()[criteriaKey].GetStringValue()
			if s.Timestamp.AsTime().After(latest.AsTime()) && areCriteria(text, defined) {
				latest = s.Timestamp
				saved = text
			}
		}
		if longer := suggested + name + ": " + scaleOf(usage.Total.Scores[name], list.Scores) + "\n"; areCriteria(longer, defined) {
			suggested = longer
		}
	}
	return strings.TrimSpace(cmp.Or(followDefinitions(cmp.Or(saved, suggested), defined, latest), ratingName+": yes/no")), nil
}

// followDefinitions gives valid criteria their defined scales, and adds the scores that were defined after the latest review.
func followDefinitions(text string, defined scoreDefinitions, latest *timestamppb.Timestamp) (followed string) {
	criteria, _ := parseCriteria(text, defined)
	for _, name := range slices.Sorted(maps.Keys(defined)) {
		if defined[name].UpdatedAt.AsTime().After(latest.AsTime()) {
			criteria = append(criteria, criterion{Name: name, Scale: definedScale})
		}
	}
	for _, c := range criteria {
		d := cmp.Or(defined[c.Name], &pb.ScoreDefinition{})
		if cmp.Or(d.Min, d.Max) != nil || scoring.DataType(d) != "numeric" {
			c.Scale = definedScale
		}
		longer := followed + c.Name + ": " + c.Scale + "\n"
		if !d.Archived && d.DataType != "text" && areCriteria(longer, defined) {
			followed = longer
		}
	}
	return followed
}

func areCriteria(text string, defined scoreDefinitions) bool {
	criteria, err := parseCriteria(text, defined)
	return err == nil && len(criteria) > 0
}

// scaleOf returns the narrowest scale that has the values of some scores.
func scaleOf(summary *pb.ScoreSummary, scores []*pb.Score) string {
	allWithin := func(lowest, highest float64) bool {
		return !slices.ContainsFunc(scores, func(s *pb.Score) bool {
			n := s.Value.GetNumberValue()
			return n < lowest || n > highest || n != math.Trunc(n)
		})
	}
	switch {
	case summary.Mean == nil:
		return strings.Join(slices.Sorted(maps.Keys(summary.Labels)), ", ")
	case len(scores) > 0 && scores[0].DataType == "boolean":
		return "true/false"
	case allWithin(0, 1):
		return "yes/no"
	case allWithin(1, 5):
		return "1-5"
	}
	return "number"
}
