//test:norace-file

package apitest

import (
	"fmt"
	"html"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/oauth2-proxy/mockoidc"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
)

func (w *webClient) page(path string, parts ...string) webReply {
	w.t.Helper()
	return w.call("GET /ui/"+path, "").want(200, parts...)
}

func (w *webClient) signIn(key, next string, headers ...string) webReply {
	w.t.Helper()
	form := url.Values{"key": {key}, "next": {next}}.Encode()
	return w.call("POST /ui/signin", form, append(headers, "Content-Type", "application/x-www-form-urlencoded")...)
}

func (r webReply) without(parts ...string) webReply {
	r.t.Helper()
	for _, part := range parts {
		if at := strings.Index(r.text, part); at >= 0 {
			r.t.Errorf("%s has %q: %.200s", r.Request.URL, part, r.text[max(0, at-80):])
		}
	}
	return r
}

func (r webReply) matches(pattern string) (groups []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(r.text, -1) {
		groups = append(groups, html.UnescapeString(m[1]))
	}
	return groups
}

func TestConsoleSignIn(t *testing.T) {
	t.Parallel()
	r := start(t, requireKeys)
	r.createTenantAs(staticKey, "acme")
	key, w := r.newKey("acme", "reader"), r.browser()
	w.call("GET /", "").want(200, "Sign in to").without("single sign-on")
	w.page("usage?days=7", `name="next" value="/ui/usage?days=7"`)
	w.signIn("wrong", "").want(401, "Invalid API key")
	w.signIn(key.Key, "", "Origin", "http://localhost:1").want(403)
	for _, next := range []string{"//localhost:1/ui/", "http://localhost:1/ui/", "/ui/../v1/sessions", `/ui/..\/localhost:1`} {
		if got := w.signIn(key.Key, next).Request.URL.String(); got != w.base+"/ui/" {
			t.Errorf("next=%s led to %s", next, got)
		}
	}
	signedIn := w.signIn(" "+key.Key+"\n", "/ui/usage", "X-Forwarded-Proto", "http").want(200, "<h1>Usage", "acme").without(`href="cluster"`)
	cookie := signedIn.Request.Response.Cookies()[0]
	if !cookie.HttpOnly || cookie.SameSite != http.SameSiteLaxMode || cookie.Path != "/ui/" || strings.Contains(cookie.Value, key.Key) {
		t.Errorf("got the cookie %v", cookie)
	}
	w.call("GET /ui/cluster", "").want(403, "needs the role operator")
	w.call("GET /ui/audit", "").want(403, "needs the role admin")

	other := startOn(t, r.log, requireKeys).browser()
	other.call("GET /ui/", "", "Cookie", cookie.Name+"="+cookie.Value).want(200, "Signed in as reader")
	other.call("GET /ui/", "", "Cookie", cookie.Name+"="+cookie.Value[1:]).want(200, "Sign in to")
	other.call("GET /v1/sessions", "", "Cookie", cookie.Name+"="+cookie.Value).want(401)
	if behindProxy := other.signIn(key.Key, "", "X-Forwarded-Proto", "https").Request.Response.Cookies()[0]; !behindProxy.Secure {
		t.Errorf("behind an HTTPS proxy the cookie is %v", behindProxy)
	}

	w.call("POST /ui/signout", "").want(200, "Sign in to")
	w.page("", "Sign in to")
	w.signIn(key.Key, "").want(200, "Record your first call")
	must[*pb.ApiKey](t)(r.keys().Revoke(r.withKey(staticKey), &pb.RevokeKeyRequest{Id: key.Id}))
	w.page("", "expired or was revoked")
}

func (r *rig) createTenantAs(key, name string) {
	must[*pb.Tenant](r.t)(r.tenants().Create(r.withKey(key), &pb.CreateTenantRequest{Name: name}))
}

func TestConsoleKeepsTenantsApart(t *testing.T) {
	t.Parallel()
	r := start(t, requireKeys)
	r.createTenantAs(staticKey, "acme")
	call := must[*pb.RecordCallResponse](t)(r.calls().RecordCall(r.withKey(staticKey), callRequest(t, obj{"input": "confidential", "output": "b"})))
	w := r.browser()
	w.signIn(r.newKey("acme", "admin").Key, "").without("confidential")
	w.page("search?q=confidential", "Nothing matches")
	for _, page := range []string{
		"sessions/" + call.SessionId, "sessions/" + call.SessionId + "/graph", "nodes/" + call.PromptId,
		"context/" + call.ResponseId, "why/" + call.ResponseId,
	} {
		w.call("GET /ui/"+page, "").want(404).without("confidential")
		w.call("GET /ui/t/default/"+page, "").want(403).without("confidential")
	}
	w.signIn(staticKey, "").want(200, "confidential")
	w.page("tenants", `href="/ui/t/acme/sessions"`)
	w.page("t/acme/sessions", `<base href="/ui/t/acme/">`).without("confidential")
}

