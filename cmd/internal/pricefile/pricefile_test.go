package pricefile

import (
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// summary has a line for each price and warning.
func summary(t *testing.T, content string) string {
	t.Helper()
	f, err := Read([]byte(content))
	if err != nil {
		t.Fatal(err)
	}
	_, rows := render.PriceRows(&pb.PriceTable{Prices: f.Request.Prices})
	text := "\n"
	for _, row := range rows {
		text += strings.TrimRight(strings.Join(row[:9], ","), ",") + "\n"
	}
	return text + strings.Join(f.Warnings(), "\n")
}

// The files have the shapes of LiteLLM 1.115 and genai-prices 0.4, with invented models.
func TestPriceFilesOfOtherTools(t *testing.T) {
	for name, want := range map[string]string{"litellm.json": `
atlas-latest,1,2
atlas-latest,4,2,,,,2027-02-01
host/beacon,1,2
host/beacon,4,2,,,,2027-02-01
ranges,0.05,0.4
ranges,0.25,2,,,,,256000
ranker,0,0,,,0.002
xai/atlas,3,15,0.3
xai/atlas,6,22.5,0.3,,,,200000
xai/atlas,1.5,7.5,0.3,,,,,batch
atlas,3,15,0.3
atlas,6,22.5,0.3,,,,200000
atlas,1.5,7.5,0.3,,,,,batch
models left out, because they are not for chat, embedding or reranking: 1, such as "sample_spec"
models left out, because they have no price per token or per call: 1, such as "unpriced"
models with a tier left out, because its input size is not supported: 1, such as "ranges"`, "genai-prices.json": `
groq/atlas,9,0,,,0.005
atlas-1,3,15,0.3
atlas-1,6,15,0.3,,,,200000
atlas-1,2,10,,,,2026-03-13
atlas-1,1,10,,,,2026-03-13,,batch
atlas,3,15,0.3
atlas,6,15,0.3,,,,200000
atlas,2,10,,,,2026-03-13
atlas,1,10,,,,2026-03-13,,batch
models left out, because they have no price per token or per call: 1, such as "openai/free"
models whose prices by time of day are left out: 1, such as "openai/atlas"`,
	} {
		raw, err := os.ReadFile("testdata/" + name)
		if err != nil {
			t.Fatal(err)
		}
		contents := []string{string(raw)}
		if raw[0] == '[' {
			contents = append(contents, `{"units": {}, "providers": `+string(raw)+"}")
		}
		for _, content := range contents {
			if diff := cmp.Diff(want, summary(t, content)); diff != "" {
				t.Errorf("%s (-want +got):\n%s", name, diff)
			}
		}
	}
}

func TestOtherSpellingsOfOnePrice(t *testing.T) {
	const own = `{"prices": [{"model": "m", "input": 2, "output": 8}], "defaults_apply": false}`
	for _, content := range []string{own, " [" + own + "]\n", `{"m": {"input_cost_per_token": "2e-6", "output_cost_per_token": 0.000008}}`} {
		if got := summary(t, content); got != "\nm,2,8\n" {
			t.Errorf("%s: got %q", content, got)
		}
	}
}

func TestABadFileNamesItsFault(t *testing.T) {
	for content, want := range map[string]string{
		"{\n\"prices\": [,]}":           "line 2",
		"":                              "line 1",
		"[]":                            "a list of 0",
		`[{"id": "p", "models": [{}]}]`: "need an id",
		`[{"id": "p", "models": [{"id": "m", "prices": [{"constraint": {"start_date": "3/13/2026"}}]}]}]`: `start_date is "3/13/2026"`,
		`{"price": []}`:                          `unknown field "price"`,
		`{"m": {"input": 2}}`:                    "no model has a price",
		`{"m": {"input_cost_per_token": "1,5"}}`: `model "m": input_cost_per_token is "1,5"`,
		`[{"id": "p", "models": [{"id": "m", "prices": {"input_mtok": -1}}]}]`: `model "p/m": input_mtok is "-1"`,
	} {
		if _, err := Read([]byte(content)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", content, err, want)
		}
	}
}

func TestOneHourCachePricesAreRead(t *testing.T) {
	f, err := Read([]byte(`{"m": {"input_cost_per_token": 3e-6, "input_cost_per_token_batches": 1.5e-6,
		"cache_creation_input_token_cost_above_1hr": 6e-6}}`))
	if err != nil {
		t.Fatal(err)
	}
	if p := f.Request.Prices[0]; p.GetCacheCreationHour() != 6 || p.Tiers[0].GetCacheCreationHour() != 3 {
		t.Errorf("got %v, want 6, and 3 in a batch", p)
	}
}
