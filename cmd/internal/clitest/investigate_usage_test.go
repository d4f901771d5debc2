package clitest

import (
	"encoding/csv"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/remains"
)

func usageCall(key, model, user, at string) string {
	return fmt.Sprintf(`{"session_key": %q, "model": %q, "session_metadata": {"user": %q}, "start_time": %[4]q, "end_time": %[4]q,
		"input": "Is it raining?", "output": "No.", "usage": {"prompt_tokens": 1000, "completion_tokens": 100}}`, key, model, user, at)
}

// TestUsageAndPrices follows docs/investigate/usage.md.
func TestUsageAndPrices(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	run := func(stdin string, code int, want string, args ...string) string {
		t.Helper()
		r := execute(t, stdin, append(args, "--address", s.api)...)
		if r.code != code || !strings.Contains(strings.Join(strings.Fields(r.out+r.err), " "), want) {
			t.Errorf("%q: got %+v, want exit code %d and %q", args, r, code, want)
		}
		return r.out
	}
	run(usageCall("4711", "m-2026-01-31", "ada", "2026-03-01T23:30:00Z")+usageCall("b", "=1+1;@x", " -2", "2026-03-02T00:00:00Z")+
		`{"session_key": "c", "input": "Hello", "error": "timeout", "end_time": "2026-03-02T00:00:00Z"}`, exitOK, "", "record")
	run("", exitOK, "m-2026-01-31 2026-03-01 1 0 1000 0 100 0 unpriced", "usage", "--by", "Model, day")
	run("", exitOK, "m 2 10", "price", "set", "M", "2", "10")
	run("", exitOK, "total 3 1 2000 0 200 0 0.0030+", "usage")
	run("", exitOK, "(none) 1 1 - - - - unpriced - -", "usage", "--model", "")
	run("", exitOK, "2026-03-01 1 0", "usage", "--by", "day", "--after", "2026-03-01", "--before", "2026-03-01")
	run("", exitOK, "2026-03-02 3 1", "usage", "--by", "day", "--after", "2026-03-02", "--time-zone", "Europe/Berlin")
	run("", exitOK, "only the first 1 group is", "usage", "--sort", "cost", "--limit", "1")
	records, err := csv.NewReader(strings.NewReader(run("", exitOK, "", "usage", "--by", "model,metadata.user", "-o", "csv"))).ReadAll()
	if err != nil || len(records) != 4 {
		t.Fatalf("got %q, %v", records, err)
	}
	if diff := cmp.Diff([]string{"'=1+1;'@x", "' -2", "cost", "", "0.003"}, []string{records[2][0], records[2][1], records[0][11], records[2][11], records[3][11]}); diff != "" {
		t.Errorf("CSV cells (-want +got):\n%s", diff)
	}

	run("", exitOK, "1 1 1100 0.0030 0 m-2026-01-31 4711 Is it raining?", "session", "list", "--metadata", "user=ada")
	run("", exitOK, "unpriced 1 c Hello", "session", "list", "--failed")
	run("", exitOK, "no sessions match", "session", "list", "--before", "2026-03-01")
	run("", exitOK, "continue with --page-token", "session", "list", "--totals", "--limit", "2")
	run("", exitOK, "3 of 3", "session", "list")
	run("", exitOK, "cost 0.0030", "session", "totals", "4711")
	run("", exitOK, "Hello", "session", "show", "c")
	run("", exitFailed, "no session has the session_key", "session", "show", "d")

	saved := run("", exitOK, "", "price", "list", "-o", "json")
	run("", exitOK, "no prices", "price", "remove", "m")
	run("", exitFailed, "Price not found: m", "price", "remove", "m")
	run(saved, exitOK, "m 2 10", "price", "load", "-")
	run("", exitUsage, "decimal point", "price", "set", "m", "2,50", "10")
	run("", exitFailed, "metadata.KEY", "usage", "--by", "team")
	run("", exitOK, "ada", "usage", "--by", "user")

	run(usageCall("d", "azure/gpt-4o-2024-08-06", "bob", "2026-03-02T00:00:00Z"), exitOK, "", "record")
	listed := []string{"usage", "--model", "azure/gpt-4o-2024-08-06"}
	run("", exitOK, "azure/gpt-4o 1 0", listed...)
	run("", exitOK, "azure/gpt-4o-2024-08-06,1,0", append(listed, "-o", "csv")...)
	run("", exitOK, "apply to every model", "price", "defaults", "on")
	run("", exitOK, "COST USD", listed...)
	run("", exitOK, "0.0035 0 0 0 0 The cost uses the list prices of 20", listed...)
	run("", exitOK, "gpt-4o 2.5 10 1.25 USD list 0.01", "price", "list", "--defaults")
	run("", exitOK, "m 2 10 USD own m 4 20 2026-03-01 USD own", "price", "set", "m", "4", "20", "--from", "2026-03-01")
	run("", exitOK, "cost 0.0060 USD", "session", "totals", "4711")
	run("", exitOK, "m 2 10 0.5 USD own m 4 20 2026-03-01", "price", "set", "m", "2", "10", "--cached-input", "0.5")
	run("", exitOK, "m 3 9 0.5 USD own m 4 20 2026-03-01", "price", "set", "m", "3", "9")
	run("", exitFailed, "must be one of", "price", "set", "m", "4", "20", "--above", "5")
	run("", exitOK, "m 4 20 0.5 USD own 0.5", "price", "set", "m", "4", "20", "--per-web-search", "0.5")
	liteLLM := `{"m": {"input_cost_per_token": 1e-6, "output_cost_per_token": 5e-6, "search_context_cost_per_query": {"search_context_size_medium": 0.02}}}`
	run(liteLLM, exitOK, "m 1 5 USD own 0.02 Prices", "price", "load", "-")
	run("", exitOK, "audio_input=32 per_image:high/1024x1024=0.17 per_image=0.04",
		"price", "set", "voice", "4", "16", "--audio-input", "32", "--per-image", "0.04", "--per-image", "high/1024x1024=0.17")
	run("", exitOK, "m 1 5 USD own 0.02 Prices", "price", "remove", "voice")
	run("", exitFailed, "list prices are in USD", "price", "currency", "EUR")
	run("", exitOK, "apply to every model", "price", "defaults", "auto")
	run("", exitOK, "m 1 5 EUR", "price", "currency", "eur")
	run(liteLLM, exitFailed, "the price table is in EUR", "price", "load", "-")
	run("", exitOK, "no sessions match", "session", "list", "--tag", "pilot")
	run("", exitOK, "(none) (none) 4 1", "usage", "--by", "environment,tags", "--release", "")
}

