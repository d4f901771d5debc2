package clitest

import (
	"bytes"
	"context"
	"encoding/json"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/root"
)

func TestDevServes(t *testing.T) {
	folder := filepath.Join(t.TempDir(), "not", "there", "yet")
	s := startDev(t, on(folder)...)
	if got, want := readyLine(s.out.String()), "ready grpc="+s.api+" metrics="+s.metrics+" data="+folder; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := s.out.String(); strings.Count(got, "\n") != 1 {
		t.Errorf("more than one line without --sample:\n%s", got)
	}
	for _, a := range []string{s.api, s.metrics} {
		if host, _, err := net.SplitHostPort(a); err != nil || host != config.DefaultHost {
			t.Errorf("listens on %s, want loopback", a)
		}
	}
	var session struct{ ID string }
	if err := json.Unmarshal([]byte(s.must(t, "session", "create", "-o", "json")), &session); err != nil {
		t.Fatal(err)
	}
	s.must(t, "node", "add-prompt", "--session", session.ID, "--content", "Is it raining?")
	if got := s.must(t, "session", "show", session.ID); !strings.Contains(got, "Is it raining?") {
		t.Errorf("tree:\n%s", got)
	}
	for path, want := range map[string]string{
		"/health": `"status":"healthy"`, "/ready": `"status":"ready"`, "/": "/metrics", "/metrics": "memory_graph_total_nodes 2",
	} {
		if code, body := get(t, s.metrics, path); code != 200 || !strings.Contains(body, want) {
			t.Errorf("%s: status %d, want %q in\n%s", path, code, want, body)
		}
	}
	if got := s.must(t, "health"); !strings.Contains(got, "SERVING") {
		t.Errorf("health: %s", got)
	}
	s.stop(t)
	if r := execute(t, "", "health", "--address", s.api, "--timeout", "5s"); r.code != exitFailed {
		t.Errorf("health of a server that has gone: %+v", r)
	}
	if got := s.err.String(); !strings.Contains(got, "stopping") || strings.Contains(got, "non-loopback address") {
		t.Errorf("log:\n%s", got)
	}
}

func TestDevLogsTheConsoleAndHidesRaftByDefault(t *testing.T) {
	for flag, wantRaft := range map[string]bool{"--health": false, "--log-level=info": true, "--log-json": true} {
		s := startDev(t, on(t.TempDir(), "--in-memory", flag)...)
		log := s.err.String()
		if strings.Contains(log, "election") != wantRaft || !strings.Contains(log, "http://"+s.api+"/ui/") {
			t.Errorf("%s: want the console's URL, and Raft's election: %v\n%s", flag, wantRaft, log)
		}
	}
}

func TestMemoryForgets(t *testing.T) {
	folder := filepath.Join(t.TempDir(), "data")
	for range 2 {
		s := startDev(t, on(folder, "--in-memory")...)
		if got := readyFields(readyLine(s.out.String()))["data"]; got != "memory" {
			t.Errorf("data=%s", got)
		}
		if got := s.must(t, "session", "list", "-o", "json"); strings.Contains(got, `"id"`) {
			t.Errorf("something is there: %s", got)
		}
		s.must(t, "session", "create")
		s.stop(t)
	}
	if _, err := os.Stat(folder); !os.IsNotExist(err) {
		t.Errorf("a folder was made: %v", err)
	}
}

func TestSampleIsLoadedIntoAnEmptyGraphOnly(t *testing.T) {
	folder := t.TempDir()
	tree, err := os.ReadFile(filepath.Join("testdata", "sample.txt"))
	if err != nil {
		t.Fatal(err)
	}
	s := startDev(t, on(folder, "--sample")...)
	before, after, _ := strings.Cut(s.out.String(), "ready ")
	if withoutImportTime(before) != string(tree) {
		t.Errorf("before the ready line:\n%s\nwant\n%s", before, tree)
	}
	for _, want := range []string{
		"\n  bin/memory-graph session list --address " + s.api + "\n", "events --follow --address", "import PATH --address", "http://" + s.metrics + "/",
		"the data is kept in " + folder + ".",
	} {
		if !strings.Contains(after, want) {
			t.Errorf("%q is missing in\n%s", want, after)
		}
	}
	if want := "http://" + s.api + "/ui/\n"; !strings.HasSuffix(after, want) {
		t.Errorf("the output does not end with %q:\n%s", want, after)
	}
	if usage := s.must(t, "usage", "--by", "agent"); !strings.Contains(usage, "billing") || !strings.Contains(usage, "analyst") {
		t.Errorf("the sample's calls are missing:\n%s", usage)
	}
	stats := s.must(t, "session", "list")
	s.stop(t)

	s = startDev(t, on(folder, "--sample")...)
	if got := s.out.String(); !strings.HasPrefix(got, "ready ") || !strings.Contains(got, "try, in another terminal") ||
		!strings.Contains(got, "http://"+s.api+"/swagger") {
		t.Errorf("second start:\n%s", got)
	}
	if got := s.must(t, "session", "list"); got != stats {
		t.Errorf("sessions after the second start:\n%s\nwant\n%s", got, stats)
	}
	s.stop(t)

	other := t.TempDir()
	s = startDev(t, on(other)...)
	s.must(t, "session", "create")
	s.stop(t)
	s = startDev(t, on(other, "--sample")...)
	if got := s.out.String(); !strings.HasPrefix(got, "ready ") {
		t.Errorf("the sample was loaded beside something else:\n%s", got)
	}
}

