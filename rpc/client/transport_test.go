package client_test

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

const (
	chatPath    = "/v1/chat/completions"
	chatRequest = `{"model":"m","messages":[{"role":"user","content":"Hi"}]}`
	chatReply   = `{"id":"c","choices":[{"message":{"role":"assistant","content":"Hello"}}],"usage":{"prompt_tokens":3}}`
	chatChunk   = `data: {"id":"c","choices":[{"delta":{"content":"Hel"}}]}` + "\n\n"
	providerKey = "secret-of-the-provider"
)

// A recording is a client of a fake node, with the calls that it has sent. The session "refused" is refused, and so is
// the output in the session "odd". A request with the session "slow" times out.
type recording struct {
	*client.Client
	node  *fakeNode
	mu    sync.Mutex
	calls []*pb.RecordCallRequest
}

func newRecording(t *testing.T) *recording {
	f := newFake(t, "127.0.0.1:1")
	r := &recording{node: f.nodes["127.0.0.1:1"]}
	r.Client = f.client(func(c *client.Config) {
		c.DialOptions = append(c.DialOptions, grpc.WithChainUnaryInterceptor(r.intercept))
	})
	return r
}

func (r *recording) intercept(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption) error {
	batch, ok := req.(*pb.RecordCallsRequest)
	if !ok {
		return next(ctx, method, req, reply, conn, options...)
	}
	if _, err := proto.Marshal(batch); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	response := reply.(*pb.RecordCallsResponse)
	for _, call := range batch.Calls {
		result := &pb.RecordCallResult{}
		switch {
		case call.SessionKey == "slow":
			return status.Error(codes.DeadlineExceeded, "too slow")
		case call.SessionKey == "refused":
			result.Error = &pb.RecordCallError{Field: "input"}
		case call.SessionKey == "odd" && call.Output.GetStructValue() != nil:
			result.Error = &pb.RecordCallError{Field: "output.choices"}
		default:
			r.calls = append(r.calls, call)
		}
		response.Results = append(response.Results, result)
	}
	return nil
}

// expect flushes, and checks the number of calls and what their JSON has.
func (r *recording) expect(t *testing.T, calls int, parts ...string) {
	t.Helper()
	if err := r.Flush(t.Context()); err != nil || len(r.calls) != calls {
		t.Fatalf("%d calls, want %d: %v", len(r.calls), calls, err)
	}
	var text bytes.Buffer
	if err := json.Compact(&text, []byte(protojson.Format(&pb.RecordCallsRequest{Calls: r.calls[:min(calls, 5)]}))); err != nil {
		t.Fatal(err)
	}
	for _, part := range parts {
		if !strings.Contains(text.String(), part) {
			t.Errorf("%s is missing in %s", part, &text)
		}
	}
	if strings.Contains(text.String(), "secret") {
		t.Errorf("a credential is recorded: %s", &text)
	}
}

type provider func(*http.Request) (*http.Response, error)

func (p provider) RoundTrip(req *http.Request) (*http.Response, error) { return p(req) }

func replying(body string) provider {
	return func(*http.Request) (*http.Response, error) {
		return &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(body))}, nil
	}
}

func modelRequest(ctx context.Context, path, body string) *http.Request {
	req, _ := http.NewRequestWithContext(ctx, http.MethodPost, "https://provider.invalid"+path, strings.NewReader(body))
	req.Header.Set("Authorization", "Bearer "+providerKey)
	return req
}

func roundTrip(t testing.TB, through http.RoundTripper, req *http.Request) string {
	t.Helper()
	resp, err := through.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	body, err := io.ReadAll(resp.Body)
	if err := errors.Join(err, resp.Body.Close()); err != nil {
		t.Fatal(err)
	}
	return string(body)
}

func sse(events ...string) string {
	return "data: " + strings.Join(events, "\r\n\r\ndata: ") + "\r\n\r\n"
}

func gzipped(text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write([]byte(text))
	_ = w.Close()
	return b.String()
}

