package clitest

import (
	"fmt"
	"html"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/clitest/internal/spendtest"
)

func TestConsoleStartsAndStopsAJudge(t *testing.T) {
	s := startTryServer(t, answerCarrier)
	s.command("price", "set", "judge", "1000", "1000")
	s.command("tenant", "create", "other")
	page := s.signIn("default", "admin").open("scores").want(200, "Start a judge").without("Start the judge")
	page.press("judge=unknown").want(200, `judge "unknown" is unknown`).without("Start the judge")
	page.press("model=other").want(200, "not allowed").without("Start the judge")
	page.press("percent=0&start=1").want(400, "above 0")
	page.press("only_environment=none").want(200, "no estimate")
	form := page.press("model=judge&percent=50").want(200, "1,000 new traces: 500 model calls", "USD")
	form = form.press("percent=100&start=1").want(409, "1,000 new traces: 1,000 model calls").without("Running judges")
	form.press("start=1").want(200, "Running judges", "judge, on 100% of traces")
	s.wantCalls(0)

	stop := url.Values{"stop": {"relevance"}}
	foreign := form
	foreign.origin = "https://elsewhere.example"
	for _, visitor := range []tryPage{s.signIn("default", "reader"), s.signIn("default", "writer"), foreign} {
		visitor.request("POST", "scores", stop).want(403)
		visitor.text = form.text
		visitor.press("start=1").want(403)
	}
	other := s.signIn("other", "admin").open("scores").without("Running judges")
	other.request("POST", "scores", stop).want(404)
	other.request("POST", "t/default/scores", stop).want(403)

	s.command("score", "watch", "relevance", "--model", "judge", "--settle", "0s")
	replayServer(s.api).must(t, `{"session_key": "new", "environment": "shop", "input": "Who delivers?", "output": "UPS."}`, "record")
	eventually(t, "the page shows the score", func() bool { return strings.Contains(page.open("scores").text, "1 scored") })
	// The only trace of this environment is scored, and still stands for the future ones.
	form.press("only_environment=shop").want(200, "1,000 model calls", "keeps its other settings", "1,000 tokens, 1.00 USD")
	replayServer(s.api).must(t, `{"session_key": "o", "input": "q", "output": "a"}`, "record", "--tenant", "other")
	page.press("").want(200, "has 999,000 tokens left")
	other.press("").want(200, "has 1,000,000 tokens left")
	s.command("score", "watch", "relevance", "--sample", "0.5", "--environment", "shop", "--tag", "old")
	s.command("score", "watch", "relevance", "--tag", "vip")
	page.open("scores").want(200, "judge, on 50% of traces", "shop", "vip").without(`"old"`)
	page.press("model=judge&percent=20").press("start=1").want(200, "judge, on 20% of traces", "shop", "vip")
	page.request("POST", "scores", stop).want(200).without("Running judges")
	s.wantCalls(1)
}

func TestConsoleSaysThatJudgesNeedAnEndpoint(t *testing.T) {
	s := startDevWith(t, nil, on(t.TempDir(), "--in-memory")...)
	newTryPage(t, s.api).open("scores").want(200, "A judge is", "--evaluation-url", "--follow").without("Estimate cost")
}

// startReviewed has three answers that people rejected, and a model that rejects them only for a strict judge.
func startReviewed(t *testing.T) tryServer {
	s := startTryServer(t, func(r spendtest.Request) spendtest.Reply {
		if strings.Contains(r.Body, "Refuse") {
			return spendtest.Reply{Status: 400, Text: "quoted secret"}
		}
		return spendtest.Reply{Text: fmt.Sprintf(`{"reason": "r", "score": %d}`, 1-strings.Count(r.Body, "Be strict"))}
	})
	for _, source := range []string{"annotation", "ANNOTATION", "user"} {
		s.recordRudeAnswer(source)
		s.putScore(`{"name": "polite", "value": 0, "source": %q, "call_id": %[1]q}`, source)
	}
	return s
}

func (s tryServer) recordRudeAnswer(id string) {
	const call = `{"session_key": %q, "call_id": %[1]q, "environment": "shop", "model": "m", "tags": ["t"], "session_metadata": {"k": "v"},
 "input": "Help?", "output": "Go away."}`
	replayServer(s.api).must(s.t, fmt.Sprintf(call, id), "record")
}

func (s tryServer) putScore(format string, args ...any) {
	s.t.Helper()
	body := strings.NewReader(fmt.Sprintf(format, args...))
	reply, err := newTryPage(s.t, s.api).client.Post("http://"+s.api+"/v1/scores", "application/json", body)
	if err != nil {
		s.t.Fatal(err)
	}
	defer reply.Body.Close()
	if reply.StatusCode != 200 {
		s.t.Fatal(reply.Status)
	}
}

func submatchOf(t *testing.T, text, pattern string) string {
	t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if match == nil {
		t.Fatalf("no match of %s in:\n%s", pattern, text)
	}
	return html.UnescapeString(match[len(match)-1])
}

func (p tryPage) openLink(label string) tryPage {
	p.t.Helper()
	return p.open(submatchOf(p.t, p.text, `href="([^"]*)">`+label))
}

