//test:norace-file

package apitest

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// topLevelUsage costs 0.125 USD with claude-opus-5.
func topLevelUsage(more obj) obj {
	usage := obj{"input_tokens": 20_000, "output_tokens": 1000}
	maps.Copy(usage, more)
	return usage
}

// compactedUsage costs 0.975 USD with claude-opus-5.
func compactedUsage() obj {
	compaction := obj{"type": "compaction", "input_tokens": 160_000, "output_tokens": 2000}
	return topLevelUsage(obj{"iterations": []obj{compaction, topLevelUsage(obj{"type": "message"})}})
}

func opusRequest() obj {
	return obj{"model": "claude-opus-5", "max_tokens": 9, "messages": []obj{{"role": "user", "content": "Go on."}}}
}

func opusReply(usage obj) obj {
	return obj{
		"type": "message", "role": "assistant", "model": "claude-opus-5", "stop_reason": "end_turn", "usage": usage,
		"content": []obj{{"type": "text", "text": "Done."}},
	}
}

// usageSenders send a call with a usage object, and return the warnings.
func usageSenders() map[string]func(*rig, obj) string {
	export := func(r *rig, output any) string {
		_, warning, err := r.tryExport(spans(testSpan(1, 1, 0, obj{
			"openinference.span.kind": "LLM", "llm.model_name": "claude-opus-5", "input.value": message.JSONText(opusRequest()),
			"llm.token_count.prompt": 20_000, "llm.token_count.completion": 1000, "output.value": message.JSONText(output),
		})))
		if err != nil {
			r.t.Fatal(err)
		}
		return warning
	}
	load := func(r *rig, row obj, asCalls bool) string {
		_, reports := chatRig{r}.importChats(message.JSONText(row), importer.Options{AsCalls: asCalls})
		return reports
	}
	chat := func(usage obj) obj {
		return obj{"messages": []obj{{"role": "user", "content": "Go on."}, opusReply(usage)}}
	}
	return map[string]func(*rig, obj) string{
		"a call": func(r *rig, usage obj) string {
			return fmt.Sprint(r.record(obj{"input": opusRequest(), "output": opusReply(usage)}).Warnings)
		},
		"a span": func(r *rig, usage obj) string { return export(r, opusReply(usage)) },
		"LangChain's span": func(r *rig, usage obj) string {
			answer := obj{"type": "ai", "content": "Done.", "usage_metadata": topLevelUsage(nil), "response_metadata": obj{"usage": usage}}
			return export(r, obj{"generations": [][]obj{{{"text": "Done.", "message": answer}}}})
		},
		"a generation": func(r *rig, usage obj) string {
			body := obj{"id": "g", "traceId": "t", "model": "claude-opus-5", "input": "Go on.", "output": "Done.", "usageDetails": usage}
			return r.web(nil).tryEvents(langfuseEvent("generation-create", 1, body)).want(207, `"errors":[]`).text
		},
		"a log": func(r *rig, usage obj) string {
			return load(r, obj{"request": opusRequest(), "response": opusReply(usage)}, false)
		},
		"a chat":          func(r *rig, usage obj) string { return load(r, chat(usage), false) },
		"a chat as calls": func(r *rig, usage obj) string { return load(r, chat(usage), true) },
	}
}

func TestBilledUsageCountsOnceOrIsReported(t *testing.T) {
	t.Parallel()
	advisor := obj{"type": "advisor_message", "model": "claude-fable-5", "input_tokens": 20_000, "output_tokens": 1000} // 0.25 USD
	declined := func(output int) obj {
		attempt := obj{"type": "message", "model": "claude-fable-5", "input_tokens": 20_000, "output_tokens": output}
		return topLevelUsage(obj{"iterations": []obj{attempt, topLevelUsage(obj{"type": "fallback_message", "model": "claude-opus-5"})}})
	}
	for sender, send := range usageSenders() {
		for name, c := range map[string]struct {
			usage  obj
			cost   float64
			warned bool
		}{
			"compaction":                {compactedUsage(), 0.975, false},
			"fast mode":                 {topLevelUsage(obj{"service_tier": "standard", "speed": "fast"}), 0.25, false},
			"advisor":                   {topLevelUsage(obj{"iterations": []obj{topLevelUsage(obj{"type": "message"}), advisor}}), 0.375, false},
			"an attempt with output":    {declined(1000), 0.375, false},
			"an attempt without output": {declined(0), 0.125, true},
		} {
			t.Run(sender+" with "+name, func(t *testing.T) {
				r := start(t)
				if got := send(r, c.usage); strings.Contains(got, "iterations") != c.warned {
					t.Errorf("got the warnings %q, want one about steps: %t", got, c.warned)
				}
				send(r, c.usage)
				r.wantCost(c.cost)
			})
		}
	}
}

