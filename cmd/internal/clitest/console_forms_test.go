package clitest

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A formUser is a signed-in browser without scripts, which can also call the API with its key.
type formUser struct {
	t         *testing.T
	client    *http.Client
	base, key string
	// origin, if set, is the site that its forms come from.
	origin string
}

type formReply struct {
	t      *testing.T
	path   string
	status int
	text   string
}

func (r formReply) want(status int, parts ...string) formReply {
	r.t.Helper()
	lacksPart := slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(r.text, part) })
	if r.status != status || lacksPart {
		r.t.Errorf("%s: want %d with %.200q, got %d %.1500s", r.path, status, parts, r.status, r.text[max(0, strings.Index(r.text, "<main")):])
	}
	return r
}

func (r formReply) find(pattern string) string {
	r.t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(r.text)
	if match == nil {
		r.t.Fatalf("%s lacks %s: %s", r.path, pattern, r.text)
	}
	return match[1]
}

func (u formUser) check(err error) {
	u.t.Helper()
	if err != nil {
		u.t.Fatal(err)
	}
}

// startForms returns the operator of a new server with a dataset, an item, a run and a call of the user ada.
func startForms(t *testing.T) (u formUser, sessionID string) {
	const key = "operator-key-0123456789abcdef0123456789"
	u.t = t
	u.base = "http://" + startDevWith(t, map[string]string{"API_KEYS": key}, on(t.TempDir(), "--in-memory")...).api
	u = u.signIn(key)
	u.api("datasets", `{"name":"cases"}`).want(200)
	u.api("dataset-items", `{"dataset":"cases","id":"one","input":"q","expected_output":"a"}`).want(200)
	u.api("dataset-runs", `{"run":{"dataset":"cases","name":"first"}}`).want(200)
	call := u.api("calls", `{"input":"=1+1","output":"two","session_metadata":{"user":"ada"}}`)
	return u, call.find(`"session_id": ?"(.*?)"`)
}

func (u formUser) signIn(key string) formUser {
	jar, err := cookiejar.New(nil)
	u.check(err)
	u.client = &http.Client{Jar: jar, Transport: &http.Transport{}}
	u.key = key
	u.t.Cleanup(u.client.CloseIdleConnections)
	u.submit("signin", "key", key, "next", "/ui/settings").want(200)
	return u
}

func (u formUser) withRole(tenant, role string) formUser {
	return u.signIn(u.submit("t/"+tenant+"/settings", "role", role).find(`id="new-key" value="(.*?)"`))
}

