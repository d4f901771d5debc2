package compat

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// TestAnswersMatchTheRelease has the last release and this build open copies of one directory, and sends both the same
// reads. Their answers may differ only by added fields, by the wording of errors and warnings, and by the exceptions.
func TestAnswersMatchTheRelease(t *testing.T) {
	if *released == "" {
		t.Skip("needs the released binary: run make test-answers")
	}
	release := program{path: *released}
	dir := t.TempDir()
	examples := readExamples(t, recordExamples(t, release, dir))
	c := comparison{release: release.serveCopy(t, dir), build: current.serveCopy(t, dir), corrections: corrections}
	for _, reads := range planReads(t, operationsOf(t, c.release), examples) {
		for i, r := range reads {
			want, reports := c.compare(t, r)
			if i == 0 && want.failed() {
				t.Errorf("%s must succeed, but the release answers %d: %s", r, want.status, want.text)
			}
			for _, report := range reports {
				t.Error(report)
			}
		}
	}
	for _, e := range corrections {
		if !slices.Contains(c.used, e) {
			t.Errorf("no answer needs the correction %q: remove it", e.reason)
		}
	}
	t.Logf("compared the answers to %d requests", c.requests)
}

// A server is a running node, with the command line of its own binary.
type server struct {
	client  program
	address string
}

// serveCopy starts a node on a copy of dir/node, and waits for its indexes. The copies share the vault.
func (p program) serveCopy(t *testing.T, dir string) server {
	private := t.TempDir()
	must(t, os.CopyFS(private, os.DirFS(dir+"/node")))
	node := p.startNode(t, private, vaultArgs(dir)...)
	ready := func() bool {
		status, _, _ := request(t, "GET", "http://"+node.MetricsAddress()+"/ready", "")
		return status == http.StatusOK
	}
	if !eventually(t, stepTimeout, ready) {
		t.Fatalf("%s does not become ready", p.path)
	}
	client := p.with("GOGC=off", "GOMAXPROCS=1") // halves the CPU time that a command needs to start
	return server{client.at(node.Address()), node.Address()}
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
	switch r.kind {
	case kindCommand:
		return s.runCommand(t, strings.Split(r.target, " "))
	case kindTool:
		const call = `{"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": %q, "arguments": %s}}`
		r = read{"POST", "/mcp?namespace=users/ada", fmt.Sprintf(call, r.target, r.body)}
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
		return all[0]
	}
	return all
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

// A comparison sends reads to two servers, and remembers which corrections it needed.
type comparison struct {
	release, build    server
	corrections, used []exception
	requests          int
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
	const attempts, maxReports = 2, 3
	c.requests++
	var found []string
	for range attempts {
		want = c.release.ask(t, r)
		found = c.unexplained(r, want, c.build.ask(t, withExperiments(r)))
		if len(found) == 0 {
			break
		}
	}
	slices.Sort(found)
	for _, difference := range found[:min(len(found), maxReports)] {
		reports = append(reports, fmt.Sprintf("%s: %.300s", r, difference))
	}
	return want, reports
}

// withExperiments asks Recall for the turns of experiments, which the release wrongly returns by default.
func withExperiments(r read) read {
	switch {
	case strings.HasPrefix(r.String(), "$ recall"):
		return r.with(parameter{name: "include-experiments"}, "true")
	case strings.HasPrefix(r.String(), "GET /v1/recall"):
		return r.with(parameter{name: "include_experiments"}, "true")
	case strings.HasPrefix(r.String(), "POST /v1/recall"):
		r.body = strings.Replace(r.body, "{", `{"include_experiments": true, `, 1)
	}
	return r
}

// unexplained returns the differences between two answers that no exception covers.
func (c *comparison) unexplained(r read, want, got answer) (found []string) {
	if want == got {
		return nil
	}
	all := differences("status", want.status, got.status)
	if len(all) == 0 {
		all = differences("", want.decode(), got.decode())
	}
	for _, difference := range all {
		covers := func(e exception) bool { return e.covers(r, difference) }
		if i := slices.IndexFunc(c.corrections, covers); i >= 0 {
			c.used = append(c.used, c.corrections[i])
		} else if !slices.ContainsFunc(unstable, covers) {
			found = append(found, difference)
		}
	}
	return found
}

func TestAnswerGuardReportsAChangedDefault(t *testing.T) {
	address := current.startNode(t, t.TempDir(), "--in-memory").Address()
	recordFailures(t, api{address: address})
	calls := read{kind: kindCommand, target: "calls"}
	c := comparison{release: server{current.at(address), address}}
	c.build = server{altered(t, `exec "$real" "$@" --kind all`).at(address), address}
	want := []string{"$ calls: .calls has 7 records, want 6"}
	if _, got := c.compare(t, calls); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	c.corrections = []exception{{`\$ traces`, ``, "another command"}, {`\$ calls`, `\.calls has`, "embeddings were missing"}}
	if _, got := c.compare(t, calls); len(got) > 0 || !slices.Equal(c.used, c.corrections[1:]) {
		t.Errorf("with a correction: got %q and used %v, want no report and the second one used", got, c.used)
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
