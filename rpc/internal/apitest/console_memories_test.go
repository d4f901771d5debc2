//test:norace-file

package apitest

import (
	"net/url"
	"path"
	"slices"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// submit sends a form, whose fields are given as names and values.
func (w *webClient) submit(page string, fields ...string) webReply {
	w.t.Helper()
	form := url.Values{}
	for pair := range slices.Chunk(fields, 2) {
		form.Set(pair[0], pair[1])
	}
	return w.call("POST /ui/"+page, form.Encode(), "Content-Type", "application/x-www-form-urlencoded")
}

// shownMemory returns the id and the version of the memory on a page.
func (r webReply) shownMemory() (id, version string) {
	return path.Base(r.Request.URL.Path), r.matches(`name="version" value="(\d+)"`)[0]
}

func TestConsoleAddsAMemoryForAUser(t *testing.T) {
	t.Parallel()
	r := start(t)
	w := r.browser()
	w.page("memories?user=ada", `for this user<input name="user" value="ada">`)
	w.submit("memories?user=ada", "text", "Rows", "user", " eve ").want(200)
	w.submit("memories", "text", "Skis", "user", "eve", "metadata", "user=ada").want(400, "differs from the user")
	r.wantMemories(&pb.ListMemoriesRequest{User: "eve"}, "Rows")
}

func TestConsoleAddsCorrectsPinsAndDeletesAMemory(t *testing.T) {
	t.Parallel()
	const hostile = "</textarea><x-evil>"
	r := start(t, maskingHost(t))
	w := r.browser()
	w.submit("memories", "text", "forbidden "+hostile).want(400, "not allowed", "forbidden &lt;/textarea").without("<x-evil")
	w.submit("memories", "text", "kept", "metadata", "user").want(400, "key=value", "kept</textarea>")
	w.submit("memories", "text", "").want(400, "needs a text")
	w.submit("memories", "text", "\xff").want(400, "UTF-8")
	old, version := w.submit("memories", "text", "Lives in\r\nBerlin", "path", "users/a%2Fb", "key", "home", "metadata", "user = "+dave+"\r\n\r\n").want(200).shownMemory()
	w.submit("memories", "text", "other", "path", "users/a%2Fb", "key", "home").want(409, "has a memory with this key")
	own := &pb.ListMemoriesRequest{Namespace: []string{"users", "a/b"}, Metadata: map[string]string{"user": dave}}
	r.wantMemories(own, "Lives in\nBerlin")
	r.record(obj{"input": "Where to eat?", "output": "Try Kreuzberg.", "memory_ids": []string{old}})

	w.submit("memories/"+old+"/pin", "version", version, "pinned", "1").want(200, "Unpin", "Try Kreuzberg.")
	w.submit("memories/"+old+"/correct", "version", "1", "text", "typed").want(409, "has changed", "typed</textarea>")
	w.submit("memories/"+old+"/correct", "version", version, "text", " ").want(400, "needs a new value")
	page := w.submit("memories/"+old+"/correct", "version", version, "text", "Lives in Lisbon "+hostile).want(200, "Lives in Berlin", "Unpin", "1 earlier version")
	page.without("<x-evil", "Kreuzberg")
	r.wantMemories(own, "Lives in Lisbon "+hostile)
	w.page("memories/"+old, "superseded", "Lives in Lisbon", "Try Kreuzberg.").without("Save correction")
	w.page("memories?pinned=1", "Lisbon")

	current, version := page.shownMemory()
	w.submit("memories/"+current+"/pin", "version", version).want(200, ">Pin<")
	w.submit("memories/"+current+"/delete", "version", version).want(200, "No memories here")
	r.wantMemories(&pb.ListMemoriesRequest{IncludeSuperseded: true})
}

func TestConsoleWritesNeedAWriterOfTheTenantOnTheSameSite(t *testing.T) {
	t.Parallel()
	r := start(t, requireKeys)
	r.createTenantAs(staticKey, "acme")
	w := r.browser()
	w.submit("memories", "text", "anonymous").want(200, "Sign in to")
	w.signIn(staticKey, "")
	page := w.submit("t/acme/memories", "text", "of acme").want(200, "Save correction")
	id, version := page.shownMemory()
	if !strings.HasPrefix(page.Request.URL.Path, "/ui/t/acme/") {
		t.Errorf("the form leads to %s", page.Request.URL)
	}
	forms := []string{"memories/" + id + "/correct", "memories/" + id + "/pin", "memories/" + id + "/delete"}
	for _, form := range forms {
		w.submit(form, "version", version, "text", "x").want(404)
	}
	w.signIn(r.newKey("acme", "reader").Key, "")
	for _, form := range append(forms, "memories") {
		w.submit(form, "version", version, "text", "x").want(403, "needs the role writer")
	}
	w.page("memories/"+id, "of acme", "History").without(`action="memories`)
	w.page("memories", "of acme").without("Add memory")
	w.signIn(r.newKey("acme", "admin").Key, "")
	for _, form := range append(forms, "memories") {
		w.call("POST /ui/"+form, "text=x&version="+version, "Content-Type", "application/x-www-form-urlencoded", "Sec-Fetch-Site", "cross-site").want(403)
	}
	w.page("memories/"+id, "of acme", ">Pin<").without("superseded")
}
