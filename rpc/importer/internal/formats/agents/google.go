package agents

import (
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
)

// readContent reads a content of the API.
func readContent(f jsonvalue.Fields) *conversation.Blocks { return conversation.ReadBlocks(f["parts"]) }

// A googleTalk is a conversation of contents that is being written.
type googleTalk struct {
	*records.Session
	conversation.OpenCalls
}

// An answerSpec is what is known of a content beside itself.
type answerSpec struct {
	time   *timestamppb.Timestamp
	custom []records.Pair
	agent  *records.AgentRef
	// answer has the model, usage and the reason of the end, or nothing.
	answer jsonvalue.Fields
}

// content writes one content: what was asked, or what a model answered, with its calls; and results of calls in both.
func (t *googleTalk) content(where string, f jsonvalue.Fields, answers bool, a answerSpec) *records.ResponseRef {
	b := readContent(f)
	conversation.ReportFaults(t.Session.Builder, where, b)
	t.AddResults(t.Session, where, b.Results, a.time)
	if !b.Says() {
		return nil
	}
	custom := append(b.Custom(), a.custom...)
	if !answers {
		t.Prompt(records.PromptSpec{Where: where, Text: b.Text(), Time: a.time, Custom: custom})
		return nil
	}
	to := t.LastOrOpening()
	spec := records.ResponseSpec{Where: where, Text: b.Text(), Time: a.time, Model: a.answer.EitherText("modelVersion"),
		Usage:        records.ReadUsage(a.answer.EitherObject("usageMetadata")),
		FinishReason: a.answer.EitherText("finishReason"), Custom: custom}
	if a.answer != nil {
		spec.Provider = "google"
	}
	r := t.Response(to, spec)
	if a.agent != nil {
		t.HandledBy(to.Ref, a.agent)
		t.HandledBy(r.Ref, a.agent)
	}
	t.AddCalls(t.Session, r, b.Calls, records.CallSpec{Where: where, Time: a.time})
	for _, c := range b.Calls {
		if to := jsonvalue.FieldsIn(c.Parameters); to != nil && strings.Contains(c.Name, "transfer_to_agent") {
			t.TransfersTo(r, t.Agent(records.AgentSpec{Name: to.FirstText("agent_name", "agentName")}),
				records.Handoff{Reason: c.Name})
		}
	}
	return r
}
