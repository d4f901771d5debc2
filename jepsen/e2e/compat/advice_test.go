package compat

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// This file holds what a legal adviser stores from release 0.10.0 on, at feature level 8, and how it continues.
// It has a data directory of its own, because its erasure stays incomplete.

// questions has what each person asks. The city shows where a copy remains.
var questions = map[string]string{
	"ines":    "My landlord in Coimbra kept the deposit, can I sue?",
	"karim":   "Our neighbour in Tangier cut down the old fig tree, what now?",
	"visitor": "Which court in Lyon hears disputes about a parking fine?",
}

// chatImports has the flags of the two ways in which the release imported a chat, by the chat's user.
var chatImports = map[string][]string{"lena": nil, "mira": {"--as-calls"}}

// recordAdvice stores the records of level 8, and the files that it imports.
func recordAdvice(t *testing.T, p program, f fixture) {
	cities := regexp.MustCompile(`Coimbra|Tangier|Lyon`)
	judge := startModelWith(t, func(request string) string {
		return fmt.Sprintf(`{"reason": "It names %s.", "score": 1}`, cities.FindString(request))
	})
	node := p.startNode(t, f.dir+"/advice", slices.Concat(timeless, []string{"--evaluation-url", judge, "--evaluation-models", "m-rule"})...)
	a, client := api{address: node.Address()}, p.at(node.Address())
	backup := func() { client.run(t, "backup", "follow", "--once", "--dir", f.dir+"/advice-backup") }

	recordJudgedTitles(t, a)
	recordRemovals(t, client, a, f)
	client.run(t, "cluster", "snapshot")
	backup()

	// From here on, writes reach the log and the increment, but not the store's files.
	for user, flags := range chatImports {
		client.run(t, slices.Concat([]string{"import", "--strict", writeFile(t, f.chatFile(user), chatOf(user, 2))}, flags)...)
	}
	ask(t, a, "open-jon", `{"user": "jon"}`, "My bicycle is green.")
	ask(t, a, "private-jon", `{"user": "jon", "memory": "off"}`, "My bicycle was stolen.")
	client.run(t, "prompt", "create", "valid-json", "--text", "{{check}}", "--config-json", `{"check": {"json_schema": {}}}`)
	a.post(t, "/v1/score-rules", `{"judge": "valid-json", "settle_ms": 0, "selection": {"service": "forms"}}`)
	expectCheckedForm(t, a, "first")
	client.run(t, "price", "defaults", "off")
	client.run(t, "price", "set", "m-search", "0", "0", "--per-web-search", "0.5")
	searchWeb(t, a, "first")
	backup()

	f.record(t, client, "advice.txt", "export", "events -o json", "erase list -o json", "price list -o json",
		"GET /v1/scores", "GET /v1/usage?group_by=model")
	must(t, node.Kill())
}

func ask(t *testing.T, a api, session, metadata, question string) {
	a.post(t, "/v1/calls", `{"session_key": %q, "session_metadata": %s, "input": %q, "output": "I see."}`, session, metadata, question)
}

// recordJudgedTitles stores two users' chats, and calls without a user that write titles. A judge scores those calls.
// The title of ines has a session of its own, and that of karim shares one with a visitor's.
func recordJudgedTitles(t *testing.T, a api) {
	a.post(t, "/v1/score-rules", `{"judge": "relevance", "model": "m-rule", "settle_ms": 0, "selection": {"service": "titles"}}`)
	ask(t, a, "chat-ines", `{"user": "ines"}`, questions["ines"])
	ask(t, a, "chat-karim", `{"user": "karim"}`, questions["karim"])
	for person, session := range map[string]string{"ines": "title", "karim": "worker", "visitor": "worker"} {
		a.post(t, "/v1/calls", `{"session_key": %q, "service": "titles", "call_id": "title-%s", "model": "m-10",
			"input": "Write a title for: %s", "output": "A dispute"}`, session, person, questions[person])
	}
	awaitScores(t, a, "name=relevance", len(questions))
}