func TestConsoleChecksAndCorrectsAJudge(t *testing.T) {
	s := startReviewed(t)
	s.command("tenant", "create", "other")
	reviews := s.command("score", "list", "--source", "annotation", "-o", "json")
	writer := s.signIn("default", "writer")
	reader := s.signIn("default", "reader")
	other := s.signIn("other", "admin")

	const filter = "traces?environment=shop&model=m&tag=t&metadata=k%3Dv&failed=0&after=1d"
	editor := writer.request("POST", filter, url.Values{"judge": {""}}).want(200, "3 to score").openLink("New judge")
	editor.want(200, "{{expected}}").press("name=support").want(400, "exists")
	form := editor.press("name=polite").want(200, `"polite" selected`, "Estimate: 3 model calls").without(`value="support"`)
	for _, path := range []string{"run?name=support&version=2", "cause?call=bad"} {
		writer.open(path).want(200, `value="polite"`)
	}
	command := strings.ReplaceAll(submatchOf(t, form.text, `memory-graph (score run .*?) --address`), "'", "")
	submatchOf(t, s.command(strings.Fields(command+" --dry-run")...), `to score +3\n`)
	s.recordRudeAnswer("after the estimate")
	form.press("start=1").finish().want(200, "3 scored", "on 0 of 3 traces")
	page := reader.open("scores?name=polite").want(200, "on 0 of 3 traces", "0 of the 3 answers").without("Outdated").without("Edit the judge")
	page.openLink("Read 3 disagreements").want(200, "3 traces", "Go away.").without(`name="judge"`)

	s.command("prompt", "create", "polite", "--text", "Be strict about {{answer}}.")
	form = writer.open("scores?name=polite").want(200, "3 scores by version 1 with m").openLink("Judge the reviewed traces")
	form = form.want(200, "Estimate: 0 model calls").press("replace=1&start=1").want(409, "Estimate: 3 model calls", "--replace")
	reader.text = form.text
	reader.press("start=1").want(403)
	reader.request("POST", "new-judge", url.Values{"name": {"n"}, "text": {"t"}}).want(403)
	s.command("prompt", "create", "polite", "--text", "Be strict about {{answer}}.", "--tenant", "other")
	other.text = form.text
	other.press("start=1").finish().want(200, "Spent: 0 model calls").without("agrees")
	other.request("POST", "t/default/judge", url.Values{"start": {"1"}, "replace": {"1"}}).want(403)
	writer.open("judge?environment=none").press("start=1").want(400, "Select 1 to")
	s.wantCalls(3)

	form.press("start=1").finish().want(200, "3 replaced", "on 3 of 3 traces").without("Outdated").press("").want(200, "Estimate: 0 model calls")
	s.wantCalls(6)
	if after := s.command("score", "list", "--source", "annotation", "-o", "json"); after != reviews {
		t.Errorf("the reviews changed from %s to %s", reviews, after)
	}
	writer.open("judge?reviewed=polite").press("start=1").finish().openLink("Open the scores").want(200, "on 0 of 3 traces")
}

func TestScoreRunReplacesTheScoresOfAChangedIncludedPrompt(t *testing.T) {
	s := startReviewed(t)
	run := func() string {
		return s.command("score", "run", "tone", "--environment", "shop", "--model", "m", "--model-url", s.model.URL, "--replace")
	}
	s.command("prompt", "create", "policy", "--text", "Be kind.", "--label", "production")
	s.command("prompt", "create", "tone", "--text", "Judge {{answer}}. "+policyReference)
	run()
	submatchOf(t, run(), `already scored +3\n`)
	s.command("prompt", "create", "policy", "--text", "Be brief.", "--label", "production")
	submatchOf(t, run(), `replaced +3\n`)
	submatchOf(t, run(), `already scored +3\n`)
	s.wantCalls(6)
}

func TestScoreRunReplacesOnlyTheJudgesOwnScores(t *testing.T) {
	s := startReviewed(t)
	s.putScore(`{"name": "relevance", "value": 0, "source": "eval", "call_id": "user"}`)
	run := func(flags ...string) string {
		return s.command(append([]string{"score", "run", "relevance", "--environment", "shop", "--model-url", s.model.URL}, flags...)...)
	}
	run("--model", "m")
	submatchOf(t, run("--model", "judge"), `outdated +2 by version 1 with m`)
	s.wantCalls(2)

	own := s.command("score", "list", "--source", "judge", "-o", "json")
	s.putScore(`{"id": %q, "trace_id": %q, "name": "relevance", "value": 0, "source": "human", "comment": "overruled",
 "metadata": {"model": "m", "prompt_version": 1}}`, submatchOf(t, own, `judge-\w+`), submatchOf(t, own, `"trace_id": *"(.*?)"`))
	submatchOf(t, run("--model", "judge", "--replace"), `replaced +1\n`)
	submatchOf(t, run("--model", "judge", "--replace"), `already scored +3\n`)
	submatchOf(t, s.command("score", "list", "--source", "human", "-o", "json"), "overruled")
	s.wantCalls(3)
}

