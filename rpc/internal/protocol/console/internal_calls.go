package console

// This file folds the calls of a session that its user did not see, such as one that rewrites the question.

import (
	"cmp"
	"maps"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// A folding is what a session's page does with the entries of one trace.
type folding struct {
	// question is shown first, and is nil once it has been placed.
	question *entry
	folded   []*entry
}

// foldInternalCalls replaces each run of internal calls and their prompts by one entry, after the question of their trace.
func (b *builder) foldInternalCalls(entries []*entry) (shown []*entry) {
	foldings := b.foldings(entries)
	for _, e := range entries {
		f := foldings[e]
		if f == nil {
			shown = append(shown, e)
			continue
		}
		if f.question != nil {
			f.question.Day = cmp.Or(f.question.Day, e.Day)
			shown = append(shown, f.question)
			f.question = nil
		}
		e.Branch = nil
		if !slices.Contains(f.folded, e) {
			continue
		}
		if shown[len(shown)-1].Internal == nil {
			shown = append(shown, &entry{Anchor: e.Anchor + "-work"})
		}
		fold := shown[len(shown)-1]
		fold.Internal = append(fold.Internal, e)
	}
	return shown
}

// withInternalCalls replaces each fold by its calls, without their prompts.
func withInternalCalls(entries []*entry) (all []*entry) {
	for _, e := range entries {
		if e.Internal == nil {
			all = append(all, e)
		}
		all = append(all, slices.DeleteFunc(slices.Clone(e.Internal), func(inner *entry) bool { return !inner.IsResponse })...)
	}
	return all
}

// foldings returns the folding of each entry that is folded or moved.
func (b *builder) foldings(entries []*entry) map[*entry]*folding {
	byID := map[string]*entry{}
	calls := map[string][]*entry{}
	for _, e := range entries {
		byID[e.ID] = e
		if id := stored.TraceID(b.node(e.ID)); e.IsResponse && id != "" {
			calls[id] = append(calls[id], e)
		}
	}
	maps.DeleteFunc(calls, func(_ string, ofTrace []*entry) bool { return len(ofTrace) < 2 })
	if len(calls) == 0 {
		return nil
	}
	list, err := b.traces.ListTraces(b.v.ctx, &pb.ListTracesRequest{TraceIds: slices.Sorted(maps.Keys(calls)), WholeTexts: true})
	b.note(err)
	foldings := map[*entry]*folding{}
	for _, t := range list.GetTraces() {
		f := b.foldTrace(t, calls[t.TraceId], byID)
		if f == nil {
			continue
		}
		own := append([]*entry{f.question}, f.folded...)
		sharesPrompt := slices.ContainsFunc(own, func(e *entry) bool { return foldings[e] != nil })
		if !sharesPrompt {
			for _, e := range own {
				foldings[e] = f
			}
		}
	}
	return foldings
}

// foldTrace returns nil if a trace has no internal call, if it has several turns, or if the page lacks its question or answer.
func (b *builder) foldTrace(t *pb.TraceSummary, calls []*entry, byID map[string]*entry) *folding {
	answer := byID[t.ResponseId]
	if answer == nil || byID[b.original(t.PromptId)] == nil || t.Question == "" {
		return nil
	}
	f := &folding{}
	var prompts []*entry
	for _, call := range calls {
		if prompt := byID[b.promptOf(call)]; prompt != nil && !slices.Contains(prompts, prompt) {
			prompts = append(prompts, prompt)
		}
		if b.isInternal(call, answer) {
			f.folded = append(f.folded, call)
		}
	}
	hasSeveralTurns := slices.ContainsFunc(prompts, func(p *entry) bool { return slices.Contains(prompts, byID[p.follows]) })
	if len(f.folded) == 0 || hasSeveralTurns {
		return nil
	}
	for _, prompt := range prompts {
		if f.question == nil && textOf(b.node(prompt.ID)) == t.Question {
			f.question = prompt
		} else {
			f.folded = append(f.folded, prompt)
		}
	}
	if f.question == nil {
		f.question = &entry{Kind: kindUser, Name: "Input", Anchor: answer.Anchor + "-input"}
		b.setText(f.question, t.Question)
	}
	return f
}

func (b *builder) promptOf(call *entry) string {
	return b.original(b.node(call.ID).GetResponse().GetPromptId())
}

// isInternal reports whether a call has another prompt than the answer, or is a plain reply of the same speaker to another
// input. Tool loops, hand-offs and repeated attempts stay in the conversation.
func (b *builder) isInternal(call, answer *entry) bool {
	if b.promptOf(call) != b.promptOf(answer) {
		return true
	}
	isPlainReply := len(call.Tools)+len(call.Handoffs) == 0 && call.Error == ""
	hasOtherInput := !slices.Equal(stored.Call(b.node(call.ID)).GetInputDigest(), stored.Call(b.node(answer.ID)).GetInputDigest())
	return isPlainReply && hasOtherInput && call.Name == answer.Name
}
