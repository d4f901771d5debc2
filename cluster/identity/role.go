package identity

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/durable"
)

// roleName is the file that holds the role assigned by an operator.
const roleName = "role"

// maxRoleBytes bounds a role.
const maxRoleBytes = 63

// Role returns the role that an operator assigned, or "" if the node's configured role applies.
func (f Folder) Role() (string, error) {
	text, err := os.ReadFile(f.role())
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("role: %w", err)
	}
	role, whole := strings.CutSuffix(string(text), "\n")
	if !whole || !namePattern.MatchString(role) {
		return "", fmt.Errorf("%s: %q is not a role: remove the file and set the node's role again: %w", f.role(), text[:min(len(text), maxRoleBytes)], ErrDamaged)
	}
	return role, nil
}

// SetRole saves the role atomically and durably.
func (f Folder) SetRole(role string) error {
	if !namePattern.MatchString(role) {
		return fmt.Errorf("role %q: want a word of a-z", role)
	}
	temp := f.role() + ".tmp"
	if err := writeSynced(temp, []byte(role+"\n")); err != nil {
		return fmt.Errorf("role: %w", err)
	}
	if err := os.Rename(temp, f.role()); err != nil {
		return fmt.Errorf("role: %w", err)
	}
	return durable.SyncDir(string(f))
}

func (f Folder) role() string { return filepath.Join(string(f), roleName) }
