package traces

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
)

// langSmithName is the name of the format in package importer.
const langSmithName = "langsmith"

// LangSmith reads the runs of LangSmith, listed one by one or nested under child_runs. It rewrites them as traces of
// Langfuse, which have the same structure. The session is the thread; session_id of a run names its project.
type LangSmith struct{ spanFormat }

// Claims reports whether the head begins an item of this format.
func (LangSmith) Claims(h input.Head) input.Claim {
	f := h.First().Fields
	hasRunData := f.Present("inputs") || f.Present("outputs") || f.Present("start_time")
	isRun := f.FirstText("run_type") != "" && hasRunData
	hasTracePosition := f.Present("dotted_order") && f.Present("trace_id")
	if isRun || hasTracePosition {
		return input.ClaimPart
	}
	return input.ClaimNone
}

// Read writes the records of the item to the builder.
func (LangSmith) Read(it *input.Item, out *records.Builder) error {
	var runs []jsonvalue.Fields
	byID := map[string]jsonvalue.Fields{} // the SDK sends the start and the end of a run separately
	var walk func(b *jsonvalue.Branch, trace, parent json.RawMessage)
	walk = func(b *jsonvalue.Branch, trace, parent json.RawMessage) {
		run := b.Fields
		if run.FirstText("id") == "" {
			order := run.FirstText("dotted_order") // it ends in a time and the id
			run["id"] = jsonvalue.Quote(cmp.Or(order[strings.LastIndex(order, "Z")+1:], records.Sum(run.Encode())))
		}
		if trace == nil || run.Filled("trace_id") {
			trace = jsonvalue.Quote(run.FirstText("trace_id", "parent_run_id", "id"))
		}
		if run.Filled("parent_run_id") {
			parent = run["parent_run_id"]
		}
		id := run.FirstText("id")
		if byID[id] == nil {
			byID[id] = jsonvalue.Fields{"trace_id": trace}.With("parent_run_id", parent)
			runs = append(runs, byID[id])
		}
		maps.DeleteFunc(run, func(key string, _ json.RawMessage) bool { return !run.Filled(key) })
		maps.Copy(byID[id], run)
		for _, child := range b.Below {
			walk(child, trace, run["id"])
		}
	}
	for i, raw := range it.List {
		where := fmt.Sprintf("run %d", i+1)
		b, err := jsonvalue.ReadTree(raw, "child_runs", func(_, format string, args ...any) { out.Problem(where, format, args...) })
		if err != nil {
			out.Problem(where, "%v", err)
			continue
		}
		walk(b, nil, nil)
	}
	observations := make([]json.RawMessage, len(runs))
	for i, run := range runs {
		observations[i] = observationOf(run).Encode()
	}
	return readTraces(observations, out)
}

func observationOf(run jsonvalue.Fields) jsonvalue.Fields {
	extra := run.EmbeddedObject("extra")
	meta := extra.Object("metadata")
	params := extra.Object("invocation_params")
	kind := map[string]string{
		"llm": "GENERATION", "chat_model": "GENERATION", "tool": "TOOL", "retriever": "RETRIEVER", "embedding": "EMBEDDING",
	}[run.FirstText("run_type")]
	o := jsonvalue.Fields{"id": run["id"], "type": jsonvalue.Quote(cmp.Or(kind, "CHAIN")),
		"sessionId": jsonvalue.Quote(meta.FirstValue("thread_id", "session_id", "conversation_id")),
		"model":     jsonvalue.Quote(cmp.Or(meta.FirstText("ls_model_name"), params.FirstText("model", "model_name")))}
	for to, from := range map[string]json.RawMessage{
		"traceId": run["trace_id"], "parentObservationId": run["parent_run_id"], "userId": meta["user_id"], "totalCost": run["total_cost"],
		"name": run["name"], "startTime": run["start_time"], "endTime": run["end_time"], "input": run["inputs"], "output": run["outputs"],
		"modelParameters": extra["invocation_params"], "metadata": extra["metadata"],
		"usage": run.Only(records.BaseCounts()...).Encode(),
	} {
		o = o.With(to, from)
	}
	if prompts := jsonvalue.Elements(run.EmbeddedObject("inputs")["prompts"]); kind == "GENERATION" && len(prompts) == 1 {
		o["input"] = prompts[0]
	}
	if run.Filled("error") {
		o["level"] = jsonvalue.Quote("ERROR")
		o["statusMessage"] = run["error"]
	}
	if outputs := run.EmbeddedObject("outputs"); kind != "" && len(outputs) == 1 && outputs.Present("output") {
		o["output"] = outputs["output"]
	}
	return o
}
