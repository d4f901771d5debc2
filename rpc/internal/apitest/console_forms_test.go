package apitest

import (
	"html"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A webForm is the address and the hidden fields of a rendered form.
type webForm struct {
	action string
	fields url.Values
}

var (
	formPattern   = regexp.MustCompile(`(?s)<form [^>]*method="post" action="([^"]*)".*?</form>`)
	hiddenPattern = regexp.MustCompile(`type="hidden" name="([^"]*)" value="([^"]*)"`)
)

// form returns the first form of a page that contains a text, with further fields, given as names and values.
func (r webReply) form(text string, fields ...string) webForm {
	r.t.Helper()
	for _, m := range formPattern.FindAllStringSubmatch(r.text, -1) {
		if !strings.Contains(m[0], text) {
			continue
		}
		f := webForm{action: strings.TrimPrefix(html.UnescapeString(m[1]), "/ui/"), fields: url.Values{}}
		for _, field := range hiddenPattern.FindAllStringSubmatch(m[0], -1) {
			f.fields.Add(html.UnescapeString(field[1]), html.UnescapeString(field[2]))
		}
		return f.with(fields...)
	}
	r.t.Fatalf("%s has no form with %q", r.Request.URL, text)
	return webForm{}
}

func (f webForm) with(fields ...string) webForm {
	f.fields = maps.Clone(f.fields)
	for pair := range slices.Chunk(fields, 2) {
		f.fields.Set(pair[0], pair[1])
	}
	return f
}

func (w *webClient) send(f webForm) webReply {
	w.t.Helper()
	return w.call("POST /ui/"+f.action, f.fields.Encode(), "Content-Type", "application/x-www-form-urlencoded")
}

func TestConsoleFormThatIsSentTwiceWritesOnce(t *testing.T) {
	t.Parallel()
	r := start(t, requireKeys)
	w, otherNode := r.browser(), startOn(t, r.log, requireKeys).browser()
	otherNode.signIn(staticKey, "")
	w.signIn(staticKey, "")
	page := w.send(w.page("prompts").form("Create", "name", " policy ", "text", "One")).want(200, ">policy</h1>")
	w.send(w.page("prompts").form("Create", "name", "policy", "text", "typed")).want(400, "exists", "typed</textarea>")

	version := page.form("Save version", "text", "Two")
	var clicks sync.WaitGroup
	for range 3 {
		clicks.Go(func() { w.send(version).want(200, "Version 2").without("Version 3") })
	}
	clicks.Wait()
	otherNode.send(version).want(200, "Version 2").without("Version 3")
	w.send(version.with("text", "Three")).want(200, "Version 3")
	w.send(w.page("prompt?name=policy").form("Save version", "text", "Three")).want(200, "Version 4")

	key := w.page("settings").form("purpose", "role", "reader", "purpose", "once")
	const secret = `id="new-key" value="([^"]+)"`
	if first, second := w.send(key).matches(secret), w.send(key).matches(secret); len(first) != 1 || !slices.Equal(first, second) {
		t.Errorf("the form showed the keys %q and %q", first, second)
	}

	memory := w.send(w.page("memories").form("Add memory", "text", "Has a cat", "user", "ada", "metadata", "cues=litter\nteam=sales"))
	w.send(memory.form("Save correction", "text", " \r\n")).want(400, "needs a new value")
	correction := memory.form("Save correction", "text", "Rows")
	for range 2 {
		w.send(correction).want(200, "1 earlier version", "<dd>ada</dd>", "<dd>sales</dd>").without("litter")
	}
}

//test:norace
func TestConsoleKeepsAFormThroughASignIn(t *testing.T) {
	t.Parallel()
	r := start(t, requireKeys)
	key, w := r.newKey("default", "writer"), r.browser()
	w.signIn(key.Key, "")
	form := w.page("prompts").form("Create", "name", "p", "text", "Long\r\n\"<x-evil>")
	must[*pb.ApiKey](t)(r.keys().Revoke(r.withKey(staticKey), &pb.RevokeKeyRequest{Id: key.Id}))
	page := w.send(form).want(401, "was revoked").without("<x-evil")
	page = w.send(page.form("Sign in and send", "sign_in_key", "mistyped")).want(401, "Invalid API key").without("mistyped")
	w.send(page.form("Sign in and send", "sign_in_key", staticKey)).want(200, "Version 1", "Long\n&#34;&lt;x-evil&gt;").without(staticKey)
}

//test:norace
func TestConsoleSuggestsTheUserAndNamespaceOfAMemory(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.submit("memories", "text", "Tea", "user", "ada", "path", "users/ada").want(200)
	w.page("memories?namespace=users&namespace=ada", `for this user<input name="user" value="ada">`)
	w.page("memories?user=b/ob", `name="path" value="users/b%2Fob"`)
	w.submit("memories", "text", "Coffee", "user", "bob", "path", "users/bob").want(200)
	w.page("memories?namespace=users", `for this user<input name="user" value="">`, `name="path" value="users"`)
}

//test:norace
func TestConsoleReviewChangesOnlyWhatWasTouched(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	w.recordTwoDays(1, func(int, obj, obj) {})
	review := func(criteria string) webReply { return w.page("review?seen=0&criteria=" + url.QueryEscape(criteria)) }
	score := func(name string) webReply { return w.call("GET /v1/scores?name="+name, "").want(200) }
	review("accuracy 1-5").want(200, "needs a colon")
	first := review("tone: polite, curt\nstyle: plain, ornate")
	w.saveReview(first, "score.tone", "curt", "collect", "", "dataset", " ").want(400, "Name a dataset")
	score("tone").without("curt")
	w.saveReview(first, "score.tone", "curt", "score.style", "plain").want(200)

	narrowed := review("tone: polite, brief\nstyle: number\nsafe: 1-3").want(200, `value="curt" checked`, `<input name="score.style" value="plain"`)
	w.saveReview(narrowed, "score.safe", "3").want(200)
	w.saveReview(narrowed, "score.tone", "curt", "score.style", "plain", "comment", "why").want(200)
	score("tone").want(200, `"curt"`, `"why"`)
	score("style").want(200, `"plain"`)

	w.saveReview(review("tone: polite, brief"), "score.tone", "brief").want(200)
	w.saveReview(narrowed, "score.tone", "curt", "score.style", "").want(200) // it still shows the older value
	score("tone").want(200, `"brief"`)
	score("style").without(`"plain"`)
}

//test:norace
func TestConsoleReportKeepsItsDefaultDatesOutOfTheForm(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	for _, page := range []string{"usage", "cache"} {
		w.page(page+"?days=7", `name="from" value=""`, `name="to" value=""`, `name="days" value="7"`)
		w.page(page+"?after=2020-01-02&to=2020-01-05", `name="from" value=""`, "Covers 2020-01-02 to 2020-01-05")
	}
}
