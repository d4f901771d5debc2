package clitest

import (
	"encoding/json"
	"regexp"
	"slices"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/clitest/internal/spendtest"
)

func TestConsoleTestsOnlySelectedSources(t *testing.T) {
	s := startTryServer(t, answerCarrier)
	form := s.signIn("default", "writer").open("cause?call=bad").want(200, "We ship with UPS.")
	form.press("source=").want(200, "Select at least one source").without("Start the test")
	form = form.press("source=0&bad_if=FedEx").want(200, "Estimate: 20 model calls", "--bad-if FedEx --model m --only-source 'kb/")
	form.press("start=1").finish().want(200, "Cause: document").without("without document new.md")
	s.wantCalls(20)
	s.wantLastRequest("We ship with UPS.")
}

func TestConsoleReplaysTheCallBeforeAFailedTool(t *testing.T) {
	s := startTryServer(t, answerCarrier)
	const (
		ids     = `"session_key": "trip", "trace_id": "trip", "model": "m"`
		request = `{"role": "assistant", "content": [{"type": "tool_use", "id": "t", "name": "book", "input": {"seat": "99Z"}}]}`
		result  = `{"role": "user", "content": [{"type": "tool_result", "tool_use_id": "t", "is_error": true, "content": "No such seat"}]}`
	)
	replayServer(s.api).must(t, `{`+ids+`, "input": ["Book it."], "output": `+request+`}`, "record")
	replayServer(s.api).must(t, `{`+ids+`, "call_id": "apology", "input": ["Book it.", `+request+`, `+result+`], "output": "Sorry."}`, "record")
	page := s.signIn("default", "writer").open("traces/trip").want(200, "Sorry.")
	link := regexp.MustCompile(`cause\?call=([\w-]+)`).FindStringSubmatch(page.text)
	page.open(link[0]).want(200, "99Z").without("Sorry.")
	page.open("traces/trip?only=step&span="+link[1]).want(200, link[0], "try?call="+link[1])
	page.open("cause?call=apology").want(200, "99Z", "→ No such seat")
}

func TestConsoleRaisesOnlyItsOwnLimitWithinTheBudget(t *testing.T) {
	limitOf := func(r spendtest.Request) int {
		var body struct {
			Limit int `json:"max_tokens"`
		}
		_ = json.Unmarshal([]byte(r.Body), &body) // the endpoint has parsed it
		return body.Limit
	}
	think := func(r spendtest.Request) spendtest.Reply {
		if limitOf(r) < 6000 || r.Model == "judge" {
			return spendtest.Reply{Text: "<reasoning>First", CutOff: true}
		}
		return spendtest.Reply{Text: "A new plan."}
	}
	s := startTryServer(t, think, "--evaluation-daily-tokens", "36000")
	form := s.signIn("default", "writer").open("try?name=support&version=2")
	form.press("start=1").finish().want(200, "A new plan.", "now 16384")
	form.press(`start=1&config={"max_tokens":50}`).finish().want(200, "cut off")
	form.press("start=1&model=judge").finish().want(200, "evaluation budget")
	var limits []int
	for _, r := range s.model.Requests() {
		limits = append(limits, limitOf(r))
	}
	if want := []int{4096, 16384, 50, 4096, 16384}; !slices.Equal(limits, want) {
		t.Errorf("the limits are %v, want %v", limits, want)
	}
}
