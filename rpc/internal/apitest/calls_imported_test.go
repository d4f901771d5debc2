//test:norace-file

package apitest

import (
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
)

func TestMaskedHistoryWarnsOnceAfterAnImport(t *testing.T) {
	t.Parallel()
	for question, want := range map[string]string{"I am ada@example.com": "imported", "I am Ada": ""} {
		source := start(t).redact()
		source.record(obj{"session_key": "k", "input": question, "output": "r1"})
		r := startOtherCluster(t, fsm.FeatureLevel).redact()
		r.importFrom(source)
		r.wantWarnings(obj{"session_key": "k", "input": say(question, "a:r1", "q2"), "output": "r2"}, want)
		r.wantWarnings(obj{"session_key": "k", "input": say(question, "a:r1", "q2", "a:r2", "q3"), "output": "r3"}, "")
	}
}

func TestSendersListsMaskedHistoryAfterAnImport(t *testing.T) {
	t.Parallel()
	source := start(t).redact()
	source.record(obj{"session_key": "k", "input": "I am ada@example.com", "output": "r1"})
	r := startOtherCluster(t, fsm.FeatureLevel).redact()
	r.importFrom(source)
	r.ingest(spans(chatSpan(1, 2, 1, "I am ada@example.com", "a:r1", "q2", "a:r2"), keySpan(1, 1, 0, "k")))
	r.web(nil).call("GET /v1/senders", "").want(200, `"reason":"imported"`)
}