// exchanges has what the recorded call of each exchange contains, or nothing if none is recorded.
var exchanges = map[string]struct {
	path, request, response, encoding string
	status                            int
	want                              []string
}{
	"Azure": {path: "/openai/deployments/d/chat/completions?key=secret-in-url", request: chatRequest, response: chatReply,
		want: []string{`"sessionKey":"s"`, `"user_id":"ada"`, `"content":"Hello"`, `"host":"provider.invalid"`}},
	"gzip": {path: chatPath, request: chatRequest, response: gzipped(chatReply), encoding: "gzip", want: []string{"Hello"}},
	"stream": {path: chatPath, request: chatRequest,
		response: chatChunk + sse(`{"choices":[{"delta":{"content":"lo"}}],"usage":{"cost":0.5,"prompt_tokens":3}}`, "[DONE]"),
		want:     []string{`"content":"Hello"`, `"usage":{"cost":0.5,"prompt_tokens":3}},"startTime"`}},
	"Kimi's stream": {path: chatPath, request: chatRequest,
		response: chatChunk + sse(`{"choices":[{"delta":{},"usage":{"prompt_tokens":3}}]}`, "[DONE]"), want: []string{`"usage":{"prompt_tokens":3}`}},
	"Groq's stream": {path: chatPath, request: chatRequest,
		response: chatChunk + sse(`{"choices":[],"x_groq":{"usage":{"prompt_tokens":3}}}`, "[DONE]"), want: []string{`"usage":{"prompt_tokens":3}`}},
	"cut stream":  {path: chatPath, request: chatRequest, response: chatChunk + `data: {"id`, want: []string{`"Hel"`, "ended before"}},
	"error event": {path: "/responses", request: chatRequest, response: sse(`{"type":"error","message":"busy"}`), want: []string{`"error":"busy"`}},
	"quoted key": {path: chatPath, request: chatRequest, status: 401, response: "wrong \xff" + providerKey,
		want: []string{"HTTP 401: wrong ?[credential]"}},
	"hosted tool on Vertex": {path: "/models/claude@1:streamRawPredict", request: `{"messages":[]}`, response: sse(
		`{"type":"content_block_start","index":0,"content_block":{"type":"server_tool_use","id":"s","name":"web_search","input":{}}}`,
		`{"type":"content_block_delta","index":0,"delta":{"partial_json":"{\"query\":\"rain\"}"}}`,
		`{"type":"content_block_start","index":1,"content_block":{"type":"web_search_tool_result","tool_use_id":"s"}}`, `{"type":"message_stop"}`),
		want: []string{`{"query":"rain"},"name":"web_search","type":"server_tool_use"`, "web_search_tool_result", `\"model\":\"claude@1\"`}},
	"streamed compaction": {path: "/v1/messages", request: chatRequest, response: sse(
		`{"type":"content_block_start","index":0,"content_block":{"type":"compaction","content":null}}`,
		`{"type":"content_block_delta","index":0,"delta":{"type":"compaction_delta","content":"A trip.","encrypted_content":"opaque"}}`,
		`{"type":"content_block_start","index":1,"content_block":{"type":"text","text":""}}`,
		`{"type":"content_block_delta","index":1,"delta":{"type":"text_delta","text":"Hello"}}`, `{"type":"message_stop"}`),
		want: []string{`[{"content":"A trip.","encrypted_content":"opaque","type":"compaction"},{"text":"Hello","type":"text"}]`}},
	"billed steps": {path: "/v1/messages", request: chatRequest, response: sse(
		`{"type":"message_start","message":{"usage":{"input_tokens":3,"service_tier":"standard","speed":"fast"}}}`,
		`{"type":"message_delta","usage":{"output_tokens":1,"iterations":[{"type":"compaction","input_tokens":90}]}}`, `{"type":"message_stop"}`),
		want: []string{`"service_tier":"fast"`, `"iterations":[{"input_tokens":90,"type":"compaction"}]`}},
	"blocked prompt": {path: "/models/g:generateContent", request: `{"contents":[]}`, response: `{"promptFeedback":{"blockReason":"SAFETY"}}`,
		want: []string{"the prompt was blocked: SAFETY"}},
	"credentials of a tool": {path: "/responses", response: `{"output":[]}`,
		request: `{"model":"m","tools":[{"type":"mcp","authorization":"secret","headers":{"k":"secret"}},{"parameters":{"properties":{"headers":{}}}}]}`,
		want:    []string{`{\"type\":\"mcp\"}`, `\"properties\":{\"headers\"`, `\"input\":[]`}},
	"embedding": {path: "/models/text-embedding-005:predict", request: `{"instances":[{"content":"secret"}]}`,
		response: `{"predictions":[{"embeddings":{"statistics":{"token_count":7}}}]}`, want: []string{`"embedding":true`, `"prompt_tokens":7`}},
	"token count": {path: "/v1/messages/count_tokens", request: chatRequest, response: "{}"},
	"survey":      {path: "/surveys/1/responses", request: `{"rating":5}`, response: "{}"},
	"redirect":    {path: chatPath, request: chatRequest, status: 307},
}

