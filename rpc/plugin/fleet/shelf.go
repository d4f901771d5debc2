package fleet

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// maxModules limits the modules that a node stores, including those that no setting names any more.
const maxModules = 2 * graph.MaxPlugins

// A Shelf stores the modules that were sent to this node, by their SHA-256. A module that it returns has the requested
// digest. File names consist only of digests, and no symbolic link can lead out of its directory.
type Shelf struct {
	root *os.Root // nil for a shelf in memory

	mu     sync.Mutex
	memory map[string][]byte // guarded by mu
}

// moduleSuffix ends the names of modules, partSuffix those of files that are being written.
const (
	moduleSuffix = ".wasm"
	partSuffix   = ".part"
)

// OpenShelf opens or creates a directory of modules. Without a directory, the shelf is in memory.
func OpenShelf(folder string) (*Shelf, error) {
	if folder == "" {
		return &Shelf{memory: map[string][]byte{}}, nil
	}
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return nil, fmt.Errorf("plugin modules: %w", err)
	}
	root, err := os.OpenRoot(folder)
	if err != nil {
		return nil, fmt.Errorf("plugin modules: %w", err)
	}
	return &Shelf{root: root}, nil
}

// Close closes the directory.
func (s *Shelf) Close() error {
	if s.root == nil {
		return nil
	}
	return s.root.Close()
}

// digestOf is the SHA-256 of a module in hex.
func digestOf(module []byte) string {
	sum := sha256.Sum256(module)
	return hex.EncodeToString(sum[:])
}

// isDigest validates a digest before it is used as a file name.
func isDigest(s string) bool {
	return len(s) == 2*sha256.Size && strings.Trim(s, "0123456789abcdef") == ""
}

// Put stores a module durably.
func (s *Shelf) Put(module []byte) (digest string, err error) {
	digest = digestOf(module)
	if len(module) > graph.MaxModuleBytes {
		return "", fmt.Errorf("the module has %d bytes, at most %d", len(module), graph.MaxModuleBytes)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, err := s.readLocked(digest); err == nil {
		return digest, s.touchLocked(digest)
	}
	kept := len(s.memory)
	if s.root != nil {
		all, err := s.filesLocked()
		if err != nil {
			return "", err
		}
		kept = len(all)
	}
	if kept >= maxModules {
		return "", fmt.Errorf("this node already stores %d modules; unused ones are removed after %v", kept, keepsUnwanted)
	}
	if s.root == nil {
		s.memory[digest] = module
		return digest, nil
	}
	if err := s.writeLocked(digest+moduleSuffix, module); err != nil {
		return "", fmt.Errorf("store module %s: %w", digest, err)
	}
	return digest, nil
}

// touchLocked resets a module's age, so that Clean keeps it until a setting names it.
func (s *Shelf) touchLocked(digest string) error {
	if s.root == nil {
		return nil
	}
	now := time.Now()
	return s.root.Chtimes(digest+moduleSuffix, now, now)
}

func (s *Shelf) writeLocked(name string, module []byte) (err error) {
	part := name + partSuffix
	f, err := s.root.OpenFile(part, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(module)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return errors.Join(err, s.root.Remove(part))
	}
	if err := s.root.Rename(part, name); err != nil {
		return err
	}
	folder, err := s.root.Open(".")
	if err != nil {
		return err
	}
	return errors.Join(folder.Sync(), folder.Close())
}

// errNotKept means that the shelf does not have the module.
var errNotKept = errors.New("is not stored on this node")

// Get returns a stored module.
func (s *Shelf) Get(digest string) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	module, err := s.readLocked(digest)
	if err != nil {
		return nil, fmt.Errorf("module %.80q: %w", digest, err)
	}
	return module, nil
}

func (s *Shelf) readLocked(digest string) ([]byte, error) {
	if !isDigest(digest) {
		return nil, errors.New("is not a hexadecimal SHA-256")
	}
	if s.root == nil {
		if module, ok := s.memory[digest]; ok {
			return module, nil
		}
		return nil, errNotKept
	}
	f, err := s.root.Open(digest + moduleSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errNotKept
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	module, err := io.ReadAll(io.LimitReader(f, graph.MaxModuleBytes+1))
	if err != nil {
		return nil, err
	}
	if got := digestOf(module); got != digest {
		return nil, fmt.Errorf("the file has the SHA-256 %s: it is corrupt, or was modified", got)
	}
	return module, nil
}

func (s *Shelf) filesLocked() ([]fs.FileInfo, error) {
	folder, err := s.root.Open(".")
	if err != nil {
		return nil, fmt.Errorf("plugin modules: %w", err)
	}
	defer folder.Close()
	all, err := folder.Readdir(-1)
	if err != nil {
		return nil, fmt.Errorf("plugin modules: %w", err)
	}
	return all, nil
}

// keepsUnwanted is how long a module is kept if no setting names it: a module that is being installed has no setting
// yet.
const keepsUnwanted = time.Hour

// Clean removes the modules that are no longer needed.
func (s *Shelf) Clean(wanted map[string]bool, now time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.root == nil {
		return nil
	}
	all, err := s.filesLocked()
	for _, f := range all {
		digest, _, _ := strings.Cut(f.Name(), ".")
		if !wanted[digest] && isDigest(digest) && now.Sub(f.ModTime()) > keepsUnwanted {
			err = errors.Join(err, s.root.Remove(f.Name()))
		}
	}
	return err
}
