package minilm

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// writeWeights creates a sparse file with the size of a model's weights.
func writeWeights(t *testing.T, dir string, s *Spec) string {
	t.Helper()
	path := filepath.Join(dir, s.weights.name)
	if err := errors.Join(os.MkdirAll(dir, 0o750), os.WriteFile(path, nil, 0o600), os.Truncate(path, s.weights.size)); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestTwoModelsShareADirectory(t *testing.T) {
	for _, order := range [][2]*Spec{{English, Multilingual}, {Multilingual, English}} {
		first, second := order[0], order[1]
		dir := t.TempDir()
		wantIn := func(s *Spec, want string) {
			t.Helper()
			if got := s.locate(dir); got != want {
				t.Errorf("%s is in %s, want %s", s.Choice, got, want)
			}
		}
		wantIn(first, dir)
		firstWeights := writeWeights(t, dir, first)
		below := filepath.Join(dir, second.Name)
		wantIn(first, dir)
		wantIn(second, below)
		writeWeights(t, below, second)
		if err := os.Remove(firstWeights); err != nil {
			t.Fatal(err)
		}
		wantIn(second, below)
	}
}

func TestAModelRefusesWeightsThatWereOverwritten(t *testing.T) {
	dir := t.TempDir()
	opened, err := os.Open(writeWeights(t, dir, English))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = opened.Close() }() // it was only read
	words := wordTable{file: opened, fileSize: English.weights.size}
	if err := words.read(make([]float32, width), []int{7}); err != nil {
		t.Fatal(err)
	}
	writeWeights(t, dir, Multilingual)
	if err := words.read(make([]float32, width), []int{7}); !errors.Is(err, errReplaced) {
		t.Errorf("got %v, want %v", err, errReplaced)
	}
}
