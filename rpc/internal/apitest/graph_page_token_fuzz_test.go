package apitest

import (
	"encoding/base64"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/samples"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

func FuzzPlaces(f *testing.F) {
	system := store.System{Lineage: fixture.Lineage}
	page := txn.Tokens{System: system, Tenant: graph.DefaultTenant, Field: "page_token"}
	f.Add(page.Sign(1, 2))
	f.Add("abcdef01-0000000000000002-00000000")
	for _, text := range samples.Texts(f, 63) {
		f.Add(base64.RawURLEncoding.EncodeToString(text))
	}
	f.Fuzz(func(t *testing.T, text string) {
		if a, b, err := page.Verify(text); err == nil && page.Sign(a, b) != text {
			t.Errorf("token %q is read as %d, %d", text, a, b)
		}
	})
}
