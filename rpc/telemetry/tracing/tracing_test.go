package tracing

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	api "go.opentelemetry.io/otel/trace"
)

type request struct {
	*http.Request
	body []byte
}

// openHTTP returns an exporter and the requests that its collector receives. respond may be nil.
func openHTTP(t *testing.T, cfg Config, respond func(http.ResponseWriter)) (*Exporter, <-chan request) {
	t.Helper()
	requests := make(chan request, 16)
	collector := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		requests <- request{r, body}
		if respond != nil {
			respond(w)
		}
	}))
	t.Cleanup(collector.Close)
	cfg.Endpoint = collector.URL + "/custom/path"
	e, err := Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	return e, requests
}

func emit(ctx context.Context, e *Exporter) (sampled bool) {
	_, span := e.provider.Tracer(scope).Start(ctx, "call")
	defer span.End()
	return span.IsRecording()
}

func TestExportOverHTTP(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", "x-token=general")
	t.Setenv("OTEL_EXPORTER_OTLP_TRACES_HEADERS", "x-token=a%20b")
	t.Setenv("OTEL_SERVICE_NAME", "graph-eu")
	t.Setenv("OTEL_RESOURCE_ATTRIBUTES", "service.name=overridden,deployment.environment.name=staging")
	for protocol, contentType := range map[string]string{
		"http/protobuf": "application/x-protobuf", "http/json": "application/json",
	} {
		e, requests := openHTTP(t, Config{Protocol: protocol, Share: 1, Node: "node-1"}, nil)
		emit(t.Context(), e)
		if err := e.Close(t.Context()); err != nil || len(requests) != 1 {
			t.Fatalf("%s: %v after %d requests", protocol, err, len(requests))
		}
		r := <-requests
		if r.URL.Path != "/custom/path" || r.Header.Get("Content-Type") != contentType || r.Header.Get("X-Token") != "a b" {
			t.Errorf("%s: %s with %v", protocol, r.URL, r.Header)
		}
		for text, want := range map[string]bool{"graph-eu": true, "staging": true, "node-1": true, "overridden": false} {
			if bytes.Contains(r.body, []byte(text)) != want {
				t.Errorf("%s: want %q in the body: %v; got %q", protocol, text, want, r.body)
			}
		}
	}
}

func TestHTTPExportWaitsForLongRetryAfter(t *testing.T) {
	t.Setenv("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "1")
	e, requests := openHTTP(t, Config{Protocol: "http/protobuf", Share: 1}, func(w http.ResponseWriter) {
		w.Header().Set("Retry-After", "600")
		w.WriteHeader(http.StatusTooManyRequests)
	})
	emit(t.Context(), e)
	emit(t.Context(), e)
	<-requests
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := e.Close(ctx); !errors.Is(err, context.DeadlineExceeded) || len(requests) > 0 {
		t.Errorf("%v after %d more requests, want a timeout and none", err, len(requests))
	}
}

func TestIgnoreParent(t *testing.T) {
	sampledParent := api.ContextWithRemoteSpanContext(t.Context(), api.NewSpanContext(api.SpanContextConfig{
		TraceID: api.TraceID{1}, SpanID: api.SpanID{1}, TraceFlags: api.FlagsSampled,
	}))
	for _, ignore := range []bool{false, true} {
		e, _ := openHTTP(t, Config{Protocol: "http/protobuf", IgnoreParent: ignore}, nil)
		if got := emit(sampledParent, e); got == ignore {
			t.Errorf("IgnoreParent %v with share 0: sampled %v", ignore, got)
		}
		if err := e.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
}