// A usage without its steps is stored exactly as 0.8.0 stored one with them.
func TestACallThatWasStoredWithoutItsStepsKeepsItsTokens(t *testing.T) {
	t.Parallel()
	for _, sender := range []string{"a call", "a span", "a generation"} {
		r, send := start(t), usageSenders()[sender]
		send(r, topLevelUsage(nil))
		if got := send(r, compactedUsage()); !strings.Contains(got, "keeps its tokens") {
			t.Errorf("%s: got the warnings %q", sender, got)
		}
		r.wantCost(0.125)
	}
}

func TestAReportWithoutStepsMergesWithOneThatHasThem(t *testing.T) {
	t.Parallel()
	attributes := func(more obj) obj {
		all := obj{
			"gen_ai.operation.name": "chat", "gen_ai.request.model": "claude-opus-5",
			"gen_ai.usage.input_tokens": 20_000, "gen_ai.usage.output_tokens": 1000,
		}
		maps.Copy(all, more)
		return all
	}
	outer, inner := spans(testSpan(1, 1, 0, attributes(nil))), spans(testSpan(1, 2, 1, attributes(obj{"gen_ai.usage.raw": compactedUsage()})))
	first, second := start(t), start(t)
	first.ingest(outer, inner)
	first.wantCost(0.975)
	second.ingest(inner, outer)
	second.wantCost(0.975)
}

func TestAnAdvisorCountsOnceUnderItsModel(t *testing.T) {
	t.Parallel()
	steps := []obj{topLevelUsage(obj{"type": "message"}), topLevelUsage(obj{"type": "advisor_message", "model": "claude-fable-5"})}
	usage := topLevelUsage(obj{"iterations": steps})
	attributes := obj{"gen_ai.operation.name": "chat", "gen_ai.request.model": "claude-opus-5", "gen_ai.usage.raw": usage}
	r := start(t)
	r.ingest(spans(testSpan(1, 2, 1, attributes)), spans(testSpan(1, 1, 0, attributes)))
	r.wantCost(0.375)
	if got := r.usageBy("model"); len(got.Rows) != 2 || got.Total.Calls != 1 {
		t.Errorf("got %v, want a row for each model, and one call", got)
	}
	r.checkState()
	judge := start(t)
	aside := &pb.RecordAsideRequest{Agent: "judge", Model: "claude-opus-5", Usage: callRequest(t, obj{"usage": usage}).Usage}
	must[*pb.RecordAsideResponse](t)(judge.calls().RecordAside(judge.ctx(), aside))
	judge.wantCost(0.375)
	for want, more := range map[float64]obj{1: {"cost": 1}, 0.25: {"input_tokens": 40_000, "output_tokens": 2000}} { // of a gateway
		r := start(t)
		more["iterations"] = steps
		usageSenders()["a call"](r, topLevelUsage(more))
		r.wantCost(want)
	}
}

// recordAdvised records a call of ada that costs 0.125 USD, and whose advisor costs 0.25.
func (r *rig) recordAdvised() {
	steps := []obj{topLevelUsage(obj{"type": "message"}), topLevelUsage(obj{"type": "advisor_message", "model": "claude-fable-5"})}
	r.record(obj{"session_metadata": asUser("ada"), "input": opusRequest(), "output": opusReply(topLevelUsage(obj{"iterations": steps}))})
}

