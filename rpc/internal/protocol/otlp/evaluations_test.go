package otlp_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	logscollector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/score"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/otlp"
)

// attributes returns OTLP's JSON for keys and their values, which are texts or numbers.
func attributes(pairs ...any) string {
	var all []string
	for pair := range slices.Chunk(pairs, 2) {
		value := fmt.Sprintf(`"doubleValue": %v`, pair[1])
		if text, ok := pair[1].(string); ok {
			value = fmt.Sprintf(`"stringValue": %q`, text)
		}
		all = append(all, fmt.Sprintf(`{"key": %q, "value": {%s}}`, pair[0], value))
	}
	return `"attributes": [` + strings.Join(all, ",") + "]"
}

func TestEvaluationsInOTLPBecomeScores(t *testing.T) {
	f := txntest.New(t)
	const traceID, spanID = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"
	const ids, event = `"traceId": "` + traceID + `", "spanId": "` + spanID + `"`, `"gen_ai.evaluation.result"`
	const name, value = "gen_ai.evaluation.name", "gen_ai.evaluation.score.value"
	options := otlp.Options{Pipeline: ingest.Pipeline{StoreScores: score.Store}}
	logs, spans := &logscollector.ExportLogsServiceRequest{}, &tracecollector.ExportTraceServiceRequest{}
	txntest.Must(0, otlp.DecodeJSON([]byte(`{"resourceLogs": [{"scopeLogs": [{"logRecords": [
		{"eventName": `+event+`, `+attributes(name, "by id", value, 4, "gen_ai.response.id", "c")+`},
		{"eventName": `+event+`, `+ids+`, `+attributes(name, "failed", "error.type", "timeout")+`},
		{"eventName": `+event+`, `+attributes(name, "no target", value, 4)+`}]}]}]}`), logs))(t)
	txntest.Must(0, otlp.DecodeJSON([]byte(`{"resourceSpans": [{"scopeSpans": [{"spans": [{`+ids+`, `+attributes(
		"gen_ai.operation.name", "chat", "gen_ai.request.model", "m", "gen_ai.response.id", "c", "session.id", "k",
		"annotations.0.annotation.name", "both forms", "annotations.0.annotation.score", 0,
		"evaluations.0.evaluation.name", "both forms", "evaluations.0.evaluation.score", 0,
		"trace.evaluations.0.evaluation.name", "trace", "trace.evaluations.0.evaluation.score", 0.5,
		"session.annotations.0.annotation.name", "session", "session.annotations.0.annotation.label", "coherent",
		"session.annotations.0.annotation.annotator_kind", "HUMAN",
	)+`, "events": [{"name": `+event+`, `+attributes(
		name, "event", value, 1, "gen_ai.evaluation.score.label", "pass", "gen_ai.evaluation.explanation", "ok",
	)+`}]}, {"traceId": "`+spanID+spanID+`", "spanId": "`+spanID+`", "links": [{`+ids+`}], `+attributes(
		"openinference.span.kind", "EVALUATOR", "evaluations.0.evaluation.name", "later", "evaluations.0.evaluation.label", "bad",
	)+`}]}]}]}`), spans))(t)
	for range 2 {
		reply := txntest.Must((&otlp.LogsService{Graph: f, Options: options}).Export(t.Context(), logs))(t).PartialSuccess
		if reply.GetRejectedLogRecords() != 1 || !strings.Contains(reply.ErrorMessage, "target") {
			t.Errorf("got %v, want the record without a target rejected", reply)
		}
		txntest.Must((&otlp.TraceService{Graph: f, Options: options}).Export(t.Context(), spans))(t)
	}
	var got []string
	for _, s := range txntest.Must((&score.Service{Graph: f}).List(t.Context(), &pb.ListScoresRequest{SessionKey: "k"}))(t).Scores {
		got = append(got, fmt.Sprintf("%s=%v %s/%s/%s %t", s.Name, s.Value.AsInterface(), s.Source, s.Label, s.Comment, s.ResponseId != ""))
	}
	slices.Sort(got)
	want := []string{
		"both forms=0 eval// true", "by id=4 eval// true", "event=1 eval/pass/ok true", "failed=timeout eval// true",
		"later=bad eval// true", "session=coherent human// false", "trace=0.5 eval// false",
	}
	if !slices.Equal(got, want) || f.Count(stored.ScoreType) != len(want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
