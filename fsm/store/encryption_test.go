package store

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/internal/storefs"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
)

// testKeys returns a keyring of keys that repeat one byte each.
func testKeys(t testing.TB, fills ...byte) *keyring.Keyring {
	t.Helper()
	text := ""
	for _, fill := range fills {
		text += hex.EncodeToString(bytes.Repeat([]byte{fill}, keyring.KeyBytes)) + "\n"
	}
	keys, err := keyring.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func bytesOf(t testing.TB, fs vfs.FS, path string) []byte {
	t.Helper()
	f, err := fs.Open(path)
	noError(t, err)
	content, err := io.ReadAll(f)
	noError(t, errors.Join(err, f.Close()))
	return content
}

func openEncrypted(t testing.TB, fs vfs.FS, keys *keyring.Keyring) *Store {
	t.Helper()
	o := crashOptions()
	o.Keys = keys
	s, err := openPebble(fs, crashDir, o)
	noError(t, err)
	return s
}

// Two copies of a disk that do the same work, as after a crash or a restored volume, share no keystream.
func TestCopiesOfAStoreShareNoNonce(t *testing.T) {
	disk := vfs.NewCrashableMem()
	s := openEncrypted(t, disk, testKeys(t, 1))
	work(t, s, 1)
	noError(t, s.Close())
	byHeader := map[string][]byte{}
	for range 2 {
		copied := disk.CrashClone(vfs.CrashCloneCfg{})
		s := openEncrypted(t, copied, testKeys(t, 1))
		work(t, s, 2)
		noError(t, s.Close())
		h := &pebbleHome{fs: storefs.New(copied, nil)}
		noError(t, h.walkKeys(crashDir, func(path string, _ keyring.ID, _ int64) {
			content := bytesOf(t, copied, path)
			if earlier, ok := byHeader[string(content[:storefs.HeaderBytes])]; ok {
				original, err := disk.Stat(path)
				if err != nil || original.Size() != int64(len(content)) || !bytes.Equal(earlier, content) {
					t.Errorf("%s was written after the copy, with a nonce that is already in use", path)
				}
			}
			byHeader[string(content[:storefs.HeaderBytes])] = content
		}))
	}
	if len(byHeader) < 10 {
		t.Errorf("only %d files were compared", len(byHeader))
	}
}

// A key change survives a crash at every write, and compaction then leaves no file under the old key.
//
//test:norace
func TestCrashWhileChangingKeys(t *testing.T) {
	want := newAfter(t).batches(t, 3)
	for name, old := range map[string]*keyring.Keyring{"from plaintext": nil, "from another key": testKeys(t, 1)} {
		before, keys := vfs.NewCrashableMem(), testKeys(t, 2, 1)
		s := openEncrypted(t, before, old)
		for n := range uint64(3) {
			work(t, s, n+1)
		}
		noError(t, s.Close())
		for at := int64(1); ; at++ {
			c := &crashPoint{fs: before.CrashClone(vfs.CrashCloneCfg{}), rng: rand.New(rand.NewPCG(uint64(at), 5)), at: at}
			noError(t, openEncrypted(t, errorfs.Wrap(c.fs, c), keys).Close())
			disk := c.disk.Load()
			if disk == nil {
				if at < 30 {
					t.Errorf("%s: only %d operations were seen", name, at)
				}
				break
			}
			s = openEncrypted(t, disk, keys)
			if usage, err := s.KeyUsage(); err != nil || usage.StaleTables == 0 || usage.Bytes[old.Active()] == 0 {
				t.Fatalf("%s, crash at %d: usage before compaction is %+v, %v", name, at, usage, err)
			}
			noError(t, errors.Join(s.Stir(), s.CompactAll(t.Context()), s.Close()))
			s = openEncrypted(t, disk, testKeys(t, 2))
			if usage, err := s.KeyUsage(); err != nil || len(usage.Bytes) != 1 || usage.StaleTables != 0 {
				t.Errorf("%s, crash at %d: usage is %+v, %v", name, at, usage, err)
			}
			wantRows(t, fmt.Sprintf("%s, crash at %d", name, at), rowsOf(t, s), want)
			noError(t, s.Close())
		}
	}
}

// A missing key must not look like corruption, for which a node would discard the store.
func TestAMissingKeyIsNotCorruption(t *testing.T) {
	disk := vfs.NewMem()
	noError(t, openEncrypted(t, disk, testKeys(t, 1)).Close())
	for _, keys := range []*keyring.Keyring{nil, testKeys(t, 2)} {
		if _, err := openPebble(disk, crashDir, Options{Keys: keys}); !errors.Is(err, keyring.ErrMissingKey) || errors.Is(err, ErrDamaged) {
			t.Errorf("keys %v: got %v", keys.IDs(), err)
		}
	}
}

func TestCheckAcceptsAZeroFilledTailOfAnEncryptedManifest(t *testing.T) {
	for tail, wantFinding := range map[byte]bool{0: false, 1: true} {
		base := vfs.NewMem()
		fs := storefs.New(base, testKeys(t, 1))
		noError(t, writeFile(fs, "MANIFEST", strings.NewReader("")))
		stored := append(bytesOf(t, base, "MANIFEST"), bytes.Repeat([]byte{tail}, 2*manifestBlock)...)
		noError(t, writeFile(base, "MANIFEST", bytes.NewReader(stored)))
		f, err := fs.Open("MANIFEST")
		noError(t, err)
		if err := verifyManifestChunks(f); (err != nil) != wantFinding {
			t.Errorf("tail of %d: got %v", tail, err)
		}
	}
}

func TestACheckpointIsStoredUnderTheReceiversKey(t *testing.T) {
	source := openEncrypted(t, vfs.NewMem(), testKeys(t, 1))
	work(t, source, 1)
	stream, want := streamOf(t, source), rowsOf(t, source)
	noError(t, source.Close())
	for _, keys := range []*keyring.Keyring{nil, testKeys(t, 2)} {
		s := openEncrypted(t, vfs.NewMem(), keys)
		staged, err := s.Stage(bytes.NewReader(stream))
		noError(t, err)
		if usage, err := s.KeyUsage(); err != nil || len(usage.Bytes) != 1 || usage.Bytes[keys.Active()] < uint64(len(stream))/2 {
			t.Errorf("under key %v, usage with the staged checkpoint is %+v, %v", keys.Active(), usage, err)
		}
		noError(t, s.Install(staged, 1, 1))
		wantRows(t, "installed", rowsOf(t, s), want)
		noError(t, s.Close())
	}
}
