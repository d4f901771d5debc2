package clitest

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/remains"
)

const (
	erasedUser = "user=dave@example.com"
	erasedText = "zebra-canary"
)

// createErasable creates a session of erasedUser with erasedText, and returns its id.
func createErasable(t *testing.T, address string) string {
	t.Helper()
	var session struct{ ID string }
	if err := json.Unmarshal([]byte(mustAt(t, address, "session", "create", "--metadata", erasedUser, "-o", "json")), &session); err != nil {
		t.Fatal(err)
	}
	mustAt(t, address, "node", "add-prompt", "--session", session.ID, "--content", erasedText)
	return session.ID
}

func filesWithErasedText(t *testing.T, dir string) []string {
	t.Helper()
	found, err := remains.Find(t.Context(), dir, []string{erasedText})
	if err != nil {
		t.Fatal(err)
	}
	return found[erasedText]
}

func TestAMaskedSubjectStaysErasedOnDiskAndAfterARestore(t *testing.T) {
	data, saved, receipts := t.TempDir(), filepath.Join(t.TempDir(), "a.mgb"), t.TempDir()
	receipt := filepath.Join(receipts, "receipt.json")
	s := startDevWith(t, nil, "--data-dir", data, "--grpc-port", "0", "--metrics-port", "0")
	s.must(t, "session", "create", "--metadata", "user=[mail]")
	s.must(t, "plugin", "enable", "pii_redactor")
	id := createErasable(t, s.api)
	s.must(t, "backup", "create", "-o", saved)
	warnsOfUnmatched := func(code int, args ...string) result {
		t.Helper()
		r := execute(t, "", append(args, "--address", s.api)...)
		if r.code != code || !strings.Contains(r.err, "warning: 1 session") || !strings.Contains(r.err, `key "user"`) {
			t.Fatalf("%q: %+v", args, r)
		}
		return r
	}
	warnsOfUnmatched(exitOK, "export", "--subject", erasedUser)
	erased := warnsOfUnmatched(exitFailed, "erase", "subject", erasedUser, "--receipt", receipt)
	accept := regexp.MustCompile("`memory-graph (erase finish \\S+ --keep-all)`").FindStringSubmatch(erased.err)
	if r := execute(t, "", "erase", "verify", receipt, "--address", s.api); r.code != exitFailed || accept == nil {
		t.Fatalf("before the gap is accepted: %+v after %+v", r, erased)
	}
	s.must(t, strings.Fields(accept[1])...)
	warnsOfUnmatched(exitOK, "erase", "verify", receipt, "--subject", erasedUser)
	if r := execute(t, "", "node", "add-prompt", "--session", id, "--content", erasedText, "--address", s.api); r.code != exitFailed {
		t.Errorf("a write to the erased session: %+v", r)
	}
	s.stop(t)
	if files := filesWithErasedText(t, data); len(files) > 0 {
		t.Errorf("the text is in %q", files)
	}
	restoreWithReceipts(t, saved, receipt)
}

func TestTheReceiptOfARestoredCopyAppliesOnlyIfItIsNamed(t *testing.T) {
	folder, copied := t.TempDir(), t.TempDir()
	saved, receipt := filepath.Join(folder, "a.mgb"), filepath.Join(folder, "receipt.json")
	s := startDevWith(t, nil, "--data-dir", t.TempDir(), "--grpc-port", "0", "--metrics-port", "0")
	createErasable(t, s.api)
	s.must(t, "backup", "create", "-o", saved)
	s.stop(t)
	if r := execute(t, "", "backup", "restore", saved, "--data-dir", copied); r.code != exitOK {
		t.Fatalf("%+v", r)
	}
	s = startDevWith(t, nil, "--data-dir", copied, "--grpc-port", "0", "--metrics-port", "0")
	s.must(t, "erase", "subject", erasedUser, "--receipt", receipt)
	s.stop(t)

	for isNamed, args := range map[bool][]string{false: nil, true: {"--receipts", receipt}} {
		dir := t.TempDir()
		r := execute(t, "", append([]string{"backup", "restore", saved, "--data-dir", dir}, args...)...)
		if r.code != exitOK || strings.Contains(r.err, "from another restored copy") == isNamed {
			t.Errorf("named %t: %+v", isNamed, r)
		}
		if files := filesWithErasedText(t, dir); (len(files) == 0) != isNamed {
			t.Errorf("named %t: the text is in %q", isNamed, files)
		}
	}
}

