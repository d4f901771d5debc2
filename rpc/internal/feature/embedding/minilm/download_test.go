package minilm

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const smallContent = "the content of a small file"

func smallFile() file {
	sum := sha256.Sum256([]byte(smallContent))
	return file{"small.txt", int64(len(smallContent)), hex.EncodeToString(sum[:])}
}

func startHub(t *testing.T, serve http.HandlerFunc) string {
	hub := httptest.NewServer(serve)
	t.Cleanup(hub.Close)
	return hub.URL
}

func sending(text string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, text) } // the client may be gone
}

func wantFiles(t *testing.T, dir string, want ...string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	var got []string
	for _, e := range entries {
		got = append(got, e.Name())
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("the directory has %q (%v), want %q", got, err, want)
	}
}

func wantSummary(t *testing.T, err error, want string) {
	t.Helper()
	failure, ok := errors.AsType[*Error](err)
	if !ok || !strings.Contains(failure.Summary, want) || strings.ContainsAny(failure.Summary, `\`) {
		t.Errorf("got %v, want a summary with %q", err, want)
	}
}

func TestAFailedDownloadLeavesNothingAndCanBeRepeated(t *testing.T) {
	cutOff := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Length", strconv.Itoa(len(smallContent)))
		sending(smallContent[:5])(w, r)
	}
	endless := func(w http.ResponseWriter, r *http.Request) {
		for r.Context().Err() == nil {
			sending(smallContent)(w, r)
		}
	}
	hangUp := func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	redirecting := startHub(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/mirror/"+English.Repository()+"/resolve/"+English.commit+"/small.txt" {
			t.Errorf("unexpected request for %s", r.URL)
		}
		http.Redirect(w, r, startHub(t, sending(smallContent)), http.StatusFound)
	})
	for _, c := range []struct{ hub, want string }{
		{startHub(t, cutOff), "cut off"},
		{startHub(t, sending(strings.ToUpper(smallContent))), "wrong checksum"},
		{startHub(t, sending(smallContent[:5])), "wrong checksum"},
		{startHub(t, endless), "wrong checksum"},
		{startHub(t, http.NotFound), "HTTP 404"},
		{startHub(t, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }), "HTTP 503"},
		{startHub(t, hangUp), "no connection"},
		{"no scheme", "HF_ENDPOINT must have the form"},
	} {
		d := &Download{Model: English, Dir: filepath.Join(t.TempDir(), "new"), Hub: c.hub}
		wantSummary(t, d.fetch(t.Context(), smallFile()), c.want)
		wantFiles(t, d.Dir)
		d.Hub = redirecting + "/mirror/"
		if err := d.fetch(t.Context(), smallFile()); err != nil {
			t.Error(err)
		}
		wantFiles(t, d.Dir, "small.txt")
	}
}

// A slowHub sends smallContent with a pause before each byte. It uses no socket, so it works in virtual time.
type slowHub time.Duration

func (pause slowHub) RoundTrip(r *http.Request) (*http.Response, error) {
	body, sent := io.Pipe()
	go func() {
		for i := range len(smallContent) {
			select {
			case <-time.After(time.Duration(pause)):
				_, _ = io.WriteString(sent, smallContent[i:i+1]) // the client may be gone
			case <-r.Context().Done():
			}
		}
		sent.CloseWithError(r.Context().Err())
	}()
	return &http.Response{StatusCode: http.StatusOK, Body: body}, nil
}

func TestASlowDownloadFinishesAndAStalledOneEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &Download{Model: English, Dir: t.TempDir(), Hub: "http://127.0.0.1", transport: slowHub(2 * stallTimeout)}
		wantSummary(t, d.fetch(t.Context(), smallFile()), "no data for 1m")
		wantFiles(t, d.Dir)

		d.transport = slowHub(stallTimeout / 2)
		ctx, cancel := context.WithTimeout(t.Context(), 3*stallTimeout)
		defer cancel()
		if err := d.fetch(ctx, smallFile()); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v, want the error of the context", err)
		}
		wantFiles(t, d.Dir)

		if err := d.fetch(t.Context(), smallFile()); err != nil {
			t.Error(err)
		}
		wantFiles(t, d.Dir, "small.txt")
	})
}

func TestDownloadsShareADirectoryAndRemoveAbandonedFiles(t *testing.T) {
	dir := t.TempDir()
	abandoned := filepath.Join(dir, "small.txt.1"+partialSuffix)
	past := time.Now().Add(-2 * abandonedAfter)
	if err := errors.Join(os.WriteFile(abandoned, nil, 0o600), os.Chtimes(abandoned, past, past)); err != nil {
		t.Fatal(err)
	}
	var arrived, finished sync.WaitGroup
	arrived.Add(2)
	hub := startHub(t, func(w http.ResponseWriter, r *http.Request) {
		arrived.Done()
		arrived.Wait()
		sending(smallContent)(w, r)
	})
	for range 2 {
		finished.Go(func() {
			if err := (&Download{Model: English, Dir: dir, Hub: hub}).fetch(t.Context(), smallFile()); err != nil {
				t.Error(err)
			}
		})
	}
	finished.Wait()
	wantFiles(t, dir, "small.txt")
	if got, err := os.ReadFile(filepath.Join(dir, "small.txt")); string(got) != smallContent {
		t.Errorf("got %q (%v), want %q", got, err, smallContent)
	}
}

// A busyHub refuses each request with a Retry-After, and notes its time. It uses no socket.
type busyHub struct {
	retryAfter string
	requests   []time.Time
}

func (h *busyHub) RoundTrip(*http.Request) (*http.Response, error) {
	h.requests = append(h.requests, time.Now())
	return &http.Response{StatusCode: http.StatusTooManyRequests, Header: http.Header{"Retry-After": {h.retryAfter}}, Body: http.NoBody}, nil
}

func TestADownloadIsNotRepeatedBeforeRetryAfter(t *testing.T) {
	for header, want := range map[string]time.Duration{
		"7":                             7 * time.Second,
		"Sat, 01 Jan 2000 00:00:45 GMT": 45 * time.Second, // the virtual clock starts at midnight
	} {
		synctest.Test(t, func(t *testing.T) {
			hub := &busyHub{retryAfter: header}
			d := &Download{Model: English, Dir: t.TempDir(), Hub: "http://127.0.0.1", transport: hub}
			for len(hub.requests) < 2 {
				wantSummary(t, d.fetch(t.Context(), smallFile()), "HTTP 429")
				time.Sleep(time.Second)
			}
			if got := hub.requests[1].Sub(hub.requests[0]); got != want {
				t.Errorf("%s: repeated after %v, want %v", header, got, want)
			}
		})
	}
}
