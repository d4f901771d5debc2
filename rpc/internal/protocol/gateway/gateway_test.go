package gateway

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
)

// The gateway relies on these properties of gateway.yaml, which the generator does not check.
func TestRoutesAreUnambiguousAndFitTheirMethods(t *testing.T) {
	routes, err := documentedRoutes()
	if err != nil || len(routes) < 80 {
		t.Fatalf("%d routes, %v", len(routes), err)
	}
	overlap := func(a, b segment) bool { return a.field != "" || b.field != "" || a.literal == b.literal }
	for i, r := range routes {
		for _, other := range routes[:i] {
			if r.verb == other.verb && slices.EqualFunc(r.segments, other.segments, overlap) {
				t.Errorf("one path can match both %s and %s", r.fullMethod, other.fullMethod)
			}
		}
		d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.Replace(r.fullMethod[1:], "/", ".", 1)))
		if err != nil {
			t.Fatal(err)
		}
		method := d.(protoreflect.MethodDescriptor)
		if method.IsStreamingServer() && (method.IsStreamingClient() || fieldByName(method.Output(), "error") != nil) {
			t.Errorf("%s streams both ways, or its messages look like the error line of NDJSON", r.fullMethod)
		}
		for _, s := range r.segments {
			if strings.Contains(s.literal, "{") != (s.field != "") {
				t.Errorf("%s: %s is not a whole segment", r.fullMethod, s.literal)
			} else if s.field != "" && !isStringField(method.Input(), s.field) {
				t.Errorf("%s: %s is not a string", r.fullMethod, s.field)
			}
		}
	}
}

func isStringField(d protoreflect.MessageDescriptor, path string) bool {
	name, rest, nested := strings.Cut(path, ".")
	f := fieldByName(d, name)
	if nested {
		return isStringField(f.Message(), rest)
	}
	return f.Kind() == protoreflect.StringKind && !f.IsList()
}

func TestGuard(t *testing.T) {
	open, closed := Guard{Open: true}, Guard{}
	listed := Guard{Open: true, AllowedHosts: []string{"Graph:50051", "*.svc.local"}, CORSOrigins: []string{"https://App.example:443/"}}
	for _, c := range []struct {
		guard      Guard
		url        string
		headers    []string
		wantReason string
	}{
		{open, "http://localhost:1/v1/x", nil, ""},
		{open, "http://[::1]:1/v1/x", nil, ""},
		{open, "http://192.0.2.1/v1/x", nil, ""},
		{open, "http://a.LOCALHOST.:1/v1/x", nil, ""},
		{open, "http://other.example/v1/x", []string{"Origin", "http://other.example", "Sec-Fetch-Site", "same-origin"}, ReasonHost},
		{open, "http://localhost.other.example/v1/x", nil, ReasonHost},
		{open, "http://127.0.0.1.other.example/v1/x", nil, ReasonHost},
		{listed, "http://graph:8080/v1/x", nil, ""},
		{listed, "http://a.b.svc.local/v1/x", nil, ""},
		{listed, "http://mygraph/v1/x", nil, ReasonHost},
		{listed, "http://xsvc.local/v1/x", nil, ReasonHost},
		{Guard{Open: true, AllowedHosts: []string{"*"}}, "http://other.example/v1/x", nil, ""},
		{closed, "http://other.example/v1/x", nil, ""},

		{open, "http://localhost:1/v1/x", []string{"Origin", "http://localhost:1"}, ""},
		{open, "http://localhost:1/v1/x", []string{"Origin", "https://proxy.example", "Sec-Fetch-Site", "same-origin"}, ""},
		{open, "http://localhost:1/v1/x", []string{"Origin", "http://localhost:2"}, ReasonOrigin},
		{open, "http://localhost:1/v1/x", []string{"Origin", "null"}, ReasonOrigin},
		{open, "http://localhost:1/v1/x", []string{"Origin", "https://app.example", "Authorization", "Bearer x"}, ReasonOrigin},
		{open, "http://localhost:1/v1/x", []string{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "document"}, ReasonOrigin},
		{open, "http://localhost:1/swagger", []string{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "image"}, ReasonOrigin},
		{open, "http://localhost:1/swagger", []string{"Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", "document"}, ""},
		{listed, "http://localhost:1/v1/x", []string{"Origin", "https://app.example", "Sec-Fetch-Site", "cross-site"}, ""},
		{listed, "http://localhost:1/v1/x", []string{"Origin", "http://app.example"}, ReasonOrigin},
		{closed, "http://localhost:1/v1/x", []string{"Origin", "https://app.example", "Authorization", "Basic eDp5"}, ReasonOrigin},
		{closed, "http://localhost:1/v1/x", []string{"Origin", "https://app.example", "Authorization", "Bearer x"}, ""},
	} {
		r, w := httptest.NewRequest(http.MethodGet, c.url, nil), httptest.NewRecorder()
		for pair := range slices.Chunk(c.headers, 2) {
			r.Header.Set(pair[0], pair[1])
		}
		refused := &graph.Error{}
		if _, err := c.guard.check(w, r); errors.As(err, &refused) != (c.wantReason != "") || refused.Reason != c.wantReason {
			t.Errorf("%+v: got %v", c, err)
		}
		wantCORS := c.guard.CORSOrigins != nil && r.Header.Get("Origin") == "https://app.example"
		if got := w.Header().Get("Access-Control-Allow-Origin"); (got != "") != wantCORS {
			t.Errorf("%+v: Access-Control-Allow-Origin is %q", c, got)
		}
	}
}

