//test:norace-file

package apitest

import (
	"fmt"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
)

func (r chatRig) wantOneTimedCall(model string, latencyMs, cost float64) {
	r.t.Helper()
	got := must[*pb.UsageResponse](r.t)(graphgrpc.NewUsageServiceClient(r.conn).Usage(r.ctx(), &pb.UsageRequest{Model: &model})).Total
	if got.GetCalls() != 1 || got.GetLatency().GetMeanMs() != latencyMs || got.GetCost() != cost {
		r.t.Errorf("%s: got %v, want one call of %v ms and %v USD", model, got, latencyMs, cost)
	}
}

func TestImportAgainWithLatencyAndCost(t *testing.T) {
	t.Parallel()
	r := chatRig{startNodes(t, 1)[0]}
	const question = `{"role":"user","content":"Why?"}`
	const amounts = `"elapsed":1.25,"spend":0.5`
	for name, log := range map[string]string{
		"table":   "prompt;response;model;timestamp;elapsed;spend\nWhy?;So.;NAME;2025-03-01T12:00:00Z;1,250;$0,50\n",
		"undated": `{"prompt":"Why?","response":"So.","model":"NAME",` + amounts + `}`,
		"rows":    "conversation_id,role,content,model,elapsed,spend\nNAME,user,Why?,,,\nNAME,assistant,So.,NAME,1.25,0.5\n",
		"turns":   "conversation_id,prompt,response,model,elapsed,spend\nNAME,Why?,So.,NAME,1.25,0.5\n",
		"chat":    `{"model":"NAME","messages":[` + question + `,{"role":"assistant","content":"So."}],` + amounts + `}`,
		"request": `{"request":{"model":"NAME","messages":[` + question + `]},"response":"So.",` + amounts + `}`,
	} {
		for _, asCalls := range []bool{false, true} {
			model := fmt.Sprint(name, "-", asCalls)
			load := func(dryRun bool, meanings ...string) string {
				_, reports := r.importChats(strings.ReplaceAll(log, "NAME", model), importer.Options{AsCalls: asCalls, DryRun: dryRun, Meanings: meanings})
				return reports
			}
			for _, reports := range []string{load(true), load(false)} {
				if !strings.Contains(reports, "elapsed=latency_s") || !strings.Contains(reports, "spend=cost") {
					t.Errorf("%s: got %q, want both suggestions", model, reports)
				}
			}
			r.wantOneTimedCall(model, 0, 0)
			meanings := []string{"elapsed=latency_s"}
			cost := 0.0
			if asCalls {
				meanings = append(meanings, "spend=cost")
				cost = 0.5
			}
			if reports := load(false, meanings...) + load(false, meanings...); strings.Contains(reports, "latenc") {
				t.Errorf("%s: got %q for the right columns", model, reports)
			}
			if reports := load(false, "spend=latency_s"); !strings.Contains(reports, notStored) {
				t.Errorf("%s: got %q for another latency", model, reports)
			}
			r.wantOneTimedCall(model, 1250, cost)
		}
	}
}

func TestImportAgainNotesValuesThatALiveCallContradicts(t *testing.T) {
	t.Parallel()
	r := chatRig{startNodes(t, 1)[0]}
	r.recordJSON(`{"session_key":"desk","call_id":"chatcmpl-1","model":"small","input":"Why?","output":"So.",
		"start_time":"2025-03-01T12:00:00Z","end_time":"2025-03-01T12:00:02Z","usage":{"prompt_tokens":9,"completion_tokens":2,"cost":0.25}}`)
	const log = "conversation_id,role,content,response_id,prompt_tokens,elapsed,spend\ndesk,user,Why?,,,,\ndesk,assistant,So.,chatcmpl-1,"
	for values, want := range map[string]string{"9,2,0.25": "", "8,2,0.25": "tokens", "9,3,0.25": "latencies", "9,2,1": "costs"} {
		_, reports := r.importChats(log+values, importer.Options{AsCalls: true, Meanings: []string{"elapsed=latency_s", "spend=cost"}})
		if got, _, _ := strings.Cut(strings.TrimPrefix(reports, "note: stated "), " "+notStored); got != want {
			t.Errorf("%s: got %q, want a note of %q", values, reports, want)
		}
	}
	r.wantOneTimedCall("small", 2000, 0.25)
}
