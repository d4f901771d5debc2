package raftlog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

// residentBytes returns how much of a folder's log is mapped into this process.
func residentBytes(t *testing.T, folder string) (bytes int) {
	t.Helper()
	smaps, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		t.Skipf("resident memory cannot be measured without /proc: %v", err)
	}
	_, mapping, found := strings.Cut(string(smaps), filepath.Join(filepath.Base(filepath.Dir(folder)), filepath.Base(folder), FirstLog))
	_, rss, _ := strings.Cut(mapping, "\nRss:")
	if _, err := fmt.Sscan(rss, &bytes); err != nil || !found {
		t.Fatalf("the log is not mapped: %v", err)
	}
	return bytes << 10
}

//test:norace
func TestTheLogDoesNotStayResident(t *testing.T) {
	const entries, most = 256, 16 << 20 // 32 MiB in all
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
	var all []*raft.Log
	for i := range uint64(entries) {
		all = append(all, entry(i+1, 1, strings.Repeat("x", 128<<10)))
	}
	if err := logs.StoreLogs(all); err != nil {
		t.Fatal(err)
	}
	if _, err := logs.Verify(0); err != nil {
		t.Fatal(err)
	}
	if got := residentBytes(t, folder); got > most {
		t.Errorf("%d bytes are resident after reading the log, want at most %d", got, most)
	}
	if err := logs.DeleteRange(1, entries-1); err != nil {
		t.Fatal(err)
	}
	if first, err := logs.FirstIndex(); err != nil || first != entries {
		t.Errorf("the log begins at %d, %v; want %d", first, err, entries)
	}
}
