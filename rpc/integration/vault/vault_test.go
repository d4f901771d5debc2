package vault_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/inbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault/vaultserver"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const apiKey = "canary-key-of-the-tests"

// keys are those of the tests, the second one newer.
var keyLines = []string{archive.NewKey(), archive.NewKey()}

func keyring(t *testing.T, lines ...string) *archive.Keyring {
	t.Helper()
	ring, err := archive.ParseKeyring([]byte(strings.Join(lines, "\n")))
	if err != nil {
		t.Fatal(err)
	}
	return ring
}

func open(t *testing.T, where string, o vault.Options) vault.Vault {
	t.Helper()
	v, err := vault.Open(where, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := v.Close(); err != nil {
			t.Error(err)
		}
	})
	return v
}

func directory(t *testing.T) vault.Vault { return open(t, "file://"+t.TempDir(), vault.Options{}) }

// serve starts a vault server, with faults and lies or without, and gives its URL.
func serve(t *testing.T, folder string, faults inbound.Faults, lies vaultserver.Lies) string {
	t.Helper()
	keys, err := inbound.ParseKeys(apiKey)
	if err != nil {
		t.Fatal(err)
	}
	s, err := vaultserver.New(vaultserver.Config{Folder: folder, Keys: keys, Lies: lies})
	if err != nil {
		t.Fatal(err)
	}
	host := httptest.NewServer(faults.Wrap(s))
	t.Cleanup(host.Close)
	return host.URL
}

func honest(t *testing.T) string { return serve(t, t.TempDir(), inbound.Faults{}, vaultserver.Lies{}) }

func options(t *testing.T) vault.Options {
	t.Helper()
	key, err := outbound.NewKey(apiKey)
	if err != nil {
		t.Fatal(err)
	}
	return vault.Options{Key: key, Spool: t.TempDir()}
}

func remote(t *testing.T) vault.Vault { return open(t, honest(t), options(t)) }

