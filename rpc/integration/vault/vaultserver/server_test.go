package vaultserver

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/goleak"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/inbound"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const key = "canary-key-of-tests"

// caller speaks to a server as any program would.
type caller struct {
	t      *testing.T
	server *Server
}

func start(t *testing.T, c Config) *caller {
	t.Helper()
	if c.Folder == "" {
		c.Folder = t.TempDir()
	}
	var err error
	if c.Keys, err = inbound.ParseKeys(key); err != nil {
		t.Fatal(err)
	}
	s, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	return &caller{t, s}
}

func (c *caller) with(header, method, path, body string) (int, string) {
	c.t.Helper()
	r := httptest.NewRequest(method, path, strings.NewReader(body))
	r.Header.Set("Authorization", header)
	w := httptest.NewRecorder()
	c.server.ServeHTTP(w, r)
	if text := w.Body.String(); strings.Contains(text, key) {
		c.t.Errorf("%s %s tells the key: %s", method, path, text)
	}
	return w.Code, strings.TrimSpace(w.Body.String())
}

func (c *caller) call(method, path, body string) (int, string) {
	c.t.Helper()
	return c.with("Bearer "+key, method, path, body)
}

// must makes a call that has to answer with a status, and gives the value in the reply.
func (c *caller) must(status int, method, path, body string) any {
	c.t.Helper()
	got, text := c.call(method, path, body)
	if got != status {
		c.t.Fatalf("%s %s: %d %s, want %d", method, path, got, text, status)
	}
	var v any
	if text != "" {
		if err := json.Unmarshal([]byte(text), &v); err != nil {
			c.t.Fatalf("%s %s: %v in %s", method, path, err, text)
		}
	}
	return v
}

func entry(id, rest string) string {
	return fmt.Sprintf(`{"id":%q,"session_id":"s-%s","archived_at":"2026-01-01T00:00:00Z","retention_days":30,"tags":["session"]%s}`, id, id, rest)
}

// TestAnyJSONIsKept: other programs archive other things, and sort members as they like.
func TestAnyJSONIsKept(t *testing.T) {
	c := start(t, Config{})
	for i, data := range []string{`{"nodes":[{"id":1},{}],"text":"é <b> \u00e9"}`, `[]`, `"text"`, `null`, `17`} {
		id := fmt.Sprint("a", i)
		c.must(201, "POST", "/api/v1/archive", ` { "data" : `+data+`, "extra":[1], "id":"`+id+`","session_id":"s","retention_days":7 } `)
		got := c.must(200, "GET", "/api/v1/archive/"+id, "").(map[string]any)
		var want any
		if err := json.Unmarshal([]byte(data), &want); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want, got["data"]); diff != "" || got["id"] != id || got["session_id"] != "s" || got["retention_days"] != 7. {
			t.Errorf("got %v\n%s", got, diff)
		}
	}
}

func TestTheIDIsAnIdempotencyKey(t *testing.T) {
	c := start(t, Config{})
	c.must(201, "POST", "/api/v1/archive", entry("a", `,"data":{"x":1}`))
	c.must(200, "POST", "/api/v1/archive", entry("a", `,"data":{ "x": 1 }`))
	c.must(409, "POST", "/api/v1/archive", entry("a", `,"data":{"x":2}`))
	unnamed := `{"session_id":"s","data":1}`
	first := c.must(201, "POST", "/api/v1/archive", unnamed).(map[string]any)["archive_id"]
	if second := c.must(201, "POST", "/api/v1/archive", unnamed).(map[string]any)["archive_id"]; first == second || first == "" {
		t.Errorf("without an id they are %v and %v", first, second)
	}
}

func TestABatchTellsEachFailure(t *testing.T) {
	c := start(t, Config{})
	c.must(201, "POST", "/api/v1/archive", entry("b", `,"data":1`))
	got := c.must(200, "POST", "/api/v1/archive/batch",
		"["+entry("a", `,"data":1`)+","+entry("b", `,"data":2`)+","+entry("c", "")+","+entry("d", `,"data":4,"archived_at":"soon"`)+","+entry("e", `,"data":5`)+"]")
	failed := got.(map[string]any)["failed"].([]any)
	for i, want := range []string{"s-b id b is taken", "s-c data is missing", "s-d archived_at"} {
		f := failed[i].(map[string]any)
		if text := fmt.Sprint(f["session_id"], " ", f["error"]); !strings.HasPrefix(text, want) {
			t.Errorf("failure %d is %s, want %s", i, text, want)
		}
	}
	delete(got.(map[string]any), "failed")
	if diff := cmp.Diff(map[string]any{"archived": []any{"a", "e"}, "total": 5., "success_count": 2.}, got); diff != "" || len(failed) != 3 {
		t.Errorf("%d failures\n%s", len(failed), diff)
	}
	c.must(400, "POST", "/api/v1/archive/batch", "["+strings.Repeat(entry("a", `,"data":1`)+",", 100)+entry("a", `,"data":1`)+"]")
}

