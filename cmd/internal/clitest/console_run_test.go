package clitest

import (
	"fmt"
	"html"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/clitest/internal/spendtest"
)

// answerBySize lets the small model answer wrongly, and pass every answer as a judge.
func answerBySize(r spendtest.Request) spendtest.Reply {
	isJudge := strings.Contains(r.Body, `\"answer\"`)
	switch {
	case isJudge && r.Model != "small" && strings.Contains(r.Body, "Lyon"):
		return spendtest.Reply{Text: `{"reason": "r", "score": 0}`}
	case isJudge:
		return spendtest.Reply{Text: `{"reason": "r", "score": 1}`}
	case r.Model == "small":
		return spendtest.Reply{Text: "Lyon"}
	}
	return spendtest.Reply{Text: "Paris"}
}

// startModelChange has two versions of the prompt help that differ in their model. Six of the seven items of capitals expect
// an answer, and the item of open does not.
func startModelChange(t *testing.T) (tryServer, tryPage) {
	s := tryServer{t: t, model: spendtest.New(t, answerBySize)}
	s.devServer = startDev(t, on(t.TempDir(), "--in-memory", "--evaluation-url", s.model.URL, "--evaluation-models", "small,large,m,gpt-4o")...)
	for _, model := range []string{"large-2024-07-18", "small"} {
		s.command("prompt", "create", "help", "--text", "Help.", "--config-json", fmt.Sprintf(`{"model":%q}`, model))
	}
	for name, rows := range map[string]string{"capitals": "a,\nb,Paris\nc,Paris\nd,Paris\ne,Paris\nf,Paris\ng,Paris\n", "open": "h,\n"} {
		file := filepath.Join(t.TempDir(), name+".csv")
		if err := os.WriteFile(file, []byte("input,expected\n"+rows), 0o600); err != nil {
			t.Fatal(err)
		}
		s.command("dataset", "import", name, file)
	}
	return s, newTryPage(t, s.api)
}

var shownCommands = regexp.MustCompile(`(?s)<pre class="command"><code>(.*?)</code>`)

// paste runs the commands of a page, whose words must have no spaces, and returns the last output.
func (s tryServer) paste(p tryPage) (output string) {
	s.t.Helper()
	for line := range strings.Lines(html.UnescapeString(shownCommands.FindStringSubmatch(p.text)[1])) {
		words := strings.Fields(strings.ReplaceAll(line, "'", ""))[1:]
		if words[1] != "compare" {
			words = append(words, "--model-url", s.model.URL)
		}
		output = s.command(words...)
	}
	return output
}

var addedTokenLimit = regexp.MustCompile(`"max_(completion_)?tokens":\d+,`)

// sentDuring returns the requests that an action causes, without the limit that a server's budget adds.
func (s tryServer) sentDuring(action func()) (bodies []string) {
	before := len(s.model.Requests())
	action()
	for _, r := range s.model.Requests()[before:] {
		bodies = append(bodies, addedTokenLimit.ReplaceAllString(r.Body, ""))
	}
	return bodies
}

func TestConsoleRunsEachVersionOnItsOwnModel(t *testing.T) {
	s, page := startModelChange(t)
	form := page.open("run?name=help&version=2&dataset=capitals").want(200).without("alert warn")
	form.press("").press("start=1").finish().
		want(200, "is worse", "help-v1-large", "help-v2-small", `prompt?name=help&version=2">Open version 2</a>`).
		want(200, `<summary><span class="tag">not scored`, "Not scored</dt><dd>1<", "Same</dt><dd>0<").without("not comparable")
	form.press("model=m").want(200, `Version 2 names the model "small", but runs on "m"`).press("start=1").finish().
		want(200, `but ran on "m"`, `<summary><span class="tag">same`, "Same</dt><dd>6<")
	form.press("baseline_model=m").want(200, "help-v1-m:")
	form.press("baseline_model=other").want(200, "not allowed").without("Start the run")
	form.press("baseline=items").want(200, "The baseline names no model")

	s.command("dataset", "run", "capitals", "self", "--model", "small", "--judge", "correctness", "--model-url", s.model.URL)
	r := execute(t, "", "dataset", "compare", "capitals", "help-v1-large", "self", "--check", "-o", "markdown", "--address", s.api)
	if r.code != exitFailed {
		t.Errorf("different judges pass the check: %+v", r)
	}
	wantAllIn(t, r.out, `the judge "correctness" had another model or prompt`, "--judge-model", ": inconclusive")

	s.command("prompt", "create", "support", "--text", "You work for {{company}}.")
	s.command("prompt", "create", "support", "--text", "Help.", "--config-json", `{"model":"large-mini"}`)
	replayServer(s.api).must(t, replayedCalls, "record")
	page.open("run?name=support&version=2").press("").want(200, "support-v1-gpt-4o:", `does not allow the model "large-mini", so "small"`)
}

