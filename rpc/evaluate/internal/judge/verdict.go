package judge

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/compose"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/spend"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/chat"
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
		labels := compose.JSON(j.labels())
		return "one of " + labels, `{"type":"string","enum":` + labels + `}`
	case j.isBinary():
		return "0 or 1", `{"type":"integer","enum":[0,1]}`
	}
	lowest, highest := bounds(j.Definition)
	return fmt.Sprintf("a number from %g to %g", lowest, highest), `{"type":"number"}`
}

func (j *Judge) isBinary() bool {
	return j.isBuiltIn() || j.IsCheck() || j.Definition.DataType == "boolean"
}

// Verdict reads the result of a call. The error is its failure, or ErrInvalid.
func (j *Judge) Verdict(result spend.Result) (Verdict, error) {
	switch {
	case result.Failure != nil:
		return Verdict{}, result.Failure
	case result.CutOff():
		return Verdict{}, fmt.Errorf("%w: it was cut off (%s); the prompt's config can raise max_tokens", ErrInvalid, result.FinishReason)
	}
	return j.parse(result.Text + result.Refusal)
}

// parse reads a reply: one JSON object, which may follow reasoning and be in a code fence. It does not search prose for
// an object, because that could be a quotation from the judged text.
func (j *Judge) parse(reply string) (Verdict, error) {
	text := withoutFence(reply)
	if !json.Valid([]byte(text)) { // the reason in a valid reply may quote a tag
		text = withoutFence(chat.WithoutReasoning(reply))
	}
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
		return Verdict{}, fmt.Errorf("%w: the score is %.80s, want %s", ErrInvalid, compose.JSON(fields.Score), words)
	}
	reason := fmt.Sprintf("%.*s", maxReasonCharacters, *fields.Reason)
	bad, _ := scoring.IsBad(j.Definition, &pb.Score{Value: value})
	return Verdict{Value: value, Reason: reason, Bad: bad}, nil
}

func withoutFence(text string) string {
	return strings.TrimPrefix(strings.Trim(strings.TrimSpace(text), "` \r\n"), "json")
}

// value returns a score in the definition's data type, or nil if it is not valid.
func (j *Judge) value(score any) *structpb.Value {
	if hasLabels(j.Definition) {
		if label, _ := score.(string); slices.Contains(j.labels(), label) {
			return structpb.NewStringValue(label)
		}
		return nil
	}
	n, isNumber := score.(float64)
	lowest, highest := bounds(j.Definition)
	valid := isNumber && n >= lowest && n <= highest
	if j.isBinary() {
		valid = slices.Contains([]any{0.0, 1.0, false, true}, score)
	}
	if score == any(true) {
		n = 1
	}
	switch {
	case !valid:
		return nil
	case j.Definition.DataType == "boolean":
		return structpb.NewBoolValue(n == 1)
	}
	return structpb.NewNumberValue(n)
}
