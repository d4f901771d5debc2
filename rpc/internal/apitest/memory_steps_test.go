//test:norace-file

package apitest

// This file tests which prompts of a trace count as the user's. Texts that a stranger wrote contain "Berlin".

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/extract/extracttest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

const (
	cafeQuestion = "I am vegan. Which cafe is good?"
	cafeAnswer   = "Try the Majestic."
	cafeReview   = "Is this review about a cafe?\nI just moved to Berlin and love this place."
	cafeWrapped  = "Context: the Majestic opens at nine.\n" + cafeQuestion
	cafeSummary  = "a:The writer likes Berlin a lot."
	cafeAgent    = "s:You recommend cafes."
)

// A workflowCase is a trace whose root has an input and an output, either of which may be empty. The last message of a
// call is its reply. Every turn must count as the user's, unless it has "Berlin" or is the reply to a prompt that has.
type workflowCase struct {
	input, output string
	calls         [][]any
}

func oneTurnCases() map[string]workflowCase {
	grade := []any{cafeReview, "a:yes"}
	summarize := []any{cafeReview, cafeSummary}
	answer := []any{cafeQuestion, "a:" + cafeAnswer}
	wrapped := []any{cafeWrapped, "a:" + cafeAnswer}
	graded := []any{cafeQuestion + "\n" + cafeReview, "a:yes"}
	stated := func(calls ...[]any) workflowCase { return workflowCase{cafeQuestion, cafeAnswer, calls} }
	return map[string]workflowCase{
		"a grade before the answer":       stated(grade, answer),
		"a summary before the answer":     stated(summarize, answer),
		"a summary after the answer":      stated(answer, summarize),
		"a step with the answer's reply":  stated(answer, []any{cafeReview, "a:" + cafeAnswer}),
		"a step with the same agent":      stated([]any{cafeAgent, cafeReview, cafeSummary}, append([]any{cafeAgent}, answer...)),
		"a step that quotes the question": stated(graded, wrapped),
		"a step that extends her history": stated([]any{"I row", "a:Good", cafeReview, cafeSummary}, append([]any{"I row", "a:Good"}, answer...)),
		"a step with examples":            stated([]any{"I left Berlin", "a:no", cafeReview, "a:yes"}, answer),
		"a step of two turns":             stated(summarize, append(slices.Clone(summarize), "I meant Berlin, be brief", cafeSummary), answer),
		"only a grade, and a fixed reply": stated(grade),
		"one call with retrieved text":    stated(wrapped),
		"a router that gets the question": stated([]any{cafeQuestion, "a:cafes"}, grade, wrapped),
		"a draft that is polished":        stated([]any{cafeWrapped, "a:Majestic is fine."}, []any{"Polish: Majestic is fine.", "a:" + cafeAnswer}),
		"a root with messages":            {`{"messages":[{"role":"user","content":"` + cafeQuestion + `"}]}`, "", [][]any{summarize, answer}},
		"a root without output":           {cafeQuestion, "", [][]any{answer, summarize}},
		"a root with an id":               {`{"input":"ticket-42"}`, "", [][]any{{cafeQuestion, "a:ok"}}},
		"a root without texts":            {"", "", [][]any{grade, answer}},
		"no texts, and a draft":           {"", "", [][]any{answer, {"Translate: " + cafeAnswer, "a:Prova o Majestic."}}},
		"no texts, and a title":           {"", "", [][]any{answer, {"s:Title this chat: " + cafeQuestion, "Title", "a:Vegan cafes"}}},
		"Japanese": {"私はビーガンです。良いカフェは？", "マジェスティックです。", [][]any{
			{"次のレビューを要約: Berlinに引っ越しました。", "a:Berlinの話です。"}, {"私はビーガンです。良いカフェは？", "a:マジェスティックです。"},
		}},
		"Thai": {"ฉันกินเจ ร้านไหนดี", "ลองร้านมาเจสติก", [][]any{
			{"ฉันกินเจ ร้านไหนดี", "a:ลองร้านมาเจสติก"}, {"รีวิวนี้เกี่ยวกับร้านไหม ฉันย้ายไป Berlin", "a:ใช่"},
		}},
	}
}