func awaitScores(t *testing.T, a api, query string, count int) (scores []any) {
	t.Helper()
	if !eventually(t, stepTimeout, func() bool {
		scores = list(a.retry(t, "GET", "/v1/scores?"+query, ""), "scores")
		return len(scores) == count
	}) {
		t.Fatalf("got the scores %v for %s, want %d", scores, query, count)
	}
	return scores
}

// recordRemovals leaves the lasting marks of a deleted memory and of an erasure, and that erasure's undecided list.
func recordRemovals(t *testing.T, client program, a api, f fixture) {
	client.run(t, "import", "--strict", "-n", "advice", writeFile(t, f.dir+"/memories.jsonl", `{"id": "pet", "memory": "Keeps a tortoise"}`))
	a.send(t, "DELETE", fmt.Sprint("/v1/memories/", field(list(a.get(t, "/v1/memories?namespace=advice"), "memories")[0], "id")), "")

	client.run(t, "import", "--strict", writeFile(t, f.chatFile("ines"), chatOf("ines", 2)))
	beginErasure(t, client, "ines", "--receipt", f.dir+"/incomplete.json")
}

// beginErasure returns the id of a user's erasure, which must end as incomplete.
func beginErasure(t *testing.T, client program, user string, flags ...string) string {
	out, err := client.try(t, append([]string{"erase", "--user", user, "-o", "json"}, flags...)...)
	if err == nil || out == "" || field(values(t, out)[0], "state") != "incomplete" {
		t.Fatalf("got %v, want an incomplete erasure of %s:\n%s", err, user, out)
	}
	return field(values(t, out)[0], "erasure_id").(string)
}

func (f fixture) chatFile(user string) string { return f.dir + "/chat-" + user + ".jsonl" }

// chatOf returns a file with one chat. The chat with more turns continues that with fewer.
func chatOf(user string, turns int) string {
	var messages []string
	for turn := 1; turn <= turns; turn++ {
		messages = append(messages, fmt.Sprintf(`{"role": "user", "content": "Question %[1]d of %[2]s", "timestamp": "2026-09-0%[1]dT12:00:00Z"}, `+
			`{"role": "assistant", "content": "Answer %[1]d for %[2]s", "timestamp": "2026-09-0%[1]dT12:00:05Z"}`, turn, user))
	}
	return fmt.Sprintf(`{"thread_id": "thread-%[1]s", "user_id": %[1]q, "messages": [%s]}`+"\n", user, strings.Join(messages, ", "))
}

// expectCheckedForm records an answer that is not JSON, and waits until the rule of the check fails it.
func expectCheckedForm(t *testing.T, a api, name string) {
	a.post(t, "/v1/calls", `{"session_key": "form-%s", "service": "forms", "input": "Fill in the form.", "output": "Gladly."}`, name)
	expectJSON(t, "the check's score", awaitScores(t, a, "session_key=form-"+name, 1), `[{"name": "valid-json", "value": 0}]`)
}

func searchWeb(t *testing.T, a api, name string) {
	a.post(t, "/v1/calls", `{"call_id": "search-%s", "input": "Find the statute.",
		"output": {"type": "message", "role": "assistant", "model": "m-search", "content": [{"type": "text", "text": "Found."}],
			"usage": {"input_tokens": 10, "output_tokens": 2, "server_tool_use": {"web_search_requests": 3}}}}`, name)
}

func openAdvice(t *testing.T, f fixture) {
	current.run(t, "check", "--data-dir", f.dir+"/advice")
	continueAdvice(t, f, f.dir+"/advice")
}

func openAdviceBackup(t *testing.T, f fixture) {
	current.run(t, "backup", "restore", "--follow", f.dir+"/advice-backup", "--data-dir", f.dir+"/restored", "--allow-missing-receipts")
	continueAdvice(t, f, f.dir+"/restored", "export", "erase", "price", "GET") // its events have other ids
}

