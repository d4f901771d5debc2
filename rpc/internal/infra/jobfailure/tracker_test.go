package jobfailure

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/minio/minio-go/v7"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

// refusing answers every request with the same reply, without a network.
type refusing struct {
	status           int
	retryAfter, body string
}

func (r refusing) RoundTrip(*http.Request) (*http.Response, error) {
	header := http.Header{"Retry-After": {r.retryAfter}}
	return &http.Response{StatusCode: r.status, Header: header, Body: io.NopCloser(strings.NewReader(r.body))}, nil
}

func TestAProvidersCodeSurvivesBackoffAndItsTextDoesNot(t *testing.T) {
	for want, host := range map[string]refusing{
		"429 insufficient_quota": {429, "3600", `{"error":{"message":"` + strings.Repeat("text ", 500) + `","code":"insufficient_quota"}}`},
		"529 overloaded_error":   {529, "", `{"type":"error","error":{"type":"overloaded_error"}}`},
		"403 PERMISSION_DENIED":  {403, "", `{"error":{"code":403,"status":"PERMISSION_DENIED"}}`},
		"400":                    {400, "", `{"error":{"code":"Ada lives in Paris","type":"sk-abc123"}}`},
		"404":                    {404, "", `{"error":"Ada"}`},
		"502":                    {502, "", `<html>`},
	} {
		synctest.Test(t, func(t *testing.T) {
			client, err := outbound.New(outbound.Config{Name: "provider", URL: "http://127.0.0.1", Transport: host, Retries: 3})
			if err != nil {
				t.Fatal(err)
			}
			for call := range 20 {
				if err := client.Do(t.Context(), outbound.Request{Method: http.MethodGet}); Code(err) != want {
					t.Fatalf("call %d: got %q of %v, want %q", call, Code(err), err, want)
				}
			}
		})
	}
}

func TestEachTenantKeepsItsCode(t *testing.T) {
	var tracker Tracker
	tracker.Report("job", errors.Join(OfTenant("a", context.DeadlineExceeded), OfTenant("b", errors.Join(io.EOF, syscall.ENOSPC))))
	want := map[string]string{"a": "timeout", "b": syscall.ENOSPC.Error()}
	if got := tracker.Failing()["job"].TenantCodes; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestFailuresAreCountedUntilASuccess(t *testing.T) {
	refusal := &graph.Error{Kind: graph.Precondition, Reason: "SOME_REASON", Message: "private"}
	var tracker Tracker
	tries := uint32(0)
	for want, err := range map[string]error{
		"403 AccessDenied":     minio.ErrorResponse{StatusCode: 403, Code: "AccessDenied", Message: "private"},
		syscall.ENOSPC.Error(): &fs.PathError{Path: "private", Err: syscall.ENOSPC},
		"see the node's log":   errors.New("private"),
		"SOME_REASON":          WithCodeOf(refusal, errors.New("private")),
		"timeout":              WithCodeOf(refusal, outbound.ErrTimeout),
		"tenant a: timeout":    errors.Join(OfTenant("a", context.DeadlineExceeded), OfTenant("b", refusal)),
	} {
		tracker.Report("job", err)
		tracker.Report("other", nil)
		tries++
		if got := tracker.Failing()["job"]; got.String() != want || got.Tries != tries {
			t.Errorf("got %q after %d tries, want %q after %d", got, got.Tries, want, tries)
		}
	}
	tracker.Report("job", nil)
	if got := tracker.Failing(); len(got) > 0 {
		t.Errorf("after a success: %v", got)
	}
}
