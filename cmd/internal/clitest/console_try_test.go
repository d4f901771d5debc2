package clitest

import (
	"encoding/json"
	"html"
	"io"
	"maps"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/clitest/internal/spendtest"
)

const (
	tryOperatorKey = "0123456789abcdef0123456789abcdef0123456789abcdef"
	triedAgentCall = `{"session_key": "e", "session_metadata": {"user": "ada"}, "call_id": "agent", "model": "m", "output": "FedEx has it.",
 "tools": [{"type": "function", "function": {"name": "lookup", "parameters": {` + carrierSchema + `}}}],
 "input": [{"role": "system", "content": "Help.\r\nBe kind."}, "I am Ada.",
  {"role": "assistant", "content": null, "tool_calls": [{"id": "t", "type": "function", "function": {"name": "lookup", "arguments": "{}"}}]},
  {"role": "tool", "tool_call_id": "t", "content": ""}, {"role": "assistant", "content": "Hello."}, "Who has my parcel?",
  {"role": "assistant", "content": "Wait.", "tool_calls": [{"id": "u", "type": "function", "function": {"name": "lookup", "arguments": "{}"}}]},
  {"role": "tool", "tool_call_id": "u", "content": "FedEx"}]}`
)

// A tryServer has an evaluation endpoint, the calls of TestReplay, an agent's call, and a dataset.
type tryServer struct {
	*devServer
	t     *testing.T
	model *spendtest.Endpoint
}

func startTryServer(t *testing.T, script replayScript, flags ...string) tryServer {
	s := tryServer{t: t, model: spendtest.New(t, script)}
	flags = append(flags, "--in-memory", "--api-key-required=false", "--evaluation-url", s.model.URL, "--evaluation-models", "m,judge")
	s.devServer = startDevWith(t, map[string]string{"API_KEYS": tryOperatorKey}, on(t.TempDir(), flags...)...)
	s.command("prompt", "create", "support", "--text", "You work for {{company}}.")
	s.command("prompt", "create", "support", "--text", "Speak for {{company}}.")
	replayServer(s.api).must(t, replayedCalls+"\n"+triedAgentCall, "record")
	s.command("dataset", "collect", "cases", "--template", "support")
	return s
}

func (s tryServer) command(args ...string) string {
	s.t.Helper()
	return replayServer(s.api).must(s.t, "", args...)
}

func (s tryServer) wantCalls(want int) {
	s.t.Helper()
	if got := len(s.model.Requests()); got != want {
		s.t.Fatalf("the model got %d calls, want %d", got, want)
	}
}

func (s tryServer) wantLastRequest(part string) {
	s.t.Helper()
	requests := s.model.Requests()
	if body := requests[len(requests)-1].Body; !strings.Contains(body, part) {
		s.t.Fatalf("the request lacks %s: %s", part, body)
	}
}

func (s tryServer) signIn(tenant, role string) tryPage {
	var created struct{ Key string }
	if err := json.Unmarshal([]byte(s.command("key", "create", "--tenant", tenant, "--role", role, "-o", "json")), &created); err != nil {
		s.t.Fatal(err)
	}
	return newTryPage(s.t, s.api).request("POST", "signin", url.Values{"key": {created.Key}}).want(200)
}

// A tryPage is a page in a browser without scripts.
type tryPage struct {
	t                  *testing.T
	client             *http.Client
	base, origin, path string
	status             int
	text               string
}

func newTryPage(t *testing.T, address string) tryPage {
	jar, _ := cookiejar.New(nil) // it never fails
	client := &http.Client{Jar: jar, Transport: &http.Transport{DisableKeepAlives: true}}
	return tryPage{t: t, client: client, base: "http://" + address + "/ui/"}
}

