package server

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/backups/depot"
	jepsen "github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// TestVerifierDistinguishesCorruptionFromOtherFailures: a backup is reported as good or corrupt only if it was read to
// its end, or up to the corruption.
func TestVerifierDistinguishesCorruptionFromOtherFailures(t *testing.T) {
	binary, err := jepsen.Binary(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	intact, err := os.ReadFile(filepath.Join("..", "..", "..", "fsm", "backup", "testdata", "full-1.mgb"))
	if err != nil {
		t.Fatal(err)
	}
	corrupt := bytes.Clone(intact)
	corrupt[len(corrupt)/2] ^= 1
	broken, full, enough := errors.New("the target is gone"), errors.New("the disk is full"), func() error { return nil }
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	running, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	for name, tt := range map[string]struct {
		ctx     context.Context
		program string
		in      io.Reader
		space   func() error
		want    error
	}{
		"good":       {t.Context(), binary, bytes.NewReader(intact), enough, nil},
		"damaged":    {t.Context(), binary, bytes.NewReader(corrupt), enough, depot.ErrFaulty},
		"cut off":    {t.Context(), binary, bytes.NewReader(intact[:len(intact)-1]), enough, depot.ErrFaulty},
		"not read":   {t.Context(), binary, io.MultiReader(bytes.NewReader(intact[:100]), iotest.ErrReader(broken)), enough, broken},
		"no space":   {t.Context(), binary, bytes.NewReader(intact), func() error { return full }, full},
		"no program": {t.Context(), filepath.Join(t.TempDir(), "none"), bytes.NewReader(intact), enough, os.ErrNotExist},
		"no answer":  {t.Context(), "true", bytes.NewReader(intact), enough, errNoOutput},
		"stopped":    {ended, binary, bytes.NewReader(intact), enough, context.Canceled},
		"interrupted": {running, binary, io.MultiReader(bytes.NewReader(intact[:100]), readerFunc(func([]byte) (int, error) {
			interrupt()
			return 0, context.Canceled
		})), enough, context.Canceled},
	} {
		dir := filepath.Join(t.TempDir(), "verify")
		text, err := backupVerifier{program: tt.program, dir: dir, checkSpace: tt.space}.verify(tt.ctx, tt.in)
		if !errors.Is(err, tt.want) || errors.Is(err, depot.ErrFaulty) != (tt.want == depot.ErrFaulty) || strings.HasPrefix(text, "good: full backup of revision") != (err == nil) {
			t.Errorf("%s: %q, %v, want %v", name, text, err, tt.want)
		}
		if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: the scratch directory is left: %v", name, err)
		}
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }
