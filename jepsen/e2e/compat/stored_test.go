package compat

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A fixture is a directory under testdata/stored with what one release stored and what it served from that:
//
//	stored.zip   node/       a data directory left by kill -9
//	             cluster/    the directories of three nodes, left by kill -9
//	             backup/     a full backup of node/ and two increments
//	             vault/      encrypted archives, which archive.key opens
//	             encrypted/  a data directory with a tenant, left by kill -9, which data.key opens
//	             encrypted-backup/, tenant.key: a backup of it with one increment, and the tenant's API key
//	             pieces/     a data directory with a large call and item of the Python package
//	             clinic/     a data directory with an open alert and a local vector; also clinic-backup/ and alert.json
//	             advice/     a data directory with an incomplete erasure; also advice-backup/, its receipt and the imported files
//	             plugins/    a signed Go plugin, which plugin.key.pub verifies
//	             receipt.json, export.jsonl
//	*.txt        transcripts: client commands and GET requests, each followed by the JSON that the release printed
const fixtures = "testdata/stored"

// erasedSubject is the subject of the receipt.
const erasedSubject = "user=erased@example.com"

// timeless turns off what depends on the age of the data or on the free disk space.
var timeless = []string{"--event-retention-age", "0", "--archive-after", "0", "--disk-reserve", "0", "--plugin-timeout", "30s"}

func vaultArgs(dir string) []string {
	return slices.Concat(timeless, []string{"--vault-url", "file://" + dir + "/vault", "--archive-key-file", dir + "/archive.key"})
}

// checks are what the current binary does with a fixture. A name begins with the directory that the check starts from.
var checks = map[string]func(*testing.T, fixture){
	"node": openNode, "node/encrypted": encryptNode, "node/continued": continueNode, "cluster": openCluster,
	"backup": openBackup, "export": openExport, "plugin": openPlugin,
	"encrypted": openEncrypted, "encrypted-backup": openEncryptedBackup, "node/shop": continueShop, "node/desk": continueDesk,
	"node/lab": continueLab, "node/kiosk": continueKiosk, "node/hotel": continueHotel, "node/spa": continueSpa,
	"node/indexes": reuseIndexes, "clinic": openClinic, "clinic-backup": openClinicBackup,
	"advice": openAdvice, "advice-backup": openAdviceBackup,
}

// checksOf names the checks of each release. A compiled plugin takes 1 MB, so only a release that changed the plugin SDK
// has one.
var checksOf = map[string][]string{
	"fab1516":  {"node", "node/encrypted", "cluster", "backup", "export", "plugin"},
	"6c8e0beb": {"node", "node/continued", "cluster", "backup", "export", "encrypted", "encrypted-backup"},
	"c65036f9": {"node", "node/continued", "node/shop", "cluster", "backup", "export", "encrypted", "encrypted-backup"},
	"3b05c07a": {"node", "node/continued", "node/shop", "node/desk", "cluster", "backup", "export", "encrypted", "encrypted-backup"},
	"67b3b85f": {
		"node", "node/continued", "node/shop", "node/desk", "node/lab", "node/indexes",
		"cluster", "backup", "export", "encrypted", "encrypted-backup",
	},
	"a38c40fb": {
		"node", "node/continued", "node/shop", "node/desk", "node/lab", "node/kiosk", "node/indexes",
		"cluster", "backup", "export", "encrypted", "encrypted-backup",
	},
	"f8cbc6dc": {
		"node", "node/continued", "node/shop", "node/desk", "node/lab", "node/kiosk", "node/hotel", "node/indexes",
		"cluster", "backup", "export", "encrypted", "encrypted-backup",
	},
	"59ba46f4": {
		"node", "node/continued", "node/shop", "node/desk", "node/lab", "node/kiosk", "node/hotel", "node/spa", "node/indexes",
		"cluster", "backup", "export", "encrypted", "encrypted-backup",
	},
	"6ce41e05": {
		"node", "node/continued", "node/shop", "node/desk", "node/lab", "node/kiosk", "node/hotel", "node/spa", "node/indexes",
		"cluster", "backup", "export", "encrypted", "encrypted-backup", "clinic", "clinic-backup",
	},
	"4a90c0ce": {
		"node", "node/continued", "node/shop", "node/desk", "node/lab", "node/kiosk", "node/hotel", "node/spa", "node/indexes",
		"cluster", "backup", "export", "encrypted", "encrypted-backup", "clinic", "clinic-backup", "advice", "advice-backup",
	},
}

