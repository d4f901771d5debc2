package clitest

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
)

// TestCredentialsEndToEnd follows docs/operate/access.md.
func TestCredentialsEndToEnd(t *testing.T) {
	dir := t.TempDir()
	operatorKey := strings.TrimSpace(execute(t, "", "key", "generate").out)
	keyFile := filepath.Join(dir, "operator.key")
	writeFile(t, keyFile, "\ufeff# operators\r\n"+operatorKey+"\r\n")
	serverEnv := map[string]string{"API_KEYS_FILE": keyFile, "API_KEYS": "canary-one, canary-two"}
	s := startDevWith(t, serverEnv, on(filepath.Join(dir, "data"), "--sample", "--log-level", "trace")...)
	run := func(key string, code int, want string, args ...string) string {
		t.Helper()
		r := runWith(t, map[string]string{cli.APIKeyVariable: key}, args, []string{"--address", s.api})
		if r.code != code || !strings.Contains(r.out+r.err, want) {
			t.Errorf("%q: got %+v, want exit code %d and %q", args, r, code, want)
		}
		return r.out
	}
	run("", exitOK, "SERVING", "health")
	run("", exitFailed, "Missing authorization header", "session", "list")
	run("wrong", exitFailed, "Invalid API key", "session", "list")
	run("two words", exitUsage, "must hold only the key", "session", "list")
	run("", exitUsage, "no such file", "session", "list", "--api-key-file", filepath.Join(dir, "none"))
	run("canary-two", exitOK, "operator", "key", "whoami")
	run("wrong", exitOK, "acme", "tenant", "create", "acme", "--api-key-file", keyFile)
	run(operatorKey, exitFailed, "belongs to the tenant default", "key", "create", "--tenant", "acme", "--role", "operator")
	run(operatorKey, exitFailed, "not found", "key", "create", "--tenant", "unknown", "--role", "reader")
	run(operatorKey, exitUsage, "--expires", "key", "create", "--role", "reader", "--expires", "soon")
	var created struct{ ID, Key, Tenant string }
	out := run(operatorKey, exitOK, "", "key", "create", "--tenant", "acme", "--role", "writer", "--expires", "90d", "-o", "json")
	if err := json.Unmarshal([]byte(out), &created); err != nil || created.Tenant != "acme" {
		t.Fatalf("%v in %s", err, out)
	}
	if got := run(created.Key, exitOK, "", "session", "list", "-o", "json"); strings.Contains(got, `"id"`) {
		t.Errorf("a new tenant sees the sample: %s", got)
	}
	var session struct{ ID string }
	if err := json.Unmarshal([]byte(run(created.Key, exitOK, "", "session", "create", "-o", "json")), &session); err != nil {
		t.Fatal(err)
	}
	run(created.Key, exitOK, "", "node", "add-prompt", "--session", session.ID, "--content", "Is it raining?")
	run(created.Key, exitOK, "Is it raining?", "session", "show", session.ID)
	run(created.Key, exitOK, session.ID, "events", "--session", session.ID)
	run(created.Key, exitOK, "", "stats")
	run(created.Key, exitFailed, "needs the role admin", "export")
	run(created.Key, exitFailed, "needs the role operator", "cluster", "status")
	run(created.Key, exitFailed, "PermissionDenied", "session", "list", "--tenant", "default")

	s.stop(t)
	logs := s.out.String() + s.err.String()
	s = startDevWith(t, serverEnv, on(filepath.Join(dir, "data"))...)
	run(created.Key, exitOK, created.ID, "key", "whoami")
	run(operatorKey, exitOK, "revoked", "key", "revoke", created.ID)
	run(created.Key, exitFailed, "cause: key "+created.ID+" is revoked", "session", "list")
	logs += run(operatorKey, exitOK, created.ID, "key", "list", "-o", "json")
	_, metrics := get(t, s.metrics, "/metrics")
	logs += metrics + dev(t, serverEnv, "--print-config").out
	for _, secret := range []string{operatorKey, created.Key, "canary"} {
		if strings.Contains(logs, secret) {
			t.Errorf("%s is in the logs, metrics, key list or printed configuration", secret)
		}
	}
}

func TestClientCertificateIsACredential(t *testing.T) {
	p := newPKI(t)
	p.run(t, "client", "dashboard", "--role", "reader", "--tenant", "acme")
	s := startDev(t, append(append(on(t.TempDir(), "--in-memory"), p.use("server")...), p.trust()...)...)
	run := func(certificate []string, code int, want string, args ...string) {
		t.Helper()
		r := runWith(t, nil, args, []string{"--address", s.api}, p.trust(), certificate)
		if r.code != code || !strings.Contains(r.out+r.err, want) {
			t.Errorf("%q: got %+v, want exit code %d and %q", args, r, code, want)
		}
	}
	run(nil, exitFailed, "Missing authorization header", "session", "list")
	run(p.use("dashboard"), exitFailed, "PermissionDenied", "session", "list") // its tenant does not exist yet
	run(p.use("client"), exitOK, "acme", "tenant", "create", "acme")
	run(p.use("dashboard"), exitOK, "cert:dashboard", "key", "whoami")
	run(p.use("dashboard"), exitFailed, "needs the role writer", "session", "create")
}

func TestInvalidCredentialSettingsStopTheStart(t *testing.T) {
	empty := filepath.Join(t.TempDir(), "empty")
	writeFile(t, empty, "# nothing yet\n")
	for want, env := range map[string]map[string]string{
		"holds no key":              {"API_KEYS_FILE": empty},
		"no such file":              {"API_KEYS_FILE": empty + ".missing"},
		"without spaces":            {"API_KEYS": "canary with spaces"},
		"want true, false or auto":  {"API_KEY_REQUIRED": "maybe"},
		"needs an OIDC audience":    {"OIDC_ISSUER": "https://id.invalid"},
		"without an OIDC issuer":    {"OIDC_AUDIENCE": "memory-graph"},
		"OIDC issuer must be a URL": {"OIDC_ISSUER": "id.invalid", "OIDC_AUDIENCE": "memory-graph"},
	} {
		if r := dev(t, env, on(t.TempDir())...); r.code != exitUsage || !strings.Contains(r.err, want) || strings.Contains(r.err, "canary") {
			t.Errorf("%v: got %+v, want %q", env, r, want)
		}
	}
}

func TestKeyOfAnOpenServerComesWithAWarning(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	if r := runWith(t, nil, []string{"key", "create", "--role", "reader", "--address", s.api}); r.code != exitOK || !strings.Contains(r.err, "API_KEY_REQUIRED") {
		t.Errorf("got %+v", r)
	}
}

func TestCommandsWaitForTheRequestQuota(t *testing.T) {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	s.must(t, "tenant", "create", "acme", "--max-requests-per-second", "1")
	for range 2 {
		s.must(t, "session", "create", "--tenant", "acme")
	}
}
