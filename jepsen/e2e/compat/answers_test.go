package compat

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// readsCase names the comparison of reads in reports and corrections.
const readsCase = "reads"

// TestAnswersMatchTheRelease sends the last release and this build the same requests. Their answers may differ only by
// added fields, by the wording of errors and warnings, in unstable fields, and by the corrections.
func TestAnswersMatchTheRelease(t *testing.T) {
	if *released == "" {
		t.Skip("needs the released binary: run make test-answers")
	}
	release := program{path: *released}
	cases := writeCases(t)
	corrected := readCorrections(t, append(slices.Collect(maps.Keys(cases)), readsCase))
	t.Run(readsCase, func(t *testing.T) {
		t.Parallel()
		compareReads(t, release, corrected[readsCase])
	})
	t.Run("writes", func(t *testing.T) {
		t.Parallel()
		compareWrites(t, release, cases, corrected)
	})
}

// compareReads has both binaries open copies of a directory that the release wrote, and sends them every read.
func compareReads(t *testing.T, release program, corrected corrections) {
	dir := t.TempDir()
	examples := readExamples(t, recordExamples(t, release, dir))
	c := comparison{
		release:     release.serveCopy(t, dir+"/node", vaultArgs(dir)...),
		build:       current.serveCopy(t, dir+"/node", vaultArgs(dir)...),
		corrections: corrected,
	}
	for _, reads := range planReads(t, operationsOf(t, c.release), examples) {
		for i, r := range reads {
			want, reports := c.compare(t, r)
			if i == 0 && want.failed() {
				t.Errorf("%s must succeed, but the release answers %d: %s", r, want.status, want.text)
			}
			failWith(t, reports)
		}
	}
	if !testing.Short() { // a correction may apply only to a request that the short form leaves out
		failWith(t, corrected.unused())
	}
	t.Logf("compared the answers to %d requests", c.requests)
}

func failWith(t *testing.T, reports []string) {
	t.Helper()
	for _, report := range reports {
		t.Error(report)
	}
}

// A server is a running node, with the command line of its own binary.
type server struct {
	client  program
	address string
}

// serveCopy starts a node on a copy of a data directory, and waits for its indexes.
func (p program) serveCopy(t *testing.T, dataDir string, args ...string) server {
	private := t.TempDir()
	must(t, os.CopyFS(private, os.DirFS(dataDir)))
	node := p.startNode(t, private, args...)
	ready := func() bool {
		status, _, _ := request(t, "GET", "http://"+node.MetricsAddress()+"/ready", "")
		return status == http.StatusOK
	}
	if !eventually(t, stepTimeout, ready) {
		t.Fatalf("%s does not become ready", p.path)
	}
	return server{p.shortLived().at(node.Address()), node.Address()}
}

// An answer is an HTTP status and body, or a command's exit code and standard output.
type answer struct {
	status int
	text   string
}

func (a answer) failed() bool {
	succeeded := a.status == 0 || a.status == http.StatusOK
	return !succeeded || strings.Contains(a.text, `"isError":true`)
}

func (s server) ask(t *testing.T, r read) answer {
	const call = `{"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": %q, "arguments": %s}}`
	switch r.kind {
	case kindCommand:
		return s.runCommand(t, strings.Split(r.target, " "))
	case kindTool:
		r = read{"POST", "/mcp?namespace=users/ada&metadata.user=ada@example.com", fmt.Sprintf(call, r.target, r.body)}
	case kindInvestigation:
		r = read{"POST", "/mcp?tools=investigate", fmt.Sprintf(call, r.target, r.body)}
	}
	status, text := api{address: s.address}.exchange(t, r.kind, r.target, r.body)
	return answer{status, text}
}

func (s server) runCommand(t *testing.T, args []string) answer {
	if !slices.Contains(args, "export") { // an export is JSON already
		args = append(args, "-o", "json")
	}
	out, err := s.client.try(t, args...)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return answer{exit.ExitCode(), out}
	}
	must(t, err)
	return answer{text: out}
}

// decode returns the JSON value of an answer, a list if it has several, or else its text.
func (a answer) decode() any {
	all, err := decodeValues(a.text)
	if err != nil {
		return a.text
	}
	removeWording(all)
	if len(all) == 1 {
		decodeRecordedData(all[0])
		return all[0]
	}
	return all
}

