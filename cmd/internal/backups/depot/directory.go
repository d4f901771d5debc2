package depot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/durable"
)

// directory stores files in a directory that several processes may share. It never creates the directory, so that an
// unmounted volume is not taken for an empty one.
type directory string

// temporary is the name prefix of incomplete files. `backup follow` uses another prefix, and removes its own files.
const temporary = ".scheduled-"

func (d directory) Close() error { return nil }

func (d directory) path(name string) string { return filepath.Join(string(d), name) }

func (d directory) list(context.Context) (map[string]int64, error) {
	entries, err := os.ReadDir(string(d))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: create the directory, or mount its file system", err)
	}
	if err != nil {
		return nil, err
	}
	names := map[string]int64{}
	for _, e := range entries {
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) || err == nil && !info.Mode().IsRegular() {
			continue
		}
		if err != nil {
			return nil, err
		}
		names[e.Name()] = info.Size()
	}
	return names, nil
}

func (d directory) put(_ context.Context, name string, body io.Reader, _ int64) (err error) {
	f, err := os.CreateTemp(string(d), temporary+"*") // with mode 0600
	if err != nil {
		return err
	}
	_, err = io.Copy(f, body)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), d.path(name))
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return d.sync()
}

// sync makes the directory's entries durable.
func (d directory) sync() error { return durable.SyncDir(string(d)) }

func (d directory) open(_ context.Context, name string) (io.ReadCloser, error) {
	return os.Open(d.path(name))
}

func (d directory) remove(_ context.Context, name string) error {
	if err := os.Remove(d.path(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (d directory) tidy(ctx context.Context, before time.Time) error {
	names, err := d.list(ctx)
	for name := range names {
		if !strings.HasPrefix(name, temporary) {
			continue
		}
		if info, lookErr := os.Stat(d.path(name)); lookErr == nil && info.ModTime().Before(before) {
			err = errors.Join(err, d.remove(ctx, name))
		}
	}
	return err
}
