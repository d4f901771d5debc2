package raftlog

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"
)

// writeLog stores entries of 1 to 32 KiB until they add up to bytes, and returns the folder.
func writeLog(tb testing.TB, bytes int) string {
	tb.Helper()
	folder := tb.TempDir()
	logs, stable, err := CreateBolt(folder, nil)
	if err != nil {
		tb.Fatal(err)
	}
	random := rand.New(rand.NewPCG(1, 2))
	for index := uint64(1); bytes > 0; {
		batch := make([]*raft.Log, 64)
		for i := range batch {
			batch[i] = entry(index, 1, strings.Repeat("x", (1+random.IntN(32))<<10))
			bytes -= len(batch[i].Data)
			index++
		}
		err = errors.Join(err, logs.StoreLogs(batch))
	}
	err = errors.Join(err, logs.Close(), stable.Close())
	if err != nil {
		tb.Fatal(err)
	}
	return folder
}

// evictLog removes the log from the page cache, as a restart of the machine does.
func evictLog(tb testing.TB, folder string) {
	tb.Helper()
	f, err := os.Open(filepath.Join(folder, FirstLog))
	if err != nil {
		tb.Fatal(err)
	}
	defer f.Close()
	const dontNeed = 4 // POSIX_FADV_DONTNEED
	_, _, errno := syscall.Syscall6(syscall.SYS_FADVISE64, f.Fd(), 0, 0, dontNeed, 0, 0)
	if errno != 0 {
		tb.Skipf("the log cannot be evicted from the page cache: %v", errno)
	}
}

// openAndVerify does what a node does at its start, and returns how many page faults had to wait for the disk.
func openAndVerify(tb testing.TB, folder string) int64 {
	tb.Helper()
	var before, after syscall.Rusage
	measured := syscall.Getrusage(syscall.RUSAGE_SELF, &before)
	logs, stable, err := OpenBolt(folder, nil)
	if err != nil {
		tb.Fatal(err)
	}
	_, err = logs.Verify(0)
	err = errors.Join(err, measured, syscall.Getrusage(syscall.RUSAGE_SELF, &after), logs.Close(), stable.Close())
	if err != nil {
		tb.Fatal(err)
	}
	return after.Majflt - before.Majflt
}

//test:norace
func TestAColdLogIsNotReadPageByPage(t *testing.T) {
	const bytes = 32 << 20
	folder := writeLog(t, bytes)
	evictLog(t, folder)
	pages := int64(bytes / os.Getpagesize())
	faults := openAndVerify(t, folder)
	if faults > pages/10 {
		t.Errorf("%d of %d pages were read one at a time, want at most a tenth", faults, pages)
	}
}

// BenchmarkColdOpen measures a start with an empty page cache and a log of the default maximum size.
func BenchmarkColdOpen(b *testing.B) {
	const bytes = 384 << 20
	folder := writeLog(b, bytes)
	b.SetBytes(bytes)
	var faults int64
	for b.Loop() {
		evictLog(b, folder)
		faults += openAndVerify(b, folder)
	}
	b.ReportMetric(float64(faults)/float64(b.N), "faults/op")
}