func TestTransportRecordsWithoutChangingTheExchange(t *testing.T) {
	for name, e := range exchanges {
		t.Run(name, func(t *testing.T) {
			r := newRecording(t)
			base := provider(func(req *http.Request) (*http.Response, error) {
				if sent, err := io.ReadAll(req.Body); err != nil || string(sent) != e.request {
					t.Errorf("the provider got %q, %v", sent, err)
				}
				body := io.NopCloser(iotest.OneByteReader(strings.NewReader(e.response)))
				return &http.Response{StatusCode: max(e.status, 200), Header: http.Header{"Content-Encoding": {e.encoding}}, Body: body}, nil
			})
			ctx := client.WithSession(t.Context(), client.Session{Key: "s", User: "ada"})
			wrappedTwice := r.Transport(r.Transport(base))
			if got := roundTrip(t, wrappedTwice, modelRequest(ctx, e.path, e.request)); got != e.response {
				t.Errorf("the application got %q", got)
			}
			r.expect(t, min(len(e.want), 1), e.want...)
			if r.Dropped() != 0 {
				t.Error("it counts as dropped")
			}
		})
	}
}

func TestTransportMarksTheApplicationsCallsInTheirSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecording(t)
		ctx := client.WithSession(client.WithApplicationCalls(t.Context()), client.Session{Key: "s", User: "ada"})
		roundTrip(t, r.Transport(replying(chatReply)), modelRequest(ctx, chatPath, chatRequest))
		r.expect(t, 1, `"metadata":{"memory_graph.role":"application"}`, `"user_id":"ada"`)
	})
}

func TestTransportRecordsHowAStreamEnds(t *testing.T) {
	const abandoned = `"finishReason":"abandoned"`
	for end, want := range map[string]string{"close": abandoned, "cancel": abandoned, "exit": abandoned, "timeout": `"error":"timeout`} {
		synctest.Test(t, func(t *testing.T) {
			r := newRecording(t)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			resp, err := r.Transport(replying(chatChunk + chatChunk)).RoundTrip(modelRequest(ctx, chatPath, chatRequest))
			if err != nil {
				t.Fatal(err)
			}
			_, _ = resp.Body.Read(make([]byte, len(chatChunk)))
			switch end {
			case "close":
				_ = resp.Body.Close()
			case "cancel":
				cancel()
			case "exit":
				_ = r.Close()
			case "timeout":
				<-ctx.Done()
			}
			r.expect(t, 1, want, `"content":"Hel"`)
		})
	}
}

func TestTransportRecordsTheTimeoutOfAnHTTPClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecording(t)
		hung := provider(func(req *http.Request) (*http.Response, error) {
			<-req.Context().Done()
			return nil, req.Context().Err()
		})
		limited := &http.Client{Transport: r.Transport(hung), Timeout: 3 * time.Second}
		if _, err := limited.Do(modelRequest(t.Context(), chatPath, chatRequest)); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("the error is %v", err)
		}
		r.expect(t, 1, `"error":"timeout`, `"startTime":"2000-01-01T00:00:00Z","endTime":"2000-01-01T00:00:03Z"`)
	})
}