func TestSettingsThatCannotMatchAreRefused(t *testing.T) {
	good := Guard{AllowedHosts: []string{"*", "*.a.b", "memory_graph:1", "::1"}, CORSOrigins: []string{"*", "http://a:3000/"}}
	if err := errors.Join(good.Validate(), CheckRedocURL("/redoc.js"), CheckRedocURL("https://a/b.js")); err != nil {
		t.Error(err)
	}
	for i, err := range []error{
		Guard{AllowedHosts: []string{"http://a"}}.Validate(), Guard{AllowedHosts: []string{"*a.b"}}.Validate(),
		Guard{CORSOrigins: []string{"a.example"}}.Validate(), Guard{CORSOrigins: []string{"https://a/b"}}.Validate(),
		Guard{CORSOrigins: []string{"https://*.a"}}.Validate(), Guard{CORSOrigins: []string{"null"}}.Validate(),
		CheckRedocURL("javascript:alert(1)"), CheckRedocURL("//a/b.js"), CheckRedocURL("https://a;b/c.js"),
	} {
		if err == nil {
			t.Errorf("setting %d was accepted", i)
		}
	}
}

func TestAnIdleEventStreamSendsComments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := httptest.NewRequest(http.MethodGet, "/v1/events", nil), httptest.NewRecorder()
		r.Header.Set("Accept", sseType)
		g := &Gateway{cfg: Config{Admission: admission.New(admission.Config{})}}
		out := newReplyWriter(&exchange{gateway: g, w: w, r: r, control: http.NewResponseController(w)}, true)
		if err := out.setHeaders(nil, true); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2*keepAliveInterval + time.Second)
		out.finish(nil)
		if got, want := w.Body.String(), ": connected\n\n: keep-alive\n\n: keep-alive\n\nevent: end\ndata: {}\n\n"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestAnIdleNDJSONStreamSendsSpacesBeforeItsNextLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, w := httptest.NewRequest(http.MethodGet, "/v1/events", nil), httptest.NewRecorder()
		g := &Gateway{cfg: Config{Admission: admission.New(admission.Config{})}}
		out := newReplyWriter(&exchange{gateway: g, w: w, r: r, control: http.NewResponseController(w)}, true)
		first := out.send(&emptypb.Empty{})
		time.Sleep(2*keepAliveInterval + time.Second)
		out.finish(errors.Join(first, out.send(&emptypb.Empty{})))
		if got, want := w.Body.String(), "{}\n  {}\n"; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestBasePaths(t *testing.T) {
	for _, base := range []string{"graph", "//a", "/a/../b", "/a b", "/a;b", "/a%2F", "/https://a", "/ui", "/v1/a", strings.Repeat("/a", 101)} {
		if CheckBasePath(base) == nil {
			t.Errorf("%q was accepted", base)
		}
	}
	for _, c := range [][3]string{
		{"/a/b", "/a/b", "/"}, {"/a", "/a/v1/x%2Fy?q=/a", "/v1/x%2Fy?q=/a"}, {"/a", "/ab/v1", "/ab/v1"}, {"/u", "/ui/", "/ui/"},
		{"/api", "/api/public/health", "/api/public/health"}, {"/api", "/api/api/public/health", "/api/public/health"},
	} {
		got := stripBasePath(httptest.NewRequest(http.MethodGet, c[1], nil), c[0]).URL.RequestURI()
		if err := CheckBasePath(c[0]); err != nil || got != c[2] {
			t.Errorf("%s below %s: got %s, %v, want %s", c[1], c[0], got, err, c[2])
		}
	}
}

// The scanner must find the end of a message wherever its chunks end.
func FuzzScanner(f *testing.F) {
	f.Add(`{"a":"}\"\\","b":[{},[]]}`, 7)
	f.Add("{\n \"\\u005c\": \"]\"\n}", 1)
	f.Fuzz(func(t *testing.T, object string, size int) {
		if !json.Valid([]byte(object)) || object[0] != '{' || len(object) > 2*maxJSONDepth || size < 1 {
			return
		}
		s, got := &jsonScanner{split: true}, ""
		for chunk := range slices.Chunk([]byte(object+`{"next":1}`), size) {
			part, complete, err := s.scan(chunk)
			if got += string(part); err != nil || complete {
				break
			}
		}
		if got != strings.TrimSpace(object) {
			t.Errorf("got %q, want %q", got, object)
		}
	})
}
