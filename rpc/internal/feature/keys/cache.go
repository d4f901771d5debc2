package keys

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// A Cache holds the API keys of this node's store, and reads them again after a commit has changed one. It
// implements auth.KeyStore.
type Cache struct {
	Store *store.Store
	// Barrier waits for a read index.
	Barrier func(context.Context) error

	current atomic.Pointer[keyTable]
	loading sync.Mutex
}

type keyTable struct {
	version uint64
	byID    map[string]*logpb.APIKey
}

func (k *Cache) Key(id string) (*logpb.APIKey, error) {
	if t := k.current.Load(); t != nil && t.version == k.Store.APIKeysVersion() {
		return t.byID[id], nil
	}
	k.loading.Lock()
	defer k.loading.Unlock()
	version := k.Store.APIKeysVersion() // before the snapshot, so that the rows are at least as new
	if t := k.current.Load(); t != nil && t.version == version {
		return t.byID[id], nil
	}
	snap := k.Store.Snapshot()
	defer snap.Close()
	rows, err := snap.APIKeys()
	if err != nil {
		return nil, err
	}
	t := &keyTable{version: version, byID: make(map[string]*logpb.APIKey, len(rows))}
	for _, row := range rows {
		t.byID[row.Name] = row
	}
	k.current.Store(t)
	return t.byID[id], nil
}

// Sync waits for a read index. Concurrent callers share one, so wrong keys cause little traffic between nodes.
func (k *Cache) Sync(ctx context.Context) error { return k.Barrier(ctx) }