// TestStopBeforeReady: whoever asks to stop while the server starts gets a clean end.
func TestStopBeforeReady(t *testing.T) {
	folder := t.TempDir()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 2 {
		var out, errs bytes.Buffer
		if code := root.Run(ctx, surroundings(nil, &out, &errs), append([]string{"dev", "--sample"}, on(folder)...)); code != exitOK {
			t.Errorf("exit code %d\n%s", code, errs.String())
		}
		if strings.Contains(out.String(), "ready") {
			t.Errorf("output:\n%s", out.String())
		}
	}
	startDev(t, on(folder)...)
}

func TestPortInUse(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	port := strconv.Itoa(taken.Addr().(*net.TCPAddr).Port)
	folder := t.TempDir()
	for flag, other := range map[string]string{"--grpc-port": "--metrics-port", "--metrics-port": "--grpc-port"} {
		r := dev(t, nil, "--data-dir", folder, flag, port, other, "0")
		if r.code != exitFailed || !strings.Contains(r.err, "address already in use; choose another port with "+flag+", 0 for a free one") || r.out != "" {
			t.Errorf("%s: %+v", flag, r)
		}
	}
	// The node was closed each time: the folder is free, and whole.
	startDev(t, on(folder)...)
}

func TestAddressThatIsNotHere(t *testing.T) {
	for _, flag := range []string{"--grpc-host", "--metrics-host"} {
		// 192.0.2.0/24 is for documentation: no machine has such an address.
		r := dev(t, nil, on(t.TempDir(), "--in-memory", "--api-key-required=false", flag, "192.0.2.1")...)
		if r.code != exitFailed || !strings.Contains(r.err, "choose another address with "+flag) {
			t.Errorf("%s: %+v", flag, r)
		}
	}
}

func TestFolderInUse(t *testing.T) {
	folder := t.TempDir()
	s := startDev(t, on(folder)...)
	r := dev(t, nil, on(folder)...)
	for _, want := range []string{folder, "process " + strconv.Itoa(os.Getpid()), "in use", "stop it or choose another"} {
		if r.code != exitFailed || !strings.Contains(r.err, want) {
			t.Errorf("exit code %d, want 1 and %q in: %s", r.code, want, r.err)
		}
	}
	s.must(t, "session", "create")
}

func TestFolderThatCannotBeWritten(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	writeFile(t, file, "no folder")
	closed := filepath.Join(t.TempDir(), "closed")
	if err := os.Mkdir(closed, 0o500); err != nil {
		t.Fatal(err)
	}
	nameless := filepath.Join(t.TempDir(), "\x00")
	// What is asked for, and the part of it that the error names.
	folders := map[string]string{file: file, filepath.Join(file, "below"): file, nameless: nameless}
	if os.Getuid() != 0 { // to root no folder is closed
		folders[closed], folders[filepath.Join(closed, "below")] = closed, closed
	}
	for folder, named := range folders {
		r := dev(t, nil, on(folder)...)
		if r.code != exitFailed || !strings.Contains(r.err, render.Sanitize(named)) || r.out != "" {
			t.Errorf("%q: %+v", folder, r)
		}
	}
}

func TestDamagedIdentity(t *testing.T) {
	folder := t.TempDir()
	startDev(t, on(folder)...).stop(t)
	meta := filepath.Join(folder, "meta.json")
	whole, err := os.ReadFile(meta)
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{"", "{", strings.Replace(string(whole), "dev-", "def-", 1), string(whole) + " "} {
		writeFile(t, meta, text)
		if r := dev(t, nil, on(folder)...); r.code != exitFailed || !strings.Contains(r.err, meta) || !strings.Contains(r.err, "corrupt") {
			t.Errorf("meta.json is %q: %+v", text, r)
		}
	}
	if err := os.Remove(meta); err != nil {
		t.Fatal(err)
	}
	if r := dev(t, nil, on(folder)...); r.code != exitFailed {
		t.Errorf("without meta.json: %+v", r)
	}
	writeFile(t, meta, string(whole))
	startDev(t, on(folder)...)
}

func TestLogs(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory", "--log-json", "--log-level", "debug", "--grpc-host", "0.0.0.0", "--api-key-required=false")...)
	if !strings.HasPrefix(s.api, "0.0.0.0:") {
		t.Errorf("listens on %s, want IPv4 alone", s.api)
	}
	mustAt(t, onLoopback(s), "health")
	s.stop(t)
	warned := false
	for line := range strings.Lines(s.err.String()) {
		var entry struct {
			Level   string `json:"@level"`
			Message string `json:"@message"`
			Address string `json:"address"`
		}
		if err := json.Unmarshal([]byte(line), &entry); err != nil {
			t.Errorf("%v: %s", err, line)
		}
		warned = warned || entry.Level == "warn" && strings.Contains(entry.Message, "without authentication") && entry.Address == s.api
	}
	if !warned {
		t.Errorf("nobody was warned of the open address:\n%s", s.err)
	}
	s = startDev(t, on(t.TempDir(), "--in-memory", "--log-level", "off", "--grpc-host", "0.0.0.0", "--api-key-required=false")...)
	s.stop(t)
	if got := s.err.String(); got != "" {
		t.Errorf("log at level off:\n%s", got)
	}
}
