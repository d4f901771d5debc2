package importer

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

var benchMegabytes = flag.Int("megabytes", 16, "size of the file that BenchmarkDryRun reads")

// BenchmarkDryRun reads chat JSONL with three turns a line. Run it with -cpu 1.
func BenchmarkDryRun(b *testing.B) {
	path := filepath.Join(b.TempDir(), "chats.jsonl")
	f, err := os.Create(path)
	if err != nil {
		b.Fatal(err)
	}
	question, answer := strings.Repeat("How do I tune this? ", 6), strings.Repeat(`Set \"size\" to 8, then restart.\n`, 20)
	turn := fmt.Sprintf(`{"role":"user","content":"%s"},{"role":"assistant","content":"%s"}`, question, answer)
	size := 0
	for i := 0; size < *benchMegabytes<<20 && err == nil; i++ {
		var n int
		n, err = fmt.Fprintf(f, `{"id":"chat-%d","model":"m","messages":[{"role":"system","content":"Be brief."},%s,%[2]s,%[2]s]}`+"\n", i, turn)
		size += n
	}
	sources, _, found := Sources([]string{path}, nil)
	if err = errors.Join(err, found, f.Close()); err != nil {
		b.Fatal(err)
	}
	b.SetBytes(int64(size))
	b.ReportAllocs()
	for b.Loop() {
		if got, err := Import(b.Context(), nil, sources, Options{DryRun: true}); err != nil || got.Skipped > 0 || got.Responses != 3*got.Sessions {
			b.Fatalf("%+v, %v", got, err)
		}
	}
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	b.ReportMetric(float64(memory.HeapSys>>20), "peak-heap-MiB")
}
