package clitest

import (
	"net/url"
	"strings"
	"testing"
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
	form.press("only_environment=shop").want(200, "1,000 model calls", "replaces its settings", "1,000 tokens, 1.00 USD")
	replayServer(s.api).must(t, `{"session_key": "o", "input": "q", "output": "a"}`, "record", "--tenant", "other")
	page.press("").want(200, "has 999,000 tokens left")
	other.press("").want(200, "has 1,000,000 tokens left")
	page.request("POST", "scores", stop).want(200).without("Running judges")
	s.wantCalls(1)
}

func TestConsoleSaysThatJudgesNeedAnEndpoint(t *testing.T) {
	s := startDevWith(t, nil, on(t.TempDir(), "--in-memory")...)
	newTryPage(t, s.api).open("scores").want(200, "--evaluation-url", "--follow").without("Estimate cost")
}
