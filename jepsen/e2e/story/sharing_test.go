package story

// This file adds what two users share: a trace, store items, a dataset and the session of an experiment.

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

type sharing struct {
	sharedTexts   []sharedText
	subjectErased bool
	surveyExpired bool
	forgotten     []forgottenFact
	// sheets has the downloaded file of each shared dataset.
	sheets []sheet
}

type sheet struct{ dataset, file string }

// A sharedText is in the export of its owner, if it has one, and goes with any of the users in erasedWith.
type sharedText struct {
	text, role, owner string
	erasedWith        []string
}

// share writes one round after each of the first steps, in another order each time.
func (w *world) share() {
	if w.steps > 3 || w.subjectErased {
		return
	}
	users := w.regulars()
	if (w.steps+int(w.story.Seed))%2 == 0 {
		slices.Reverse(users)
	}
	w.shareTrace(users)
	w.shareStore(users)
	w.shareDataset(users)
	w.forget(users)
	w.signIn(users[0])
}

func (w *world) sharedText(role, owner string, erasedWith ...string) string {
	text := fmt.Sprintf("shared%dtext", len(w.sharedTexts))
	w.sharedTexts = append(w.sharedTexts, sharedText{text, role, owner, append(erasedWith, owner)})
	return text
}

func (w *world) sharedName(name string) string { return fmt.Sprint("shared-", w.steps, "-", name) }

// plainSpan returns a span that takes a second, and has no status. The parent of a root is 0.
func plainSpan(trace string, id, parent int, start time.Time, attributes object) object {
	s := object{
		"traceId": trace, "spanId": fmt.Sprintf("%016x", id), "name": "job",
		"startTimeUnixNano": fmt.Sprint(start.UnixNano()), "endTimeUnixNano": fmt.Sprint(start.Add(time.Second).UnixNano()),
		"attributes": each(slices.Sorted(maps.Keys(attributes)), func(key string) object {
			return object{"key": key, "value": object{"stringValue": attributes[key]}}
		}),
	}
	if parent != 0 {
		s["parentSpanId"] = fmt.Sprintf("%016x", parent)
	}
	return s
}

func (w *world) postSpans(spans []object) {
	w.post("/v1/traces", object{"resourceSpans": []object{{"scopeSpans": []object{{"spans": spans}}}}})
}

// shareTrace sends a job with a task for each user, whose span alone names that user.
func (w *world) shareTrace(users []string) {
	newSpan := func(id, parent int, attributes object) object {
		return plainSpan(fmt.Sprintf("5a%030x", w.steps), id, parent, w.epoch, attributes)
	}
	const kind = "openinference.span.kind"
	var calls, tasks []object
	for i, user := range users {
		calls = append(calls, newSpan(20+i, 10+i, object{
			"gen_ai.operation.name": "chat", "gen_ai.prompt": w.sharedText("call", user), "gen_ai.completion": w.sharedText("call", user),
		}))
		tasks = append(tasks, newSpan(10+i, 1, object{kind: "CHAIN", "user.id": user, "input.value": w.sharedText("span", user)}))
	}
	root := []object{newSpan(1, 0, object{kind: "CHAIN", "input.value": w.sharedText("root", "", users...)})}
	orders := [][][]object{{slices.Concat(calls, tasks, root)}, {calls, tasks, root}, {root, tasks, calls}}
	for _, spans := range orders[w.steps%len(orders)] {
		w.postSpans(spans)
	}
}

// shareStore makes the requests of LangGraph's store.
func (w *world) shareStore(users []string) {
	namespace := []string{w.sharedName("store")}
	runs := each(users, func(user string) string {
		return w.post("/v1/calls", object{
			"session_key": w.sharedName(user), "call_id": w.sharedName(user), "session_metadata": object{"user_id": user},
			"input": w.sharedText("run", user), "output": "Done.",
		}).text("response_id")
	})
	tips := w.sharedText("item-of-both", "")
	for i, user := range users {
		put := func(key, text string, metadata object) object {
			return object{"namespace": namespace, "key": key, "json": encode(object{"text": text}), "metadata": metadata, "source_ids": runs[i : i+1]}
		}
		other := users[1-i]
		w.post("/v1/memories/batch", object{"puts": []object{
			put("tips", tips, nil),
			put("own-"+user, w.sharedText("own-item", user), nil),
			put("read-"+user, w.sharedText("read-item", ""), nil),
			put("for-"+other, w.sharedText("marked-item", other), object{"user_id": other}),
		}})
		w.post("/v1/memories/batch-get", object{
			"session_key": w.sharedName(other), "refs": []object{{"namespace": namespace, "key": "read-" + user}},
		})
	}
}