func TestTransportOutlastsAnOutageAndDropsOnlyBadCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecording(t)
		r.node.kill()
		synctest.Wait()
		for _, key := range []string{"first", "refused", "not UTF-8 \xff", "odd", "last"} {
			ctx := client.WithSession(t.Context(), client.Session{Key: key})
			roundTrip(t, r.Transport(replying(chatReply)), modelRequest(ctx, chatPath, chatRequest))
		}
		ctx, cancel := context.WithTimeout(t.Context(), 45*time.Minute)
		defer cancel()
		if err := r.Flush(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Flush returned %v", err)
		}
		r.node.start()
		r.expect(t, 3, `"first"`, `"odd","output":"","usage":{"prompt_tokens":3}`, `"last"`)
		if r.Dropped() != 2 {
			t.Errorf("dropped %d calls, want 2", r.Dropped())
		}
	})
}

func (r *recording) callIn(t *testing.T, key string) {
	ctx := client.WithSession(t.Context(), client.Session{Key: key})
	roundTrip(t, r.Transport(replying(chatReply)), modelRequest(ctx, chatPath, chatRequest))
}

func TestTransportGivesACallUpIfTheClusterTakesOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecording(t)
		r.callIn(t, "slow")
		r.callIn(t, "refused")
		time.Sleep(time.Hour)
		if r.Dropped() != 0 {
			t.Errorf("dropped %d calls before the cluster took any", r.Dropped())
		}
		r.callIn(t, "next")
		start := time.Now()
		r.expect(t, 2, `"next"`) // ahead of its turn, and in it
		if r.Dropped() != 2 || time.Since(start) > 15*time.Minute {
			t.Errorf("dropped %d calls after %v", r.Dropped(), time.Since(start))
		}
	})
}

//test:norace
func TestTransportSendsNoCallThatAnErasureMayHaveForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRecording(t)
		r.node.kill()
		synctest.Wait()
		r.callIn(t, "old")
		r.callIn(t, "old")
		time.Sleep(23 * time.Hour)
		r.callIn(t, "new")
		if r.Dropped() != 0 {
			t.Errorf("dropped %d calls within a day", r.Dropped())
		}
		time.Sleep(time.Hour + 2*time.Minute)
		r.node.start()
		r.expect(t, 1, `"new"`)
	})
}

func TestTransportBoundsItsQueueAndReportsDrops(t *testing.T) {
	var logged bytes.Buffer
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	synctest.Test(t, func(t *testing.T) {
		r := newRecording(t)
		r.node.kill()
		synctest.Wait()
		start := time.Now()
		for range 10_003 {
			roundTrip(t, r.Transport(replying(chatReply)), modelRequest(t.Context(), chatPath, chatRequest))
		}
		if r.Dropped() != 3 || time.Since(start) != 0 {
			t.Errorf("dropped %d calls, and waited %v", r.Dropped(), time.Since(start))
		}
		_ = r.Close()
		if time.Since(start) != 5*time.Second {
			t.Errorf("Close waited %v", time.Since(start))
		}
	})
	if text := logged.String(); strings.Count(text, "the queue is full") != 1 || !strings.Contains(text, "not recorded total=10003") {
		t.Errorf("the log is %s", text)
	}
}

func TestTransportExampleIsTheCompiledOne(t *testing.T) {
	source, err := os.ReadFile("../../jepsen/e2e/providers/example_test.go")
	if err != nil {
		t.Fatal(err)
	}
	for _, shown := range []struct{ page, example string }{
		{"../../README.md", "func Example()"},
		{"../../docs/record/go.md", "func Example()"},
		{"../../docs/record/go.md", "func Example_timeout()"},
	} {
		_, body, _ := strings.Cut(string(source), shown.example)
		block := strings.ReplaceAll("```go\n"+strings.Split(body, "\n\n")[1]+"\n```", "\n\t", "\n")
		if text, err := os.ReadFile(shown.page); err != nil || !strings.Contains(string(text), block) {
			t.Errorf("%s does not show this (%v):\n%s", shown.page, err, block)
		}
	}
}
