//test:norace-file

package apitest

import (
	"context"
	"io"
	"maps"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
)

const testBasePath = "/tools/graph"

// behindEachProxy runs a test behind a proxy that strips the base path, and behind one that does not. A request outside the
// base path fails the test.
func behindEachProxy(t *testing.T, test func(*testing.T, *webClient), configure ...func(*rpc.Config)) {
	for name, stripped := range map[string]string{"stripped": testBasePath, "kept": ""} {
		t.Run(name, func(t *testing.T) {
			w := start(t, append(configure, func(c *rpc.Config) { c.HTTP.BasePath = testBasePath + "/" })...).browser()
			forward := httputil.NewSingleHostReverseProxy(must[*url.URL](t)(url.Parse(w.base)))
			forward.Transport = w.client.Transport
			proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if !strings.HasPrefix(r.URL.Path+"/", testBasePath+"/") {
					t.Errorf("%s is outside the base path", r.URL)
				}
				http.StripPrefix(stripped, forward).ServeHTTP(w, r)
			}))
			fixture.CleanUp(t, proxy.Close)
			w.base = proxy.URL + testBasePath
			test(t, w)
		})
	}
}

func TestAPIsBelowABasePath(t *testing.T) {
	t.Parallel()
	behindEachProxy(t, func(t *testing.T, w *webClient) {
		for _, path := range []string{"", "/", "/swagger/"} {
			w.call("GET "+path, "").want(200, "SwaggerUIBundle")
		}
		w.call("GET /openapi.json", "").want(200, `"url": "`+testBasePath+`"`)
		w.call("GET /v1/health", "").want(200)
		w.call("POST /v1/traces", "{}", "Content-Type", "application/json").want(200)
		w.call("POST /mcp", `{"jsonrpc":"2.0","id":1,"method":"tools/list"}`,
			"Content-Type", "application/json", "Accept", "application/json, text/event-stream").want(200, "recall")
		id, upload := w.announce("trace", "text/plain", "a file")
		w.call(upload, "a file", "Content-Type", "text/plain").want(200)
		w.download(id).want(200, "a file")
	}, func(c *rpc.Config) { c.Console.Off = true })
}

func TestConsoleBelowABasePath(t *testing.T) {
	t.Parallel()
	behindEachProxy(t, func(t *testing.T, w *webClient) {
		session := w.fillConsole()
		next := w.page("usage", "Sign in to").matches(`name="next" value="([^"]*)"`)[0]
		cookie := w.signIn(staticKey, next).want(200, "<h1>Usage").Request.Response.Cookies()[0]
		if cookie.Path != testBasePath+"/ui/" {
			t.Errorf("got the cookie %v", cookie)
		}
		w.page("sessions/"+session, "see /ui/sessions", `data-root="`+cookie.Path+`"`)
		w.submit("t/default/memories", "text", "Ada likes tea.").want(200, "Ada likes tea.")

		visited := w.crawl("", "/ui", "/ui//usage", "/ui/signin", "/ui/missing", "/ui/search?q=see", "/project/default/traces/t",
			"/ui/download/traces", "/ui/judge")
		routes := regexp.MustCompile(`"GET ([a-z][^"]*)":`).FindAllSubmatch(must[[]byte](t)(os.ReadFile("../protocol/console/console.go")), -1)
		if len(routes) < 25 {
			t.Fatalf("found only %d routes", len(routes))
		}
		for _, route := range routes {
			page := regexp.MustCompile("/ui/" + regexp.MustCompile(`\{\w+\}`).ReplaceAllString(string(route[1]), "[^/]+") + "$")
			isErasure := strings.HasPrefix(string(route[1]), "erasures/{id}") // from a job that this server lacks
			if !isErasure && !slices.ContainsFunc(visited, page.MatchString) {
				t.Errorf("the crawl did not reach %s", route[1])
			}
		}
		w.call("POST /ui/signout", "").want(200, "Sign in to")
	}, requireKeys, offerFiles)
}

// offerFiles makes the console show its uploads and downloads. The tests of cmd/internal/clitest run the real commands.
func offerFiles(c *rpc.Config) {
	c.Commands.ImportItems = func(context.Context, grpc.ClientConnInterface, string, *multipart.FileHeader, string, []string) (int, []string, error) {
		return 0, nil, nil
	}
	c.Commands.ExportList = func(context.Context, grpc.ClientConnInterface, proto.Message, string, io.Writer) ([]string, error) {
		return []string{"a warning, whose page links to the file"}, nil
	}
}

// fillConsole gives every page something to show, and returns the id of a session.
func (w *webClient) fillConsole() (session string) {
	post := func(path, body string) webReply {
		return w.call("POST "+path, body, "Authorization", "Bearer "+staticKey)
	}
	const first = `{"role":"user","content":"see /ui/sessions"}`
	for _, input := range []string{first, first + `,{"role":"assistant","content":"b"},{"role":"user","content":"c"}`} {
		session = post("/v1/calls", `{"session_key":"s","model":"m","input":[`+input+`],"output":"b"}`).want(200).field("session_id")
	}
	post("/api/public/ingestion", `{"batch":[{"id":"1","type":"trace-create","timestamp":"`+langfuseTime(0)+`","body":{"id":"t"}}]}`).want(207)
	post("/api/public/v2/prompts", `{"name":"a/b","prompt":"Hello"}`)
	post("/v1/quarantines", `{"source":"forum/a","reason":"wrong"}`).want(200)
	post("/v1/datasets", `{"name":"d"}`).want(200)
	post("/api/public/dataset-items", `{"datasetName":"d","id":"i","input":"a"}`).want(200)
	post("/v1/dataset-runs", `{"run":{"dataset":"d","name":"v1"},"items":[{"item_id":"i","output":"b"}]}`).want(200)
	return session
}

// crawl follows links and checks form targets as a browser resolves them, and returns the paths that gave a page. It fetches
// one URL for each path and set of parameter names.
func (w *webClient) crawl(queue ...string) (visited []string) {
	seen := map[string]bool{}
	for ; len(queue) > 0; queue = queue[1:] {
		page := w.call("GET "+queue[0], "")
		if queue[0] != "/ui/missing" {
			page.without("There is no page at this address", "NO_ROUTE")
		}
		base := page.Request.URL
		if page.StatusCode == http.StatusOK {
			visited = append(visited, base.Path)
		}
		for _, href := range page.matches(`<base href="([^"]*)"`) {
			base = must[*url.URL](w.t)(base.Parse(href))
		}
		for _, attribute := range page.matches(`((?:href|src|action)="[^"#]*)`) {
			name, link, _ := strings.Cut(attribute, `="`)
			target := must[*url.URL](w.t)(base.Parse(link))
			path, below := strings.CutPrefix(target.String(), w.base)
			kind := target.Path + strings.Join(slices.Sorted(maps.Keys(target.Query())), "&")
			if !below || strings.HasPrefix(path, testBasePath) {
				w.t.Errorf("%s links to %s", page.Request.URL, target)
			} else if name != "action" && !seen[kind] && len(target.Query()) <= 2 {
				seen[kind], queue = true, append(queue, path)
			}
		}
	}
	return visited
}
