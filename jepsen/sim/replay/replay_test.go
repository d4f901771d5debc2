package replay

import (
	"bytes"
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
)

// runVariable enables the test. It compiles the product to WebAssembly and then to machine code, which takes minutes
// and gigabytes.
const (
	runVariable      = "MEMORY_GRAPH_SIM_REPLAY"
	seedVariable     = "MEMORY_GRAPH_SIM_SEED"
	durationVariable = "MEMORY_GRAPH_SIM_DURATION"
	// The default seed and virtual duration of a run.
	anySeed, duration = 7, "20s"
)

// The same seed twice yields the same trace of node logs and client results, and another seed a different one. A failed
// run fails this test with its whole output.
func TestASeedReplaysBitForBit(t *testing.T) {
	if os.Getenv(runVariable) == "" {
		t.Skipf("make sim-replay runs it: %s is not set", runVariable)
	}
	file := filepath.Join(t.TempDir(), "sim.wasm")
	if err := Build(t.Context(), file); err != nil {
		t.Fatal(err)
	}
	p, err := Load(t.Context(), file, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := p.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}()
	seed := uint64(anySeed)
	if text := os.Getenv(seedVariable); text != "" {
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatalf("%s: %v", seedVariable, err)
		}
	}
	first, second, other := trace(t, p, seed), trace(t, p, seed), trace(t, p, seed+1)
	if first != second {
		t.Errorf("seed %d ended in %s and in %s", seed, first, second)
	}
	if first == other {
		t.Errorf("seeds %d and %d both ended in %s", seed, seed+1, first)
	}
}

// trace runs one seed and extracts the hash from its output.
func trace(t *testing.T, p *Program, seed uint64) string {
	t.Helper()
	var out bytes.Buffer
	environment := [][2]string{{seedVariable, strconv.FormatUint(seed, 10)}, {durationVariable, cmp.Or(os.Getenv(durationVariable), duration)}}
	if err := p.Run(t.Context(), seed, "TestTrace", environment, &out); err != nil {
		t.Fatalf("%v\n%s", err, out.Bytes())
	}
	found := regexp.MustCompile(`trace ([0-9a-f]{64}) of (\d+) lines`).FindStringSubmatch(out.String())
	if found == nil || found[2] == "0" {
		t.Fatalf("seed %d told of no trace:\n%s", seed, out.Bytes())
	}
	t.Logf("seed %d: %s\n%s", seed, found[0], out.Bytes())
	return found[1]
}
