package doctor

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

func TestTheEvaluationCheckListsModels(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/models", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer right-key" {
			w.WriteHeader(http.StatusUnauthorized)
		}
		fmt.Fprint(w, `{"data": [{"id": "small"}]}`)
	})
	mux.HandleFunc("/broken/", func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	server := httptest.NewServer(mux)
	defer server.Close()
	for _, c := range []struct {
		path, key, model string
		status           Status
		detail           string
	}{
		{"", "right-key", "small", OK, "lists small"},
		{"/v1/chat/completions", "right-key", "small", OK, "lists small"},
		{"/v1", "right-key", "large", Warn, "does not list large"},
		{"/v1", "wrong-key", "small", Fail, "refuses the key"},
		{"/other", "right-key", "small", Warn, "status 404"},
		{"/broken", "right-key", "small", Fail, "evaluation endpoint"},
	} {
		key, err := outbound.NewKey(c.key)
		if err != nil {
			t.Fatal(err)
		}
		got := checkEvaluation(t.Context(), rpc.EvaluationConfig{URL: server.URL + c.path, Key: key, Models: []string{c.model}})
		if got.Status != c.status || !strings.Contains(got.Detail, c.detail) {
			t.Errorf("got %+v, want %+v", got, c)
		}
	}
}
