//test:norace-file

package apitest

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

// withScoreRules lets a server store rules for the model m. It does not run them.
func withScoreRules(t *testing.T) func(*rpc.Config) {
	endpoint := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(endpoint.Close)
	return func(c *rpc.Config) {
		c.Evaluation = rpc.EvaluationConfig{URL: endpoint.URL, Models: []string{"m"}, Timeout: time.Minute, DailyTokens: 1}
	}
}

func TestScoreRuleKeepsNoMaskedValueAndIsNotExported(t *testing.T) {
	t.Parallel()
	w := start(t, withScoreRules(t)).redact().browser()
	set := func(selection string) webReply {
		return w.call("POST /v1/score-rules", `{"judge": "relevance", "model": "m", "selection": `+selection+`}`)
	}
	set(`{"user": "ada@example.com"}`).want(400, "selection.user", "masks")
	set(`{"metadata": {"mail": "ada@example.com"}}`).want(400, "selection.metadata", "masks")
	set(`{"user": "customer-7"}`).want(200, "customer-7")
	w.call("GET /v1/export", "").want(200).without("customer-7")
	w.call("GET /v1/audit/records", "").want(200, "SetRule").without("customer-7")
}