// seal makes an archive of a text.
func seal(t *testing.T, id, text string) vault.Item {
	t.Helper()
	s, err := vault.Seal(t.Context(), t.TempDir(), keyring(t, keyLines[0]), func(w io.Writer) (archive.Claims, error) {
		_, err := io.WriteString(w, text)
		return archive.Claims{ArchiveID: id, SessionID: "session of " + id, Revision: 7, ArchivedAt: time.Now(), Nodes: 1}, err
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return vault.Item{Manifest: s.Manifest, Payload: s, RetentionDays: 365, Tags: []string{"test"}}
}

func store(t *testing.T, v vault.Vault, item vault.Item) string {
	t.Helper()
	id, err := v.Store(t.Context(), item)
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// holds says that a vault gives an archive back as it was.
func holds(t *testing.T, v vault.Vault, id string, item vault.Item, text string) {
	t.Helper()
	var got bytes.Buffer
	if err := vault.ReadBack(t.Context(), v, id, item.Manifest, keyring(t, keyLines...), &got); err != nil || got.String() != text {
		t.Errorf("%s holds %d bytes, %v; want %d", id, got.Len(), err, len(text))
	}
}

func list(t *testing.T, v vault.Vault) []string {
	t.Helper()
	ids := []string{}
	for id, err := range v.List(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}

// vaults are all kinds. Each passes the same claims.
var vaults = map[string]func(*testing.T) vault.Vault{
	"directory": directory,
	"http":      remote,
	"s3":        func(t *testing.T) vault.Vault { return inBucket(t, fakeS3(t)) },
	"failover":  func(t *testing.T) vault.Vault { return vault.Failover(remote(t), directory(t)) },
}

// claims are what every vault keeps.
var claims = map[string]func(*testing.T, vault.Vault){
	"what is stored comes back":          storedComesBack,
	"storing twice is storing once":      twiceIsOnce,
	"what is deleted is gone":            deletedIsGone,
	"a key is replaced without payloads": keyIsReplaced,
	"a legal hold keeps archives":        holdKeeps,
	"batches":                            batches,
	"many at once":                       manyAtOnce,
	"wrong items are refused":            wrongItems,
}

func TestVaults(t *testing.T) {
	for kind, make := range vaults {
		for claim, holds := range claims {
			t.Run(kind+"/"+claim, func(t *testing.T) {
				t.Parallel()
				holds(t, make(t))
			})
		}
	}
}

// TestAFolderThatIsNotThereIsNotMade: a volume that is not mounted would be an empty one, and what is put there is gone with the mount.
func TestAFolderThatIsNotThereIsNotMade(t *testing.T) {
	folder := filepath.Join(t.TempDir(), "volume")
	if _, err := vault.Open("file://"+folder, vault.Options{}); err == nil || !strings.Contains(err.Error(), "mount") {
		t.Errorf("it says %v", err)
	}
	if _, err := os.Stat(folder); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the folder is there: %v", err)
	}
}

func storedComesBack(t *testing.T, v vault.Vault) {
	noise := make([]byte, 5<<20+3)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(noise)
	texts := map[string]string{"0196fd1e.42": "What is a heron?", "empty": "", "large": string(noise), "Odd / id?%2F#": "odd"}
	items, ids := map[string]vault.Item{}, map[string]string{}
	for id, text := range texts {
		items[id] = seal(t, id, text)
		ids[id] = store(t, v, items[id])
	}
	for id, text := range texts {
		holds(t, v, ids[id], items[id], text)
		m, err := v.Stat(t.Context(), ids[id])
		if err != nil || !m.SameArchive(items[id].Manifest) {
			t.Errorf("%s: manifest %+v, %v", id, m, err)
		}
	}
	if got := list(t, v); len(got) != len(texts) {
		t.Errorf("it lists %q", got)
	}
	if _, err := v.Stat(t.Context(), "nobody"); !errors.Is(err, vault.ErrNotFound) {
		t.Errorf("stat of what is not there: %v", err)
	}
	if _, _, err := v.Open(t.Context(), "nobody"); !errors.Is(err, vault.ErrNotFound) {
		t.Errorf("open what is not there: %v", err)
	}
}

func twiceIsOnce(t *testing.T, v vault.Vault) {
	first, again, other := seal(t, "a", "text"), seal(t, "a", "text"), seal(t, "a", "other text")
	id := store(t, v, first)
	for _, item := range []vault.Item{first, again} { // again has the same export, and other bytes
		if got := store(t, v, item); got != id {
			t.Errorf("stored again as %s, not %s", got, id)
		}
	}
	if _, err := v.Store(t.Context(), other); !errors.Is(err, vault.ErrConflict) {
		t.Errorf("another export under its id: %v", err)
	}
	holds(t, v, id, again, "text")
	if got := list(t, v); !slices.Equal(got, []string{id}) {
		t.Errorf("it lists %q", got)
	}
}

func deletedIsGone(t *testing.T, v vault.Vault) {
	item := seal(t, "a", "text")
	for range 2 { // its id is free again
		id := store(t, v, item)
		for range 2 {
			if err := v.Delete(t.Context(), id); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := v.Stat(t.Context(), id); !errors.Is(err, vault.ErrNotFound) {
			t.Errorf("after it was deleted: %v", err)
		}
	}
	if got := list(t, v); len(got) > 0 {
		t.Errorf("it lists %q", got)
	}
}

func keyIsReplaced(t *testing.T, v vault.Vault) {
	item, stranger := seal(t, "a", "text"), seal(t, "b", "text")
	id := store(t, v, item)
	m, err := item.Manifest.Rewrap(t.Context(), keyring(t, keyLines[1], keyLines[0]))
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := v.SetManifest(t.Context(), id, m); err != nil {
			t.Fatal(err)
		}
	}
	if err := vault.ReadBack(t.Context(), v, id, item.Manifest, keyring(t, keyLines[1]), nil); err != nil {
		t.Errorf("with the new key alone: %v", err)
	}
	if err := v.SetManifest(t.Context(), id, stranger.Manifest); !errors.Is(err, vault.ErrConflict) {
		t.Errorf("the manifest of another archive: %v", err)
	}
	if err := v.SetManifest(t.Context(), "nobody", m); err == nil {
		t.Error("a manifest without an archive is taken")
	}
}

func holdKeeps(t *testing.T, v vault.Vault) {
	item := seal(t, "a", "text")
	id := store(t, v, item)
	hold, err := v.CreatePolicy(t.Context(), vault.Policy{PolicyID: "case 12/7", ComplianceLevel: "standard", LegalHold: true})
	if err != nil {
		t.Fatal(err)
	}
	normal, err := v.CreatePolicy(t.Context(), vault.Policy{PolicyID: "standard", RetentionDays: 365, AutoDelete: true, ComplianceLevel: "standard"})
	if err != nil {
		t.Fatal(err)
	}
	if err := v.ApplyPolicy(t.Context(), id, hold); err != nil {
		t.Fatal(err)
	}
	if err := v.Delete(t.Context(), id); !errors.Is(err, vault.ErrHeld) {
		t.Errorf("deleted under a legal hold: %v", err)
	}
	holds(t, v, id, item, "text")
	if err := v.ApplyPolicy(t.Context(), id, normal); err != nil {
		t.Fatal(err)
	}
	if err := v.Delete(t.Context(), id); err != nil {
		t.Errorf("the hold is lifted, but: %v", err)
	}
	if err := v.ApplyPolicy(t.Context(), id, normal); !errors.Is(err, vault.ErrNotFound) {
		t.Errorf("a policy for what is gone: %v", err)
	}
	if _, err := v.CreatePolicy(t.Context(), vault.Policy{PolicyID: "x", ComplianceLevel: "strict"}); err == nil || !strings.Contains(err.Error(), "compliance_level") {
		t.Errorf("a level that there is not: %v", err)
	}
}

// manyItems are more than one request takes. All kinds of vaults get the same: making them costs more than storing them.
var manyItems = sync.OnceValues(func() (items []vault.Item, err error) {
	ring, err := archive.ParseKeyring([]byte(keyLines[0]))
	if err != nil {
		return nil, err
	}
	for i := range vault.MaxBatch + 3 {
		var payload bytes.Buffer
		w, err := archive.NewWriter(&payload, ring)
		if err != nil {
			return nil, err
		}
		if _, err := fmt.Fprint(w, "text ", i); err != nil {
			return nil, err
		}
		id := fmt.Sprint("batch-", i)
		m, err := w.Seal(context.Background(), archive.Claims{ArchiveID: id, SessionID: "session of " + id, ArchivedAt: time.Now()})
		if err != nil {
			return nil, err
		}
		items = append(items, vault.Item{Manifest: m, Payload: bytes.NewReader(payload.Bytes())})
	}
	return items, nil
})

func batches(t *testing.T, v vault.Vault) {
	items, err := manyItems()
	if err != nil {
		t.Fatal(err)
	}
	store(t, v, items[5])
	store(t, v, seal(t, "batch-7", "another text"))
	results := storeAtOnce(t, v, items)
	for i, r := range results {
		if i == 7 {
			is(t, "another archive has its id", r.Err, vault.ErrConflict)
			continue
		}
		if r.Err != nil {
			t.Fatalf("%d: %v", i, r.Err)
		}
		if i%20 == 0 {
			holds(t, v, r.ID, items[i], fmt.Sprint("text ", i))
		}
	}
	if got := list(t, v); len(got) != len(items) {
		t.Errorf("it lists %d", len(got))
	}
}

// storeAtOnce has a caller for each item.
func storeAtOnce(t *testing.T, v vault.Vault, items []vault.Item) []vault.Result {
	results := make([]vault.Result, len(items))
	var all sync.WaitGroup
	for i, item := range items {
		all.Go(func() { results[i].ID, results[i].Err = v.Store(t.Context(), item) })
	}
	all.Wait()
	return results
}

func manyAtOnce(t *testing.T, v vault.Vault) {
	items := []vault.Item{seal(t, "a", "text"), seal(t, "b", "text"), seal(t, "c", "text")}
	var all sync.WaitGroup
	for i := range 12 {
		all.Go(func() {
			item := items[i%len(items)]
			id, err := v.Store(t.Context(), item)
			if err == nil {
				err = vault.ReadBack(t.Context(), v, id, item.Manifest, keyring(t, keyLines[0]), nil)
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
	if got := list(t, v); len(got) != len(items) {
		t.Errorf("it lists %q", got)
	}
}

func wrongItems(t *testing.T, v vault.Vault) {
	good := seal(t, "a", "text")
	short, negative, nameless := good, good, good
	short.Payload = strings.NewReader("short")
	negative.RetentionDays = -1
	nameless.Manifest.ArchiveID = ""
	for want, item := range map[string]vault.Item{"payload of 5 bytes": short, "retention_days": negative, "archive_id is missing": nameless} {
		if _, err := v.Store(t.Context(), item); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if got := list(t, v); len(got) > 0 {
		t.Errorf("it lists %q", got)
	}
}

func TestOpenNamesWhatIsWrong(t *testing.T) {
	for where, want := range map[string]string{
		"https://vault.example.org": "the key is missing",
		"http://127.0.0.1:1":        "the key is missing",
		"file://relative/folder":    "file:///path",
		"ftp://host":                `unsupported URL scheme "ftp"`,
		"s3://":                     "s3://bucket",
		"s3://bucket":               "credentials",
		"/a/folder":                 "unsupported URL scheme",
		"http://%zz" + apiKey:       "invalid URL",
	} {
		if _, err := vault.Open(where, vault.Options{}); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), apiKey) {
			t.Errorf("%s: %v, want %q", where, err, want)
		}
	}
}

// TestNothingStaysBehind: neither an archive that is on its way nor one that was read leaves a file.
func TestNothingStaysBehind(t *testing.T) {
	o := options(t)
	v := open(t, honest(t), o)
	noise := make([]byte, 1<<20) // which is kept in a file
	_, _ = rand.NewChaCha8([32]byte{2}).Read(noise)
	item := seal(t, "a", string(noise))
	holds(t, v, store(t, v, item), item, string(noise))
	if left, err := filepath.Glob(filepath.Join(o.Spool, "*")); err != nil || len(left) > 0 {
		t.Errorf("left are %v, %v", left, err)
	}
	if _, err := os.Stat(o.Spool); err != nil {
		t.Error(err)
	}
}

// TestALargeArchiveTakesLittleMemory on its way to a vault and back, with the vault in the same process.
func TestALargeArchiveTakesLittleMemory(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(100)) // the peak includes garbage, so it depends on GOGC
	const most = 32 << 20
	for kind, v := range map[string]vault.Vault{"directory": directory(t), "http": remote(t)} {
		runtime.GC()
		var before, now runtime.MemStats
		runtime.ReadMemStats(&before)
		var peak uint64
		done, watched := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(watched)
			tick := time.NewTicker(50 * time.Millisecond) // each look stops the world
			defer tick.Stop()
			for {
				runtime.ReadMemStats(&now)
				peak = max(peak, now.HeapInuse-min(before.HeapInuse, now.HeapInuse))
				select {
				case <-tick.C:
				case <-done:
					return
				}
			}
		}()
		random := rand.NewChaCha8([32]byte{3})
		sealed, err := vault.Seal(t.Context(), t.TempDir(), keyring(t, keyLines[0]), func(w io.Writer) (archive.Claims, error) {
			_, err := io.CopyN(w, random, 2*most)
			return archive.Claims{ArchiveID: "large", SessionID: "s", ArchivedAt: time.Now()}, err
		})
		if err != nil {
			t.Fatal(err)
		}
		id := store(t, v, vault.Item{Manifest: sealed.Manifest, Payload: sealed})
		if err := vault.ReadBack(t.Context(), v, id, sealed.Manifest, keyring(t, keyLines[0]), nil); err != nil {
			t.Error(err)
		}
		close(done)
		<-watched
		if err := sealed.Close(); err != nil {
			t.Error(err)
		}
		t.Logf("%s: at most %d MB for an archive of %d MB", kind, peak>>20, sealed.Size()>>20)
		if peak > most {
			t.Errorf("%s: it took %d MB", kind, peak>>20)
		}
	}
}

// dead is an address where nobody listens.
func dead(t *testing.T) string {
	t.Helper()
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer lis.Close()
	return "http://" + lis.Addr().String()
}

// TestASecondVaultTakesOver when the first has failed too often, not at its first failure.
func TestASecondVaultTakesOver(t *testing.T) {
	o := options(t)
	o.HTTP.Retries = -1
	t.Run("http", func(t *testing.T) { takesOver(t, open(t, dead(t), o)) })
	t.Run("s3", func(t *testing.T) { takesOver(t, inBucket(t, dead(t))) })
}

func takesOver(t *testing.T, first vault.Vault) {
	second := directory(t)
	v := vault.Failover(first, second)
	item := seal(t, "a", "text")
	failures := 0
	for {
		id, err := v.Store(t.Context(), item)
		if err == nil {
			holds(t, v, id, item, "text")
			break
		}
		if failures++; failures > 20 {
			t.Fatal("the second never takes over: ", err)
		}
	}
	if failures == 0 {
		t.Error("it took over at the first failure")
	}
	store(t, v, seal(t, "b", "text"))
	if got := list(t, second); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("the second has %q", got)
	}
	// The first may have what the second has not.
	if _, err := v.Stat(t.Context(), "nobody"); err == nil || errors.Is(err, vault.ErrNotFound) {
		t.Errorf("with one vault away it says: %v", err)
	}
	if err := v.Delete(t.Context(), "a"); err == nil {
		t.Error("it is said to be gone from a vault that has not answered")
	}
}

// TestArchivesGoTogether: those that are handed over while the vault is busy go by one request, unless it has no route for many.
func TestArchivesGoTogether(t *testing.T) {
	for name, c := range map[string]struct {
		answers  int // to a request for many, when it takes none
		requests []string
	}{
		"a vault":                  {requests: []string{"/api/v1/archive", "/api/v1/archive", "/api/v1/archive/batch"}},
		"a vault without a route":  {answers: http.StatusNotFound, requests: append(slices.Repeat([]string{"/api/v1/archive"}, 9), "/api/v1/archive/batch")},
		"a vault that fails there": {answers: http.StatusGatewayTimeout, requests: append(slices.Repeat([]string{"/api/v1/archive"}, 9), "/api/v1/archive/batch")},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var mu sync.Mutex
			var requests []string
			heard, busy := make(chan struct{}, 10), make(chan struct{})
			ours, err := url.Parse(honest(t))
			if err != nil {
				t.Fatal(err)
			}
			behind := httputil.NewSingleHostReverseProxy(ours)
			host := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodPost {
					mu.Lock()
					requests = append(requests, r.URL.Path)
					mu.Unlock()
					heard <- struct{}{}
					<-busy
				}
				if c.answers != 0 && strings.HasSuffix(r.URL.Path, "/batch") {
					w.WriteHeader(c.answers)
					return
				}
				behind.ServeHTTP(w, r)
			}))
			t.Cleanup(host.Close)
			v := open(t, host.URL, options(t))
			var all sync.WaitGroup
			for i := range 9 {
				item := seal(t, fmt.Sprint(i), "text")
				all.Go(func() {
					id, err := v.Store(t.Context(), item)
					if err != nil {
						t.Error(err)
					}
					holds(t, v, id, item, "text")
				})
				if i < 2 { // these go alone, and keep the vault busy
					<-heard
				}
			}
			for vault.Waiting(v) < 7 {
				runtime.Gosched()
			}
			close(busy)
			all.Wait()
			slices.Sort(requests)
			if !slices.Equal(requests, c.requests) {
				t.Errorf("the vault has heard %q", requests)
			}
		})
	}
}