// wantRestoreRefused checks that a backup with erasedText is restored into dir only with --allow-missing-receipts.
func wantRestoreRefused(t *testing.T, saved, dir, sign string) {
	t.Helper()
	r := execute(t, "", "backup", "restore", saved, "--data-dir", dir)
	if r.code != exitFailed || !strings.Contains(r.err, sign) || len(filesWithErasedText(t, dir)) > 0 {
		t.Errorf("got %+v, want a refusal because %s", r, sign)
	}
	r = execute(t, "", "backup", "restore", saved, "--data-dir", dir, "--allow-missing-receipts")
	if r.code != exitOK || len(filesWithErasedText(t, dir)) == 0 {
		t.Errorf("with --allow-missing-receipts: %+v", r)
	}
}

func TestARestoreOfAClusterThatErasesNeedsReceipts(t *testing.T) {
	saved := filepath.Join(t.TempDir(), "a.mgb")
	s := startDevWith(t, nil, "--data-dir", t.TempDir(), "--grpc-port", "0", "--metrics-port", "0")
	s.must(t, "erase", "session", createErasable(t, s.api))
	createErasable(t, s.api)
	s.must(t, "backup", "create", "-o", saved)
	s.stop(t)
	wantRestoreRefused(t, saved, t.TempDir(), "has erased data before")
}

// restoreWithReceipts restores a backup that holds erasedText with each form of --receipts.
func restoreWithReceipts(t *testing.T, saved, receipt string) {
	text, err := os.ReadFile(receipt)
	if err != nil {
		t.Fatal(err)
	}
	indented := bytes.NewBufferString("\ufeff")
	if err := json.Indent(indented, text, "", "  "); err != nil {
		t.Fatal(err)
	}
	write := func(text []byte) string {
		name := filepath.Join(t.TempDir(), "r.json")
		if err := os.WriteFile(name, text, 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	empty := t.TempDir()
	for name, test := range map[string]struct {
		args   []string
		code   int
		stderr string
		holds  bool
	}{
		"none":        {nil, exitOK, "restore again with --receipts", true},
		"empty":       {[]string{"--receipts", empty}, exitOK, "found no erasure receipts of this cluster in " + empty, true},
		"directory":   {[]string{"--receipts", filepath.Dir(receipt)}, exitOK, "", false},
		"reformatted": {[]string{"--receipt", write(indented.Bytes())}, exitOK, "", false},
		"forged":      {[]string{"--receipts", write(bytes.Replace(text, []byte(`"nodes":2`), []byte(`"nodes":3`), 1))}, exitFailed, "signature is invalid", false},
		"foreign":     {[]string{"--receipts", filepath.Join("testdata", "receipt-0.1.0.json")}, exitFailed, "signed by a different cluster", false},
		"missing":     {[]string{"--receipts", receipt + ".gone"}, exitFailed, "--receipts", false},
	} {
		dir := t.TempDir()
		r := execute(t, "", append([]string{"backup", "restore", saved, "--data-dir", dir}, test.args...)...)
		if r.code != test.code || !strings.Contains(r.err, test.stderr) || test.stderr == "" && r.err != "" {
			t.Errorf("%s: %+v", name, r)
		}
		if files := filesWithErasedText(t, dir); len(files) > 0 != test.holds {
			t.Errorf("%s: the text is in %q", name, files)
		}
	}
}

func TestAnErasureFinishesWithoutARegistryThatCannotConfirm(t *testing.T) {
	if testing.Short() {
		t.Skip("slow: make test-long runs it")
	}
	registry := httptest.NewServer(http.NotFoundHandler())
	defer registry.Close()
	s := startDevWith(t, map[string]string{"REGISTRY_URL": registry.URL, config.RegistryKeyVariable: keyForTests},
		"--data-dir", t.TempDir(), "--grpc-port", "0", "--metrics-port", "0")
	var e struct {
		ID string `json:"erasure_id"`
	}
	if err := json.Unmarshal([]byte(s.must(t, "erase", "session", createErasable(t, s.api), "--wait=false", "-o", "json")), &e); err != nil {
		t.Fatal(err)
	}
	shows := func(text string) func() bool {
		return func() bool { return strings.Contains(s.must(t, "erase", "show", e.ID), text) }
	}
	eventually(t, "the erasure names the way out", shows("memory-graph cluster jobs off registry"), s)
	if !shows("health check failed")() {
		t.Error("the erasure does not name the cause")
	}
	s.must(t, "cluster", "jobs", "off", "registry")
	eventually(t, "the erasure is done", shows("finished"), s)
	if receipt := s.must(t, "erase", "show", e.ID, "--receipt"); !strings.Contains(receipt, `"to_be_erased_elsewhere":["registry"]`) {
		t.Errorf("the receipt is %s", receipt)
	}
}

func TestAMissingSubcommandOrFlagIsSuggested(t *testing.T) {
	for args, want := range map[string]string{
		"erase 0190f3c2-7e1a-7c3b-9d4e-5f6071829304":                  "memory-graph erase session 0190f3c2-7e1a-7c3b-9d4e-5f6071829304",
		"erase 0190f3c2-7e1a-7c3b-9d4e-5f6071829304 --receipt r.json": "memory-graph erase session 0190f3c2-7e1a-7c3b-9d4e-5f6071829304",
		"erase user=ada": "memory-graph erase subject ",
		"erase sesion":   "unknown command",
		"check ./data":   "memory-graph check --data-dir ./data",
	} {
		if r := execute(t, "", strings.Fields(args)...); r.code != exitUsage || !strings.Contains(r.err, want) {
			t.Errorf("%s: %+v", args, r)
		}
	}
}

func TestAnErasureSaysWhatItSearched(t *testing.T) {
	s := startDev(t, on(t.TempDir())...)
	s.must(t, "tenant", "create", "acme")
	for _, tenant := range []string{"default", "acme"} {
		r := execute(t, "", "erase", "subject", "user=ada", "--address", s.api, "--tenant", tenant)
		wantAll(t, r.err, `no session of tenant "`+tenant+`" has this metadata`)
	}
}

func TestAnErasureSaysToDeleteTheLogOfARecovery(t *testing.T) {
	dir := t.TempDir()
	s := startDev(t, on(dir)...)
	s.must(t, "session", "create", "--metadata", "user=ada")
	writeFile(t, filepath.Join(dir, "raft.before-recovery-1"), "")
	var started struct {
		ID string `json:"erasure_id"`
	}
	if err := json.Unmarshal([]byte(s.must(t, "erase", "subject", "user=ada", "--wait=false", "-o", "json")), &started); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the erasure names the old log and the remedy", func() bool {
		return strings.Contains(s.must(t, "erase", "show", started.ID, "-o", "json"), "raft.before-recovery-1; delete any raft.before-recovery-*")
	}, s)
}