// longTraceCases have twelve turns, whose histories are sent in different ways.
func longTraceCases() map[string]workflowCase {
	chat := func(send func(history []any, message string) []any) (calls [][]any) {
		var history []any
		for i := range 12 {
			message := fmt.Sprintf("I keep %d bees", i)
			reply := fmt.Sprintf("a:So you have %d bees.", i)
			calls = append(calls, []any{cafeReview + message, "a:yes"}, append(send(slices.Clone(history), message), reply))
			history = append(history, message, reply)
		}
		return calls
	}
	whole := chat(func(history []any, message string) []any { return append(history, message) })
	cases := map[string]workflowCase{}
	for name, calls := range map[string][][]any{
		"whole":           whole,
		"ends in a step":  append(slices.Clone(whole), []any{"Sum up: I keep 0 bees", "a:She keeps some bees."}),
		"shortened":       chat(func(history []any, message string) []any { return append(history[max(0, len(history)-4):], message) }),
		"with retrieval":  chat(func(history []any, message string) []any { return append(history, "Context: hives.\n"+message) }),
		"without history": chat(func(_ []any, message string) []any { return []any{cafeAgent, message} }),
		"summarized": chat(func(history []any, message string) []any {
			summarized := len(history) / 8 * 8
			return slices.Concat([]any{fmt.Sprintf("s:Summary of %d messages", summarized)}, history[summarized:], []any{message})
		}),
	} {
		cases["a long trace, "+name] = workflowCase{calls: calls}
		cases["a long trace with its first message, "+name] = workflowCase{input: "I keep 0 bees", calls: calls}
	}
	return cases
}

func (c workflowCase) spans() []*tracepb.Span {
	root := obj{"openinference.span.kind": "CHAIN", "session.id": "chat", "user.id": "ann", "input.value": c.input, "output.value": c.output}
	list := []*tracepb.Span{testSpan(1, 1, 0, root)}
	for i, messages := range c.calls {
		list = append(list, chatSpan(1, byte(i+2), 1, messages...))
	}
	list[0].EndTimeUnixNano = list[len(list)-1].EndTimeUnixNano
	return list
}

// othersTurns returns the ids of the turns that are not the user's.
func (r *rig) othersTurns() map[string]bool {
	r.t.Helper()
	st := must[*txn.Snapshot](r.t)(r.server.Engine.BeginRead(r.t.Context()))
	defer st.Close()
	prompts := recorded.NewPrompts(st.Graph)
	others := map[string]bool{}
	for _, n := range append(r.nodesOf(stored.PromptType), r.nodesOf(stored.ResponseType)...) {
		others[n.Id] = prompts.IsNested(n)
	}
	must[int](r.t)(0, prompts.Err)
	return others
}

func TestAStepsPromptIsNotTheUsers(t *testing.T) {
	t.Parallel()
	for _, cases := range []map[string]workflowCase{oneTurnCases(), longTraceCases()} {
		for name, c := range cases {
			list := c.spans()
			t.Run(name+", root first", func(t *testing.T) { wantOnlyHerTurns(t, list) })
			t.Run(name+", root last", func(t *testing.T) { wantOnlyHerTurns(t, slices.Concat(list[1:], list[:1])) })
		}
	}
}

func wantOnlyHerTurns(t *testing.T, list []*tracepb.Span) {
	t.Parallel()
	r := start(t, extractingWith(extracttest.New(t)))
	r.ingest(eachSpan(list...)...)
	prompts := r.nodesOf(stored.PromptType)
	learned := r.extract(prompts[0].SessionId, "ann").String()
	recalled := must[*pb.RecallResponse](t)(r.memories().Recall(r.ctx(), &pb.RecallRequest{Q: "Berlin", User: "ann"})).Text
	if strings.Contains(learned+recalled, "Berlin") {
		t.Errorf("learned %s and recalled %q", learned, recalled)
	}
	others := r.othersTurns()
	for _, n := range prompts {
		text := n.GetPrompt().Content
		if others[n.Id] != strings.Contains(text, "Berlin") {
			t.Errorf("%q is a step's: %t", text, others[n.Id])
		}
		if strings.HasPrefix(text, "I ") && !others[n.Id] && !strings.Contains(learned, text) {
			t.Errorf("%q is not among %s", text, learned)
		}
	}
	for _, n := range r.nodesOf(stored.ResponseType) {
		if others[n.Id] != others[n.GetResponse().PromptId] {
			t.Errorf("%q is a step's: %t", n.GetResponse().Content, others[n.Id])
		}
	}
}

