package otlp

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	commonpb "go.opentelemetry.io/proto/otlp/common/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// editTexts replaces each attribute that is a text.
func editTexts(s *tracepb.Span, edit func(key, text string) string) {
	for i, kv := range s.Attributes {
		if text := kv.GetValue().GetStringValue(); text != "" {
			s.Attributes[i] = textAttribute(kv.Key, edit(kv.Key, text))
		}
	}
}

// dropFlattened removes flattened messages, as an SDK does at its limit on attributes.
func dropFlattened(s *tracepb.Span, drops func(index int) bool) {
	s.DroppedAttributesCount = 1
	s.Attributes = slices.DeleteFunc(s.Attributes, func(kv *commonpb.KeyValue) bool {
		prefix, index, _ := flattenedKey(kv.Key)
		return prefix != "" && drops(index)
	})
}

// spanNotes give a model span a warning. input is what it has without one.
var spanNotes = map[string]func(s *tracepb.Span, input []message.Message){
	"first attributes dropped": func(s *tracepb.Span, input []message.Message) {
		dropFlattened(s, func(index int) bool { return index < max(1, len(input)-6) })
	},
	"last attributes dropped": func(s *tracepb.Span, input []message.Message) {
		dropFlattened(s, func(index int) bool { return index >= min(6, len(input)-1) })
	},
	"cut-off values": func(s *tracepb.Span, _ []message.Message) {
		editTexts(s, func(_, text string) string { return truncate.Bytes(text, 120) })
	},
	"credentials": func(s *tracepb.Span, _ []message.Message) {
		editTexts(s, func(key, text string) string {
			if rest, isObject := strings.CutPrefix(text, `{"`); isObject && slices.Contains(keysOf[rawRequest], key) {
				return `{"api_key":"sk-secret","` + rest
			}
			return text
		})
		s.Attributes = append(s.Attributes, textAttribute("http.request.header.authorization", "Bearer sk-secret"))
	},
	"masking": func(s *tracepb.Span, input []message.Message) {
		if first := withoutInstructions(input)[0].Text(); first != "" {
			editTexts(s, func(_, text string) string { return strings.ReplaceAll(text, first, message.Redacted) })
		}
	},
	"tool call without its result": func(s *tracepb.Span, input []message.Message) {
		i := slices.IndexFunc(input, func(m message.Message) bool { return m.ToolCallID != "" })
		if i < 0 {
			return
		}
		id := input[i].ToolCallID
		editTexts(s, func(key, text string) string {
			if strings.HasSuffix(key, "tool_call_id") && text == id {
				return "other"
			}
			if at := strings.LastIndex(text, `"`+id+`"`); at >= 0 {
				return text[:at+1] + "other" + text[at+1+len(id):]
			}
			return text
		})
	},
}

// withNote returns the model spans of some requests that have a history, each with a note unless that is nil.
func withNote(requests []*export, note func(*tracepb.Span, []message.Message)) (noted []*export) {
	for _, req := range requests {
		req = proto.CloneOf(req)
		found := false
		for _, resource := range req.ResourceSpans {
			for _, scope := range resource.ScopeSpans {
				scope.Spans = slices.DeleteFunc(scope.Spans, func(s *tracepb.Span) bool {
					c := (&Request{}).read(s, nil).call
					if c == nil || len(withoutInstructions(c.Input)) < 3 {
						return true
					}
					found = true
					if note != nil {
						note(s, c.Input)
					}
					return false
				})
			}
		}
		if found {
			noted = append(noted, req)
		}
	}
	return noted
}

func TestTheCacheChangesNoCaptureWithANote(t *testing.T) {
	for name, requests := range capturedRequests(t) {
		plain := withNote(requests, nil)
		if plain == nil {
			continue
		}
		t.Run(name, func(t *testing.T) {
			cache := request.NewCache(1 << 20)
			ingestAll(t, plain, cache, Options{})
			for i, kind := range slices.Sorted(maps.Keys(spanNotes)) {
				if testing.Short() && i%3 != len(name)%3 { // each capture gets two of the notes
					continue
				}
				t.Run(kind, func(t *testing.T) { wantSameWith(t, withNote(plain, spanNotes[kind]), cache, Options{}) })
			}
		})
	}
}

// The gaps of a history come and go as it is continued and forked.
func TestTheCacheChangesNoGeneratedTraceWithGaps(t *testing.T) {
	seeds := uint64(600)
	if testing.Short() {
		seeds = 21
	}
	kinds := append(slices.Sorted(maps.Keys(spanNotes)), "none")
	for seed := range seeds {
		random := rand.New(rand.NewPCG(seed, 85))
		history := []chat{{"role": "system", "content": "Be brief."}, {"role": "user", "content": "hello"}}[seed%2:]
		var requests []*export
		for i := range 12 {
			round := toolRound(fmt.Sprint("t", i))
			switch random.IntN(16) {
			case 0, 1:
				round[1] = chat{"role": "user", "content": "stop"}
			case 2, 3: // the late result of an earlier call
				round = slices.Insert(round, 1, toolRound(fmt.Sprint("t", i-1))[1])
			case 4:
				round[0] = chat{"role": "assistant", "content": "no call"}
			case 5:
				round[1]["content"] = message.Redacted
			case 6:
				round[1] = chat{"role": "critic", "content": "wrong"}
			case 7:
				round[1]["unknown"] = "a text that no reader takes"
			case 8:
				round[1]["content"] = strings.Repeat("long ", 40)
			case 9:
				history = history[:max(min(2, len(history)), len(history)-4)]
			}
			history = slices.Concat(history, round)
			next := []*export{chatSpan(int(seed%3), "key", i+1, append(slices.Clone(history), chat{"role": "assistant", "content": "done"}))}
			if random.IntN(4) > 0 {
				next = withNote(next, spanNotes[kinds[seed%uint64(len(kinds))]])
			}
			requests = append(requests, next...)
		}
		options := Options{WithoutContent: random.IntN(4) == 0}
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { wantSameWith(t, requests, request.NewCache(1<<20), options) })
	}
}

func TestASpanWithANoteCostsWhatIsNewInIt(t *testing.T) {
	const runs, flattenedAndRaw = 2, 2
	for kind, note := range spanNotes {
		for convention := range 3 {
			// A cut-off text has no history, and a placeholder keeps the raw request from completing any message.
			isReadWhole := kind == "cut-off values" && convention != flattenedAndRaw || kind == "masking" && convention == flattenedAndRaw
			if isReadWhole {
				continue
			}
			var allocations []float64
			for _, messages := range []int{20, 200} {
				service := &TraceService{Graph: txntest.New(t), Cache: request.NewCache(1 << 20)}
				history := []chat{{"role": "system", "content": "Be brief."}, {"role": "user", "content": "hello"}}
				var requests []*export
				for len(requests) < runs+2 {
					history = slices.Concat(history, toolRound(fmt.Sprint("t", len(history))))
					if len(history) > messages {
						requests = append(requests, chatSpan(convention, "key", len(history), history[:len(history)-1]))
					}
				}
				requests = withNote(requests, note)
				next := func() {
					txntest.Must(service.Export(t.Context(), requests[0]))(t)
					requests = requests[1:]
				}
				next()
				allocations = append(allocations, testing.AllocsPerRun(runs, next))
			}
			if allocations[1] > 1.2*allocations[0] {
				t.Errorf("%s, convention %d: %.0f allocations at 20 and at 200 messages, want about equal", kind, convention, allocations)
			}
		}
	}
}