func TestAnAdvisorFollowsItsCall(t *testing.T) {
	t.Parallel()
	wantOneCall := func(when string, r *rig) {
		t.Helper()
		r.wantCost(0.375)
		if got := r.usageBy("model"); len(got.Rows) != 2 || got.Total.Calls != 1 {
			t.Errorf("%s: got %v, want a row for each model, and one call", when, got)
		}
	}
	f := startForgetful(t)
	f.recordAdvised()
	export, _ := f.exportAs(&pb.ExportRequest{})
	f.eraseNow(&pb.EraseRequest{User: "ada"})
	if got := f.usageBy("model"); len(got.Rows) > 0 {
		t.Errorf("after the erasure: got %v", got)
	}

	copied := startArchiveRig(t)
	must[*pb.ImportResponse](t)(copied.importChunks(export...))
	wantOneCall("imported", copied.rig)
	copied.archiveEverySession()
	wantOneCall("archived", copied.rig)
	copied.expireEverySession()
	wantOneCall("expired", copied.rig)
}

func TestTheConsoleShowsTheCostOfAnAdvisor(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.recordAdvised()
	r.browser().page("usage?days=all", "data-item>claude-fable-5<", "0.2500")
}

func TestARequestStatesTheSpeedAndTheCacheLifetimeThatASpanLacks(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		model, parameters, speed string
		cost                     float64
	}{
		{"claude-opus-5", `{"speed": "fast"}`, "", 1.25},
		{"claude-opus-5", `{"speed": "fast"}`, "standard", 0.625},
		{"gpt-6-astra", `{"prompt_cache_options": {"ttl": "12h"}}`, "", 2.5},
		{"gpt-6-astra", `{"prompt_cache_options": {"ttl": "30m"}}`, "", 1.25},
	} {
		r := start(t)
		r.ingest(spans(testSpan(1, 1, 0, obj{
			"openinference.span.kind": "LLM", "llm.model_name": c.model, "llm.invocation_parameters": c.parameters,
			"gen_ai.usage.raw": obj{"prompt_tokens": 100_000, "cache_write_tokens": 100_000, "speed": c.speed},
		})))
		r.wantCost(c.cost)
	}
}

func TestUsageWarnsOfATierUntilItHasAPrice(t *testing.T) {
	t.Parallel()
	r := start(t)
	warnings := func() []string {
		return must[*pb.UsageResponse](t)(r.usage().Usage(r.ctx(), &pb.UsageRequest{})).Warnings
	}
	for _, tier := range []string{"default", "on_demand", "flex", "scale"} {
		r.record(obj{"call_id": tier, "output": tier, "model": "gpt-6-astra", "service_tier": tier, "usage": obj{"input_tokens": 100_000}})
	}
	r.wantCost(3.5)
	if got := warnings(); len(got) != 1 || !strings.Contains(got[0], `"scale" of "gpt-6-astra"`) {
		t.Errorf("got the warnings %q, want one of the tier scale", got)
	}
	price := &pb.ModelPrice{Model: "gpt-6-astra", Tiers: []*pb.PriceTier{{ServiceTier: "scale", Input: new(20.0), Output: new(1.0)}}}
	must[*pb.PriceTable](t)(r.usage().UpdatePrices(r.ctx(), &pb.UpdatePricesRequest{Prices: []*pb.ModelPrice{price}, Defaults: "on"}))
	r.wantCost(4.5)
	if got := warnings(); len(got) > 0 {
		t.Errorf("got the warnings %q, want none", got)
	}
}

func TestTheLargestStepDecidesTheSizeTier(t *testing.T) {
	t.Parallel()
	tier := &pb.PriceTier{AboveInputTokens: 200_000, Input: new(2.0), Output: new(0.0)}
	price := &pb.ModelPrice{Model: "claude-opus-5", Input: new(1.0), Output: new(0.0), Tiers: []*pb.PriceTier{tier}}
	for sender, send := range usageSenders() {
		for compacted, want := range map[int]float64{190_000: 0.21, 210_000: 0.46} {
			t.Run(fmt.Sprint(sender, " ", compacted), func(t *testing.T) {
				r := start(t)
				r.setPrices(&pb.UpdatePricesRequest{Prices: []*pb.ModelPrice{price}})
				compaction := obj{"type": "compaction", "input_tokens": compacted, "output_tokens": 2000}
				send(r, topLevelUsage(obj{"iterations": []obj{compaction, topLevelUsage(obj{"type": "message"})}}))
				r.wantCost(want)
			})
		}
	}
}
