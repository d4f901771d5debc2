package extract

import (
	"net/http"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/extract/extracttest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/jobfailure"
)

func TestAnAbandonedBatchIsNoRecovery(t *testing.T) {
	h := start(t)
	h.say("I row")
	h.model.Answer(http.StatusBadRequest, "unknown model")
	j := h.job()
	for i := range maxFailures + 2 {
		_, err := h.sweep(j)
		if len(j.failing) != 1 || i < maxFailures && !strings.HasPrefix(jobfailure.Code(err), "400") {
			t.Fatalf("sweep %d: failing tenants %v, code %q of %v", i, j.failing, jobfailure.Code(err), err)
		}
	}
	h.model.Script(extracttest.Echo)
	h.say("I swim")
	if _, err := h.sweep(j); err != nil || len(j.failing) > 0 {
		t.Errorf("after a successful call: failing tenants %v, %v", j.failing, err)
	}
}
