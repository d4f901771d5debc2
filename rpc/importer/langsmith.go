package importer

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"strings"
)

// langSmithName is the name of the format in package importer.
const langSmithName = "langsmith"

// langSmith reads the runs of LangSmith, listed one by one or nested under child_runs. It rewrites them as traces of
// Langfuse, which have the same structure. The session is the thread; session_id of a run names its project.
type langSmith struct{ spanFormat }

func (langSmith) claims(h head) claim {
	if f := h.first().fields; f.firstText("run_type") != "" && (f.present("inputs") || f.present("outputs") || f.present("start_time")) ||
		f.present("dotted_order") && f.present("trace_id") {
		return claimPart
	}
	return claimNone
}

func (langSmith) read(it *item, out *scribe) error {
	var runs []fields
	byID := map[string]fields{} // the SDK sends the start and the end of a run separately
	var walk func(b *branch, trace, parent json.RawMessage)
	walk = func(b *branch, trace, parent json.RawMessage) {
		run := b.fields
		if run.firstText("id") == "" {
			order := run.firstText("dotted_order") // it ends in a time and the id
			run["id"] = quote(cmp.Or(order[strings.LastIndex(order, "Z")+1:], sum(run.encode())))
		}
		if trace == nil || run.filled("trace_id") {
			trace = quote(run.firstText("trace_id", "parent_run_id", "id"))
		}
		if run.filled("parent_run_id") {
			parent = run["parent_run_id"]
		}
		id := run.firstText("id")
		if byID[id] == nil {
			byID[id] = fields{"trace_id": trace}.with("parent_run_id", parent)
			runs = append(runs, byID[id])
		}
		maps.DeleteFunc(run, func(key string, _ json.RawMessage) bool { return !run.filled(key) })
		maps.Copy(byID[id], run)
		for _, child := range b.below {
			walk(child, trace, run["id"])
		}
	}
	for i, raw := range it.list {
		where := fmt.Sprintf("run %d", i+1)
		b, err := readTree(raw, "child_runs", func(_, format string, args ...any) { out.problem(where, format, args...) })
		if err != nil {
			out.problem(where, "%v", err)
			continue
		}
		walk(b, nil, nil)
	}
	observations := make([]json.RawMessage, len(runs))
	for i, run := range runs {
		observations[i] = observationOf(run).encode()
	}
	return readTraces(observations, out)
}

func observationOf(run fields) fields {
	extra := run.embeddedObject("extra")
	meta, params := extra.object("metadata"), extra.object("invocation_params")
	kind := map[string]string{
		"llm": "GENERATION", "chat_model": "GENERATION", "tool": "TOOL", "retriever": "RETRIEVER", "embedding": "EMBEDDING",
	}[run.firstText("run_type")]
	o := fields{"id": run["id"], "type": quote(cmp.Or(kind, "CHAIN")), "sessionId": quote(meta.firstValue("thread_id", "session_id", "conversation_id")),
		"model": quote(cmp.Or(meta.firstText("ls_model_name"), params.firstText("model", "model_name")))}
	for to, from := range map[string]json.RawMessage{
		"traceId": run["trace_id"], "parentObservationId": run["parent_run_id"], "userId": meta["user_id"], "totalCost": run["total_cost"],
		"name": run["name"], "startTime": run["start_time"], "endTime": run["end_time"], "input": run["inputs"], "output": run["outputs"],
		"modelParameters": extra["invocation_params"], "metadata": extra["metadata"], "usage": run.only(baseCounts()...).encode(),
	} {
		o = o.with(to, from)
	}
	if prompts := elements(run.embeddedObject("inputs")["prompts"]); kind == "GENERATION" && len(prompts) == 1 {
		o["input"] = prompts[0]
	}
	if run.filled("error") {
		o["level"], o["statusMessage"] = quote("ERROR"), run["error"]
	}
	if outputs := run.embeddedObject("outputs"); kind != "" && len(outputs) == 1 && outputs.present("output") {
		o["output"] = outputs["output"]
	}
	return o
}
