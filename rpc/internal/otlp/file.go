package otlp

import (
	"maps"
	"slices"

	logscollector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/record"
)

// A File translates the export requests of a file for the importer. All parts of a trace are at hand, so nothing waits.
type File struct{ request Request }

// Add translates one export request in OTLP/JSON, of log records or else of spans. problems describes what was left out.
func (f *File) Add(body []byte, isLogs bool) (problems string, err error) {
	r := &f.request
	r.problems = nil
	if r.traces == nil {
		r.traces, r.options.WithoutContent = map[string]*trace{}, true
	}
	if isLogs {
		req := &logscollector.ExportLogsServiceRequest{}
		if err = DecodeJSON(body, req); err == nil {
			r.addLogs(req)
		}
	} else {
		req := &tracecollector.ExportTraceServiceRequest{}
		if err = DecodeJSON(body, req); err == nil {
			r.addTraces(req)
		}
	}
	return r.Message(), err
}

// Finish returns the calls and the tool executions, each with the session of its ancestors. Several calls may report one
// span. incomplete has the spans whose log records hold messages but no answer.
func (f *File) Finish() (calls []*record.Call, executions []*record.Execution, incomplete []string) {
	for _, t := range f.request.order {
		t.begin()
		now := newTree(t.links)
		for _, c := range t.calls {
			calls = append(calls, now.place(c))
		}
		assembled, _ := t.derivedCalls(now)
		calls = append(calls, assembled...)
		for _, e := range t.executions {
			executions = append(executions, t.prepare(e, now))
		}
		for _, id := range slices.Sorted(maps.Keys(t.fragments)) {
			if !slices.ContainsFunc(assembled, func(c *record.Call) bool { return c.SpanID == id }) {
				incomplete = append(incomplete, id)
			}
		}
	}
	return calls, executions, incomplete
}