func TestConsoleRefusesCrossSiteFormsFromCORSOrigins(t *testing.T) {
	t.Parallel()
	w := start(t, requireKeys, func(c *rpc.Config) { c.HTTP.CORSOrigins = []string{"*"} }).browser()
	if got := w.signIn(staticKey, "", "Origin", "http://localhost:1").want(403).Header; got.Get("Access-Control-Allow-Origin") != "" {
		t.Errorf("got the headers %v", got)
	}
}

func TestConsoleCanBeSwitchedOff(t *testing.T) {
	t.Parallel()
	w := start(t, func(c *rpc.Config) { c.Console.Off = true }).browser()
	w.call("GET /ui/", "").want(404)
	w.call("GET /", "").want(200, "swagger")
}

func TestConsoleSignInWithOIDC(t *testing.T) {
	t.Parallel()
	mock := must[*mockoidc.MockOIDC](t)(mockoidc.NewServer(nil))
	// The mock knows only a confidential client, so this presents the public client "console" as that one.
	must[int](t)(0, mock.AddMiddleware(func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.FormValue("client_id") == "console" {
				r.Form.Set("client_id", mock.ClientID)
				r.Form.Set("client_secret", mock.ClientSecret)
			}
			if r.URL.Path == mockoidc.AuthorizationEndpoint && r.FormValue("code_challenge_method") != "S256" {
				t.Errorf("no PKCE in %s", r.URL)
			}
			next.ServeHTTP(w, r)
		})
	}))
	must[int](t)(0, mock.Start(must[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0")), nil))
	fixture.CleanUp(t, func() { must[int](t)(0, mock.Shutdown()) })
	browser := func(console rpc.ConsoleConfig) *webClient {
		return start(t, func(c *rpc.Config) {
			c.Clock, c.Console = time.Now, console
			c.Credentials = rpc.Credentials{Required: true, OIDCIssuer: mock.Issuer(), OIDCAudience: mock.ClientID, OIDCRoleClaim: "groups"}
		}).browser()
	}
	w := browser(rpc.ConsoleConfig{
		OIDCClientID: mock.ClientID, OIDCScopes: []string{"groups"}, OIDCClientSecret: func() (string, error) { return mock.ClientSecret, nil },
	})
	w.page("", "single sign-on")
	w.call("GET /ui/oidc/callback?code=a&state=", "").want(400, "started in another browser")
	// The token is longer than one cookie.
	mock.QueueUser(&mockoidc.MockUser{Subject: "ada", Groups: []string{strings.Repeat("g", 4000), "reader"}})
	done := w.page("oidc/start?next=/ui/usage", "<h1>Usage", "Signed in as reader", "oidc:ada")
	w.call("GET "+done.Request.Response.Request.URL.RequestURI(), "").want(400, "has expired")

	// With another audience the credential is the access token, to which the mock gives no role.
	mock.QueueUser(&mockoidc.MockUser{Subject: "ada", Groups: []string{"reader"}})
	browser(rpc.ConsoleConfig{OIDCClientID: "console", OIDCScopes: []string{"groups"}}).call("GET /ui/oidc/start", "").want(403, "has the role none")
}

func TestConsoleShowsRecordedTextAsText(t *testing.T) {
	t.Parallel()
	const hostile = `"'><x-evil onclick=a>{{.}}`
	r := start(t)
	w := r.browser()
	text := "marker " + hostile + " ![a](http://localhost:1/i.png) [b](javascript:a) <img src=//localhost:1>\n```html\n" + hostile + "\n```"
	call := r.record(obj{
		"session_key": hostile, "model": hostile, "agent": hostile, "system": text, "input": text, "error": hostile,
		"session_metadata": obj{hostile: hostile}, "parameters": obj{hostile: hostile}, "tools": []any{obj{"name": hostile}},
		"template": obj{"name": hostile, "text": text},
		"output": obj{"role": "assistant", "content": text, "reasoning_content": text, "tool_calls": []any{
			obj{"id": "1", "type": "function", "function": obj{"name": hostile, "arguments": fmt.Sprintf("{%q:%[1]q}", hostile)}},
		}},
		"tool_executions": []any{obj{"tool_call_id": "1", "error": text}},
	})
	memory := must[*pb.Memory](t)(graphgrpc.NewMemoryServiceClient(r.conn).Put(r.ctx(), &pb.PutMemoryRequest{
		Namespace: []string{hostile, hostile}, Key: hostile, Text: text, SourceIds: []string{call.PromptId},
	}))
	for _, page := range []string{
		"memories?namespace=" + url.QueryEscape(hostile), "memories/" + memory.Id, "nodes/" + memory.Id, "why/" + memory.Id,
		"", "sessions?model=" + url.QueryEscape(hostile), "sessions/" + call.SessionId, "context/" + call.ResponseId, "why/" + call.ResponseId,
		"nodes/" + call.ResponseId, "nodes/" + call.ToolInvocationIds[0], "nodes/" + call.SessionId, "search?q=marker", "usage?days=all",
		"sessions/" + call.SessionId + "/graph",
		"nodes/" + url.PathEscape(hostile), "scores?" + url.Values{"user": {hostile}, "session": {hostile}, "without": {hostile}}.Encode(),
	} {
		got := w.page(page, "x-evil").without("<x-evil", `src="http`, "<img src=/", `href="javascript`, " style=", "ZgotmplZ")
		if policy := got.Header.Get("Content-Security-Policy"); !strings.HasPrefix(policy, "default-src 'none'") || strings.Contains(policy, "unsafe") {
			t.Errorf("%s has the policy %q", page, policy)
		}
	}
	w.call("GET /ui/nodes/"+url.PathEscape(hostile+"unknown"), "").want(404).without("<x-evil")
	for _, page := range []string{"?from=recently", "?page=x", "?model=%ff", "usage?days=-1", "search?q=a&type=x", "why/a?direction=up"} {
		w.call("GET /ui/"+page, "").want(400)
	}
}

func TestConsolePagesThroughASession(t *testing.T) {
	t.Parallel()
	r := start(t)
	w, session, batch := r.browser(), r.session().Id, &pb.BatchCreateNodesRequest{}
	var want, got []string
	for i := range 150 { // one batch, so all have the same time
		want = append(want, fmt.Sprint("turn-", i))
		batch.Nodes = append(batch.Nodes, &pb.Node{NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: session, Content: want[i]}}})
	}
	nodes := must[*pb.BatchCreateNodesResponse](t)(r.BatchCreateNodes(r.ctx(), batch)).Nodes
	for next := []string{"/ui/sessions/" + session}; len(next) > 0; {
		page := w.call("GET "+next[0], "").want(200).without("Branch")
		got, next = append(got, page.matches(`"plain">(turn-\d+)<`)...), page.matches(`rel="next" href="([^"]*)"`)
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %v", got)
	}
	for _, i := range []int{0, 58, 59, 60, 149} {
		w.page("sessions/"+session+"?at="+nodes[i].Id, `"plain">`+want[i]+"<")
	}
	version := w.page("sessions/"+session+"?start=999", "turn-149").matches(`data-version="([^"]*)"`)[0]
	w.call("GET /ui/sessions/"+session, "", "Console-Version", version).want(204)
	failed := &pb.ToolInvocationNode{ResponseId: r.response(nodes[149].Id, "new").Id, ToolName: "t", Status: "failed"}
	failed = must[*pb.ToolInvocationNode](t)(r.AddToolInvocation(r.ctx(), &pb.AddToolInvocationRequest{ToolInvocation: failed}))
	w.call("GET /ui/sessions/"+session, "", "Console-Version", version).want(200, "?at="+failed.Id)
}