func TestWrongRequestsAreRefused(t *testing.T) {
	c := start(t, Config{MaxBodyBytes: 1 << 20})
	c.must(201, "POST", "/api/v1/archive", entry("a", `,"data":1`))
	for _, r := range []struct {
		status             int
		method, path, body string
		want               string
	}{
		{400, "POST", "/api/v1/archive", `{"session_id":"s","data":1`, "ends within"},
		{400, "POST", "/api/v1/archive", `{"data":1}`, "session_id is missing"},
		{400, "POST", "/api/v1/archive", `{"session_id":"s"}`, "data is missing"},
		{400, "POST", "/api/v1/archive", `{"session_id":"s","data":1,"data":2}`, "duplicate data"},
		{400, "POST", "/api/v1/archive", `{"session_id":"s","data":1,"retention_days":-1}`, "retention_days is -1"},
		{400, "POST", "/api/v1/archive", `{"session_id":"s","data":1,"id":".."}`, "cannot be used in a URL"},
		{400, "POST", "/api/v1/archive", `{"session_id":"s","data":1,"id":"` + strings.Repeat("a", 129) + `"}`, "129 bytes"},
		{413, "POST", "/api/v1/archive", `{"session_id":"s","data":"` + strings.Repeat("a", 1<<20) + `"}`, "too large"},
		{400, "POST", "/api/v1/archive/batch", `{}`, "should be"},
		{404, "GET", "/api/v1/archive/nobody", "", "no archive"},
		{404, "DELETE", "/api/v1/archive/nobody", "", "no archive"},
		{404, "PUT", "/api/v1/archive/a/policy", `{"policy_id":"none"}`, "no policy"},
		{400, "PUT", "/api/v1/archive/a/policy", `x`, "JSON"},
		{400, "PUT", "/api/v1/archive/a/manifest", `{}`, "manifest"},
		{400, "POST", "/api/v1/policies", `{"policy_id":"p","compliance_level":"gdpr","retention_days":-1}`, "retention_days is -1"},
		{400, "GET", "/api/v1/archive?limit=0", "", "limit"},
		{405, "PATCH", "/api/v1/archive/a", "", ""},
	} {
		if status, text := c.call(r.method, r.path, r.body); status != r.status || !strings.Contains(text, r.want) {
			t.Errorf("%s %s %.60s: %d %s, want %d %s", r.method, r.path, r.body, status, text, r.status, r.want)
		}
	}
}

func TestOnlyThoseWithAKeyGetIn(t *testing.T) {
	c := start(t, Config{})
	for _, route := range []string{
		"POST /api/v1/archive", "POST /api/v1/archive/batch", "GET /api/v1/archive", "GET /api/v1/archive/a", "DELETE /api/v1/archive/a",
		"PUT /api/v1/archive/a/policy", "PUT /api/v1/archive/a/manifest", "POST /api/v1/policies", "GET /metrics",
	} {
		method, path, _ := strings.Cut(route, " ")
		if status, text := c.with("Bearer "+key+"x", method, path, ""); status != 401 {
			t.Errorf("%s: %d %s", route, status, text)
		}
	}
	if status, text := c.with("", "GET", "/health", ""); status != 200 {
		t.Errorf("health: %d %s", status, text)
	}
}

