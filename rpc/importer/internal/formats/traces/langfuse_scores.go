package traces

import (
	"cmp"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/langfuse/legacy"
)

// scores translates the scores of a trace.
func (t *trace) scores(out *records.Builder, where string) (scores []*pb.Score) {
	for _, raw := range jsonvalue.Elements(jsonvalue.Embedded(t.Fields["scores"])) {
		f, _ := jsonvalue.ParseFields(raw)
		if f == nil {
			out.NoteOnce("scores", where, "has only the ids of its scores, so they are not imported")
			continue
		}
		f = langfuseSpelling.apply(f)
		// An export has the number of a category, or 0, in place of a value that is text.
		if text := cmp.Or(f.FirstText("longStringValue"), f.FirstText("stringValue")); text != "" &&
			!slices.Contains([]string{"NUMERIC", "BOOLEAN"}, f.FirstText("dataType")) {
			f = f.With("value", jsonvalue.Quote(text))
		}
		s, err := legacy.Score(legacy.Event{Body: eventBody(out, f.With("traceId", t.Fields["id"]))})
		if err != nil {
			out.Problem(where, "score %q: %v", records.CutLong(f.FirstText("name")), err)
			continue
		}
		s.Id = cmp.Or(s.Id, records.DeriveID(out.Mapping, "score", s.TraceId, jsonvalue.Compact(raw)))
		s.Timestamp = cmp.Or(s.Timestamp, t.start)
		scores = append(scores, s)
	}
	return scores
}
