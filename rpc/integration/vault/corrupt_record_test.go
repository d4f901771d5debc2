package vault_test

import (
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/inbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault/vaultserver"
)

// overwriteRecords replaces the record of each archive in a directory.
func overwriteRecords(t *testing.T, dir, text string) {
	is(t, "overwrite", filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Base(path) != "record" {
			return err
		}
		return os.WriteFile(path, []byte(text), 0o600)
	}), nil)
}

func TestAnArchiveWithACorruptRecordCanBeDeleted(t *testing.T) {
	for _, text := range []string{"", `{"manifest":{"archive_id":"a`, "{}", "[]", "\x00\x00\x00"} {
		dir, served := t.TempDir(), t.TempDir()
		for name, v := range map[string]vault.Vault{
			dir:    open(t, "file://"+dir, vault.Options{}),
			served: open(t, serve(t, served, inbound.Faults{}, vaultserver.Lies{}), options(t)),
		} {
			store(t, v, seal(t, "a", "text"))
			overwriteRecords(t, name, text)
			deletesCorrupt(t, v)
		}

		isCorrupt := make(chan struct{})
		endpoint := faultyS3(t, func(w http.ResponseWriter, r *http.Request) bool {
			select {
			case <-isCorrupt:
				w.Header().Set("Last-Modified", "Thu, 01 Jan 2026 00:00:00 GMT")
			default:
				return false
			}
			return answering(200, text, func(r *http.Request) bool {
				return r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/records/")
			})(w, r)
		})
		v := inBucket(t, endpoint)
		store(t, v, seal(t, "a", "text"))
		close(isCorrupt)
		deletesCorrupt(t, v)
		if left := bucketListing(t, endpoint); strings.Contains(left, "<Key>") {
			t.Errorf("record %q: objects remain: %s", text, left)
		}
	}
}

func deletesCorrupt(t *testing.T, v vault.Vault) {
	t.Helper()
	_, err := v.Stat(t.Context(), "a")
	is(t, "stat", err, archive.ErrDamaged)
	_, _, err = v.Open(t.Context(), "a")
	is(t, "open", err, archive.ErrDamaged)
	before := list(t, v)
	is(t, "delete", v.Delete(t.Context(), "a"), nil)
	if after := list(t, v); len(before) != 1 || len(after) != 0 {
		t.Errorf("the vault lists %q, and after the deletion %q", before, after)
	}
}