// continueAdvice first repeats the commands of the transcript, or only those that begin with the given words.
func continueAdvice(t *testing.T, f fixture, dataDir string, only ...string) {
	node := current.startNode(t, dataDir, timeless...)
	a, client := api{address: node.Address()}, current.at(node.Address())
	f.expect(t, client, "advice.txt", only...)

	continueRemovals(t, client, f)
	eraseJudgedCall(t, client, a)
	continueImports(t, client, f)
	ask(t, a, "private-jon", `{"user": "jon"}`, "My bicycle was insured.")
	recalled := fmt.Sprint(list(a.retry(t, "GET", "/v1/recall?q=bicycle&user=jon&profile=true&min_relevance=0", ""), "items"))
	if !strings.Contains(recalled, "green") || strings.Contains(recalled, "stolen") || strings.Contains(recalled, "insured") {
		t.Errorf("recalled %s, want the open chat, and nothing of the private one", recalled)
	}
	expectCheckedForm(t, a, "next")
	searchWeb(t, a, "next")
	expectJSON(t, "the cost of six searches", a.get(t, "/v1/usage?model=m-search"), `{"rows": [{"calls": "2", "cost": 3}]}`)

	must(t, node.Stop(t.Context()))
	current.run(t, "check", "--data-dir", dataDir)
}

// continueRemovals finishes the release's erasure. The marks must keep out the files that had the removed records.
func continueRemovals(t *testing.T, client program, f fixture) {
	id := field(list(client.read(t, "erase list -o json")[0], "erasures")[0], "erasure_id").(string)
	expectTexts(t, client, map[string]bool{"Coimbra": true})
	client.run(t, "erase", "finish", id, "--erase-all")
	expectJSON(t, "the finished erasure", client.read(t, "erase show "+id+" -o json"), `[{"state": "done"}]`)
	client.run(t, "erase", "verify", f.dir+"/incomplete.json", "--user", "ines")

	client.run(t, "import", f.chatFile("ines"))
	client.run(t, "import", "-n", "advice", f.dir+"/memories.jsonl")
	expectTexts(t, client, map[string]bool{"Coimbra": false, "of ines": false, "tortoise": false, "Tangier": true})
}

// eraseJudgedCall erases a call of a shared session. The judge's stored score must go with it, and the visitor's call and score stay.
func eraseJudgedCall(t *testing.T, client program, a api) {
	client.run(t, "erase", "finish", beginErasure(t, client, "karim"), "--erase-all")
	expectTexts(t, client, map[string]bool{"Tangier": false, questions["visitor"]: true})
	expectJSON(t, "the judge's scores", a.get(t, "/v1/scores?name=relevance"), `{"scores": [{"comment": "It names Lyon."}]}`)
}

// expectTexts checks which texts an export has.
func expectTexts(t *testing.T, client program, want map[string]bool) {
	t.Helper()
	export := client.run(t, "export")
	for text, isWanted := range want {
		if strings.Contains(export, text) != isWanted {
			t.Errorf("the export has %q: %v, want %v", text, !isWanted, isWanted)
		}
	}
}

// continueImports imports each stored chat again, and then with one more turn. Only that turn may be added.
func continueImports(t *testing.T, client program, f fixture) {
	for user, flags := range chatImports {
		grown := writeFile(t, t.TempDir()+"/chat-"+user+".jsonl", chatOf(user, 3))
		for i, file := range []string{f.chatFile(user), grown} {
			client.run(t, slices.Concat([]string{"import", "--strict", file}, flags)...)
			export, turns := encode(t, client.read(t, "export --user "+user)), 2+i
			sessions := 1
			if strings.Contains(export, "import_version") { // a chat of a release before 0.11.0 continues in a second session
				sessions += i
			}
			for text, want := range map[string]int{" of " + user: turns, " for " + user: turns, `"session":{`: sessions} {
				if got := strings.Count(export, text); got != want {
					t.Errorf("the export of %s has %s %d times, want %d", user, text, got, want)
				}
			}
		}
	}
}