// TestStoredDataOpens runs the current binary on the fixture of every release.
func TestStoredDataOpens(t *testing.T) {
	releases, err := os.ReadDir(fixtures)
	if err != nil || len(releases) != len(checksOf) {
		t.Fatalf("%s has %d fixtures, want %d: %v", fixtures, len(releases), len(checksOf), err)
	}
	for release, names := range checksOf {
		for _, name := range names {
			t.Run(release+"/"+name, func(t *testing.T) {
				t.Parallel()
				checks[name](t, unpack(t, filepath.Join(fixtures, release), strings.Split(name, "/")[0]))
			})
		}
	}
}

// openNode also covers the receipt, the archive and the installed plugin, which belong to that node's graph.
func openNode(t *testing.T, f fixture) {
	current.run(t, "check", "--data-dir", f.dir+"/node")
	node := current.startNode(t, f.dir+"/node", vaultArgs(f.dir)...)
	client := current.at(node.Address())
	f.expect(t, client, "node.txt")
	client.run(t, "erase", "verify", f.dir+"/receipt.json", "--subject", erasedSubject)

	archived := values(t, client.run(t, "archive", "list", "-o", "json"))[0]
	for _, session := range list(archived, "archives") {
		if field(session, "archive_id") == "" { // it is listed for its hold
			continue
		}
		client.run(t, "archive", "verify", field(session, "session_id").(string))
		client.run(t, "archive", "restore", field(session, "session_id").(string))
	}
	f.expect(t, client, "archived.txt")

	expectRefusal(t, client, "a secret", "holds a secret")
	must(t, node.Stop(t.Context()))
	current.run(t, "check", "--data-dir", f.dir+"/node")
}

// encryptNode starts the released data directory with a key, and expects the same answers once no plaintext is left.
func encryptNode(t *testing.T, f fixture) {
	key := []string{"--encryption-key-file", writeFile(t, f.dir+"/data.key", current.run(t, "encryption", "keygen"))}
	node := current.startNode(t, f.dir+"/node", append(vaultArgs(f.dir), key...)...)
	client := current.at(node.Address())
	status := values(t, client.run(t, "encryption", "status", "--wait", "--timeout", "5m", "-o", "json"))[0]
	if member := field(status, "members").([]any)[0]; field(member, "state") != "encrypted" {
		t.Errorf("status is %v", status)
	}
	f.expect(t, client, "node.txt")
	must(t, node.Stop(t.Context()))
	current.run(t, append([]string{"check", "--data-dir", f.dir + "/node"}, key...)...)
}

func encryptedArgs(dir string) []string {
	return slices.Concat(timeless, []string{"--encryption-key-file", dir + "/data.key"})
}

// openEncrypted continues a tenant's records with the API key that the release issued.
func openEncrypted(t *testing.T, f fixture) {
	check := []string{"check", "--data-dir", f.dir + "/encrypted", "--encryption-key-file", f.dir + "/data.key"}
	current.run(t, check...)
	node := current.startNode(t, f.dir+"/encrypted", slices.Concat(encryptedArgs(f.dir), embeddingArgs(t, false))...)
	key := readFile(t, f.dir+"/tenant.key")
	tenant, operator := api{node.Address(), key}, current.at(node.Address())
	continueTraces(t, tenant, "ada")
	f.expect(t, operator, "encrypted.txt", "tenant", "key", "memory", "context")
	f.expectAsTenant(t, operator)
	continueUser(t, tenant, "ada")
	if sessions := list(api{address: node.Address()}.get(t, "/v1/sessions"), "sessions"); len(sessions) > 0 {
		t.Errorf("the default tenant has the sessions %v, want none", sessions)
	}
	eraseUser(t, tenant, operator.with("MEMORY_GRAPH_API_KEY="+key), "ada")
	operator.run(t, "audit", "verify")
	must(t, node.Stop(t.Context()))
	current.run(t, check...)
}

func openEncryptedBackup(t *testing.T, f fixture) {
	current.run(t, "backup", "restore", "--follow", f.dir+"/encrypted-backup", "--data-dir", f.dir+"/restored",
		"--encryption-key-file", f.dir+"/data.key")
	operator := current.at(current.startNode(t, f.dir+"/restored", encryptedArgs(f.dir)...).Address())
	f.expect(t, operator, "encrypted.txt")
	f.expectAsTenant(t, operator)
}

