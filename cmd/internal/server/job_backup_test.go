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

	jepsen "github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/depot"
)

// TestVerifierDistinguishesCorruptionFromOtherFailures: only a backup that was read to its end, or as far as it is whole, is called good or not.
func TestVerifierDistinguishesCorruptionFromOtherFailures(t *testing.T) {
	binary, err := jepsen.Binary(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	whole, err := os.ReadFile(filepath.Join("..", "..", "..", "fsm", "backup", "testdata", "full-1.mgb"))
	if err != nil {
		t.Fatal(err)
	}
	rotten := bytes.Clone(whole)
	rotten[len(rotten)/2] ^= 1
	broken, full, here := errors.New("the target is gone"), errors.New("the disk is full"), func() error { return nil }
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	running, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	for name, tt := range map[string]struct {
		ctx     context.Context
		program string
		in      io.Reader
		room    func() error
		want    error
	}{
		"good":       {t.Context(), binary, bytes.NewReader(whole), here, nil},
		"damaged":    {t.Context(), binary, bytes.NewReader(rotten), here, depot.ErrFaulty},
		"cut off":    {t.Context(), binary, bytes.NewReader(whole[:len(whole)-1]), here, depot.ErrFaulty},
		"not read":   {t.Context(), binary, io.MultiReader(bytes.NewReader(whole[:100]), iotest.ErrReader(broken)), here, broken},
		"no room":    {t.Context(), binary, bytes.NewReader(whole), func() error { return full }, full},
		"no program": {t.Context(), filepath.Join(t.TempDir(), "none"), bytes.NewReader(whole), here, os.ErrNotExist},
		"no answer":  {t.Context(), "true", bytes.NewReader(whole), here, errNoOutput},
		"stopped":    {ended, binary, bytes.NewReader(whole), here, context.Canceled},
		"interrupted": {running, binary, io.MultiReader(bytes.NewReader(whole[:100]), readerFunc(func([]byte) (int, error) {
			interrupt()
			return 0, context.Canceled
		})), here, context.Canceled},
	} {
		folder := filepath.Join(t.TempDir(), "verify")
		text, err := backupVerifier{program: tt.program, dir: folder, checkSpace: tt.room}.verify(tt.ctx, tt.in)
		if !errors.Is(err, tt.want) || errors.Is(err, depot.ErrFaulty) != (tt.want == depot.ErrFaulty) || strings.HasPrefix(text, "good: full backup of revision") != (err == nil) {
			t.Errorf("%s: %q, %v, want %v", name, text, err, tt.want)
		}
		if _, err := os.Stat(folder); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: its folder is left: %v", name, err)
		}
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }
