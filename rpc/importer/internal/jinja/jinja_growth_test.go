//go:build unix

package jinja

import (
	"runtime/debug"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestFreeNamesAreFoundInOnePass uses texts that tempt a scanner to start again at each mark. It compares one long text
// with the same number of bytes in 32 short texts: a linear scanner does the same work for both, a quadratic one 32 times
// as much for the long text.
func TestFreeNamesAreFoundInOnePass(t *testing.T) {
	const pieces, pieceBytes, maxRatio, attempts = 32, 4000, 5, 3
	for _, unit := range []string{
		"{{", "{%", "{#", "{{ a ", "{{ '", "{% raw %}", "{% for a in b %}", "{{ a }}", "{{(((", "{% with a = b, ",
	} {
		piece := strings.Repeat(unit, pieceBytes/len(unit))
		var short, long time.Duration
		for range attempts { // a measurement may be disturbed; quadratic work fails every one
			short, long = freeNamesCPUTime(t, piece, pieces), freeNamesCPUTime(t, strings.Repeat(piece, pieces), 1)
			if long <= maxRatio*short+time.Millisecond {
				break
			}
		}
		if long > maxRatio*short+time.Millisecond {
			t.Errorf("%q: one long text took %v of CPU time, %d short ones %v", unit, long, pieces, short)
		}
	}
}

// freeNamesCPUTime measures processor time, which counts rescans that allocate nothing and excludes other processes.
func freeNamesCPUTime(t *testing.T, text string, times int) time.Duration {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(1 << 30))
	var before, after syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &before); err != nil {
		t.Fatal(err)
	}
	for range times {
		FreeNames(text)
	}
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &after); err != nil {
		t.Fatal(err)
	}
	return time.Duration(after.Utime.Nano() + after.Stime.Nano() - before.Utime.Nano() - before.Stime.Nano())
}