func (p tryPage) request(method, path string, form url.Values) tryPage {
	p.t.Helper()
	req, err := http.NewRequest(method, p.base+path, strings.NewReader(form.Encode()))
	if err != nil {
		p.t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.Header.Set("Origin", p.origin)
	reply, err := p.client.Do(req)
	if err != nil {
		p.t.Fatal(err)
	}
	defer reply.Body.Close()
	text, err := io.ReadAll(reply.Body)
	if err != nil {
		p.t.Fatal(err)
	}
	p.status = reply.StatusCode
	p.path = strings.TrimPrefix(reply.Request.URL.String(), p.base)
	_, p.text, _ = strings.Cut(string(text), "<main")
	return p
}

func (p tryPage) open(path string) tryPage { return p.request("GET", path, nil) }

func (p tryPage) want(status int, parts ...string) tryPage {
	p.t.Helper()
	for _, part := range append(parts, "") {
		if p.status != status || !strings.Contains(html.UnescapeString(p.text), part) {
			p.t.Fatalf("%s: want %d with %q, got %d:\n%s", p.path, status, part, p.status, p.text)
		}
	}
	return p
}

func (p tryPage) without(part string) tryPage {
	p.t.Helper()
	if strings.Contains(p.text, part) {
		p.t.Fatalf("%s has %q:\n%s", p.path, part, p.text)
	}
	return p
}

var (
	tryFields = regexp.MustCompile(`(?s)<input (?:type="hidden" )?name="(.*?)" value="(.*?)"|<textarea name="(.*?)".*?>\n(.*?)</textarea>` +
		`|<input type="checkbox" name="(\w*)" value="(\w*)" checked|<select name="(\w*)"[^>]*>(?:<option[^<]*</option>\s*)*?<option value="([^"]*)" selected`)
	tryAction = regexp.MustCompile(`plan" method="post" action="(.*?)"`)
)

// press sends the page's form with the changed fields of a query string.
func (p tryPage) press(changes string) tryPage {
	p.t.Helper()
	form := url.Values{}
	for _, m := range tryFields.FindAllStringSubmatch(p.text, -1) {
		form.Add(m[1]+m[3]+m[5]+m[7], html.UnescapeString(m[2]+m[4]+m[6]+m[8]))
	}
	changed, err := url.ParseQuery(changes)
	action := tryAction.FindStringSubmatch(p.text)
	if err != nil || action == nil {
		p.t.Fatalf("%s: no form, or %v:\n%s", p.path, err, p.text)
	}
	maps.Copy(form, changed)
	return p.request("POST", html.UnescapeString(action[1]), form)
}

// finish reloads the page while its work runs.
func (p tryPage) finish() tryPage {
	for tick := time.Tick(20 * time.Millisecond); strings.Contains(p.text, `id="working"`); <-tick {
		p = p.open(p.path)
	}
	return p
}

func TestConsoleTriesAPrompt(t *testing.T) {
	s := startTryServer(t, answerCarrier)
	s.command("price", "set", "m", "1000", "1000")
	form := s.signIn("default", "writer").open("try?name=support&version=2").want(200, "By FedEx.", "Estimate: 1 model call", "USD", "Acme")
	form.open(form.path+"&start=1").press("model=judge").want(200, "no price for 1 call")
	form.press("start=1&model=other").want(400, "not allowed")
	form.press("start=1&config={").want(400, "not valid JSON")
	form.press("start=1&text="+strings.Repeat("x", 1<<20)).want(400, "at most 1 MiB")
	form = form.press("start=1&text=Be {{tone}} for {{company}}.").want(400, `new variable "tone"`)
	s.wantCalls(0)

	const edits = `start=1&variable.tone=curt&config={"temperature":0.5}`
	result := form.press(edits).finish().want(200, "By FedEx.", "FedEx it is.", "Spent: 1 model call, 1,000 tokens, 1.00 USD")
	s.wantLastRequest(`Be curt for Acme.\nOrders go by FedEx.`)
	s.wantLastRequest(`"temperature":0.5`)
	form.press(edits).open(result.path).want(200, "FedEx it is.")
	s.wantCalls(1)
	result.press("start=1").finish().press("save=1").want(200, "Version 3", "Be {{tone}} for {{company}}.")
	s.wantCalls(2)

	s.command("prompt", "create", "unused", "--text", "Be {{tone}}.")
	form.open("try?name=unused&version=1").press("start=1&variable.tone=brief&question=Who?").finish().want(200, "UPS it is.")
	s.wantLastRequest(`[{"content":"Be brief.","role":"system"},{"content":"Who?","role":"user"}]`)
}

func TestConsoleTriesAnAgentsCallUntilItIsErased(t *testing.T) {
	s := startTryServer(t, answerCarrier)
	result := s.signIn("default", "writer").open("try?call=agent").want(200, "4 earlier messages", "1 tool").press("start=1").finish()
	s.wantLastRequest(carrierSchema)
	s.command("replay", "agent", "--model-url", s.model.URL)
	var sent []string
	for _, r := range s.model.Requests() {
		var body struct{ Messages, Tools any }
		if err := json.Unmarshal([]byte(r.Body), &body); err != nil {
			t.Fatal(err)
		}
		sorted, _ := json.Marshal(body) // it was decoded from JSON
		sent = append(sent, string(sorted))
	}
	if sent[0] != sent[1] {
		t.Errorf("the unedited form sent\n%s\nand replay\n%s", sent[0], sent[1])
	}
	s.command("prompt", "create", "filled", "--text", "Help. {{tone}}")
	result.press("save=1&name=filled").want(400, "has the variable {{tone}}")
	result.press("save=1&name=filled&role=system&members=&content=Assist. {{tone}}").want(200, "Version 2", "Assist. {{tone}}")
	result.press("save=1").want(400, "Name the prompt").press("save=1&name=agent").want(200, "Be kind.").without("Ada")
	result.open(result.path).want(200, "I am Ada.", "FedEx it is.")
	s.command("erase", "subject", "user=ada")
	replayServer(s.api).must(t, `{"session_key": "new", "call_id": "agent", "input": "q", "output": "a"}`, "record")
	result.open(result.path).want(404, "erased").without("Ada").without("FedEx")
}

func TestConsoleTestsACauseAndRunsADataset(t *testing.T) {
	s := startTryServer(t, answerCarrier)
	form := s.signIn("default", "writer").open("cause?call=bad").want(200, "Estimate: 60 model calls")
	form.press("bad_if=(").want(200, "missing closing").without("Start the test")
	form.press("repeat=5").want(200, "Estimate: 30 model calls")
	form = form.press("start=1&bad_if=FedEx").want(409, "Estimate: 30 model calls")
	s.wantCalls(0)
	result := form.press("start=1").finish().want(200, "Cause: document", "bad in 10 of 10", "without document new.md", "An admin can")
	s.signIn("default", "admin").open(result.path).want(200, "quarantines?source="+url.QueryEscape(wrongPage))
	s.wantCalls(26)

	const choice = "dataset=cases&judge=relevance&judge_model=judge"
	form = form.open("run?name=support&version=2").without("Start the run")
	form.press("dataset=cases&judge=correctness&repetitions=3").want(200, "correctness needs an expected output", "3 times")
	form.press(choice+"&repetitions=0").want(200, "Repetitions must be")
	form.press(choice).want(200, "Estimate: 4 model calls").press("start=1").finish().want(200, "Compare runs", "support-v1-m", "support-v2-m")
	form.press(choice).want(200, "Estimate: 0 model calls").press("start=1").finish().want(200, "Compare runs")
	s.wantCalls(30)
	failed := form.press("dataset=cases&judge=relevance&run=unjudged").press("start=1").finish().want(200, "1 failed", "judge relevance:", "&candidate=")
	s.command("dataset", "delete", "cases")
	failed.open(failed.path).want(200).without("judge relevance:")
	audit := s.command("audit", "list", "-o", "json")
	for _, method := range []string{"ConsoleTestCause", "ConsoleRunDataset"} {
		if !strings.Contains(audit, method) {
			t.Errorf("the audit log lacks %s: %s", method, audit)
		}
	}
}

func TestConsoleWorkIsPrivateAndStops(t *testing.T) {
	called := make(chan bool, 2)
	s := startTryServer(t, func(spendtest.Request) spendtest.Reply {
		called <- true
		return spendtest.Reply{Stall: true}
	})
	s.command("tenant", "create", "acme")
	writer := s.signIn("default", "writer")
	reader := s.signIn("default", "reader")
	stranger := s.signIn("acme", "admin")
	otherSite := writer
	otherSite.origin = "http://other.test"
	try := writer.open("try?call=bad")
	cause := writer.open("cause?call=bad")
	run := writer.open("run?name=support&version=2").press("dataset=cases")
	running := cause.press("start=1").want(200, "Stop")
	<-called
	stop := url.Values{"stop": {"1"}}
	for visitor, status := range map[tryPage]int{reader: 403, stranger: 404, otherSite: 403} {
		for _, form := range []tryPage{try, cause, run} {
			visitor.text = form.text
			visitor.press("start=1").want(status)
		}
		visitor.request("POST", running.path, stop).want(status)
		visitor.text = try.text
		visitor.press("save=1")
	}
	writer.open("prompt?name=support").want(200).without("Version 3")
	reader.open(try.path).want(200, "needs the role writer", "memory-graph replay").open(running.path).want(403)
	stranger.open(running.path).want(404).open("t/default/" + running.path).want(403)
	writer.open("cause?call=bad&work=1&node=n2").want(421, `started on node "n2"`, "sticky sessions")
	writer.open(cause.path).want(200, "Also running").press("start=1").want(200, "replay 1 of 10")
	writer.request("POST", running.path, stop).finish().want(200, "Stopped.")
	s.wantCalls(1)
	run.press("start=1").want(200, "Stop")
	<-called // the shutdown ends this one
}

func TestConsoleWorkForgetsAnErrorThatQuotesAnErasedItem(t *testing.T) {
	s := startTryServer(t, func(spendtest.Request) spendtest.Reply { return spendtest.Reply{Status: 500, Text: "Which carrier?"} })
	form := s.signIn("default", "writer").open("run?name=support&version=2").press("dataset=cases&repetitions=20")
	failed := form.press("start=1").finish().want(200, "keeps failing with status 500", "Which carrier?")
	s.command("dataset", "delete", "cases")
	failed.open(failed.path).want(200, "keeps failing").without("Which carrier?")
}

func TestConsoleWorkEndsWithTheBudget(t *testing.T) {
	s := startTryServer(t, answerCarrier, "--evaluation-daily-tokens", "12000")
	s.signIn("default", "writer").open("cause?call=bad").press("bad_if=FedEx").press("start=1").finish().want(200, "evaluation budget", "incomplete")
	if calls := len(s.model.Requests()); calls == 0 || calls > 12 {
		t.Errorf("the model got %d calls of 1,000 tokens", calls)
	}
}

func TestConsoleWithoutAnEndpointShowsTheCommands(t *testing.T) {
	s := replayServer(startDev(t, on(t.TempDir(), "--in-memory")...).api)
	s.must(t, "", "prompt", "create", "support", "--text", "Help.")
	s.must(t, replayedCalls, "record")
	for path, command := range map[string]string{"try?call=bad": "replay", "cause?call=bad": "why", "run?name=support&version=1": "dataset run"} {
		page := newTryPage(t, string(s)).open(path).want(200, "--evaluation-url", "Ollama", "make tutorial", "memory-graph "+command)
		page.request("POST", path, url.Values{"start": {"1"}}).want(400, "no evaluation endpoint")
	}
}
