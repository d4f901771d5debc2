package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/remains"
)

//test:norace
func TestLargeEntriesAreCompressedOnceEnabled(t *testing.T) {
	for name, keyFile := range map[string]string{"plaintext": "", "encrypted": strings.Repeat("01", keyring.KeyBytes)} {
		t.Run(name, func(t *testing.T) {
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			dir := t.TempDir()
			logs, stable, err := CreateBolt(dir, nil)
			check(err)
			defer func() { check(errors.Join(logs.Close(), stable.Close())) }()
			if keyFile != "" {
				logs.SetKeys(keysOf(t, "01"))
			}
			enabled := false
			logs.CompressWhen(func() bool { return enabled })
			for index := uint64(1); index <= 2; index++ {
				data := bytes.Repeat(fmt.Appendf(nil, "entry %d ", index), minCompressedBytes)
				var read, raw raft.Log
				check(logs.StoreLog(&raft.Log{Index: index, Term: 1, Data: data}))
				check(errors.Join(logs.Rewrite(), logs.GetLog(index, &read), logs.inner.GetLog(index, &raw)))
				if !bytes.Equal(read.Data, data) || len(raw.Data) < len(data) != enabled {
					t.Errorf("enabled %v: stored %d of %d bytes, and read %d", enabled, len(raw.Data), len(data), len(read.Data))
				}
				enabled = true
			}
			check(logs.DeleteRange(2, 2))
			for _, want := range []int{1, 0} { // in a free page, and gone after the rewrite
				found, err := remains.FindEncrypted(t.Context(), dir, []string{strings.Repeat("entry 2 ", 9)}, keyFile)
				if len(found) != want {
					t.Errorf("the deleted entry is in %v, want %d files", found, want)
				}
				check(errors.Join(err, logs.Rewrite()))
			}
		})
	}
}