// expectAsTenant repeats the tenant's reads of its level 3 records.
func (f fixture) expectAsTenant(t *testing.T, operator program) {
	if slices.Contains(checksOf[filepath.Base(f.source)], "node/shop") {
		f.expect(t, operator.with("MEMORY_GRAPH_API_KEY="+readFile(t, f.dir+"/tenant.key")), "tenant.txt")
	}
}

func openCluster(t *testing.T, f fixture) {
	c := current.newCluster(t, f.dir+"/cluster", timeless...)
	must(t, c.StartElsewhere(bounded(t)))
	must(t, c.AwaitWhole(bounded(t)))
	expectServingLevel(t, c)
	// n3 replays entries that n1 and n2 applied with the released binary, so equal digests mean that both apply alike.
	must(t, c.AwaitSameDigest(bounded(t)))
	for _, address := range c.Addresses() {
		f.expect(t, current.at(address), "cluster.txt")
	}
	current.at(c.Addresses()...).retry(t, "session", "create")
}

func openBackup(t *testing.T, f fixture) {
	current.run(t, "backup", "verify", f.dir+"/backup")
	current.run(t, "backup", "restore", "--follow", f.dir+"/backup", "--data-dir", f.dir+"/restored", "--allow-missing-receipts")
	node := current.startNode(t, f.dir+"/restored", vaultArgs(f.dir)...)
	f.expect(t, current.at(node.Address()), "node.txt", "export", "session", "query", "edge", "template", "archive",
		"context", "why", "memory", "price", "usage", "GET")
}

func openExport(t *testing.T, f fixture) {
	client := current.at(current.startNode(t, t.TempDir(), timeless...).Address())
	client.run(t, "import", "--strict", f.dir+"/export.jsonl")
	f.expect(t, client, "node.txt", "export")
}

func openPlugin(t *testing.T, f fixture) {
	args := slices.Concat(timeless, []string{"--plugin-dirs", f.dir + "/plugins", "--plugin-keys", f.dir + "/plugin.key.pub"})
	client := current.at(current.startNode(t, t.TempDir(), args...).Address())
	client.retry(t, "plugin", "enable", "starter")
	expectRefusal(t, client, "confidential", "has a word that may not be stored")
	out, err := addPrompt(t, client, "hello")
	must(t, err)
	if got := field(values(t, out)[0], "prompt", "metadata", "custom", "length"); got != "5" {
		t.Errorf("the plugin set the length to %v, want 5:\n%s", got, out)
	}
}

// addPrompt adds a prompt to a new session.
func addPrompt(t *testing.T, client program, content string) (string, error) {
	session := field(values(t, client.run(t, "session", "create", "-o", "json"))[0], "id")
	prompt := fmt.Sprintf(`{"prompt": {"session_id": %q, "content": %q}}`, session, content)
	return client.try(t, "node", "create", "-o", "json", "-f", writeFile(t, filepath.Join(t.TempDir(), "node.json"), prompt))
}

// expectRefusal waits until a plugin, which may still be loading, refuses a prompt for the given reason.
func expectRefusal(t *testing.T, client program, content, reason string) {
	t.Helper()
	var err error
	eventually(t, stepTimeout, func() bool {
		_, err = addPrompt(t, client, content)
		return err == nil || strings.Contains(err.Error(), reason)
	})
	if err == nil || !strings.Contains(err.Error(), reason) {
		t.Errorf("prompt %q: got %v, want the plugin's refusal %q", content, err, reason)
	}
}

// fixture is an unpacked fixture: source holds the transcripts, dir a private copy of the stored files.
type fixture struct{ source, dir string }

// unpack skips the data directories, which are large, except for the one that is named.
func unpack(t *testing.T, source, name string) fixture {
	archive, err := zip.OpenReader(filepath.Join(source, "stored.zip"))
	must(t, err)
	defer archive.Close()
	dir := t.TempDir()
	dataDirs := []string{"node", "cluster", "encrypted", "pieces", "clinic", "advice"}
	for _, file := range archive.File {
		if top, _, _ := strings.Cut(file.Name, "/"); top != name && slices.Contains(dataDirs, top) {
			continue
		}
		path := filepath.Join(dir, file.Name)
		if file.FileInfo().IsDir() {
			must(t, os.MkdirAll(path, 0o700))
			continue
		}
		data, err := fs.ReadFile(archive, file.Name)
		must(t, err)
		// Raft's files are mostly preallocated space. Writing them sparse saves 16 MB of disk writes each.
		writeFile(t, path, string(bytes.TrimRight(data, "\x00")))
		must(t, os.Truncate(path, int64(len(data))))
	}
	return fixture{source, dir}
}