func TestAnErasedSubjectLeavesNoUsageValueInAnyFile(t *testing.T) {
	data, values := t.TempDir(), []string{"zoe-7f3a@example.com", "tuned-for-zoe-91c4"}
	s := startDevWith(t, nil, "--data-dir", data, "--grpc-port", "0", "--metrics-port", "0", "--usage-metadata", "user")
	if r := execute(t, usageCall("a", values[1], values[0], "2026-03-01T10:00:00Z")+usageCall("b", "m", "ada", "2026-03-01T10:00:00Z"),
		"record", "--address", s.api); r.code != exitOK {
		t.Fatalf("%+v", r)
	}
	query := []string{"usage", "--by", "model,metadata.user", "-o", "json"}
	if out := s.must(t, query...); !strings.Contains(out, values[0]) || !strings.Contains(out, `"scanned": false`) {
		t.Fatalf("the rollups lack the subject: %s", out)
	}
	s.must(t, "cluster", "snapshot") // puts the rollups into files
	s.must(t, "erase", "subject", "user="+values[0])
	if out := s.must(t, query...); strings.Contains(out, "zoe") || !strings.Contains(out, "ada") {
		t.Errorf("after the erasure: %s", out)
	}
	s.stop(t)
	found, err := remains.Find(t.Context(), data, values)
	if err != nil || len(found[values[0]])+len(found[values[1]]) > 0 {
		t.Errorf("the values are in %v; %v", found, err)
	}
}
