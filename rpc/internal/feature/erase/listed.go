package erase

// This file reads what an operator needs to decide a listed record: how it begins, and how many calls a session has.

import (
	"cmp"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// maxBeginning bounds the characters that a preview shows of a record.
const maxBeginning = 200

// describe sets the beginning and the calls of a verdict.
func (v *verdict) describe(view graph.View) error {
	n, err := stored.Decode(view.NodeByID(v.Id))
	if err != nil || n.Node == nil { // a gap, or an archived member
		return err
	}
	if n.Type == stored.SessionType {
		v.calls, err = countCalls(view, n.Record.Position)
		if err != nil {
			return err
		}
	}
	text, err := textOf(view, n)
	v.begins = truncate.RunesMarked(strings.TrimSpace(text), maxBeginning)
	return err
}

// countCalls counts the calls of a session, also of an archived one.
func countCalls(view graph.View, session graph.Position) (count int64, _ error) {
	for n, err := range stored.Walk(recorded.WithRemnants(view), graph.Walk{Session: session, Type: stored.ResponseType}) {
		if err != nil {
			return 0, err
		}
		if stored.IsCall(n.Node) && !stored.IsAside(stored.Call(n.Node)) {
			count++
		}
	}
	return count, nil
}

// textOf returns the text by which a person recognizes a record.
func textOf(view graph.View, n stored.Node) (string, error) {
	switch n.Type {
	case stored.SessionType:
		first, err := stored.First(stored.Walk(view, graph.Walk{Session: n.Record.Position, Type: stored.PromptType, OldestFirst: true}))
		return first.GetPrompt().GetContent(), err
	case stored.ResponseType:
		prompt, err := stored.In(view)(n.GetResponse().PromptId)
		return cmp.Or(prompt.GetPrompt().GetContent(), n.GetResponse().Content), err
	case stored.SpanType:
		text, _, err := (&stored.SpanReader{Read: stored.In(view)}).Text(n.Node)
		return cmp.Or(text.Input, text.Output, stored.Span(n.Node).Name), err
	default:
		return standaloneText(n.Node), nil
	}
}

func standaloneText(n *pb.Node) string {
	r := n.GetRecording()
	score := r.GetScore()
	return cmp.Or(
		score.GetComment(), score.GetText(), score.GetName(),
		r.GetMemory().GetText(), r.GetMemory().GetJson(),
		r.GetDatasetItem().GetInput(), r.GetDatasetRunItem().GetOutput(),
		r.GetDataset().GetName(), r.GetDatasetRun().GetName(),
		n.GetTemplate().GetTemplateText(), n.GetAgent().GetName(),
	)
}
