package archival

import (
	"context"
	"errors"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
)

var errLocked = errors.New("the payload is locked")

// orphanedPayload is a vault with a payload that has no record and cannot be deleted. It implements nothing else.
type orphanedPayload struct{ vault.Vault }

func (orphanedPayload) Stat(context.Context, string) (archive.Manifest, error) {
	return archive.Manifest{}, vault.ErrNotFound
}

func (orphanedPayload) Delete(context.Context, string) error { return errLocked }

func TestAMissingRecordDoesNotSkipTheDeletion(t *testing.T) {
	a := New(Config{Vault: orphanedPayload{}})
	if err := a.deleteFromVault(t.Context(), "session", "archive"); !errors.Is(err, errLocked) {
		t.Errorf("got %v, want %v", err, errLocked)
	}
}