func TestConsoleComparesContextsAndShowsOnlyWhatWasStated(t *testing.T) {
	t.Parallel()
	r := start(t)
	w := r.browser()
	record := func(system, answer string, temperature float64, input ...any) *pb.RecordCallResponse {
		return r.record(obj{"session_key": "k", "system": system, "input": say(input...), "output": answer, "parameters": obj{"temperature": temperature}})
	}
	first := record("old rules", "a1", 0, "q1")
	second := record("new rules", "a2", 1, "q1", "a:a1", "q2")
	record("new rules", "a3", 1, "q1", "a:a1", "q2 again")
	w.page("context/"+first.ResponseId, "no earlier call", "memory-graph replay "+first.ResponseId+" --address")
	w.page("context/"+second.ResponseId, "<b>1</b> unchanged", "<b>3</b> new", "<b>1</b> dropped", "old rules", "temperature: 0 → 1", "System <b>60%</b>")
	page := w.page("sessions/"+first.SessionId, "3 calls unpriced").without("unknown", "0 in", "0 ms", "0.00<")
	if got := page.matches(`Branch: continues after <a[^>]*>([^<]*)`); !slices.Equal(got, []string{"q1"}) {
		t.Errorf("got the branches %q", got)
	}
	w.page("sessions?without=model", first.SessionId)
	w.page("sessions?failed=1", "No session matches")
}

func TestConsoleInfersTheContextOfAResponseWithoutARecordedInput(t *testing.T) {
	t.Parallel()
	r := start(t)
	session := r.session().Id
	var last *pb.ResponseNode
	for _, text := range []string{"earlier", "later"} {
		prompt := must[*pb.PromptNode](t)(r.AddPrompt(r.ctx(), &pb.AddPromptRequest{SessionId: session, Content: text + " question"}))
		last = must[*pb.ResponseNode](t)(r.AddResponse(r.ctx(), &pb.AddResponseRequest{PromptId: prompt.Id, Content: text + " answer", TokenUsage: &pb.TokenUsage{}}))
	}
	r.browser().page("context/"+last.Id, "Probably seen", "earlier answer", "later question").without("100%<")
}

func TestConsoleRestoresAnArchivedSession(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id, _ := a.conversation()
	must[*pb.SessionArchive](t)(a.Archive(a.ctx(), &pb.ArchiveSessionRequest{SessionId: id}))
	w := a.browser()
	w.page("sessions/"+id, "This session is archived", "Restore session").without(`"plain">second<`)
	w.call("POST /ui/sessions/"+id+"/restore", "", "Sec-Fetch-Site", "same-site").want(403)
	w.call("POST /ui/sessions/"+id+"/restore", "").want(200, `"plain">second<`)
}
