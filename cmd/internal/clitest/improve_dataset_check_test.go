package clitest

import (
	"net/http"
	"strings"
	"testing"
)

func TestDatasetCompareChecksThresholds(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory", "--sample")...)
	body := `{"run": {"dataset": "support-basics", "name": "broken"}, "items": [
		{"item_id": "ticket-4001", "error": "a|b\n<img> @all"}, {"item_id": "ticket-4002", "scores": {"correct": false}}]}`
	reply, err := http.Post("http://"+s.api+"/v1/dataset-runs", "application/json", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	reply.Body.Close()
	const lenient = "v1 broken --max-crashed 1 --max-missing 12"
	for args, want := range map[string]struct {
		code int
		text string
	}{
		"v1 v2":                                   {exitOK, `worse in "correct", by more than chance`},
		"v2 v1 --check":                           {exitOK, "7 better, 0 worse, 7 same"},
		"v1 v2 --check -o json":                   {exitFailed, "7 worse, at most 0 allowed (ticket-4002, "},
		"v1 v2 --max-worse 7":                     {exitOK, "0.5 (14 of 14 scored)"},
		"v1 v2 --max-drop 0.5":                    {exitOK, "0.016"},
		"v1 v2 --max-drop correct=0.4":            {exitFailed, "worse by 0.5"},
		"v2 v1 --max-drop typo=1":                 {exitFailed, `"typo"`},
		"v1 v2 --max-drop NaN":                    {exitUsage, "0 or more"},
		"v1 v2 --significant":                     {exitFailed, "worse by 0.5"},
		"v1 v2 --check --lower-is-better correct": {exitOK, "7 better"},
		"v1 broken --check -o markdown":           {exitFailed, "| `ticket-4001` | crashed | `a\\|b <img> @all` |"},
		"v1 broken --max-worse 1 --max-crashed 1": {exitFailed, "failed: 12 missing"},
		lenient:                    {exitFailed, "failed: 1 worse"},
		lenient + " --significant": {exitFailed, "at least 6 items"},

		"v1 v1 --significant --require-evidence":  {exitOK, "+0 (-0.188 to +0.188)"},
		"v1 v2 --max-drop 1":                      {exitOK, "warning: too little evidence"},
		"v1 v2 --max-worse 14 --require-evidence": {exitFailed, "could have exceeded"},
		"v1 v2 --check --max-drop 1":              {exitFailed, "--require-evidence=false accepts"},

		lenient + " --significant --require-evidence=false -o markdown": {exitOK, "check passed, with too little evidence"},
		lenient + " --significant --require-evidence=false":             {exitOK, "0 (1 of 2 scored)"},
	} {
		r := execute(t, "", strings.Fields("dataset compare support-basics "+args+" --address "+s.api)...)
		if r.code != want.code || !strings.Contains(r.out+r.err, want.text) {
			t.Errorf("%s: want %v, got %d:\n%s%s", args, want, r.code, r.out, r.err)
		}
	}
	for _, want := range []string{"280 added, 0 already", "0 added, 280 already"} {
		if got := s.must(t, "dataset", "collect", "all", "--template", "support", "--skip-duplicates=false"); !strings.HasPrefix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	wantAllIn(t, s.must(t, "dataset", "collect", "distinct", "--template", "support"), "duplicates left out: ")
}
