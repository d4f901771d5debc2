package story

// This file adds users who continue three conversations after each event: through the Go client, as spans, and in a log.

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"
)

// Each of a regular's conversations has its own model.
const (
	interactionModel = "interaction-model"
	unansweredModel  = "unanswered-model"
	timedModel       = "timed-model"
)

const (
	regularAddress = "desk@regulars.example"
	// regularSecret is a dummy credential, which must never be stored.
	regularSecret = "secret-of-the-desk"
)

// regulars returns the subject of the erasure and one other user.
func (w *world) regulars() []string {
	return []string{w.story.Subject, Users[(slices.Index(Users, w.story.Subject)+1)%len(Users)]}
}

func regularKey(model, user string) string { return fmt.Sprint(model, "-", slices.Index(Users, user)) }

func (w *world) regularKeys() (keys []string) {
	for _, user := range w.regulars() {
		keys = append(keys, regularKey(interactionModel, user), regularKey(unansweredModel, user), regularKey(timedModel, user))
	}
	return keys
}

func regularQuestion(step int) string { return fmt.Sprintf("Request %d for %s", step, regularAddress) }

// regularTime is too recent to expire.
func (w *world) regularTime(step int) time.Time {
	return w.epoch.Add((Days-1)*day + time.Duration(step)*time.Minute)
}

// checkRegulars checks that a model has one call for each step and remaining user, and that each has the wanted fields.
func (w *world) checkRegulars(answer, model string, want object) {
	remaining := slices.DeleteFunc(w.regulars(), w.isErased)
	for _, user := range remaining {
		calls := w.pages("/v1/calls?model="+model+"&user="+url.QueryEscape(user), "calls")
		w.fields(nil, answer, user, object{"calls": len(calls)}, object{"calls": w.steps})
		for _, call := range calls {
			w.fields(nil, answer, call.text("response_id"), call, want)
		}
	}
	calls := w.steps * len(remaining)
	total := object{"total.calls": calls, "total.cost": float64(calls) * want.number("cost"), "total.abandoned_calls": 0}
	if want.text("outcome") == "abandoned" {
		total["total.abandoned_calls"] = calls
	}
	w.fields(nil, answer+"-usage", model, w.get("/v1/usage?model="+model), total)
}

// leaveUnanswered sends a call without a reply or a status, and its parent without an output, in another order each time.
func (w *world) leaveUnanswered() {
	remaining := slices.DeleteFunc(w.regulars(), w.isErased)
	for i, user := range remaining {
		trace := fmt.Sprintf("ab%015x%015x", w.steps, i)
		key := regularKey(unansweredModel, user)
		start := w.regularTime(w.steps)
		parent := plainSpan(trace, 1, 0, start, object{"gen_ai.operation.name": "invoke_agent", "session.id": key, "user.id": user})
		call := plainSpan(trace, 2, 1, start, object{
			"gen_ai.operation.name": "chat", "gen_ai.request.model": unansweredModel, "gen_ai.prompt": regularQuestion(w.steps),
			"session.id": key, "user.id": user,
		})
		orders := [][][]object{{{call, parent}}, {{call}, {parent}, {call}}, {{parent}, {call}}}
		for _, spans := range orders[(w.steps+i)%len(orders)] {
			w.postSpans(spans)
		}
	}
	w.checkRegulars("unanswered", unansweredModel, object{"outcome": "abandoned", "failed": false})
	traces := w.pages("/v1/traces?outcome=abandoned&model="+unansweredModel, "traces")
	w.fields(nil, "unanswered", unansweredModel, object{"traces": len(traces)}, object{"traces": w.steps * len(remaining)})
}

// importTimedLog imports a log that is one turn longer, and again with the meanings of its latency and cost.
func (w *world) importTimedLog() {
	const cost = 0.002
	var log strings.Builder
	for _, user := range w.regulars() {
		if w.isErased(user) && w.event != "erasure" { // a later event may move the data to a cluster that has had no erasure
			continue
		}
		for step := 1; step <= w.steps; step++ {
			fmt.Fprintln(&log, encode(object{
				"conversation_id": regularKey(timedModel, user), "user_id": user, "model": timedModel, "created_at": w.regularTime(step),
				"prompt": regularQuestion(step), "response": fmt.Sprint("Reply ", step), "latency": 1.25, "spend": cost,
				"aws_secret_access_key": regularSecret,
				"tools":                 []object{{"type": "mcp", "server_label": "regular-desk", "authorization": regularSecret}},
			}))
		}
	}
	args := []string{"import", "--as-calls", fmt.Sprint("--strict=", w.event != "erasure"), w.tempFile("timed.jsonl", log.String())}
	w.command(args...)
	w.command(append(args, "--column", "latency=latency_s", "--column", "spend=cost")...)
	w.checkRegulars("timed-log", timedModel, object{"latency_ms": 1250, "cost": cost})
	secrets := strings.Count(w.command("export"), regularSecret)
	w.fields(nil, "timed-log-export", timedModel, object{"secrets": secrets}, object{"secrets": 0})
}
