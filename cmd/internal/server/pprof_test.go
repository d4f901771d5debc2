package server

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestPprofRoutes(t *testing.T) {
	handler := withPprof(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusTeapot) }))
	for path, want := range map[string]int{
		"/metrics":                         http.StatusTeapot,
		"/debug/pprof/":                    http.StatusOK,
		"/debug/pprof/goroutine":           http.StatusOK,
		"/debug/pprof/cmdline":             http.StatusNotFound,
		"/debug/pprof/profile?seconds=301": http.StatusBadRequest,
		"/debug/pprof/trace?seconds=NaN":   http.StatusBadRequest,
	} {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		if w.Code != want {
			t.Errorf("%s: got %d, want %d", path, w.Code, want)
		}
	}
}
