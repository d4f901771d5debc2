package compat

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A correction allows one field to differ in one case, because the release's result was wrong.
// It is a line of corrections.txt, and has the form of a report: CASE | REQUEST | DIFFERENCE.
type correction struct {
	line, caseName string
	pattern        *regexp.Regexp
	used           bool
}

// correctionForm requires a literal case, operation and field. Only parameters, list indexes and values may be a *.
var correctionForm = regexp.MustCompile(`^([^\s*]+) \| [^\s*]+ [^\s*]{2}.* \| (?:[^\s*]|\[\*\])+ (?:is|has) .+$`)

func parseCorrection(line string) (*correction, error) {
	m := correctionForm.FindStringSubmatch(line)
	if m == nil {
		return nil, fmt.Errorf("the correction %q must name its case, request and field", line)
	}
	pattern := strings.NewReplacer(`\[\*\]`, `\[\d+\]`, `\*`, `[^|]*`).Replace(regexp.QuoteMeta(line))
	return &correction{line: line, caseName: m[1], pattern: regexp.MustCompile("^" + pattern + "$")}, nil
}

// corrections are those of one case.
type corrections []*correction

// readCorrections returns the corrections by case. It fails the test if one names an unknown case.
func readCorrections(t *testing.T, caseNames []string) map[string]corrections {
	byCase := map[string]corrections{}
	for _, line := range answerLines(t, "corrections.txt") {
		c, err := parseCorrection(line)
		must(t, err)
		if !slices.Contains(caseNames, c.caseName) {
			t.Errorf("corrections.txt: there is no case %s", c.caseName)
		}
		byCase[c.caseName] = append(byCase[c.caseName], c)
	}
	return byCase
}

// unexplained returns a report for each difference that no correction covers, and marks the corrections that it used.
func (all corrections) unexplained(caseName, request string, found []string) (reports []string) {
	const maxReports = 10
	for _, difference := range found {
		if strings.HasPrefix(difference, " ") { // the path of the whole answer is empty
			difference = "." + difference
		}
		difference = strings.ReplaceAll(difference, "|", `\x7c`) // a * matches no separator, but must match any value
		report := strings.ReplaceAll(caseName+" | "+request+" | "+difference, "\n", `\n`)
		i := slices.IndexFunc(all, func(c *correction) bool { return c.pattern.MatchString(report) })
		if i < 0 {
			reports = append(reports, fmt.Sprintf("%.500s", report))
			continue
		}
		all[i].used = true
	}
	slices.Sort(reports)
	return reports[:min(len(reports), maxReports)]
}

// unused returns a report for each correction that has covered no difference.
func (all corrections) unused() (reports []string) {
	for _, c := range all {
		if !c.used {
			reports = append(reports, "remove this unused line from corrections.txt: "+c.line)
		}
	}
	return reports
}

// An unstableField differs between two processes of one binary, or holds the version.
// Both patterns are regular expressions: for the start of a request, and for the whole path of the field.
type unstableField struct{ request, path, reason string }

// withoutUnstable removes the differences in the values of unstable fields.
func withoutUnstable(fields []unstableField, request string, found []string) []string {
	for _, f := range fields {
		if len(found) > 0 && regexp.MustCompile("^(?:"+f.request+")").MatchString(request) {
			found = slices.DeleteFunc(found, regexp.MustCompile("^(?:"+f.path+") is ").MatchString)
		}
	}
	return found
}

// unstableInReads differ although both servers opened the same directory.
var unstableInReads = []unstableField{
	{`GET /v1/cluster|\$ cluster`, `\.members\[0\]\.(clock|usage\.\w+|version|max_feature_level)`, "the process"},
	{`GET /v1/cluster|\$ cluster`, `\S*\.(\w*index|applied|revision|cursor|feature_level)`, "dev finalizes, and jobs write at any time"},
	{`(GET|POST) /v1/(export|sessions/\S+/records)`, `(\[\d+\])?\.revision`, "dev finalizes"},
	{`(GET /v1/|GET /api/public/|\$ )health`, `\.(uptime_seconds|version)`, "the process"},
	{`GET /v1/metrics|\$ stats`, `\.(avg_\w+_latency_ms|requests_per_second)`, "measured times"},
	{`(GET /v1/|\$ )senders`, `\S*\.since`, "the start of the process"},
	{`GET /v1/usage/health`, `\S*\.(after|before)`, "the default range ends now"},
	{`GET /api/public/media/`, `\.url(Expiry)?`, "a signed link"},
	{`(GET /v1/|\$ )encryption`, `\.members\[0\]\.plaintext_bytes`, "the size of the files, which compactions and index rebuilds change"},
}

// unstableInWrites differ although both servers took the same writes. Here a request begins with its case.
var unstableInWrites = []unstableField{
	{``, `\S*\.revision`, "jobs write at any time"},
	{``, `\S*\.properties\.time_delta_ms`, "the time between two prompts, whose own times are compared"},
	{`user `, `\S*\.expires_at`, "a time to live starts now"},
	{`shop `, `\S*\.(latency_ms|latency(\.\w+)?)`, "the server measures its call of the extraction model"},
	{`shop GET /v1/export$`, `\S*\.recording\.(forgotten\.keys\[\d+\]|entry\.digest|call\.input_digest)`, "digests of generated values"},
	{`hotel GET /v1/export$`, `\S*\.recording\.forgotten\.keys\[1\]`, "the digest of a generated value"},
	{`shop GET /v1/(export|traces|spans)$`, `\S*\.(trace_id|(root_)?span_id)`, "an embedding call gets random ids"},
}

func TestCorrectionCoversOnlyItsFieldAndCase(t *testing.T) {
	for _, c := range []struct {
		caseName, request, difference string
		covered                       bool
	}{
		{"calls", "GET /v1/calls?user=ada", ".calls[12].cost is 2, want 0", true},
		{"calls-again", "GET /v1/calls?user=ada", ".calls[12].cost is 2, want 0", false},
		{"calls", "GET /v1/traces?user=ada", ".calls[12].cost is 2, want 0", false},
		{"calls", "GET /v1/calls?user=ada", ".calls[12].cost_details is 2, want 0", false},
		{"calls", "GET /v1/calls?user=ada", ".calls[1].tools[2].cost is 2, want 0", false},
		{"calls", "GET /v1/calls?user=ada", ".calls[12].cost is 2, want 0.5", false},
	} {
		parsed, err := parseCorrection("calls | GET /v1/calls?* | .calls[*].cost is *, want 0")
		must(t, err)
		all := corrections{parsed}
		reports := all.unexplained(c.caseName, c.request, []string{c.difference})
		if (len(reports) == 0) != c.covered || (len(all.unused()) == 0) != c.covered {
			t.Errorf("%+v: got %q and %q", c, reports, all.unused())
		}
	}
}

func TestCorrectionMustNameItsFieldAndCase(t *testing.T) {
	for _, line := range []string{
		"* | GET /v1/calls | .total is *", "calls | * | .total is *", "calls | GET /* | .total is *",
		"calls | GET /v1/calls | *", "calls | GET /v1/calls | .calls[0].* is 1, want 2", "GET /v1/calls | .total is *",
	} {
		if _, err := parseCorrection(line); err == nil {
			t.Errorf("%q was accepted", line)
		}
	}
}
