package console

import (
	"math"
	"sync"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// scoreDefinitions are those of a tenant, by name.
type scoreDefinitions map[string]*pb.ScoreDefinition

// A definitionReader reads them once for a page, when they are first needed.
type definitionReader func() (scoreDefinitions, error)

func newDefinitionReader(v *visit, cfg Config) definitionReader {
	return sync.OnceValues(func() (scoreDefinitions, error) {
		reply, err := graphgrpc.NewScoreServiceClient(cfg.Conn).ListDefinitions(v.ctx, &pb.ListScoreDefinitionsRequest{})
		all := scoreDefinitions{}
		for _, d := range reply.GetDefinitions() {
			all[d.Name] = d
		}
		return all, err
	})
}

// verdict returns "good" or "bad", which are also CSS classes. It is "" unless a definition decides.
func (read definitionReader) verdict(name string, r scoring.Rating) string {
	if read == nil {
		return ""
	}
	all, _ := read() // the score is still shown, without a color
	scale := scoring.New(name, all[name], scoring.Overrides{})
	if !scale.JudgesNumbers() {
		r.Number = math.NaN()
	}
	switch bad, known := scale.Judge(scoring.Ratings{r}); {
	case !known || scale.Assumption() != "":
		return ""
	case bad:
		return "bad"
	}
	return "good"
}

// ScoreVerdict returns the verdict on a number.
func (v *visit) ScoreVerdict(name string, number float64) string {
	return v.definitions.verdict(name, scoring.Rating{Number: number})
}

// ValueVerdict returns the verdict on a number, a boolean or a label.
func (v *visit) ValueVerdict(name string, value *structpb.Value) string {
	return v.definitions.verdict(name, ratingOf(value, ""))
}

func ratingOf(value *structpb.Value, label string) scoring.Rating {
	r := scoring.Rating{Number: math.NaN(), Label: label}
	switch kind := value.GetKind().(type) {
	case *structpb.Value_NumberValue:
		r.Number = kind.NumberValue
	case *structpb.Value_BoolValue:
		r.Number = map[bool]float64{false: 0, true: 1}[kind.BoolValue]
	case *structpb.Value_StringValue:
		r.Label = kind.StringValue
	}
	return r
}

func newScoreRow(v *visit, s *pb.Score) scoreRow {
	value := s.Value
	if s.DataType == "text" || s.DataType == correctionName { // such a text is no label
		value = nil
	}
	return scoreRow{Score: s, Verdict: v.definitions.verdict(s.Name, ratingOf(value, s.Label))}
}
