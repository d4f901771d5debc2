package agents

import (
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// readContent reads a content of the API.
func readContent(f jsonvalue.Fields) *conversation.Blocks { return conversation.ReadBlocks(f["parts"]) }

// A googleWriter writes a conversation that consists of Gemini contents.
type googleWriter struct {
	*records.Session
	conversation.OpenCalls
}

// An answerSpec holds the details of a Gemini content that come from outside it.
type answerSpec struct {
	time   *timestamppb.Timestamp
	custom []records.Pair
	agent  string
	// answer has the model, the usage and the finish reason, or is empty.
	answer jsonvalue.Fields
}

// content writes one content: a prompt, or a model's answer with its calls. Either may hold results of calls.
func (t *googleWriter) content(where string, f jsonvalue.Fields, answers bool, a answerSpec) *records.ResponseRef {
	b := readContent(f)
	conversation.ReportFaults(t.Session.Builder, where, b)
	t.AddResults(t.Session, where, b.Results, a.time)
	if !b.Says() {
		return nil
	}
	custom := append(b.Custom(), a.custom...)
	if !answers {
		t.Prompt(records.PromptSpec{Where: where, Text: b.Text(), Time: a.time, Custom: custom, Message: b.Message(message.User)})
		return nil
	}
	to := t.LastOrOpening()
	spec := records.ResponseSpec{Where: where, Text: b.Text(), Time: a.time, Model: a.answer.EitherText("modelVersion"),
		Usage:        records.ReadUsage(a.answer.EitherObject("usageMetadata")),
		FinishReason: a.answer.EitherText("finishReason"), Custom: custom, Message: b.Message(message.Assistant)}
	if a.answer != nil {
		spec.Provider = "google"
	}
	r := t.Response(to, spec)
	r.HandledBy(a.agent)
	t.AddCalls(t.Session, r, b.Calls, records.CallSpec{Where: where, Time: a.time})
	for _, c := range b.Calls {
		if to := jsonvalue.FieldsIn(c.Parameters); to != nil && strings.Contains(c.Name, "transfer_to_agent") {
			r.TransfersTo(to.FirstText("agent_name", "agentName"))
		}
	}
	return r
}