// shareDataset runs an experiment on an item of each user, with all its calls in one session. It then deletes the dataset
// of a second experiment, whose calls must still belong to their users.
func (w *world) shareDataset(users []string) {
	dataset := w.sharedName("dataset")
	w.post("/v1/datasets", object{"name": dataset})
	for _, user := range users {
		id, input := w.sharedName("task-"+user), w.sharedText("dataset-item", user)
		w.post("/v1/dataset-items", object{"dataset": dataset, "id": id, "input": input, "source_response_id": w.sharedName(user)})
		w.post("/v1/dataset-runs", object{
			"run": object{"dataset": dataset, "name": dataset},
			"items": []object{{
				"item_id": id, "call_ids": []string{id}, "output": w.sharedText("result", user),
				"scores": object{"judged": 1}, "score_reasons": object{"judged": w.sharedText("reason", user)},
			}},
		})
		w.post("/v1/calls", object{"session_key": dataset, "call_id": id, "input": input, "output": w.sharedText("experiment", user)})
	}
	file := w.tempFile("cases.xlsx", w.command("dataset", "export", dataset, "--format", "xlsx"))
	w.sheets = append(w.sheets, sheet{dataset, file})
	w.command("dataset", "import", dataset+"-copy", file, "--replace") // the copies belong to the same users
	deleted := w.sharedName("deleted")
	w.post("/v1/datasets", object{"name": deleted})
	for _, user := range users {
		id := w.sharedName("deleted-" + user)
		w.post("/v1/dataset-items", object{"dataset": deleted, "id": id, "source_response_id": w.sharedName(user)})
		w.post("/v1/dataset-runs", object{
			"run": object{"dataset": deleted, "name": deleted}, "items": []object{{"item_id": id, "call_ids": []string{id}}},
		})
		w.post("/v1/calls", object{"session_key": dataset, "call_id": id, "input": w.sharedText("deleted-experiment", user), "output": "a"})
	}
	w.command("dataset", "delete", deleted)
}

// sendOldSheets imports the files that were downloaded before the erasure. Each must lose the subject's row, and only that.
func (w *world) sendOldSheets() {
	for _, s := range w.sheets {
		for _, dataset := range []string{s.dataset, s.dataset + "-copy"} {
			_, warnings := w.runWithWarnings(w.withConnection("dataset", "import", dataset, s.file, "--replace")...)
			w.count(nil, "old-sheet:warning", dataset, strings.Count(warnings, "left out 1 of 2 rows"), true)
			w.count(nil, "old-sheet:item", dataset, len(w.get("/v1/dataset-items?dataset="+dataset).list("items")), true)
		}
	}
}

// readShared checks both directions: nothing of the erased user stays, and nothing of others goes.
func readShared(w *world) {
	for _, user := range append([]string{""}, Users...) {
		export, answer := w.exportOf(user), "user-export:shared-"
		if user == "" {
			answer = "export:shared-"
		}
		for _, t := range w.sharedTexts {
			erased := w.subjectErased && slices.Contains(t.erasedWith, w.story.Subject)
			w.count(nil, answer+t.role, t.text, min(1, strings.Count(export, t.text)), !erased && (user == "" || user == t.owner))
		}
	}
}

// checkDryRun compares what an erasure would remove with the subject's export.
func (w *world) checkDryRun(args []string) {
	exported := map[string]object{}
	export, warnings, err := w.attempt(w.withConnection("export", "--user", w.story.Subject, "--omit-archives")...)
	hasShared := false
	for line := range strings.Lines(export) {
		record := decode(line)
		switch id := record.text("node.id"); {
		case id == "":
		case strings.Contains(warnings, id): // a session with several users, which lacks its contents
			hasShared = true
		default:
			exported[id] = record
		}
	}
	if !hasShared {
		check(err)
	}
	listed := map[string]bool{}
	for _, r := range decode(w.command(slices.Concat(args, []string{"--dry-run", "-o", "json"})...)).list("records") {
		id := r.text("id")
		listed[id] = true
		w.count(nil, "dry-run:"+r.text("kind"), id, min(1, len(exported[id])), r.text("exported") == "true")
	}
	for id, record := range exported {
		hasWords := record.at("node.recording.memory") != nil || record.at("node.recording.origin") != nil || record.at("node.prompt") != nil
		if hasWords && !listed[id] && !listed[record.text("node.prompt.session_id")] {
			w.count(nil, "dry-run", id, 0, true)
		}
	}
}

// exportOf returns the export of a user, or the full export if user is empty.
func (w *world) exportOf(user string) string {
	request := object{}
	if user != "" {
		request["user"] = user
	}
	return w.call("POST", "/v1/export", encode(request))
}