func TestConsoleShowsAFailingJudgeButNoDeletedText(t *testing.T) {
	s := startReviewed(t)
	admin := s.signIn("default", "admin")
	s.command("prompt", "create", "polite", "--text", "Refuse {{answer}}.")
	result := admin.open("judge?judge=polite&environment=shop").press("start=1").finish().want(200, "quoted secret")
	session := submatchOf(t, admin.open("scores?session=user").text, `sessions/[\w-]+`)
	admin.request("POST", session+"/delete", nil).want(200)
	admin.open(result.path).want(200, "have been deleted").without("quoted secret")

	s.command("score", "watch", "polite", "--model", "m", "--settle", "0s")
	admin.open("health").want(200).without("has stopped")
	s.command("prompt", "create", "polite", "--text", "{{unknown}}")
	s.recordRudeAnswer("new")
	eventually(t, "Health names the judge", func() bool { return strings.Contains(admin.open("health").text, "polite has stopped, with 1 trace") })
}

func TestConsoleShowsScoresByNameAndOfConversations(t *testing.T) {
	s := startReviewed(t)
	s.putScore(`{"name": "a<b", "value": 0, "session_key": "user", "comment": "unsolved"}`)
	page := s.signIn("default", "reader").open("scores").want(200, `polite</a></td><td class="number">3<`, `a<b</a></td><td class="number">1<`)
	page.open("traces?score="+url.QueryEscape(`"a<b"<1`)).want(200, "1 trace", "a<b</bdi> <b>0", "of the conversation", "unsolved")
	page.open("traces?score=polite").want(200, "3 traces").without("of the conversation")
}

func TestConsoleLeavesJudgesOutOfAConversation(t *testing.T) {
	s, page := startModelChange(t)
	const call = `{"session_key":"ticket","model":"large","input":"Where?","output":"Here.","usage":{"prompt_tokens":300,"completion_tokens":21}}`
	replayServer(s.api).must(t, call, "record")
	s.command("score", "run", "relevance", "--model", "m", "--settle", "0s", "--model-url", s.model.URL)
	s.wantCalls(1)
	if all := s.command("session", "list", "--totals", "-o", "json"); submatchOf(t, all, `"calls":\s*"?(\d+)`) != "2" {
		t.Errorf("the API's totals lack the judge's call:\n%s", all)
	}
	const tag = `<span class="tag">experiment</span>`
	page.open("sessions?experiments=1").want(200, tag)
	list := page.open("sessions?order_by=tokens").want(200, ">321<", "relevance").without(tag)
	session := page.open("sessions/"+submatchOf(t, list.text, `id="s-(.*?)"`)).want(200, ">321<", "relevance").without("agent=judge")
	calls := submatchOf(t, session.text, `Model calls</dt><dd><a [^>]*href="([^"]*)"[^>]*>1<`)
	page.open(html.UnescapeString(calls)).want(200, "Here.").without(">judge<").without("ignored")
}

func TestACheckNeedsNoEndpoint(t *testing.T) {
	s := startDevWith(t, nil, on(t.TempDir(), "--in-memory")...)
	server := replayServer(s.api)
	server.must(t, `{"session_key": "k", "input": "q", "output": "Sure!"}`, "record")
	form := newTryPage(t, s.api).open("judge").want(200, "no evaluation endpoint").openLink("check")
	create := func(schema string) tryPage {
		return form.request("POST", "new-judge", url.Values{"name": {"valid-json"}, "json_schema": {schema}, "check": {"1"}})
	}
	create(`{"$ref": "other.json"}`).want(400, "nothing is fetched")
	create("{}").want(200, "Check 1 trace", "costs nothing").without("--model").press("start=1")
	eventually(t, "the check has failed the answer", func() bool { return strings.Contains(server.must(t, "", "score", "list", "-o", "json"), "is not JSON") })
	form.open("scores").press("judge=valid-json").want(200, "costs nothing").press("start=1").want(200, "no model, on 100% of traces")
	if got := server.must(t, "", "score", "run", "valid-json"); !strings.Contains(got, "already scored") {
		t.Errorf("score run prints:\n%s", got)
	}
}

func TestConsoleComparesAJudgeOfConversationsWithReviewsOfSessions(t *testing.T) {
	s := startReviewed(t)
	s.putScore(`{"name": "resolved", "value": 1, "source": "user", "call_id": "annotation"}`) // not of the session
	writer := s.signIn("default", "writer")
	writer.open("scores?name=resolved").want(200, "No session has both").without("Judge the reviewed")
	s.putScore(`{"name": "resolved", "value": 0, "source": "user", "session_key": "user"}`)
	form := writer.open("scores?name=resolved").openLink("Judge the reviewed traces").want(200, "Estimate: 1 model call")
	form.press("start=1").finish().want(200, "1 scored", "on 0 of 1 session")
	page := writer.open("scores?name=resolved").want(200, "on 0 of 1 session", "0 of the 1 session")
	page.openLink("Read disagreement 1").want(200, "Go away.")
	replayServer(s.api).must(t, `{"session_key": "user", "input": "Please?", "output": "All right."}`, "record")
	writer.open("scores?name=resolved").want(200, "No session has both")
}