func TestEraseSaysThatItCountsDatasetItemsWithMemories(t *testing.T) {
	s := startDev(t, on(t.TempDir())...)
	call := `{"session_metadata": {"user": "ada"}, "input": "q", "output": "a"}`
	wantAll(t, execute(t, call, "--address", s.api, "record", "-").out, "response")
	s.must(t, "dataset", "create", "cases")
	s.must(t, "dataset", "collect", "cases", "--user", "ada")
	wantAll(t, s.must(t, "erase", "--user", "ada"), "memories   1 (including dataset items")
	wantAll(t, s.must(t, "erase", "list", "-o", "json"), `"memories"`)
}

func TestAnIncompleteErasureFailsUntilItIsFinished(t *testing.T) {
	const question = "My landlord in Coimbra kept the deposit, can I sue?"
	s := startDev(t, on(t.TempDir())...)
	for user, input := range map[string]string{"ada": question, "job": "Sum up: " + question} {
		call := `{"session_metadata": {"user": "` + user + `"}, "input": "` + input + `", "output": "a"}`
		wantAll(t, execute(t, call, "--address", s.api, "record", "-").out, "response")
	}
	receipt := filepath.Join(t.TempDir(), "receipt.json")
	erased := execute(t, "", "erase", "--user", "ada", "--receipt", receipt, "-o", "json", "--address", s.api)
	var e struct {
		ID    string `json:"erasure_id"`
		State string
	}
	if err := json.Unmarshal([]byte(erased.out), &e); err != nil || erased.code != exitFailed || e.State != "incomplete" {
		t.Fatalf("%+v: %v", erased, err)
	}
	wantAll(t, erased.err, "job", "quotes the subject", "Sum up: My landlord", "memory-graph erase finish "+e.ID)
	undecided := execute(t, "", "erase", "finish", e.ID, "--address", s.api)
	if undecided.code != exitFailed {
		t.Errorf("finish without a decision: %+v", undecided)
	}
	wantAll(t, undecided.err, "BEGINS", "Sum up: My landlord", "decide this record with --erase ID")
	wantAll(t, s.must(t, "erase", "finish", e.ID, "--dry-run"), "undecided")
	if r := execute(t, "", "erase", "verify", receipt, "--address", s.api); r.code != exitFailed || !strings.Contains(r.err, "is incomplete") {
		t.Errorf("verify: %+v", r)
	}
	wantAll(t, s.must(t, "erase", "list"), "incomplete")
	wantAll(t, s.must(t, "erase", "finish", e.ID, "--erase-all", "--dry-run"), "erase", "job")
	wantAll(t, s.must(t, "export"), "Coimbra")
	wantAll(t, s.must(t, "erase", "finish", e.ID, "--erase-all"), "finishes", e.ID, "done")
	s.must(t, "erase", "verify", receipt, "--user", "ada")
	if export := s.must(t, "export"); strings.Contains(export, "Coimbra") {
		t.Errorf("her words remain: %s", export)
	}
}