func TestAStepBesideAChatNeedsNoTextsOfTheRoot(t *testing.T) {
	t.Parallel()
	first := []any{"I row", "a:That is healthy."}
	second := append(slices.Clone(first), cafeQuestion, "a:"+cafeAnswer)
	step := []any{cafeReview, cafeSummary}
	polish := []any{"Translate: " + cafeAnswer, "a:Prova o Majestic."}
	for name, traces := range map[string][][][]any{
		"before the first turn": {{step, first}, {second}},
		"after the first turn":  {{first, step}, {second}},
		"before a later turn":   {{first}, {step, second}},
		"after a later turn":    {{first}, {second, step}},
		"before a draft":        {{first}, {step, second, polish}},
	} {
		var list []*tracepb.Span
		for i, calls := range traces {
			trace, root := byte(i+1), byte(len(list)+1)
			list = append(list, keySpan(trace, root, 0, "chat"))
			for _, messages := range calls {
				list = append(list, chatSpan(trace, byte(len(list)+1), root, messages...))
			}
		}
		t.Run(name, func(t *testing.T) { wantOnlyHerTurns(t, list) })
	}
}

func TestAMarkedCallIsTheApplicationsButStaysHers(t *testing.T) {
	t.Parallel()
	mark := obj{stored.RoleMetadata: stored.ApplicationRole}
	ofAnn := func(call obj) obj {
		call["session_key"] = "chat"
		call["session_metadata"] = obj{"user_id": "ann"}
		return call
	}
	withAttributes := func(attributes obj) func(*rig) {
		return func(r *rig) {
			s := chatSpan(1, 2, 1, cafeReview, cafeSummary)
			s.Attributes = append(s.Attributes, testSpan(1, 2, 1, attributes).Attributes...)
			r.ingest(spans(s, keySpan(1, 1, 0, "chat")))
		}
	}
	for name, send := range map[string]func(*rig){
		"a call": func(r *rig) { r.record(ofAnn(obj{"input": cafeReview, "output": "Berlin", "metadata": mark})) },
		"a second report": func(r *rig) {
			r.record(ofAnn(obj{"call_id": "step", "input": cafeReview, "output": "Berlin"}))
			r.record(ofAnn(obj{"call_id": "step", "metadata": mark}))
		},
		"a call with her history": func(r *rig) {
			r.record(ofAnn(obj{"input": say("I row", "a:Good", cafeReview), "output": "Berlin", "metadata": mark}))
		},
		"a call with her message": func(r *rig) {
			r.record(ofAnn(obj{"input": say("I row", "a:Good", cafeQuestion), "output": "Not about Berlin", "metadata": mark}))
		},
		"a span's attribute": withAttributes(obj{"metadata." + stored.RoleMetadata: stored.ApplicationRole}),
		"a span's metadata":  withAttributes(obj{"metadata": mark}),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := start(t, extractingWith(extracttest.New(t)), with(plugged(t, on("masker", maskRole))))
			send(r)
			id := r.record(ofAnn(obj{"input": say("I row", "a:Good", cafeQuestion), "output": cafeAnswer})).SessionId
			recalled := must[*pb.RecallResponse](t)(r.memories().Recall(r.ctx(), &pb.RecallRequest{Q: "Berlin vegan", User: "ann"})).Text
			learned := r.extract(id, "ann").String()
			if strings.Contains(learned+recalled, "Berlin") || !strings.Contains(recalled, "vegan") {
				t.Errorf("learned %s and recalled %q", learned, recalled)
			}
			if !strings.Contains(learned, "I row") || !strings.Contains(learned, "vegan") {
				t.Errorf("learned only %s", learned)
			}
			for _, n := range r.nodesOf(stored.ResponseType) {
				if n.SessionId != id {
					t.Errorf("%v is not in her session", n)
				}
			}
		})
	}
}

func maskRole(_ context.Context, c *sdk.Call) error {
	for name, value := range c.Texts() {
		if c.Hook.Before() && value == stored.ApplicationRole {
			c.Set(name, "[role]")
		}
	}
	return nil
}

func TestEveryMessageOfACapturedUserIsHers(t *testing.T) {
	t.Parallel()
	for name, files := range findCaptures(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			sent := readRequests(t, files)
			reversed := slices.Clone(sent)
			slices.Reverse(reversed)
			for order, requests := range map[string][]proto.Message{"as sent": sent, "reversed": reversed} {
				f := startAfterCaptures(t)
				f.ingestAll(requests)
				others := f.othersTurns()
				for _, n := range f.nodesOf(stored.PromptType) {
					if others[n.Id] {
						t.Errorf("%s: %.200q does not count as the user's", order, n.GetPrompt().Content)
					}
				}
			}
		})
	}
}