// expect repeats the commands of a transcript, or only those that begin with the given words, and compares the output.
func (f fixture) expect(t *testing.T, client program, transcript string, only ...string) {
	t.Helper()
	var compared int
	for _, entry := range strings.Split("\n"+readFile(t, filepath.Join(f.source, transcript)), "\n$ ")[1:] {
		command, output, _ := strings.Cut(entry, "\n")
		args := strings.Fields(command)
		if len(only) > 0 && !slices.Contains(only, args[0]) {
			continue
		}
		compared++
		want := values(t, output)
		if filepath.Base(f.source) == "c65036f9" && strings.HasPrefix(command, "GET /api/public/traces/0000") {
			// This release wrongly left the score of a call out of the shop's OTLP trace.
			ofCall := map[string]any{"name": "stars", "value": json.Number("2"), "traceId": field(want[0], "id")}
			object(want[0])["scores"] = append(list(want[0], "scores"), ofCall)
		}
		if strings.HasPrefix(command, "GET /v1/calls?") {
			clearExtractionTraces(list(want[0], "calls"))
		}
		for _, d := range differences("", want, client.read(t, command)) {
			t.Errorf("%s: %s: %s", transcript, command, d)
		}
	}
	if compared == 0 {
		t.Errorf("%s has no command to compare", transcript)
	}
}

// clearExtractionTraces corrects a list of calls from release 0.4.0, which wrongly showed each call of extraction as a trace.
func clearExtractionTraces(calls []any) {
	for _, call := range calls {
		if field(call, "agent") == "memory-extraction" {
			object(call)["listed_trace_id"] = ""
		}
	}
}

// values decodes a stream of JSON values. It drops what describes the server and not the data: the header of an export,
// the date of its list prices, and whether a usage report came from a scan.
func values(t *testing.T, text string) (all []any) {
	t.Helper()
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	for {
		var value any
		err := decoder.Decode(&value)
		if errors.Is(err, io.EOF) {
			return all
		}
		must(t, err)
		delete(object(value), "scanned")
		delete(object(value), "default_prices_date")
		if field(value, "memory_graph_export") == nil {
			all = append(all, value)
		}
	}
}

// field follows a path of keys through JSON objects, and returns nil if there is no such field.
func field(value any, path ...string) any {
	for _, key := range path {
		object, _ := value.(map[string]any)
		value = object[key]
	}
	return value
}

// differences compares decoded JSON. The only difference that it allows is a field that a later release has added.
// Subject digests must be absent: release 6c8e0beb returned them, against its documentation.
func differences(path string, want, got any) (found []string) {
	switch want := want.(type) {
	case map[string]any:
		if got, ok := got.(map[string]any); ok {
			for key, value := range want {
				if key == "subject_digests" {
					if digests, _ := got[key].([]any); len(digests) > 0 {
						found = append(found, path+" has subject digests")
					}
					continue
				}
				found = append(found, differences(path+"."+key, value, got[key])...)
			}
			return found
		}
	case []any:
		if got, ok := got.([]any); ok {
			if len(got) != len(want) {
				return []string{fmt.Sprintf("%s has %d records, want %d", path, len(got), len(want))}
			}
			for i := range want {
				found = append(found, differences(fmt.Sprintf("%s[%d]", path, i), want[i], got[i])...)
			}
			return found
		}
	default:
		if got == want {
			return nil
		}
	}
	return []string{fmt.Sprintf("%s is %v, want %v", path, got, want)}
}

func TestRecordComparisonReportsChanges(t *testing.T) {
	const served = `{"id": "a", "tags": ["x"], "usage": {"tokens": 9007199254740993}} {"id": "b"}`
	for _, c := range []struct {
		name, old, new string
		reported       bool
	}{
		{"added field", `"id": "b"`, `"id": "b", "new": 1`, false},
		{"lost record", `{"id": "b"}`, ``, true},
		{"extra record", `{"id": "b"}`, `{"id": "b"} {"id": "c"}`, true},
		{"lost field", `"tags": ["x"],`, ``, true},
		{"changed element", `"x"`, `"y"`, true},
		{"changed type", `"a"`, `["a"]`, true},
		{"changed number", `993`, `992`, true},
	} {
		got := differences("", values(t, served), values(t, strings.Replace(served, c.old, c.new, 1)))
		if (len(got) > 0) != c.reported {
			t.Errorf("%s: got %q, want a report: %v", c.name, got, c.reported)
		}
	}
}