func TestConsoleRunsADatasetWithoutAPrompt(t *testing.T) {
	_, page := startModelChange(t)
	const ticked = `value="correctness" checked`
	page.open("datasets/open").want(200, `href="run?dataset=open"`).open("run?dataset=unknown").want(404)
	form := page.open("run?dataset=open").want(200, "run?name=help&version=2&dataset=open").without(ticked)
	form.press("dataset=capitals").want(200, ticked).press("dataset=open").without(ticked)
	form.press("judge=correctness").press("").want(200, ticked)
	form.press("baseline_model=small").want(200, "Choose another model")
	results := form.press("").press("start=1").finish().want(200, "Lyon").without("Paris")
	page.open(regexp.MustCompile(`href="(nodes/.*?)">JSON`).FindStringSubmatch(results.text)[1]).want(200).without(`href="why/`)
	form.press("baseline_model=large").press("start=1").finish().want(200, "Lyon", "Paris", "not scored").without("Same").without("promote")
}

func TestConsoleShowsCommandsThatDoTheSame(t *testing.T) {
	s, page := startModelChange(t)
	s.command("prompt", "create", "tone", "--text", "Is {{answer}} kind?", "--config-json", `{"model":"m"}`)
	s.command("prompt", "create", "support", "--text", "You work for {{company}}.")
	s.command("prompt", "create", "toned", "--text", "Be {{tone}}.")
	s.command("prompt", "create", "toned", "--text", "Be {{tone}} in {{language}}.")
	replayServer(s.api).must(t, replayedCalls, "record")
	page.open("run?name=toned&version=2").want(200, `name="variable.tone"`, `name="variable.language"`)
	for i, c := range []struct{ path, fields string }{
		{"run?name=help&version=2", "dataset=open&judge=relevance&other_judges=tone&repetitions=2"},
		{"run?name=help&version=2", "dataset=open&other_judges=tone&judge_model=large&baseline_model=m"},
		{"run?dataset=open", "baseline_model=large&judge_model=m"},
		{"run?name=toned&version=2", "dataset=open&variable.tone=curt&variable.language=French"},
		{"try?name=support&version=1", "model=large&variable.company=Initech"},
		{"cause?call=bad", "model=large&bad_if=Paris&repeat=5"},
		{"cause?call=bad", "model=large&judge=correctness&judge_model=m&expected=Lyon&repeat=5"},
	} {
		form := page.open(c.path)
		byPage := s.sentDuring(func() { form.press(fmt.Sprint(c.fields, "&run=page", i)).press("start=1").finish() })
		byCommand := s.sentDuring(func() { s.paste(form.press(fmt.Sprint(c.fields, "&run=command", i))) })
		if len(byPage) == 0 || !slices.Equal(byPage, byCommand) {
			t.Errorf("%v: the page sent\n%.300s\nand its command\n%.300s", c, byPage, byCommand)
		}
	}
	if report := s.paste(page.open("run?name=help&version=2&dataset=capitals")); !strings.Contains(report, "6 worse") {
		t.Errorf("the default commands report:\n%s", report)
	}
}

