package vault_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/inbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault/vaultserver"
)

// TestAVaultThatLiesIsFoundOut: whatever goes wrong, nobody hears that an archive is safe when it is not.
func TestAVaultThatLiesIsFoundOut(t *testing.T) {
	for name, c := range map[string]struct {
		faults      inbound.Faults
		lies        vaultserver.Lies
		retries     int
		timeout     time.Duration
		store, read error
	}{
		"forgets":         {lies: vaultserver.Lies{Forget: true}, read: vault.ErrNotFound},
		"corrupts":        {lies: vaultserver.Lies{Corrupt: true}, read: archive.ErrDamaged},
		"repeats itself":  {lies: vaultserver.Lies{Repeat: true}}, // it says the truth twice
		"does all twice":  {faults: inbound.Faults{Twice: 1}},
		"fails":           {faults: inbound.Faults{Fail: 1}, store: errAny, read: errAny},
		"breaks off":      {faults: inbound.Faults{Torn: 1}, store: errAny, read: errAny},
		"does not answer": {faults: inbound.Faults{Latency: time.Second}, timeout: 50 * time.Millisecond, store: errAny, read: errAny},
		"is slow":         {faults: inbound.Faults{Latency: time.Millisecond}},
		"has a bad day":   {faults: inbound.Faults{Fail: .1, Torn: .1, Lost: .1, Seed: 3}, retries: 8},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := options(t)
			o.Timeout, o.HTTP.Retries = c.timeout, -1
			if c.retries > 0 {
				o.HTTP.Retries = c.retries
			}
			v := open(t, serve(t, t.TempDir(), c.faults, c.lies), o)
			item := seal(t, "a", "text")
			_, err := v.Store(t.Context(), item)
			is(t, "store", err, c.store)
			is(t, "read back", vault.ReadBack(t.Context(), v, "a", item.Manifest, keyring(t, keyLines[0]), nil), c.read)
		})
	}
}

var errAny = errors.New("any error")

func is(t *testing.T, what string, err, want error) {
	t.Helper()
	if want == errAny && err == nil || want != errAny && !errors.Is(err, want) {
		t.Errorf("%s: %v, want %v", what, err, want)
	}
}

// others is a vault of others: it has the six routes alone, names archives itself, keeps JSON as values, and has a way of its own to answer.
type others struct {
	mu       sync.Mutex
	archives map[string]map[string]any
	batch    func(ids, sessions []string) any
}

func (o *others) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	o.mu.Lock()
	defer o.mu.Unlock()
	id := r.URL.Path[strings.LastIndexByte(r.URL.Path, '/')+1:]
	answer := func(v any) {
		if v == nil {
			return
		}
		if err := json.NewEncoder(w).Encode(v); err != nil {
			panic(err)
		}
	}
	keep := func(entry map[string]any) string {
		name := fmt.Sprint("theirs-", len(o.archives)+1)
		o.archives[name] = entry
		return name
	}
	switch route := r.Method + " " + r.URL.Path; {
	case route == "POST /api/v1/archive" && r.Header.Get("X-Encryption-Enabled") == "true" && r.Header.Get("X-Compression-Enabled") == "true":
		var entry map[string]any
		if json.NewDecoder(r.Body).Decode(&entry) == nil && entry["tags"].([]any)[0] == "session" {
			answer(map[string]any{"archive_id": keep(entry), "status": "stored"})
		}
	case route == "POST /api/v1/archive/batch":
		var all []map[string]any
		var ids, sessions []string
		if json.NewDecoder(r.Body).Decode(&all) == nil {
			for _, entry := range all {
				ids, sessions = append(ids, keep(entry)), append(sessions, entry["session_id"].(string))
			}
			answer(o.batch(ids, sessions))
		}
	case r.Method == "GET" && o.archives[id] != nil:
		answer(o.archives[id])
	case r.Method == "DELETE" && o.archives[id] != nil:
		delete(o.archives, id)
	default:
		http.NotFound(w, r)
	}
}

func TestAVaultOfOthers(t *testing.T) {
	theirs := &others{archives: map[string]map[string]any{}}
	host := httptest.NewServer(theirs)
	defer host.Close()
	v := open(t, host.URL, options(t))
	item := seal(t, "a", "text")
	id := store(t, v, item)
	if id != "theirs-1" {
		t.Errorf("its id is %s", id)
	}
	holds(t, v, id, item, "text")
	items := []vault.Item{seal(t, "b", "text b"), seal(t, "c", "text c"), seal(t, "d", "text d")}
	for name, c := range map[string]struct {
		batch  func(ids, sessions []string) any
		stored []bool
	}{
		"ids":   {func(ids, _ []string) any { return ids }, []bool{true, true, true}},
		"whole": {func(ids, _ []string) any { return map[string]any{"archived": ids, "failed": []any{}, "total": 3} }, []bool{true, true, true}},
		"one failed": {func(ids, sessions []string) any {
			return map[string]any{
				"archived": []any{map[string]string{"archive_id": ids[0]}, map[string]string{"id": ids[2]}},
				"failed":   []any{map[string]string{"session_id": sessions[1], "error": "disk full"}}, "total": 3, "success_count": 2,
			}
		}, []bool{true, false, true}},
		"too few ids": {func(ids, _ []string) any { return ids[:2] }, []bool{false, false, false}},
		"nothing":     {func([]string, []string) any { return map[string]any{} }, []bool{false, false, false}},
		"not a word":  {func([]string, []string) any { return nil }, []bool{false, false, false}},
	} {
		theirs.batch = c.batch
		for i, r := range vault.StoreBatch(t.Context(), v, items) {
			if (r.Err == nil) != c.stored[i] {
				t.Errorf("%s: item %d: %v", name, i, r.Err)
			}
			if r.Err == nil {
				holds(t, v, r.ID, items[i], "text "+items[i].Manifest.ArchiveID)
			}
		}
	}
	for _, err := range v.List(t.Context()) {
		is(t, "list", err, vault.ErrUnsupported)
	}
	is(t, "set manifest", v.SetManifest(t.Context(), id, item.Manifest), vault.ErrUnsupported)
	is(t, "delete", v.Delete(t.Context(), id), nil)
	_, err := v.Stat(t.Context(), id)
	is(t, "stat", err, vault.ErrNotFound)
}
