package raftlog

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
)

func keysOf(t testing.TB, digits ...string) *keyring.Keyring {
	t.Helper()
	text := ""
	for _, d := range digits {
		text += strings.Repeat(d, keyring.KeyBytes) + "\n"
	}
	keys, err := keyring.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

// withSum replaces the checksum of a value, as an attacker could.
func withSum(at Place, sealed []byte) []byte {
	body := bytes.Clone(sealed[:len(sealed)-sumBytes])
	return binary.BigEndian.AppendUint32(body, sum(at, body))
}

func TestAnEncryptedValueIsAuthenticated(t *testing.T) {
	keys, at := keysOf(t, "01"), Place{Index: 7, Term: 3, Type: 1}
	sealed, err := sealValue(keys, at, []byte("secret"))
	if err != nil {
		t.Fatal(err)
	}
	if again, err := sealValue(keys, at, []byte("secret")); err != nil || bytes.Equal(again, sealed) {
		t.Errorf("the same entry was encrypted the same way twice: %v", err)
	}
	for i := headerBytes; i < len(sealed)-sumBytes; i++ {
		changed := bytes.Clone(sealed)
		changed[i] ^= 1
		for _, value := range [][]byte{changed, sealed[:i+sumBytes]} {
			if _, err := openValue(keys, at, withSum(at, value)); !errors.Is(err, ErrDamaged) {
				t.Errorf("changed or cut at byte %d: got %v", i, err)
			}
		}
	}
	for _, other := range []Place{{8, 3, 1}, {7, 4, 1}, {7, 3, 2}} {
		if _, err := openValue(keys, other, withSum(other, sealed)); !errors.Is(err, ErrDamaged) {
			t.Errorf("moved to %v: got %v", other, err)
		}
	}
	if _, err := openValue(keysOf(t, "02"), at, sealed); !errors.Is(err, keyring.ErrMissingKey) || errors.Is(err, ErrDamaged) {
		t.Errorf("another key: got %v", err)
	}
}

func TestAnEncryptedValueIsReadForEver(t *testing.T) {
	sealed, err := hex.DecodeString("018444102c008ad46443d18842b99f69dc5bee43feb88bd3699985a1825067d393574a56ae88c4817f07f8025a3518b1")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := openValue(keysOf(t, "02", "01"), Place{Index: 7, Term: 3, Type: 1}, sealed); err != nil || string(got) != "secret" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestARewriteMovesEntriesToTheActiveKeyAndDropsFreedPages(t *testing.T) {
	folder := t.TempDir()
	logs, stable, err := CreateBolt(folder, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := errors.Join(logs.Close(), stable.Close()); err != nil {
			t.Error(err)
		}
	}()
	entry := func(index uint64, text string) *raft.Log {
		return &raft.Log{Index: index, Term: 1, Data: []byte(text), Extensions: []byte(text)}
	}
	err = errors.Join(logs.StoreLog(entry(1, "deleted text")), logs.StoreLog(entry(2, "kept text")), logs.DeleteRange(1, 1))
	if err != nil || !holds(t, folder, "deleted text") {
		t.Fatalf("the deleted entry is not in a freed page: %v", err)
	}
	logs.SetKeys(keysOf(t, "01"))
	if err := logs.StoreLog(entry(3, "kept text")); err != nil {
		t.Fatal(err)
	}
	logs.SetKeys(keysOf(t, "02", "01"))
	if err := logs.Rewrite(); err != nil || holds(t, folder, "deleted text") || holds(t, folder, "kept text") {
		t.Fatalf("plaintext is left: %v", err)
	}
	logs.SetKeys(keysOf(t, "02"))
	for index := uint64(2); index <= 3; index++ {
		var got raft.Log
		if err := logs.GetLog(index, &got); err != nil || string(got.Data) != "kept text" || string(got.Extensions) != "kept text" {
			t.Errorf("entry %d: %q, %q, %v", index, got.Data, got.Extensions, err)
		}
	}
}

func BenchmarkSealValue(b *testing.B) {
	for name, keys := range map[string]*keyring.Keyring{"plaintext": nil, "encrypted": keysOf(b, "01")} {
		for _, size := range []int{1 << 10, 256 << 10} {
			b.Run(fmt.Sprintf("%s/%dKiB", name, size>>10), func(b *testing.B) {
				body := make([]byte, size)
				b.SetBytes(int64(size))
				for b.Loop() {
					if _, err := sealValue(keys, Place{Index: 1}, body); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