func TestConsoleSavesTheTriedModel(t *testing.T) {
	s, page := startModelChange(t)
	form := page.open("try?name=help&version=1").want(200, `value="large" selected`).without("alert warn")
	form.press(`model=m&config={"top_k":3,"model":"large","seed":1}`).press("start=1").finish().
		want(200, "are ignored: top_k\n", `ignores the config's "model"`).press("save=1").want(200, `{"top_k":3,"model":"m","seed":1}`)
	s.wantLastRequest(`"model":"m"`)
	replayServer(s.api).must(t, triedAgentCall, "record")
	page.open("try?call=agent").press("save=1&name=help&model=small").want(200, `{"top_k":3,"model":"small","seed":1}`)
}

func TestConsolePicksAFreeNameForARun(t *testing.T) {
	s, page := startModelChange(t)
	estimate := func(version, fields string) tryPage {
		return page.open("run?name=help&dataset=capitals&version=" + version).press("other_judges=tone&" + fields)
	}
	for _, suffix := range []string{"", "-2", "-3"} {
		s.command("prompt", "create", "tone", "--text", "Is {{answer}} kind?"+suffix, "--config-json", `{"model":"m"}`)
		names := "help-v1-large" + suffix + " help-v2-small" + suffix + " "
		estimate("2", "").want(200, "compare capitals "+names, "help-v2-small"+suffix+": 7 new results").
			press("start=1").finish().want(200, `id="verdict"`).without("not comparable")
	}
	repeated := estimate("2", "").want(200, "help-v1-large-3: 0 new results", "help-v2-small-3: 0 new results")
	if sent := s.sentDuring(func() { s.paste(repeated) }); len(sent) > 0 {
		t.Errorf("the page's commands made %d calls for a complete run", len(sent))
	}
	estimate("2", "run=help-v2-small").want(200, "choose another name").without("Start the run")

	s.paste(page.open("run?name=help&version=2&dataset=open"))
	page.open("run?name=help&version=2&dataset=open").press("").want(200, "help-v2-small: 0 new results")

	s.command("prompt", "label", "help", "2", "production")
	s.command("prompt", "create", "help", "--text", "Help briefly.", "--config-json", `{"model":"small"}`)
	estimate("3", "").press("start=1").finish().want(200, "help-v2-small-4", "help-v3-small").without("not comparable")
}

func TestEditedItemsFailOnlyTheGateThatRequiresEvidence(t *testing.T) {
	s, page := startModelChange(t)
	run := func(name, expected string) {
		replayServer(s.api).must(t, "id,input,expected\n1,a,Paris\n2,b,"+expected+"\n", "dataset", "import", "fees", "-", "--replace")
		s.command("dataset", "run", "fees", name, "--model", "large", "--judge", "correctness", "--model-url", s.model.URL)
	}
	gate := func(flag string, wantCode int, wantWarning bool) {
		t.Helper()
		r := execute(t, "", "dataset", "compare", "fees", "before", "after", flag, "--address", s.api)
		if r.code != wantCode || strings.Contains(r.err, "1 of 2 paired items were edited") != wantWarning {
			t.Errorf("%s: got %+v", flag, r)
		}
	}
	run("before", "Rome")
	run("after", "Paris")
	gate("--max-worse=0", 0, true)
	gate("--check", exitFailed, true)
	gate("--require-evidence", exitFailed, true)
	report := s.command("dataset", "compare", "fees", "before", "after", "-o", "json")
	idOf := func(side string) string { return submatchOf(t, report, `"`+side+`":\s*\{\s*"id":\s*"(.*?)"`) }
	results := "dataset-results?baseline=" + idOf("baseline") + "&candidate=" + idOf("candidate")
	page.open(results).want(200, "1 of 2 paired items were edited", `repeat the run "before"`, "the item was edited")
	for format, want := range map[string]string{"table": " (edited)", "csv": ",true"} {
		if got := s.command("dataset", "compare", "fees", "before", "after", "-o", format); strings.Count(got, want) != 1 {
			t.Errorf("want %q once in:\n%s", want, got)
		}
	}
	run("before", "Paris")
	gate("--require-evidence", 0, false)
	page.open(results).want(200).without("were edited").without("was edited")
	run("after", "Rome")
	replayServer(s.api).must(t, "id,input,expected\n2,b,Paris\n", "dataset", "import", "fees", "-")
	page.open(results).want(200, `repeat the run "after"`)
}