// decodeRecordedData decodes the JSON in the text of an MCP investigation tool, so that it may gain fields too.
func decodeRecordedData(reply any) {
	for _, content := range list(reply, "result", "content") {
		_, rest, _ := strings.Cut(fmt.Sprint(field(content, "text")), "<recorded-data>")
		if data, _, found := strings.Cut(rest, "</recorded-data>"); found {
			object(content)["text"] = answer{text: data}.decode()
		}
	}
}

// removeWording deletes the texts that a release may reword. Codes, reasons and the number of warnings remain.
func removeWording(value any) {
	for _, item := range list(value) {
		removeWording(item)
	}
	members := object(value)
	if members["code"] != nil {
		delete(members, "message")
	}
	if members["isError"] == true || members["structuredContent"] != nil { // MCP repeats a result as text
		delete(members, "content")
	}
	for _, violation := range list(value, "field_violations") {
		delete(object(violation), "description")
	}
	warnings := list(value, "warnings")
	for i, warning := range warnings {
		delete(object(warning), "message")
		if _, isText := warning.(string); isText {
			warnings[i] = ""
		}
	}
	for _, member := range members {
		removeWording(member)
	}
}

// A comparison sends reads to two servers.
type comparison struct {
	release, build server
	corrections    corrections
	requests       int
}

// compare returns the release's answer and the differences from it. If the read has a limit, both servers also continue
// from the release's page token.
func (c *comparison) compare(t *testing.T, r read) (answer, []string) {
	want, reports := c.comparePage(t, r)
	if !r.has(parameter{name: "limit"}) && !r.has(parameter{name: "page_size"}) {
		return want, reports
	}
	token, _ := field(want.decode(), "next_page_token").(string)
	if token == "" {
		return want, reports
	}
	next := parameter{name: "page_token"}
	if r.kind == kindCommand {
		next.name = "page-token"
	}
	_, more := c.comparePage(t, r.with(next, token))
	return want, append(reports, more...)
}

// comparePage asks again after a difference, because a range such as "yesterday" may have moved between the two answers.
func (c *comparison) comparePage(t *testing.T, r read) (want answer, reports []string) {
	const attempts = 2
	c.requests++
	for range attempts {
		want = c.release.ask(t, r)
		reports = c.unexplained(r, want, c.build.ask(t, r))
		if len(reports) == 0 {
			break
		}
	}
	return want, reports
}

// unexplained reports the differences between two answers that are neither unstable nor corrected.
func (c *comparison) unexplained(r read, want, got answer) []string {
	if want == got {
		return nil
	}
	found := differences("status", want.status, got.status)
	if len(found) == 0 {
		found = differences("", want.decode(), got.decode())
	}
	return c.corrections.unexplained(readsCase, r.String(), withoutUnstable(unstableInReads, r.String(), found))
}

func TestAnswerGuardReportsAChangedDefault(t *testing.T) {
	address := current.startNode(t, t.TempDir(), "--in-memory").Address()
	recordFailures(t, api{address: address})
	calls := read{kind: kindCommand, target: "calls"}
	c := comparison{release: server{current.at(address), address}}
	c.build = server{altered(t, `exec "$real" "$@" --kind all`).at(address), address}
	want := []string{"reads | $ calls | .calls has 7 records, want 6"}
	if _, got := c.compare(t, calls); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAnswerGuardAllowsOnlyAdditionsAndRewording(t *testing.T) {
	const text = `{"message": "hello", "warnings": ["cut"]} {"error": {"code": 5, "reason": "NOT_FOUND", "message": "absent"}}`
	for _, c := range []struct {
		name, old, new string
		status         int
		reported       bool
	}{
		{"added field", `"code"`, `"new": 1, "code"`, 200, false},
		{"reworded error", "absent", "missing", 200, false},
		{"reworded warning", "cut", "truncated", 200, false},
		{"lost warning", `"cut"`, "", 200, true},
		{"other reason", "NOT_FOUND", "ARCHIVED", 200, true},
		{"other data", "hello", "bye", 200, true},
		{"other status", "", "", 404, true},
		{"not JSON", "{", "", 200, true},
	} {
		changed := answer{c.status, strings.Replace(text, c.old, c.new, 1)}
		got := new(comparison).unexplained(read{kind: "GET", target: "/v1/calls"}, answer{200, text}, changed)
		if (len(got) > 0) != c.reported {
			t.Errorf("%s: got %q, want a report: %v", c.name, got, c.reported)
		}
	}
}
