package datasets

import (
	"fmt"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
)

// ArenaHard reads Arena-Hard: questions {uid, cluster, prompt or turns} and the answers of models {uid, ans_id, model,
// messages}, in which an assistant's content is an object {answer}.
type ArenaHard struct{}

// Claims reports whether the head begins an item of this format.
func (a ArenaHard) Claims(h input.Head) input.Claim { return claimsKind(h, a.kind) }

// Read writes the records of the item to the builder.
func (a ArenaHard) Read(it *input.Item, out *records.Builder) error { return readBenchmark(a, it, out) }

func (ArenaHard) idKey() string { return "uid" }

func (ArenaHard) kind(f jsonvalue.Fields) lineKind {
	hasQuestion := f["prompt"] != nil || f["turns"] != nil
	hasTopic := f["cluster"] != nil || f["category"] != nil
	switch {
	case f["uid"] == nil:
	case f["model"] != nil && f["messages"] != nil:
		return lineAnswer
	case hasQuestion && hasTopic:
		return lineQuestion
	}
	return lineOther
}

func (ArenaHard) answer(f jsonvalue.Fields) answer {
	model, _ := f.TextOrRaw("model")
	a := answer{model: model, time: records.TimeIn(f, "tstamp"), rest: f.Without("uid", "model", "messages", "tstamp")}
	for i, raw := range jsonvalue.Elements(f["messages"]) {
		m, _ := jsonvalue.ParseFields(raw)
		text, rest := turnText(m["content"])
		if inner, ok := rest.TextOrRaw("answer"); ok {
			text, rest = inner, rest.Without("answer")
		}
		switch m.FirstText("role") {
		case "system":
			a.system = text
		case "user":
			a.asked = append(a.asked, text)
		case "assistant":
			a.replies = append(a.replies, replyTo{turn: max(0, len(a.asked)-1), text: text, rest: rest})
		default:
			a.faults = append(a.faults, fmt.Sprintf("message %d has no role that is known", i+1))
		}
	}
	return a
}

// MTBench reads MT-bench: questions {question_id, turns}, answers {question_id, model_id, choices} with a text for each
// turn, and templates for judges.
type MTBench struct{}

// Claims reports whether the head begins an item of this format.
func (m MTBench) Claims(h input.Head) input.Claim { return claimsKind(h, m.kind) }

// Read writes the records of the item to the builder.
func (m MTBench) Read(it *input.Item, out *records.Builder) error { return readBenchmark(m, it, out) }

func (MTBench) idKey() string { return "question_id" }

func (MTBench) kind(f jsonvalue.Fields) lineKind {
	hasTemplate := f["prompt_template"] != nil && f["name"] != nil
	switch {
	case hasTemplate && (f["type"] != nil || f["output_format"] != nil):
		return lineTemplate
	case f["question_id"] == nil:
	case f["choices"] != nil && (f["model_id"] != nil || f["answer_id"] != nil):
		return lineAnswer
	case f["turns"] != nil:
		return lineQuestion
	}
	return lineOther
}

func (MTBench) answer(f jsonvalue.Fields) answer {
	a := answer{model: f.FirstText("model_id", "model"), time: records.TimeIn(f, "tstamp"),
		rest: f.Without("question_id", "model_id", "model", "choices", "tstamp")}
	for i, raw := range jsonvalue.Elements(f["choices"]) {
		choice, _ := jsonvalue.ParseFields(raw)
		if jsonvalue.Elements(choice["turns"]) == nil {
			a.faults = append(a.faults, fmt.Sprintf("choice %d has no turns", i+1))
		}
		for i, turn := range jsonvalue.Elements(choice["turns"]) {
			text, rest := turnText(turn)
			r := replyTo{turn: i, text: text, tokens: rest.Whole("token_len"), rest: rest.Without("token_len")}
			if index, ok := choice.TextOrRaw("index"); ok && index != "0" {
				r.rest = jsonvalue.Fields{"choice": choice["index"]}
			}
			a.replies = append(a.replies, r)
		}
	}
	return a
}

// singleTurn returns the name of the single-turn template that a multi-turn template is a variant of.
func singleTurn(name string) (string, bool) { return strings.CutSuffix(name, "-multi-turn") }

// VicunaEval reads the evaluation of the Vicuna blog: questions {question_id, text}, answers {question_id, answer_id,
// model_id, text}, descriptions of models, and templates for judges.
type VicunaEval struct{}

// Claims reports whether the head begins an item of this format.
func (v VicunaEval) Claims(h input.Head) input.Claim { return claimsKind(h, v.kind) }

// Read writes the records of the item to the builder.
func (v VicunaEval) Read(it *input.Item, out *records.Builder) error {
	return readBenchmark(v, it, out)
}

func (VicunaEval) idKey() string { return "question_id" }

func (VicunaEval) kind(f jsonvalue.Fields) lineKind {
	switch {
	case f["prompt_id"] != nil && f["prompt_template"] != nil:
		return lineTemplate
	case f["model_id"] != nil && f["model_name"] != nil && f["question_id"] == nil:
		return lineModel
	case f["question_id"] == nil || f["text"] == nil:
	case f["answer_id"] != nil || f["model_id"] != nil:
		return lineAnswer
	case f["category"] != nil:
		return lineQuestion
	}
	return lineOther
}

func (VicunaEval) answer(f jsonvalue.Fields) answer {
	text, _ := f.TextOrRaw("text")
	model, _ := f.TextOrRaw("model_id")
	return answer{model: model, replies: []replyTo{{text: text}}, rest: f.Without("question_id", "model_id", "text")}
}
