//test:norace-file

package apitest

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// exchangeSenders send the bodies of a provider's call, and return the warnings. n tells calls apart.
func exchangeSenders() map[string]func(r *rig, n int, request, reply obj) string {
	load := func(r *rig, n int, request obj, reply any) string {
		row := obj{"session_id": fmt.Sprint("chat-", n), "request": request, "response": reply}
		_, reports := chatRig{r}.importChats(message.JSONText(row), importer.Options{})
		return reports
	}
	return map[string]func(*rig, int, obj, obj) string{
		"a call": func(r *rig, n int, request, reply obj) string {
			return fmt.Sprint(r.record(obj{"session_key": fmt.Sprint("chat-", n), "input": request, "output": reply}).Warnings)
		},
		"a span": func(r *rig, n int, request, reply obj) string {
			_, warning, err := r.tryExport(spans(testSpan(byte(n), byte(n), 0, obj{
				"openinference.span.kind": "LLM", "input.value": message.JSONText(request), "output.value": message.JSONText(reply),
			})))
			if err != nil {
				r.t.Fatal(err)
			}
			return warning
		},
		"a log":             func(r *rig, n int, request, reply obj) string { return load(r, n, request, reply) },
		"a log of a stream": func(r *rig, n int, request, reply obj) string { return load(r, n, request, eventsOf(reply)) },
	}
}

// eventsOf returns a stream with the usage of a reply of Anthropic, the Responses API or Gemini.
func eventsOf(reply obj) []obj {
	switch {
	case reply["type"] == "message":
		return []obj{{"type": "message_start", "message": reply}, {"type": "message_delta", "delta": obj{"stop_reason": "compaction"}}}
	case reply["object"] == "response":
		return []obj{{"type": "response.created"}, {"type": "response.completed", "response": reply}}
	}
	return []obj{{"candidates": []obj{}}, reply}
}

// compactionReply costs 0.25 USD.
func compactionReply(summary string) obj {
	steps := []obj{{"type": "compaction", "input_tokens": 40_000, "output_tokens": 2000}}
	reply := opusReply(obj{"input_tokens": 0, "output_tokens": 0, "iterations": steps})
	reply["content"] = []obj{{"type": "compaction", "content": strings.Repeat(summary, 20)}}
	return reply
}

func TestACallWithOnlyACompactionCountsOnce(t *testing.T) {
	t.Parallel()
	for sender, send := range exchangeSenders() {
		t.Run(sender, func(t *testing.T) {
			r := start(t)
			for range 2 {
				got := send(r, 1, opusRequest(), compactionReply("The user plans a trip. "))
				keepsSummary := sender != "a log of a stream"
				if strings.Contains(got, "skipped") || keepsSummary && strings.Contains(got, "not understood") {
					t.Errorf("got the reports %q", got)
				}
				r.wantCost(0.25)
			}
			send(r, 2, opusRequest(), compactionReply("The user wants a refund. "))
			r.wantCost(0.5)
		})
	}
}

func TestAChatWithOnlyACompactionCountsOnce(t *testing.T) {
	t.Parallel()
	for _, asCalls := range []bool{false, true} {
		r := start(t)
		chat := obj{"messages": []obj{{"role": "user", "content": "Go on."}, compactionReply("The user plans a trip. ")}}
		for range 2 {
			chatRig{r}.importChats(message.JSONText(chat), importer.Options{AsCalls: asCalls})
			r.wantCost(0.25)
		}
	}
}

func TestACallThatWasStoredWithZeroTokensKeepsThem(t *testing.T) {
	t.Parallel()
	for _, sender := range []string{"a call", "a span"} {
		r, send := start(t), exchangeSenders()[sender]
		reply := compactionReply("The user plans a trip. ")
		earlier := maps.Clone(reply)
		earlier["usage"] = obj{"input_tokens": 0, "output_tokens": 0}
		send(r, 1, opusRequest(), earlier)
		if got := send(r, 1, opusRequest(), reply); !strings.Contains(got, "keeps its tokens") {
			t.Errorf("%s: got the warnings %q", sender, got)
		}
		r.wantCost(0)
	}
}

func TestARequestBodyDecidesThePriceUnlessTheReplyDoes(t *testing.T) {
	t.Parallel()
	openAI := func(options, breakpoint obj) obj {
		first := obj{"role": "user", "content": []obj{{"type": "input_text", "text": "Read this.", "prompt_cache_breakpoint": breakpoint}}}
		input := []obj{first, {"role": "assistant", "content": "I have."}, {"role": "user", "content": "Go on."}}
		return obj{"model": "gpt-6-astra", "input": input, "prompt_cache_options": options}
	}
	written := func(lifetimes obj) obj {
		details := obj{"cache_write_tokens": 100_000, "cache_write_tokens_details": lifetimes}
		return obj{
			"object": "response", "model": "gpt-6-astra",
			"usage":  obj{"input_tokens": 100_000, "output_tokens": 0, "input_tokens_details": details},
			"output": []obj{{"type": "message", "role": "assistant", "content": []obj{{"type": "output_text", "text": "Done."}}}},
		}
	}
	flex := obj{"model": "gemini-2.5-pro", "contents": []obj{{"role": "user", "parts": []obj{{"text": "Go on."}}}}, "serviceTier": "flex"}
	gemini := func(member, tier string) obj {
		return obj{
			"modelVersion": "gemini-2.5-pro", "usageMetadata": obj{"promptTokenCount": 100_000, member: tier},
			"candidates": []obj{{"finishReason": "STOP", "content": obj{"role": "model", "parts": []obj{{"text": "Done."}}}}},
		}
	}
	long, explicit := obj{"ttl": "12h"}, obj{"mode": "explicit"}
	for name, c := range map[string]struct {
		request, reply obj
		cost           float64
	}{
		"12 hours":                    {openAI(long, nil), written(nil), 2.5},
		"a breakpoint of 12 hours":    {openAI(explicit, long), written(nil), 2.5},
		"a short implicit breakpoint": {openAI(nil, long), written(nil), 1.25},
		"a short breakpoint":          {openAI(long, obj{"ttl": "30m"}), written(nil), 1.25},
		"short writes":                {openAI(long, nil), written(obj{"ttl_12h_tokens": 0, "ttl_30m_tokens": 100_000}), 1.25},
		"flex":                        {flex, gemini("serviceTier", ""), 0.0625},
		"flex refused":                {flex, gemini("serviceTier", "standard"), 0.125},
		"flex refused by Vertex AI":   {flex, gemini("trafficType", "ON_DEMAND"), 0.125},
	} {
		for sender, send := range exchangeSenders() {
			t.Run(name+" in "+sender, func(t *testing.T) {
				r := start(t)
				for n := 1; n <= 3; n++ { // the server recognizes the messages of a repeated request
					reply := maps.Clone(c.reply)
					reply["id"] = fmt.Sprint("resp_", n)
					send(r, n, c.request, reply)
					r.wantCost(float64(n) * c.cost)
				}
			})
		}
	}
}
