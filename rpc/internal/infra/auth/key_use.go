package auth

import (
	"maps"
	"slices"
	"sync"
	"time"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// keyUseWindow is how long a key counts as in use after a call. It covers a daily job.
const keyUseWindow = 25 * time.Hour

// keyUses remembers when this node last accepted each key that has an expiry.
type keyUses struct {
	mu   sync.Mutex
	last map[string]time.Time
}

func (u *keyUses) note(id string, now time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if _, known := u.last[id]; !known {
		u.pruneLocked(now)
	}
	u.last[id] = now
}

func (u *keyUses) recent(now time.Time) []string {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.pruneLocked(now)
	return slices.Sorted(maps.Keys(u.last))
}

func (u *keyUses) pruneLocked(now time.Time) {
	maps.DeleteFunc(u.last, func(_ string, last time.Time) bool { return now.Sub(last) > keyUseWindow })
}

// ExpiringKeys returns the active keys with an expiry that this node has accepted within keyUseWindow, ordered by id. The
// caller must not modify them.
func (a *Authenticator) ExpiringKeys() (rows []*logpb.APIKey, err error) {
	now := a.config.Now()
	for _, id := range a.uses.recent(now) {
		row, err := a.config.Keys.Key(id)
		if err != nil {
			return nil, err
		}
		if KeyState(row, now) == KeyActive {
			rows = append(rows, row)
		}
	}
	return rows, nil
}

// StateOfKey returns the [KeyState] of the key with this id.
func (a *Authenticator) StateOfKey(id string) (string, error) {
	row, err := a.config.Keys.Key(id)
	return KeyState(row, a.config.Now()), err
}
