package registry_test

import (
	"errors"
	"net/http"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/registry"
)

func TestA404CountsOnlyFromAHealthyRegistry(t *testing.T) {
	for _, healthy := range []bool{false, true} {
		c := connect(t, &wire{handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !healthy || r.URL.Path != "/health" {
				http.NotFound(w, r)
			}
		})})
		if can, err := c.ForgetSession(t.Context(), "s"); (err == nil) != healthy || healthy && can {
			t.Errorf("healthy %v: forget returned %v, %v", healthy, can, err)
		}
		if _, err := c.Model(t.Context(), "m"); err == nil || errors.Is(err, registry.ErrNoModel) != healthy {
			t.Errorf("healthy %v: model returned %v", healthy, err)
		}
		if _, err := c.Usage(t.Context(), "s"); err == nil || outbound.Refused(err) != healthy {
			t.Errorf("healthy %v: usage returned %v", healthy, err)
		}
	}
}
