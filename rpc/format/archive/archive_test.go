package archive

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/jsonstream"
)

var update = flag.Bool("update", false, "write the golden archive anew: only for a new version of the format")

var megabytes = flag.Int("megabytes", 100, "how large the large archive is")

// Keys of the tests, and of the golden archive.
const (
	oldKey = "b2xkIGtleSBvZiB0ZXN0cywgMzIgYnl0ZXMgbG9uZyE="
	newKey = "6e6577206b6579206f662074657374732c203332206279746573206c6f6e6721"
)

func ring(t testing.TB, keys ...string) *Keyring {
	t.Helper()
	r, err := ParseKeyring([]byte(strings.Join(keys, "\n")))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

var claims = Claims{
	ArchiveID: "0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11.42", SessionID: "0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11", Revision: 1<<63 + 1,
	ArchivedAt: time.Date(2026, 12, 21, 5, 0, 0, 7, time.UTC), SessionCreatedAt: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC),
	Policy: "standard", Nodes: 3, Edges: 2,
}

// seal archives a text.
func seal(t testing.TB, text []byte, keys Keys) (Manifest, []byte) {
	t.Helper()
	var out bytes.Buffer
	w, err := NewWriter(&out, keys)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(text); err != nil {
		t.Fatal(err)
	}
	m, err := w.Seal(t.Context(), claims)
	if err != nil {
		t.Fatal(err)
	}
	return m, out.Bytes()
}

// document is an archive as one JSON object.
func document(t testing.TB, m Manifest, payload []byte) []byte {
	t.Helper()
	r, n, err := Document(m, bytes.NewReader(payload))
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(r)
	if err != nil || int64(len(text)) != n || !json.Valid(text) {
		t.Fatalf("%d bytes instead of %d, or no JSON: %v", len(text), n, err)
	}
	return text
}

