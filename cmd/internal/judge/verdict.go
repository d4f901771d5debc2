package judge

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const maxReasonCharacters = 4000

// ErrInvalid is the kind of error for a reply that is no verdict.
var ErrInvalid = errors.New("invalid reply")

// A Verdict is a judge's valid reply.
type Verdict struct {
	Value  *structpb.Value
	Reason string
	// Bad is what the score's definition says of the value.
	Bad bool
}

func hasLabels(d *pb.ScoreDefinition) bool {
	return len(d.Labels) > 0 && cmp.Or(d.DataType, "categorical") == "categorical"
}

// bounds returns the range of a definition, by default 0 to 1.
func bounds(d *pb.ScoreDefinition) (lowest, highest float64) {
	return d.GetMin(), *cmp.Or(d.Max, new(1.0))
}

func (j *Judge) labels() (labels []string) {
	for _, l := range j.Definition.Labels {
		labels = append(labels, l.Label)
	}
	return labels
}

// scale describes the valid scores, in words and as a JSON schema.
func (j *Judge) scale() (words, schema string) {
	switch {
	case hasLabels(j.Definition):
		labels := render.CompactJSON(j.labels())
		return "one of " + labels, `{"type":"string","enum":` + labels + `}`
	case j.isBinary():
		return "0 or 1", `{"type":"integer","enum":[0,1]}`
	}
	lowest, highest := bounds(j.Definition)
	return fmt.Sprintf("a number from %g to %g", lowest, highest), `{"type":"number"}`
}

func (j *Judge) isBinary() bool { return j.isBuiltIn() || j.Definition.DataType == "boolean" }

// Parse reads a reply: one JSON object, which may follow a <think> block and be in a code fence. It does not search prose for
// an object, because that could be a quotation from the judged text.
func (j *Judge) Parse(reply string) (Verdict, error) {
	text := strings.TrimSpace(reply)
	if strings.HasPrefix(text, "<think>") {
		_, text, _ = strings.Cut(text, "</think>")
	}
	text = strings.TrimPrefix(strings.Trim(text, "` \r\n"), "json")
	var fields struct {
		Reason *string
		Score  any
	}
	if json.Unmarshal([]byte(text), &fields) != nil || fields.Reason == nil {
		return Verdict{}, fmt.Errorf("%w: want a JSON object with a reason and a score, got %.80q", ErrInvalid, reply)
	}
	value := j.value(fields.Score)
	if value == nil {
		words, _ := j.scale()
		return Verdict{}, fmt.Errorf("%w: the score is %.80s, want %s", ErrInvalid, render.CompactJSON(fields.Score), words)
	}
	reason := fmt.Sprintf("%.*s", maxReasonCharacters, *fields.Reason)
	return Verdict{Value: value, Reason: reason, Bad: isBad(j.Definition, value)}, nil
}

// value returns a score in the definition's data type, or nil if it is not valid.
func (j *Judge) value(score any) *structpb.Value {
	if hasLabels(j.Definition) {
		if label, _ := score.(string); slices.Contains(j.labels(), label) {
			return structpb.NewStringValue(label)
		}
		return nil
	}
	n := number(score)
	lowest, highest := bounds(j.Definition)
	valid := score == any(n) && n >= lowest && n <= highest
	if j.isBinary() {
		valid = n == 0 || n == 1
	}
	switch {
	case !valid:
		return nil
	case j.Definition.DataType == "boolean":
		return structpb.NewBoolValue(n == 1)
	}
	return structpb.NewNumberValue(n)
}

// number returns a JSON number, 0 or 1 for a boolean, and otherwise NaN.
func number(value any) float64 {
	switch value {
	case false:
		return 0
	case true:
		return 1
	}
	if n, ok := value.(float64); ok {
		return n
	}
	return math.NaN()
}

func isBad(d *pb.ScoreDefinition, value *structpb.Value) bool {
	if label := value.GetStringValue(); label != "" {
		return !slices.ContainsFunc(d.Labels, func(l *pb.ScoreLabel) bool { return l.Good && l.Label == label })
	}
	lowest, highest := bounds(d)
	threshold := *cmp.Or(d.Threshold, new((lowest+highest)/2))
	if d.Direction == "lower" {
		return number(value.AsInterface()) > threshold
	}
	return number(value.AsInterface()) < threshold
}