// send makes a POST, or a GET if the body is empty.
func (u formUser) send(path, body string, headers ...string) formReply {
	u.t.Helper()
	req, err := http.NewRequestWithContext(u.t.Context(), http.MethodPost, u.base+path, strings.NewReader(body))
	u.check(err)
	if body == "" {
		req.Method = http.MethodGet
	}
	for pair := range slices.Chunk(headers, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	if u.origin != "" {
		req.Header.Set("Origin", u.origin)
	}
	reply, err := u.client.Do(req)
	u.check(err)
	defer reply.Body.Close()
	text, err := io.ReadAll(reply.Body)
	u.check(err)
	if reply.Header.Get("Content-Disposition") != "" && reply.ContentLength != int64(len(text)) {
		u.t.Errorf("%s has %d bytes, but states %d", path, len(text), reply.ContentLength)
	}
	return formReply{u.t, path, reply.StatusCode, string(text)}
}

// api returns the reply without spaces, which protojson adds at random.
func (u formUser) api(path, body string) formReply {
	reply := u.send("/v1/"+path, body, "Authorization", "Bearer "+u.key)
	reply.text = strings.ReplaceAll(reply.text, " ", "")
	return reply
}

func (u formUser) open(page string) formReply { return u.send("/ui/"+page, "") }

func (u formUser) submit(page string, fields ...string) formReply {
	form := url.Values{"button": {""}}
	for pair := range slices.Chunk(fields, 2) {
		form.Add(pair[0], pair[1])
	}
	return u.send("/ui/"+page, form.Encode(), "Content-Type", "application/x-www-form-urlencoded")
}

func (u formUser) upload(name, content string, fields ...string) formReply {
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	for pair := range slices.Chunk(append(fields, "dataset", "cases"), 2) {
		u.check(form.WriteField(pair[0], pair[1]))
	}
	file, err := form.CreateFormFile("file", name)
	u.check(err)
	_, err = io.WriteString(file, content)
	u.check(err)
	u.check(form.Close())
	return u.send("/ui/upload", body.String(), "Content-Type", form.FormDataContentType())
}

func TestConsoleFormsEditItems(t *testing.T) {
	u, _ := startForms(t)
	u = u.withRole("default", "writer")
	u.submit("datasets/cases/new-item", "input", " ", "expected", "kept").want(400, "needs an input", "kept")
	u.submit("datasets/cases/new-item", "input", "{", "input_is_json", "").want(400, "Input is not valid JSON")
	u.submit("datasets/cases/new-item", "input", "55.0", "expected", "55.0", "expected_is_json", "").want(200, "2 items")
	const editor = "dataset-items/one/edit"
	version := u.open(editor).find(`name="version" value="(.*?)"`)
	u.submit(editor, "version", version, "input", "better", "expected", "").want(200)
	u.submit(editor, "version", version, "input", "stale").want(409, "has changed", "stale")
	u.open("download/items?dataset=cases&format=jsonl").want(200, `{"id":"one","input":"better"}`, `"input":"55.0","expected_output":55.0`)

	u.submit("dataset-items/one/archive").want(200, "Restore")
	u.open("datasets/cases?archived=1").want(200, "1 item", "better")
	u.submit("dataset-items/one/archive", "restore", "").want(200)
	run := u.open("dataset-runs?dataset=cases").want(200, "2 items").find(`baseline=(.*?)"`)
	u.submit("dataset-runs/"+run+"/delete").want(200, "No runs yet")
	u.submit("datasets/cases/delete").want(200, "No datasets yet")
	u.submit("dataset-items/one/archive").want(404)
}

func TestConsoleFormsTakeTheLargestPromptOnlyFromWriters(t *testing.T) {
	u, _ := startForms(t)
	u.submit("prompts", "name", "long", "text", "я"+strings.Repeat("\r\n", 499_998)).want(200, "Save version")
	u.withRole("default", "reader").submit("prompts", "text", strings.Repeat("a", 65<<10)).want(413, "as a writer")
}

func TestConsoleFormsUploadAndDownload(t *testing.T) {
	u, _ := startForms(t)
	const table = "Fall;Soll;team\nGr\xfc\xdfe;Hallo;red\n"
	u.upload("a.csv", table, "encoding", "windows-1252", "dataset", "other").want(200, "no input column", "Fall")
	for range 2 {
		u.upload("a.csv", table, "encoding", "windows-1252", "input", "Fall", "expected_output", "Soll").
			want(200, "Read 1 row. The dataset now has 2 items.", "become metadata")
	}
	u.upload("a.csv", "").want(400, "has no rows")
	u.upload("a.jsonl", "{\"input\":\"a\"}\n{\"other\":1}\n").want(400, "line 2")
	items := u.open("download/items?dataset=cases&format=jsonl").want(200, `"input":"Grüße","expected_output":"Hallo"`).text
	largest := items + strings.Repeat(" ", 8<<20-len(items))
	u.upload("a.jsonl", largest).want(200, "now has 2 items")
	u.upload("a.jsonl", largest+" ").want(413, "8 MiB")
	u.open("download/items?dataset=cases&format=chat.jsonl").want(200, `{"role":"assistant","content":"Hallo"}`)

	const calls = 105 // more than a page of the export
	for i := range calls {
		u.api("calls", fmt.Sprintf(`{"input":"q%d","output":"a","model":"m"}`, i)).want(200)
	}
	u = u.withRole("default", "reader")
	for _, list := range []string{"download/traces", "download/calls"} {
		rows, err := csv.NewReader(strings.NewReader(u.open(list + "?model=m&format=csv").text)).ReadAll()
		if err != nil || len(rows) != 1+calls {
			t.Errorf("%s has %d lines: %v", list, len(rows), err)
		}
		u.open(list+"?user=ada&format=csv").want(200, "'=1+1")
		u.open(list+"?format=parquet").want(200, "PAR1")
		u.open(list+"?format=csv&score=a<b").want(400, "<h1>")
		u.open(list+"?format=csv&after=never").want(400, "<h1>")
		u.open(list+"?format=csv.gz").want(400, "want csv")
	}
}

func TestConsoleFormsKeepWhatSettingsDoNotShow(t *testing.T) {
	u, _ := startForms(t)
	u = u.withRole("default", "admin")
	u.api("score-definitions", `{"name":"tone","config_id":"c1","labels":[{"label":"kind","value":7}]}`).want(200)
	u.submit("settings/score", "name", "tone").want(409, "already defined")
	u.submit("settings/score?score=tone", "labels", "kind", "good", "nice").want(400, "not among the labels")
	u.submit("settings/score?score=tone", "labels", "kind\r\nrude\r\n", "good", "kind").want(200, "kind (good)")
	u.api("score-definitions", "").want(200, `"config_id":"c1"`, `"value":7`, "rude")
	u.submit("settings/score?score=tone", "remove", "").want(200, "No score is defined")

	u.submit("settings/price", "model", "a", "input", "1,5").want(400, "must be a number", `value="1,5"`)
	u.submit("settings/price", "model", "a", "input", "1.5", "output", "0").want(200, "have the list prices")
	u.submit("settings/price", "model", "A").want(409, "already has a price")
	u.api("prices", `{"prices":[{"model":"b","tiers":[{"service_tier":"flex","input":1,"output":1}]}]}`).want(200)
	u.submit("settings/price?model=b", "input", "0.0000001", "output", "2").want(200, "0.0000001", "1 tier")
	u.submit("settings/price?model=b", "remove", "").want(200)
	u.submit("settings/price?model=b", "remove", "").want(404)
	u.submit("settings/pricing", "currency", "eur", "defaults", "off").want(200, "In EUR")

	u.submit("settings", "role", "operator").want(403)
	u.submit("settings", "role", "reader", "days", "0").want(400)
	page := u.open("settings")
	if strings.Contains(page.text, u.key) {
		t.Error("the page shows a secret again")
	}
	u.submit(page.find(`action="(settings/keys/.*?)"`)).want(200, "was revoked")
}

func TestConsoleFormsScoreAndDeleteASession(t *testing.T) {
	u, session := startForms(t)
	page := "sessions/" + session
	u.submit(page, "score", "resolved", "score_value", "yes").want(200, "Saved your score")
	u.submit(page, "score", "resolved", "score_value", "no", "reason", "gave up").want(200)
	if scores := u.open("download/scores?format=jsonl").want(200, `"value":0.0`, "gave up").text; strings.Count(scores, "\n") != 1 {
		t.Errorf("the second score did not replace the first: %s", scores)
	}
	u.submit(page, "score", "resolved", "remove", "").want(200)
	u.open("scores").want(200, "No scores")
	u.submit(page + "/delete").want(200)
	u.open(page).want(404)
}

func TestConsoleFormsEraseOnlyWhatTheDryRunShowed(t *testing.T) {
	u, session := startForms(t)
	const planField = `name="plan" value="(.*?)"`
	u.submit("erasures", "subject", "").want(400)
	keyed := u.api("calls", `{"session_key":"chat-7","input":"q","output":"a"}`).want(200).find(`"session_id":"(.*?)"`)
	u.submit("erasures", "kind", "session", "subject", "chat-7").want(200, keyed)
	u.submit("erasures", "kind", "session", "subject", "unknown").want(404, "No session has")
	u.submit("erasures", "subject", "ada", "confirmation", "ada").want(409)
	plan := u.submit("erasures", "subject", "ada").want(200, session).find(planField)
	u.submit("erasures", "subject", "ada", "plan", plan, "confirmation", "Ada").want(400, "differs")
	u.api("calls", `{"input":"later","output":"a","session_metadata":{"user":"ada"}}`).want(200)
	plan = u.submit("erasures", "subject", "ada", "plan", plan, "confirmation", "ada").want(409, "session: 2").find(planField)
	u.api("erasures", "").want(200, `"erasures":[]`)
	u.submit("erasures", "subject", "ada", "plan", plan, "confirmation", "ada").want(200, "<h1>Erasures")
	u.api("erasures", "").want(200, `"sessions":2`)
}

func TestConsoleFormsRefuseReadersOtherTenantsAndOtherSites(t *testing.T) {
	u, session := startForms(t)
	u.api("tenants", `{"name":"acme"}`).want(200)
	reader := u.withRole("default", "reader")
	writer := u.withRole("default", "writer")
	stranger := u.withRole("acme", "admin")
	elsewhere := u
	elsewhere.origin = "http://localhost:1"
	fields := []string{
		"input", "1", "output", "1", "name", "n", "model", "m", "currency", "EUR", "role", "reader", "score", "s", "score_value", "1",
		"subject", "ada", "confirmation", "ada", "plan", u.submit("erasures", "subject", "ada").find(`name="plan" value="(.*?)"`),
	}
	ofWriters := []string{
		"datasets/cases/new-item", "dataset-items/one/edit", "dataset-items/one/archive", "datasets/cases/delete", "sessions/" + session,
		"sessions/" + session + "/delete", "dataset-runs/" + u.open("dataset-runs").find(`baseline=(.*?)"`) + "/delete",
	}
	revoke := u.open("settings").find(`action="(settings/keys/.*?)"`)
	ofAdmins := []string{"settings", "settings/score", "settings/price", "settings/pricing", "erasures", revoke}
	for _, page := range slices.Concat(ofWriters, ofAdmins, []string{"upload"}) {
		reader.submit(page, fields...).want(403)
		elsewhere.submit(page, fields...).want(403)
		stranger.submit("t/default/"+page, fields...).want(403)
	}
	for _, page := range append(ofWriters, revoke) {
		stranger.submit(page, fields...).want(404)
	}
	for _, page := range ofAdmins {
		writer.submit(page, fields...).want(403)
	}
	stranger.open("download/items?dataset=cases&format=jsonl").want(404)
	if got := stranger.open("download/calls?format=jsonl").want(200).text; got != "" {
		t.Errorf("another tenant downloaded %s", got)
	}
	stranger.upload("a.csv", "input,expected\nb,c\n").want(200)
	u.open("datasets/cases").want(200, "1 item", "1 run")
	u.open("sessions/" + session).want(200)
}

func TestConsoleFormsCollectAnswersAsExpectedOutputs(t *testing.T) {
	u, _ := startForms(t)
	u.open("traces").want(200, `name="expect_answers"`)
	const lines = "download/items?dataset=good&format=jsonl"
	u.submit("traces", "dataset", "good").want(200, "Only a correction")
	if text := u.open(lines).want(200, "=1+1").text; strings.Contains(text, "expected_output") {
		t.Errorf("an answer is expected by default: %s", text)
	}
	u.submit("traces", "dataset", "good", "expect_answers", "on").want(200, "expects its recorded answer")
	u.open(lines).want(200, `"expected_output":{`, `"content":"two"`)
}

func TestConsoleOpensAStoredVersionBesideANewerTemplate(t *testing.T) {
	u, _ := startForms(t)
	u.api("prompts", `{"name":"help","text":"Stored text."}`).want(200)
	for _, version := range []string{"1", "7", "beta"} {
		u.api("calls", `{"input":"q`+version+`","output":"a","template":{"name":"help","version":"`+version+`","text":"Recorded text `+version+`."}}`).want(200)
	}
	page := u.open("prompt?name=help&version=1").want(200, "<h2>Version 1</h2>", "Move to version 1", "Its calls count under version 1.")
	if rows := strings.Count(page.text, `template_version=1">1</a>`); rows != 1 {
		t.Errorf("%d rows claim the call of version 1", rows)
	}
	u.open("prompt?name=help&version="+page.find(`version=([^"&]*)" data-item>Template 1<`)).want(200, "<h2>Template 1</h2>", "Recorded text 1.")
	u.open("prompt?name=help&version=7").want(200, "<h2>Version 7</h2>")
	u.open("prompt?name=help&version=beta").want(200, "<h2>Version beta</h2>")
	u.open("prompt?name=help&version=8").want(404)
}