func open(m Manifest, payload []byte, keys Keys) ([]byte, error) {
	r, err := NewReader(context.Background(), m, bytes.NewReader(payload), keys)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

// noise does not compress, so that there are as many segments as there should be.
func noise(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(b)
	return b
}

func TestWhatIsArchivedComesBack(t *testing.T) {
	keys := ring(t, newKey)
	for _, n := range []int{0, 1, 1000, segmentBytes - 100, segmentBytes, 3*segmentBytes + 17} {
		text := noise(n)
		m, payload := seal(t, text, keys)
		if got, err := open(m, payload, keys); err != nil || !bytes.Equal(got, text) {
			t.Errorf("%d bytes: got %d, %v", n, len(got), err)
		}
		if m.ExportBytes != int64(n) || m.PayloadBytes != int64(len(payload)) || m.Claims != claims {
			t.Errorf("manifest %+v", m)
		}
	}
}

func TestAnArchiveIsADocument(t *testing.T) {
	keys := ring(t, newKey)
	text := noise(100_001)
	m, payload := seal(t, text, keys)
	doc := document(t, m, payload)
	read := func(doc []byte) ([]byte, error) {
		from := jsonstream.NewReader(bytes.NewReader(doc))
		m, body, err := ReadDocument(from)
		if err != nil {
			return nil, err
		}
		payload, err := io.ReadAll(body)
		if err != nil {
			return nil, err
		}
		if err := from.End(); err != nil {
			return nil, err
		}
		return open(m, payload, keys)
	}
	if got, err := read(doc); err != nil || !bytes.Equal(got, text) {
		t.Errorf("got %d bytes, %v", len(got), err)
	}
	// A vault may write it anew in its own way.
	var parts map[string]any
	if err := json.Unmarshal(doc, &parts); err != nil {
		t.Fatal(err)
	}
	parts["extra"] = []any{"x"}
	again, err := json.MarshalIndent(parts, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := read(again); err != nil || !bytes.Equal(got, text) {
		t.Errorf("written anew: got %d bytes, %v", len(got), err)
	}
	for cut := range len(doc) {
		if cut < 1500 || cut > len(doc)-10 {
			if _, err := read(doc[:cut]); err == nil {
				t.Fatalf("cut at %d of %d it is taken", cut, len(doc))
			}
		}
	}
	for _, bad := range []string{`{}`, `[]`, `{"format":"mg-archive/2","payload":""}`, `{"format":"mg-archive/1","payload":""}`, `{"manifest":{}}`} {
		if _, err := read([]byte(bad)); !errors.Is(err, ErrFormat) {
			t.Errorf("%s: %v", bad, err)
		}
	}
}

func TestEveryChangeIsFoundAndNamed(t *testing.T) {
	keys := ring(t, newKey)
	text := noise(3 * segmentBytes)
	m, payload := seal(t, text, keys)
	other, stranger := seal(t, text, keys)
	second, third := payload[segmentBytes:2*segmentBytes], payload[2*segmentBytes:3*segmentBytes]
	rewritten := m // as by somebody who can count, but has no key
	rewritten.PayloadBytes -= segmentBytes
	foreign := m
	foreign.WrappedKey, foreign.KeyID = other.WrappedKey, other.KeyID
	flipped := func(at int) []byte {
		b := slices.Clone(payload)
		b[at] ^= 1
		return b
	}
	with := func(change func(*Manifest)) Manifest {
		c := m
		change(&c)
		return c
	}
	for name, c := range map[string]struct {
		m       Manifest
		payload []byte
		kind    error
		want    string
	}{
		"empty":                   {m, nil, ErrDamaged, "ends after 0 of"},
		"cut":                     {m, payload[:len(payload)-1], ErrDamaged, "the payload ends after"},
		"cut between segments":    {m, payload[:2*segmentBytes], ErrDamaged, fmt.Sprintf("the payload ends after %d of", 2*segmentBytes)},
		"longer":                  {m, append(slices.Clone(payload), 0), ErrDamaged, "longer than"},
		"first byte":              {m, flipped(0), ErrDamaged, "cannot be decrypted"},
		"salt":                    {m, flipped(5), ErrDamaged, "cannot be decrypted"},
		"middle":                  {m, flipped(segmentBytes + 5), ErrDamaged, fmt.Sprintf("cannot be decrypted near byte %d", 2*segmentBytes/10)},
		"last byte":               {m, flipped(len(payload) - 1), ErrDamaged, "cannot be decrypted"},
		"reordered":               {m, slices.Concat(payload[:segmentBytes], third, second, payload[3*segmentBytes:]), ErrDamaged, "cannot be decrypted"},
		"a segment twice":         {m, slices.Concat(payload[:segmentBytes], second, second, payload[3*segmentBytes:]), ErrDamaged, "cannot be decrypted"},
		"payload of another":      {m, stranger, ErrDamaged, "cannot be decrypted"},
		"cut with its manifest":   {rewritten, payload[:len(payload)-segmentBytes], ErrDamaged, "manifest of"},
		"key of another":          {foreign, payload, ErrDamaged, "wrapped_key belongs to another archive"},
		"session":                 {with(func(m *Manifest) { m.SessionID = "other" }), payload, ErrDamaged, "manifest of"},
		"digest":                  {with(func(m *Manifest) { m.ExportSHA256 = strings.Repeat("0", 64) }), payload, ErrDamaged, "manifest of"},
		"count":                   {with(func(m *Manifest) { m.Nodes++ }), payload, ErrDamaged, "manifest of"},
		"time":                    {with(func(m *Manifest) { m.SessionUpdatedAt = m.ArchivedAt }), payload, ErrDamaged, "manifest of"},
		"wrapped key":             {with(func(m *Manifest) { m.WrappedKey = slices.Clone(m.WrappedKey[1:]) }), payload, ErrKey, "cannot decrypt wrapped_key"},
		"key id":                  {with(func(m *Manifest) { m.KeyID = "mine" }), payload, ErrKey, "mine is not available"},
		"no session":              {with(func(m *Manifest) { m.SessionID = "" }), payload, ErrFormat, "session_id is missing"},
		"a control character":     {with(func(m *Manifest) { m.Policy = "a\nb" }), payload, ErrFormat, "policy is not printable"},
		"no digest of the stream": {with(func(m *Manifest) { m.ExportSHA256 = "?" }), payload, ErrFormat, "export_sha256"},
	} {
		got, err := open(c.m, c.payload, keys)
		if !errors.Is(err, c.kind) || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: %d bytes, %v; want %q", name, len(got), err, c.want)
		}
	}
}

// TestAnErrorStays: who goes on reading after an error must not be told that all is well.
func TestAnErrorStays(t *testing.T) {
	keys := ring(t, newKey)
	m, payload := seal(t, noise(2*segmentBytes), keys)
	payload[segmentBytes+9] ^= 1
	r, err := NewReader(t.Context(), m, bytes.NewReader(payload), keys)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	_, first := io.ReadAll(r)
	for range 3 {
		if _, err := r.Read(make([]byte, 10)); err == nil || err != first {
			t.Errorf("after %v comes %v", first, err)
		}
	}
}

func TestARotationLeavesThePayload(t *testing.T) {
	text := []byte("What is a heron?")
	m, payload := seal(t, text, ring(t, oldKey))
	if _, err := open(m, payload, ring(t, newKey)); !errors.Is(err, ErrKey) {
		t.Errorf("without its key: %v", err)
	}
	both := ring(t, "# since December", newKey, "", oldKey)
	again, err := m.Rewrap(t.Context(), both)
	if err != nil {
		t.Fatal(err)
	}
	if again.KeyID == m.KeyID || !again.SameArchive(m) {
		t.Errorf("%+v became %+v", m, again)
	}
	if got, err := open(again, payload, ring(t, newKey)); err != nil || !bytes.Equal(got, text) {
		t.Errorf("after the rotation: %q, %v", got, err)
	}
	changed := m
	changed.Edges = 7
	if _, err := changed.Rewrap(t.Context(), both); !errors.Is(err, ErrDamaged) {
		t.Errorf("a changed manifest got a new key: %v", err)
	}
}

func TestKeysAreReadAndNeverTold(t *testing.T) {
	made := NewKey()
	for _, text := range []string{made, strings.TrimRight(made, "="), strings.NewReplacer("+", "-", "/", "_").Replace(made), " " + newKey + "\r\n"} {
		if _, err := ParseKeyring([]byte(text)); err != nil {
			t.Errorf("%q: %v", text, err)
		}
	}
	for _, text := range []string{"", "# none", "canary", made + "\ncanary", newKey[2:]} {
		if _, err := ParseKeyring([]byte(text)); !errors.Is(err, ErrKey) || strings.Contains(err.Error(), "canary") || strings.Contains(err.Error(), newKey[2:]) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// TestALargeArchiveTakesLittleMemory: a gigabyte (-megabytes 1024) takes no more than a tenth of it.
func TestALargeArchiveTakesLittleMemory(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(100)) // the peak includes garbage, so it depends on GOGC
	total := *megabytes << 20
	keys := ring(t, newKey)
	name := filepath.Join(t.TempDir(), "payload")
	f, err := os.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	runtime.GC()
	var before, now runtime.MemStats
	runtime.ReadMemStats(&before)
	var peak uint64
	look := func() {
		runtime.ReadMemStats(&now)
		peak = max(peak, now.HeapInuse-min(before.HeapInuse, now.HeapInuse))
	}
	w, err := NewWriter(f, keys)
	if err != nil {
		t.Fatal(err)
	}
	chunk := slices.Concat(noise(256<<10), bytes.Repeat([]byte("a line of an export, "), 36<<10))
	wrote, random := 0, rand.NewChaCha8([32]byte{2})
	for wrote < total {
		_, _ = random.Read(chunk[:256<<10])
		n, err := w.Write(chunk)
		if err != nil {
			t.Fatal(err)
		}
		wrote += n
		look()
	}
	m, err := w.Seal(t.Context(), claims)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		t.Fatal(err)
	}
	r, err := NewReader(t.Context(), m, f, keys)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	read, buffer := 0, make([]byte, 1<<20)
	for {
		n, err := r.Read(buffer)
		read += n
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		if read>>24 != (read-n)>>24 {
			look()
		}
	}
	if read != wrote {
		t.Errorf("%d bytes came back of %d", read, wrote)
	}
	t.Logf("%d MB, payload %d MB, at most %d MB of memory", wrote>>20, m.PayloadBytes>>20, peak>>20)
	if peak > 64<<20 {
		t.Errorf("it took %d MB", peak>>20)
	}
}

// TestAnOldArchiveIsRead: what was written is read for ever.
func TestAnOldArchiveIsRead(t *testing.T) {
	name := filepath.Join("testdata", "golden.json")
	text := []byte(strings.Repeat("{\"node\":{\"id\":\"heron\"}}\n", 100))
	keys := ring(t, newKey, oldKey)
	if *update {
		m, payload := seal(t, text, ring(t, oldKey))
		if err := os.WriteFile(name, document(t, m, payload), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	m, body, err := ReadDocument(jsonstream.NewReader(f))
	if err != nil {
		t.Fatal(err)
	}
	r, err := NewReader(t.Context(), m, body, keys)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	got, err := io.ReadAll(r)
	if err != nil || !bytes.Equal(got, text) {
		t.Errorf("got %q, %v", got, err)
	}
	if diff := cmp.Diff(claims, m.Claims); diff != "" {
		t.Errorf("manifest (-want +got):\n%s", diff)
	}
}

// FuzzReader: whatever a vault gives back is an error or what was archived, and never a panic.
func FuzzReader(f *testing.F) {
	keys := ring(f, newKey, oldKey)
	text := []byte("What is a heron?")
	m, payload := seal(f, text, keys)
	doc := document(f, m, payload)
	f.Add(doc)
	f.Add(doc[:len(doc)/2])
	f.Add([]byte(`{"format":"mg-archive/1","manifest":{},"payload":"AAAA"}`))
	f.Add(bytes.Replace(doc, []byte(`"nodes":3`), []byte(`"nodes":4`), 1))
	f.Fuzz(func(t *testing.T, b []byte) {
		m, body, err := ReadDocument(jsonstream.NewReader(bytes.NewReader(b)))
		if err != nil {
			return
		}
		r, err := NewReader(t.Context(), m, body, keys)
		if err != nil {
			return
		}
		defer r.Close()
		if got, err := io.ReadAll(r); err == nil && !bytes.Equal(got, text) {
			t.Errorf("%q opens to %q", b, got)
		}
	})
}

// FuzzPayload has the right manifest and any payload.
func FuzzPayload(f *testing.F) {
	keys := ring(f, newKey)
	text := []byte("What is a heron?")
	m, payload := seal(f, text, keys)
	f.Add(payload)
	f.Add(payload[:10])
	f.Fuzz(func(t *testing.T, b []byte) {
		if got, err := open(m, b, keys); err == nil && !bytes.Equal(got, text) {
			t.Errorf("%q opens to %q", b, got)
		}
	})
}
