package module

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// File names in a plugin directory.
const (
	manifestFile = "plugin.json"
	codeFile     = "plugin.wasm"
)

// Read reads one plugin: a directory with plugin.json and plugin.wasm, or one file with both, from [Module.Packed].
// Neither may be a symbolic link.
func Read(name string) (*Module, error) {
	full, err := filepath.Abs(name)
	if err != nil {
		return nil, fmt.Errorf("plugin %s: %w", name, err)
	}
	root, err := os.OpenRoot(filepath.Dir(full))
	if err != nil {
		return nil, fmt.Errorf("plugin %s: %w", name, err)
	}
	defer root.Close()
	m, err := read(root, filepath.Base(full))
	if err != nil {
		return nil, fmt.Errorf("plugin %s: %w", name, err)
	}
	return m, nil
}

// ReadDir reads all plugins in a directory, or the directory itself if it is a plugin. It skips files that are not
// WebAssembly, and returns the valid plugins together with the errors of the others.
func ReadDir(name string) ([]*Module, error) {
	if _, err := os.Lstat(filepath.Join(name, manifestFile)); err == nil {
		m, err := Read(name)
		if err != nil {
			return nil, err
		}
		return []*Module{m}, nil
	}
	entries, err := os.ReadDir(name)
	if err != nil {
		return nil, fmt.Errorf("plugins: %w", err)
	}
	var (
		modules []*Module
		wrong   []error
		places  = map[string]string{}
	)
	for _, e := range entries {
		// The root of an ext4 volume has a directory lost+found.
		if e.Type().IsRegular() && filepath.Ext(e.Name()) != ".wasm" || e.Name() == "lost+found" {
			continue
		}
		place := filepath.Join(name, e.Name())
		m, err := Read(place)
		if err == nil && places[m.manifest.Name] != "" {
			err = fmt.Errorf("plugin %s: %w: %s is already that of %s", place, ErrInvalid, m.manifest.Name, places[m.manifest.Name])
		}
		if err != nil {
			wrong = append(wrong, err)
			continue
		}
		places[m.manifest.Name] = place
		modules = append(modules, m)
	}
	return modules, errors.Join(wrong...)
}

func read(root *os.Root, name string) (*Module, error) {
	info, err := root.Lstat(name)
	if err != nil {
		return nil, err
	}
	if !info.IsDir() {
		packed, err := readFile(root, name, graph.MaxModuleBytes)
		if err != nil {
			return nil, err
		}
		return Decode(packed)
	}
	folder, err := root.OpenRoot(name)
	if err != nil {
		return nil, err
	}
	defer folder.Close()
	if now, err := folder.Stat("."); err != nil || !os.SameFile(info, now) {
		return nil, fmt.Errorf("%w: the directory was replaced while it was being read", ErrInvalid)
	}
	manifest, err := readFile(folder, manifestFile, graph.MaxManifestBytes)
	if err != nil {
		return nil, err
	}
	code, err := readFile(folder, codeFile, graph.MaxModuleBytes)
	if err != nil {
		return nil, err
	}
	return New(manifest, code)
}

// readFile reads a regular file, and refuses a symbolic link that has replaced it.
func readFile(root *os.Root, name string, limit int64) ([]byte, error) {
	info, err := root.Lstat(name)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%w: %s is %s, not a file", ErrInvalid, name, kind(info.Mode()))
	}
	f, err := root.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	if now, err := f.Stat(); err != nil || !os.SameFile(info, now) {
		return nil, fmt.Errorf("%w: %s was replaced while it was being read", ErrInvalid, name)
	}
	b, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(b)) > limit {
		return nil, fmt.Errorf("%w: %s has more than %d bytes", ErrInvalid, name, limit)
	}
	return b, nil
}

func kind(m fs.FileMode) string {
	switch {
	case m&fs.ModeSymlink != 0:
		return "a symbolic link"
	case m.IsDir():
		return "a directory"
	}
	return "a device"
}
