package clitest

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

// portsOf returns the flags with which doctor finds a running server.
func portsOf(s *devServer) []string {
	_, api, _ := net.SplitHostPort(s.api)
	_, metrics, _ := net.SplitHostPort(s.metrics)
	return []string{"--grpc-port", api, "--metrics-port", metrics, "--disk-reserve", "0"}
}

func TestFailingJobsAreSeenUntilTheyRecoverOrPause(t *testing.T) {
	var repaired atomic.Bool
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if repaired.Load() {
			_, _ = io.WriteString(w, `{"data": [{"embedding": [1, 0]}]}`)
			return
		}
		http.Error(w, `{"error": {"message": "private text", "code": "invalid_api_key"}}`, http.StatusUnauthorized)
	}))
	t.Cleanup(provider.Close)
	dir := t.TempDir()
	s := startHere(t, nil, "server", on(dir, "--embedding-url", provider.URL, "--embedding-batch-size", "1",
		"--observatory-url", provider.URL, "--registry-url", provider.URL)...)
	if r := execute(t, `{"call_id": "c", "input": "q", "output": "a"}`, "record", "--address", s.api); r.code != exitOK {
		t.Fatal(r.err)
	}
	var findings string
	eventually(t, "doctor reports three jobs", func() bool {
		_, findings = diagnose(t, nil, append(portsOf(s), "--data-dir", dir)...)
		return strings.Count(findings, "fail jobs:") == 3
	}, s)
	_, metrics := get(t, s.metrics, "/metrics")
	for _, text := range []string{findings, metrics, s.must(t, "cluster", "jobs")} {
		if strings.Count(text, "401 invalid_api_key") != 3 || strings.Contains(text, "private text") {
			t.Errorf("want the code three times, and no text of the provider:\n%s", text)
		}
	}
	s.must(t, "cluster", "jobs", "pause", "registry")
	repaired.Store(true)
	eventually(t, "the failures clear", func() bool {
		_, metrics := get(t, s.metrics, "/metrics")
		return strings.Contains(metrics, `job_consecutive_failures{code="",name="embedding"} 0`) &&
			!strings.Contains(metrics, "invalid_api_key") && !strings.Contains(s.must(t, "cluster", "jobs"), "failing")
	}, s)
}

func TestJobsThatCannotWorkSayWhy(t *testing.T) {
	s := startHere(t, nil, "server", on(t.TempDir())...)
	flags := []string{"--vault-url", "--backup-to", "--embedding-url", "--extraction-rules"}
	wantAll(t, s.must(t, "cluster", "jobs"), flags...)
	wantAll(t, execute(t, "", "server", "--help").out, flags...)
	s.must(t, "cluster", "jobs", "pause", "embedding") // another node may be configured for it
	for _, name := range []string{"index", "expiry", "quarantine-refresh", "chores", "snapshot"} {
		wantAll(t, execute(t, "", "cluster", "jobs", "pause", name, "--address", s.api).err, "cannot be paused")
	}
}

func TestDoctorSeesMissingVotersAndCausesNoErrorLog(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret")
	writeFile(t, secret, goodSecret)
	flags := nodeFlags(t, "n1", secret, "--bootstrap-expect", "1")
	s := startHere(t, nil, "server", flags...)
	s.must(t, "cluster", "expect", "3")
	_, findings := diagnose(t, nil, append(append(flags, portsOf(s)...), "--peer-addr", s.peer, "--gossip-addr", s.gossip)...)
	wantAll(t, findings, "ok ports: n1", "fail peers: the cluster has 1 of its 3 intended voters", "ok jobs:")
	_, metrics := get(t, s.metrics, "/metrics")
	wantAll(t, metrics, "memory_graph_cluster_intended_voters 3")
	wantAll(t, s.must(t, "cluster", "status", "-o", "json"), `"intended_voters": 3`)
	s.must(t, "cluster", "expect", "1")
	s.must(t, "cluster", "health")
	if log := s.err.String(); strings.Contains(log, "ERROR") {
		t.Errorf("the node logged an error:\n%s", log)
	}
}
