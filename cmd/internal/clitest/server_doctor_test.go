package clitest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/doctor"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/root"
)

// diagnose runs doctor, and returns its exit code and its findings as lines of "status check: detail".
func diagnose(t *testing.T, env map[string]string, args ...string) (int, string) {
	t.Helper()
	var out, errs bytes.Buffer
	code := root.Run(t.Context(), surroundings(env, &out, &errs), append([]string{"doctor", "-o", "json"}, args...))
	var report struct{ Findings []doctor.Finding }
	if err := json.Unmarshal(out.Bytes(), &report); err != nil {
		t.Fatalf("%v\n%s%s", err, &out, &errs)
	}
	text := ""
	for _, f := range report.Findings {
		text += string(f.Status) + " " + f.Check + ": " + f.Detail + "\n"
		if (f.Status == doctor.Warn || f.Status == doctor.Fail) && f.Fix == "" {
			t.Errorf("%+v does not say what to change", f)
		}
	}
	return code, text
}

func TestDoctorFindsProblemsBeforeTheFirstStart(t *testing.T) {
	refusing := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) }))
	defer refusing.Close()
	_, taken, _ := net.SplitHostPort(refusing.Listener.Addr().String())
	parent, file := t.TempDir(), filepath.Join(t.TempDir(), "file")
	writeFile(t, file, "")
	vaultKeys := map[string]string{"VAULT_API_KEY": keyForTests, "ARCHIVE_KEY": strings.Repeat("ab", 32)}
	for _, c := range []struct {
		env  map[string]string
		args []string
		code int
		want string
	}{
		{nil, nil, exitOK, "ok ports: the node is not running"},
		{nil, nil, exitOK, "warn embedding: no embedding endpoint"},
		{nil, nil, exitOK, "warn backups: no backups are scheduled"},
		{nil, []string{"--log-level", "loud"}, exitFailed, "fail settings: --log-level"},
		{nil, []string{"--metrics-port", taken}, exitFailed, "fail ports: listen tcp 127.0.0.1:" + taken},
		{nil, []string{"--disk-reserve", "100000TiB"}, exitFailed, "fail disk:"},
		{nil, []string{"--data-dir", file}, exitFailed, "fail fsync: cannot write"},
		{nil, []string{"--max-connections", "2147483000"}, exitOK, "warn descriptors:"},
		{nil, []string{"--backup-to", "file://" + t.TempDir()}, exitOK, "warn backups: there is no verified backup"},
		{vaultKeys, []string{"--vault-url", "file://" + t.TempDir()}, exitOK, "ok vault:"},
		{vaultKeys, []string{"--vault-url", refusing.URL}, exitFailed, "fail vault:"},
	} {
		code, text := diagnose(t, c.env, on(filepath.Join(parent, "new", "data"), append([]string{"--disk-reserve", "0"}, c.args...)...)...)
		if wantAll(t, text, c.want); code != c.code {
			t.Errorf("%q: exit code %d, want %d\n%s", c.args, code, c.code, text)
		}
	}
	if left, err := os.ReadDir(parent); err != nil || len(left) > 0 {
		t.Errorf("doctor left %v behind (%v)", left, err)
	}
}

func TestDoctorRecognizesItsRunningNode(t *testing.T) {
	dir, other, certs := t.TempDir(), t.TempDir(), t.TempDir()
	if r := execute(t, "", "tls", "--dir", certs, "--valid-for", "1h"); r.code != exitOK {
		t.Fatal(r.err)
	}
	startDevWith(t, map[string]string{"ENCRYPTION_KEY": strings.Repeat("ab", 32)}, on(other)...).stop(t)
	keys := map[string]string{"API_KEYS": keyForTests}
	secure := []string{"--tls-cert", filepath.Join(certs, "server.pem"), "--tls-key", filepath.Join(certs, "server.key"), "--disk-reserve", "0"}
	s := startDevWith(t, keys, on(dir, secure...)...)
	_, api, _ := net.SplitHostPort(s.api)
	_, metrics, _ := net.SplitHostPort(s.metrics)
	args := func(dir string) []string {
		return append([]string{"--data-dir", dir, "--grpc-port", api, "--metrics-port", metrics}, secure...)
	}
	code, text := diagnose(t, keys, args(dir)...)
	if wantAll(t, text, " is running on "+s.api, "ok certificates: --tls-cert", "misses most paraphrases"); code != exitOK {
		t.Errorf("exit code %d\n%s", code, text)
	}
	_, text = diagnose(t, nil, args(dir)...)
	wantAll(t, text, "warn ports: a server is running, and refuses")
	_, text = diagnose(t, keys, args(other)...)
	wantAll(t, text, "fail ports: the process on the API port is not this node", "fail data: data directory "+other+" is encrypted")

	if r := execute(t, "", "tls", "server", "127.0.0.2", "--dir", certs, "--name", "elsewhere"); r.code != exitOK {
		t.Fatal(r.err)
	}
	_, text = diagnose(t, keys, append(args(dir), "--tls-cert", filepath.Join(certs, "elsewhere.pem"), "--tls-key", filepath.Join(certs, "elsewhere.key"))...)
	wantAll(t, text, "fail ports: a server is running on the API port, but its certificate", "fail certificates: --tls-cert is for")
	if strings.Count(text, " ports: ") != 1 {
		t.Errorf("the cause is not the only finding about ports:\n%s", text)
	}
}

func TestDoctorChecksTheJoinAddresses(t *testing.T) {
	secrets := t.TempDir()
	for name, text := range map[string]string{"same": "a", "other": "b", "accepts": "a\n" + goodSecret + "b", "uses": "b\n" + goodSecret + "a"} {
		writeFile(t, filepath.Join(secrets, name), goodSecret+text+"\n")
	}
	n1 := startHere(t, nil, "server", nodeFlags(t, "n1", filepath.Join(secrets, "same"), "--bootstrap-expect", "1")...)
	own := "127.0.0.1:" + freePorts(t, 1)[0]
	for _, c := range []struct{ secret, join, want string }{
		{"same", n1.gossip, "ok peers: --join %s answers gossip"},
		{"accepts", n1.gossip, "ok peers: --join %s answers gossip"},
		{"other", n1.gossip, "fail peers: --join %s: that node has a different cluster secret"},
		{"uses", n1.gossip, "fail peers: --join %s: that node has a different cluster secret"},
		{"same", n1.peer, "fail peers: --join %s: it is not a gossip port"},
		{"same", own, "fail peers: --join %s is this node's peer port"},
	} {
		_, text := diagnose(t, nil, nodeFlags(t, "n2", filepath.Join(secrets, c.secret), "--join", c.join, "--peer-addr", own)...)
		wantAll(t, text, fmt.Sprintf(c.want, c.join))
	}
}