func TestWhatIsDueGoesUnlessItIsHeld(t *testing.T) {
	now := time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC) // the archives are of the first of January
	folder := t.TempDir()
	c := start(t, Config{Folder: folder, Now: func() time.Time { return now }})
	for policy, body := range map[string]string{
		"month":  `"retention_days":30,"auto_delete":true`,
		"own":    `"retention_days":0,"auto_delete":true`,
		"year":   `"retention_days":365,"auto_delete":true`,
		"manual": `"retention_days":1,"auto_delete":false`,
		"hold":   `"retention_days":1,"auto_delete":true,"legal_hold":true`,
	} {
		c.must(201, "POST", "/api/v1/policies", `{"policy_id":"`+policy+`","compliance_level":"standard",`+body+`}`)
		c.must(201, "POST", "/api/v1/archive", entry(policy, `,"data":1`))
		c.must(200, "PUT", "/api/v1/archive/"+policy+"/policy", `{"policy_id":"`+policy+`"}`)
	}
	c.must(201, "POST", "/api/v1/archive", entry("none", `,"data":1`))
	sweep := func(want int, left ...string) {
		t.Helper()
		c = start(t, Config{Folder: folder, Now: func() time.Time { return now }}) // policies survive a restart
		if n, err := c.server.Sweep(t.Context()); n != want || err != nil {
			t.Errorf("%s: deleted %d, %v; want %d", now, n, err, want)
		}
		for _, id := range left {
			c.must(200, "GET", "/api/v1/archive/"+id, "")
		}
	}
	now = now.Add(-24 * time.Hour)
	sweep(0, "month", "own", "year", "manual", "hold", "none")
	now = now.Add(24 * time.Hour)
	sweep(2, "year", "manual", "hold", "none")
	now = now.AddDate(10, 0, 0)
	sweep(1, "manual", "hold", "none")
	c.must(423, "DELETE", "/api/v1/archive/hold", "")
	c.must(201, "POST", "/api/v1/policies", `{"policy_id":"hold","compliance_level":"standard","retention_days":1,"auto_delete":true}`)
	sweep(1, "manual", "none")
}

func TestListsAreInPages(t *testing.T) {
	c := start(t, Config{})
	want := map[string]bool{}
	for i := range 25 {
		id := fmt.Sprint("A/", i)
		want[id] = true
		c.must(201, "POST", "/api/v1/archive", entry(id, `,"data":1`))
	}
	after, pages := "", 0
	for {
		page := c.must(200, "GET", "/api/v1/archive?limit=10&after="+strings.ReplaceAll(after, "/", "%2F"), "").(map[string]any)
		pages++
		for _, a := range page["archives"].([]any) {
			id := a.(map[string]any)["archive_id"].(string)
			if !want[id] {
				t.Errorf("%s comes twice, or from nowhere", id)
			}
			delete(want, id)
		}
		if page["next"] == nil {
			break
		}
		after = page["next"].(string)
	}
	if len(want) > 0 || pages != 3 {
		t.Errorf("%d pages lack %v", pages, want)
	}
}

// endless is data that never comes to an end, but by the test.
type endless struct{ left int }

func (e *endless) Read(p []byte) (int, error) {
	if e.left -= len(p); e.left < 0 {
		return 0, io.ErrUnexpectedEOF
	}
	return copy(p, bytes.Repeat([]byte("a"), len(p))), nil
}

// TestServing over a connection: an upload that breaks off leaves nothing, and the server stops when it is told to.
func TestServing(t *testing.T) {
	c := start(t, Config{})
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- c.server.Serve(ctx, lis, c.server) }()
	body := io.MultiReader(strings.NewReader(`{"session_id":"s","id":"a","data":"`), &endless{10 << 20})
	r, err := http.NewRequest("POST", "http://"+lis.Addr().String()+"/api/v1/archive", body)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Authorization", "Bearer "+key)
	client := &http.Client{Transport: &http.Transport{}}
	if res, err := client.Do(r); err == nil {
		t.Errorf("half an upload is answered with %s", res.Status)
		_ = res.Body.Close()
	}
	client.CloseIdleConnections()
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if got := c.must(200, "GET", "/api/v1/archive", "").(map[string]any)["archives"].([]any); len(got) != 0 {
		t.Errorf("it keeps %v", got)
	}
}

// TestAnUploadThatTheServerDidNotSurviveIsGone at the next start: nobody knows of it who could have it deleted.
func TestAnUploadThatTheServerDidNotSurviveIsGone(t *testing.T) {
	folder := t.TempDir()
	c := start(t, Config{Folder: folder})
	c.must(201, "POST", "/api/v1/archive", entry("a", `,"data":1`))
	d, err := c.server.archives.Draft()
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if _, err := io.WriteString(d, "zebra"); err != nil {
		t.Fatal(err)
	}
	c = start(t, Config{Folder: folder})
	err = filepath.WalkDir(folder, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		text, err := os.ReadFile(path)
		if bytes.Contains(text, []byte("zebra")) {
			t.Errorf("%s is left", path)
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
	c.must(200, "GET", "/api/v1/archive/a", "")
}

func TestLiesAreRead(t *testing.T) {
	if got, err := ParseLies("corrupt, forget,repeat"); err != nil || got != (Lies{true, true, true}) {
		t.Errorf("%+v, %v", got, err)
	}
	if _, err := ParseLies("forget,steal"); err == nil || !strings.Contains(err.Error(), "steal") {
		t.Error(err)
	}
}
