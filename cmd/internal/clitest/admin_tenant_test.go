package clitest

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	server "github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
)

// A tenantUser runs commands with one key, each against the next node.
type tenantUser struct {
	t         *testing.T
	key       string
	addresses []string
	calls     int
}

func (u *tenantUser) run(code int, want string, args ...string) string {
	u.t.Helper()
	u.calls++
	r := runWith(u.t, map[string]string{cli.APIKeyVariable: u.key}, args, []string{"--address", u.addresses[u.calls%len(u.addresses)]})
	if r.code != code || !strings.Contains(r.out+r.err, want) {
		u.t.Fatalf("%q: got %+v, want exit code %d and %q", args, r, code, want)
	}
	return r.out
}

// field runs a command and returns one field of its JSON output.
func (u *tenantUser) field(name string, args ...string) string {
	u.t.Helper()
	var fields map[string]any
	if err := json.Unmarshal([]byte(u.run(exitOK, name, append(args, "-o", "json")...)), &fields); err != nil {
		u.t.Fatal(err)
	}
	return fmt.Sprint(fields[name])
}

// newTenant creates a tenant and returns its admin.
func (u *tenantUser) newTenant(name string) *tenantUser {
	u.t.Helper()
	u.run(exitOK, "active", "tenant", "create", name)
	return &tenantUser{t: u.t, key: u.field("key", "key", "create", "--tenant", name, "--role", "admin"), addresses: u.addresses}
}

// importChat imports a conversation, whose ids depend only on its text, and returns the id of its session.
func (u *tenantUser) importChat(file string) string {
	u.t.Helper()
	u.run(exitOK, "", "import", file)
	var list struct{ Sessions []struct{ ID string } }
	if err := json.Unmarshal([]byte(u.run(exitOK, "", "session", "list", "-o", "json")), &list); err != nil || len(list.Sessions) != 1 {
		u.t.Fatalf("sessions %v: %v", list, err)
	}
	return list.Sessions[0].ID
}

