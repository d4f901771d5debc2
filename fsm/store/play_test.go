package store

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"pgregory.net/rapid"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/internal/storagetest"
)

// TestStoragesAgreeWithTheModel runs the same random history on both engines, each with or without packs. They must end
// with the same rows and digest. A failure prints the choices that led to it.
//
//test:norace
func TestStoragesAgreeWithTheModel(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		changes := rapid.IntRange(1, 150).Draw(r, "changes")
		var choices []int
		fresh := func(label string, n int) int {
			choices = append(choices, rapid.IntRange(0, n-1).Draw(r, label))
			return choices[len(choices)-1]
		}
		memory := play(r, OpenMemory(), fresh, changes)
		again := func(label string, n int) int {
			if len(choices) == 0 || choices[0] >= n {
				r.Fatalf("%s: the engines were asked different things", label)
			}
			choice := choices[0]
			choices = choices[1:]
			return choice
		}
		s, err := openPebble(vfs.NewMem(), "store", testOptions(t))
		if err != nil {
			r.Fatalf("open: %v", err)
		}
		onDisk := play(r, s, again, changes)
		if fmt.Sprint(memory) != fmt.Sprint(onDisk) {
			r.Fatalf("rows in memory:\n%v\non disk:\n%v", memory, onDisk)
		}
	})
}

// play runs one random history and returns the final rows.
func play(r *rapid.T, s *Store, draw storagetest.Draw, changes int) map[string]string {
	var views []func()
	defer func() {
		for _, end := range views {
			end()
		}
		if err := s.Close(); err != nil {
			r.Errorf("close: %v", err)
		}
	}()
	packsFrom := rapid.SampledFrom([]uint64{neverPacks, 0, 10}).Draw(r, "packs from")
	storagetest.Play(r, subject{r, s, func(end func()) { views = append(views, end) }, packsFrom}, draw, changes)
	b := subject{r, s, nil, 0}.Begin() // the level is in the system row
	b.Commit()
	return rowsOf(r, s)
}
