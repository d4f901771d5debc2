package compat

import (
	"fmt"
	"strings"
	"time"
)

// writeHungProvider records two days. On the second, the application cancels three calls in ten, which have no answer.
func writeHungProvider(w *writer) {
	secondDay := time.Date(2026, 3, 2, 0, 0, 0, 0, time.UTC)
	var calls []string
	for i := -50; i < 50; i++ {
		ending := `"output": "On its way."`
		if i >= 0 && i%10 < 3 {
			ending = `"error": "CancelledError()"`
		}
		end := secondDay.Add(time.Duration(i) * time.Minute).Format(time.RFC3339)
		calls = append(calls, fmt.Sprintf(`{"session_key": "order%d", "model": "m-1", "input": "Where?", "end_time": %q, %s}`, i, end, ending))
	}
	w.post("/v1/calls:batch", `{"calls": [%s]}`, strings.Join(calls, ","))
	w.read("/v1/usage/changes?after=2026-03-02T00:00:00Z&before=2026-03-03T00:00:00Z")
}

// writeUnansweredCall sends the spans of an aborted stream, which have no status.
func writeUnansweredCall(w *writer) {
	w.sendKioskSpan("aborted", modelSpan, rootSpan, "", "gen_ai.operation.name", "chat", "gen_ai.prompt", "Where?")
	w.sendKioskSpan("aborted", rootSpan, "", "", "gen_ai.operation.name", "invoke_agent")
	w.read("/v1/calls /v1/traces")
}