// filesWithText returns the files below a directory that contain a text, apart from process logs.
func filesWithText(t *testing.T, dir, text string) (found []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() || d.Name() == "ballast" {
			return nil // files come and go while the nodes run
		}
		if content, _ := os.ReadFile(path); bytes.Contains(content, []byte(text)) {
			found = append(found, path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func writeChat(t *testing.T) string {
	file := filepath.Join(t.TempDir(), "chat.json")
	writeFile(t, file, `[{"role":"user","content":"the same question"},{"role":"assistant","content":"the same answer"}]`)
	return file
}

func TestMultiTenantIsolation(t *testing.T) {
	binary, err := server.Binary(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	const operatorKey = "an-operator-key-0123456789abcdef"
	vault := t.TempDir()
	t.Setenv("API_KEYS", operatorKey)
	t.Setenv("VAULT_URL", "file://"+vault)
	t.Setenv(config.ArchiveKeyVariable, archive.NewKey())
	c := startLocal(t, binary)
	operator := &tenantUser{t: t, key: operatorKey, addresses: c.addresses}
	acme, globex := operator.newTenant("acme"), operator.newTenant("globex")

	shared := acme.importChat(writeChat(t))
	chat := filepath.Join(t.TempDir(), "export.jsonl") // an export keeps its ids
	acme.run(exitOK, "", "export", "-o", chat)
	if other, third := globex.importChat(chat), operator.importChat(chat); other != shared || third != shared {
		t.Fatalf("the same file gives the sessions %s, %s and %s", shared, other, third)
	}
	canary := fmt.Sprintf("%x", sha256.Sum256([]byte("incompressible")))
	private := globex.field("id", "session", "create", "--metadata", "user="+canary)
	globex.run(exitOK, "", "node", "add-prompt", "--session", private, "--content", canary)
	// The audit log keeps the id of a session that an administrative call names, as below. None names this one.
	unaudited := globex.field("id", "session", "create")
	globex.run(exitOK, "", "template", "create", "--name", canary, "--text", canary)
	for _, args := range [][]string{
		{"session", "get", private}, {"session", "delete", private}, {"node", "add-prompt", "--session", private, "--content", "x"},
		{"archive", "now", private}, {"archive", "hold", private, "--reason", "x"}, {"erase", "session", private}, {"erase", "subject", "user=" + canary},
	} {
		acme.run(exitFailed, "NotFound", args...)
	}
	acme.run(exitFailed, "PermissionDenied", "session", "get", private, "--tenant", "globex")
	if out := acme.run(exitOK, shared, "export") + acme.run(exitOK, "SESSION_CREATED", "events"); strings.Contains(out, canary) || strings.Contains(out, private) {
		t.Errorf("acme sees data of globex: %s", out)
	}
	operator.run(exitOK, canary, "--tenant", "globex", "session", "get", private)

	// All three archive the same session id, and one erases it.
	for _, u := range []*tenantUser{operator, acme, globex} {
		u.run(exitOK, "removed", "archive", "now", shared)
	}
	receipt := filepath.Join(t.TempDir(), "receipt.json")
	acme.run(exitOK, "done", "erase", "session", shared, "--receipt", receipt)
	operator.run(exitOK, "acme", "erase", "verify", receipt)
	globex.run(exitOK, "intact", "archive", "verify", shared)

	operator.run(exitOK, "1000", "tenant", "quota", "acme", "--max-bytes", "1000")
	session := acme.field("id", "session", "create")
	acme.run(exitFailed, "quota stored_bytes", "node", "add-prompt", "--session", session, "--content", strings.Repeat("x", 1000))
	acme.run(exitOK, "of 1000", "tenant", "usage")
	operator.run(exitOK, "suspended", "tenant", "suspend", "acme")
	for range c.addresses {
		acme.run(exitFailed, "tenant acme is suspended", "session", "list")
	}
	operator.run(exitOK, "active", "tenant", "resume", "acme")

	globex.run(exitOK, "", "archive", "hold", private, "--reason", "case 12")
	operator.run(exitFailed, "legal hold", "tenant", "delete", "globex")
	globex.run(exitOK, "", "archive", "release", private)
	if len(filesWithText(t, c.dir, canary)) < len(c.addresses) {
		t.Fatal("the search does not find the canary before the deletion")
	}
	operator.run(exitOK, "done", "tenant", "delete", "globex", "--receipt", receipt)
	operator.run(exitOK, "valid", "erase", "verify", receipt, "--subject", "globex")
	globex.run(exitFailed, "Invalid API key", "session", "list")
	if left := append(filesWithText(t, c.dir, canary), filesWithText(t, c.dir, unaudited)...); len(left) > 0 {
		t.Errorf("data of the deleted tenant is in %v", left)
	}
	if left := filesWithText(t, vault, shared); len(left) != 1 {
		t.Errorf("the vault has %v, want only the archive of default", left)
	}
	operator.run(exitOK, "restored", "archive", "restore", shared)
	acme.run(exitOK, session, "session", "list")
	operator.run(exitOK, "equal", "cluster", "digest")
}

func TestTheRegistryKeepsTenantsApart(t *testing.T) {
	r := newRegistry(t)
	s := startDevWith(t, map[string]string{"REGISTRY_URL": r.URL, config.RegistryKeyVariable: keyForTests}, on(t.TempDir())...)
	id := converse(t, s.api)
	file := filepath.Join(t.TempDir(), "export.jsonl")
	writeFile(t, file, s.must(t, "export"))
	s.must(t, "tenant", "create", "acme")
	s.must(t, "import", file, "--tenant", "acme")
	counted := func(tenant string) bool {
		return strings.Contains(execute(t, "", "registry", "usage", id, "--tenant", tenant, "--address", s.api).out, "total tokens       40")
	}
	eventually(t, "the registry counts the session once for each tenant", func() bool { return counted("default") && counted("acme") }, s)
	s.must(t, "erase", "session", id, "--tenant", "acme")
	if !counted("default") || counted("acme") {
		t.Errorf("after the erasure in acme, the registry knows the session in default: %t, in acme: %t", counted("default"), counted("acme"))
	}
}

func TestAnEmptyTenantFlagIsRefused(t *testing.T) {
	for _, name := range []string{"", "Acme", "ac me"} {
		if r := execute(t, "", "session", "delete", "x", "--tenant", name); r.code != exitUsage || !strings.Contains(r.err, "not a tenant name") {
			t.Errorf("%q: %+v", name, r)
		}
	}
}
