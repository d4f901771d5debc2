package conversation

// This file reads the columns that the user has named as a latency or a cost, and suggests such columns.

import (
	"math"
	"regexp"
	"slices"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
)

// maxSearchedRows bounds the rows of a file in which such columns are looked for.
const maxSearchedRows = 200

// These match the plain form of a name.
var (
	likelyLatency = regexp.MustCompile(`latency|duration|elapsed|took|timetaken|seconds|^(time)?(ms|s|secs?)$|` +
		`(response|resp|request|run|total|wall|processing|generation|inference|execution)(time|ms|sec)`)
	likelyCost  = regexp.MustCompile(`cost|spend|usd`)
	otherAmount = regexp.MustCompile(`input|output|prompt|token|cache|audio|video|timeout|max|cent`)
)

func (d *Details) readColumns(f jsonvalue.Fields) {
	d.cost = f.Amount(input.CostColumn)
	if seconds := f.Amount(input.SecondsColumn); seconds != nil {
		d.latencyMs = int64(math.Round(*seconds * 1000))
	}
}

func namesLatency(s *records.Builder) bool {
	return s.Source.Columns.HasTarget(input.SecondsColumn) || s.Source.Columns.HasTarget("latency_ms")
}

// withCost adds a cost to the usage of a call. Either may be nil.
func withCost(usage *structpb.Struct, cost *float64) *structpb.Struct {
	if cost == nil {
		return usage
	}
	if usage == nil {
		usage = &structpb.Struct{Fields: map[string]*structpb.Value{}}
	}
	usage.Fields["total_cost"] = structpb.NewNumberValue(*cost)
	return usage
}

// noteLikelyColumns notes the members of a row that may be the unread latency or cost of its answer.
func noteLikelyColumns(s *records.Builder, answer *Message, row jsonvalue.Fields) {
	isLog := slices.Contains([]string{dialectOpenAI, dialectAnthropic, dialectGemini, dialectPrompts, dialectShareGPT}, s.FormatName)
	if !isLog || len(row) == 0 || s.SearchedRows >= maxSearchedRows {
		return
	}
	s.SearchedRows++
	for _, p := range records.Flatten(row) {
		plain := jsonvalue.PlainKey(p.Key)
		name := records.CutLong(p.Key)
		amount := jsonvalue.Fields{name: jsonvalue.Quote(p.Value)}.Amount(name)
		switch {
		case amount == nil, *amount == 0, otherAmount.MatchString(plain):
		case likelyLatency.MatchString(plain) && answer.latencyMs == 0 && !namesLatency(s):
			s.NoteOnce("latency", answer.Where, "%q is not read as the latency; pass --column %q if it is in seconds, or --column %q "+
				"if it is in milliseconds", name, name+"=latency_s", name+"=latency_ms")
		case likelyCost.MatchString(plain) && !s.Source.Columns.HasTarget(input.CostColumn):
			s.NoteOnce("cost", answer.Where, "%q is not read as the cost; if it is in USD, pass --as-calls --column %q", name, name+"=cost")
		}
	}
}
