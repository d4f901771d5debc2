package importer

import (
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
)

// readContent reads a content of the API.
func readContent(f jsonvalue.Fields) *blocks { return readBlocks(f["parts"]) }

// A googleTalk is a conversation of contents that is being written.
type googleTalk struct {
	*session
	openCalls
}

// An answerSpec is what is known of a content beside itself.
type answerSpec struct {
	time   *timestamppb.Timestamp
	custom []pair
	agent  *agentRef
	// answer has the model, usage and the reason of the end, or nothing.
	answer jsonvalue.Fields
}

// content writes one content: what was asked, or what a model answered, with its calls; and results of calls in both.
func (t *googleTalk) content(where string, f jsonvalue.Fields, answers bool, a answerSpec) *responseRef {
	b := readContent(f)
	reportFaults(t.session.scribe, where, b)
	t.addResults(t.session, where, b.results, a.time)
	if !b.says() {
		return nil
	}
	custom := append(b.custom(), a.custom...)
	if !answers {
		t.prompt(promptSpec{where: where, text: b.text(), time: a.time, custom: custom})
		return nil
	}
	to := t.lastOrOpening()
	spec := responseSpec{where: where, text: b.text(), time: a.time, model: a.answer.EitherText("modelVersion"),
		usage:        readUsage(a.answer.EitherObject("usageMetadata")),
		finishReason: a.answer.EitherText("finishReason"), custom: custom}
	if a.answer != nil {
		spec.provider = "google"
	}
	r := t.response(to, spec)
	if a.agent != nil {
		t.handledBy(to.ref, a.agent)
		t.handledBy(r.ref, a.agent)
	}
	t.tellCalls(t.session, r, b.calls, callSpec{where: where, time: a.time})
	for _, c := range b.calls {
		if to := jsonvalue.FieldsIn(c.parameters); to != nil && strings.Contains(c.name, "transfer_to_agent") {
			t.transfersTo(r, t.agent(agentSpec{name: to.FirstText("agent_name", "agentName")}), handoff{reason: c.name})
		}
	}
	return r
}
