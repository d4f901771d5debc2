package derived

import (
	"bytes"
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
)

// Tx reads and writes the derived rows of one tenant. Reads see its writes. It is not safe for concurrent use.
type Tx struct {
	Tenant graph.Tenant
	// Secret is the cluster's, for keyed digests.
	Secret [32]byte
	// View is the graph after the changes, with tombstones ignored.
	View graph.View
	// Tombstones hide nodes that View and the derived rows still have.
	Tombstones []graph.Tombstone
	// RequestRefresh makes the indexer run the consumer's Refresh in the background. Only the Tx of a Reader has it.
	RequestRefresh func()
	// Budget, unless it is nil, is charged for the reads, which must then not be concurrent.
	Budget *paging.Budget

	nodes *store.Snapshot
	batch *store.DerivedBatch
	// ctx, unless it is nil, ends the reads.
	ctx context.Context
}

func newTx(nodes *store.Snapshot, batch *store.DerivedBatch, t graph.Tenant) (*Tx, error) {
	tombstones, view, err := nodes.Tombstones(t)
	return &Tx{Tenant: t, Secret: nodes.System().Key, View: view, Tombstones: tombstones, nodes: nodes, batch: batch}, err
}

// WithContext returns a Tx on the same rows whose reads fail once a context has ended.
func (tx *Tx) WithContext(ctx context.Context) *Tx {
	bound := *tx
	bound.ctx = ctx
	return &bound
}

func (tx *Tx) contextErr() error {
	if tx.ctx == nil {
		return nil
	}
	return tx.ctx.Err()
}

// Snapshot returns the state after the changes, for a consumer that reads more than the graph.
func (tx *Tx) Snapshot() *store.Snapshot { return tx.nodes }

// Prices returns the tenant's price table. A consumer gets no change when it is edited.
func (tx *Tx) Prices() (*logpb.Prices, error) { return tx.nodes.PriceTable(tx.Tenant) }

// Get returns the value of a row, or nil. The caller may keep it but not change it. On a [Reader], calls of Get alone
// may be concurrent.
func (tx *Tx) Get(kind byte, key []byte) ([]byte, error) {
	if err := tx.contextErr(); err != nil {
		return nil, err
	}
	tx.Budget.ChargeSeek()
	return tx.batch.Get(store.DerivedKey(kind, tx.Tenant, key))
}

// Set stores a copy of a row.
func (tx *Tx) Set(kind byte, key, value []byte) {
	tx.batch.Set(store.DerivedKey(kind, tx.Tenant, key), value)
}

// Insert is Set for a row that does not exist. It saves the read of the old value, which the digest of the rows needs.
func (tx *Tx) Insert(kind byte, key, value []byte) {
	tx.batch.Insert(store.DerivedKey(kind, tx.Tenant, key), value)
}

// Delete removes a row, if it exists.
func (tx *Tx) Delete(kind byte, key []byte) { tx.batch.Delete(store.DerivedKey(kind, tx.Tenant, key)) }

// Put is Delete if value is nil, and otherwise Set.
func (tx *Tx) Put(kind byte, key, value []byte) {
	if value == nil {
		tx.Delete(kind, key)
	} else {
		tx.Set(kind, key, value)
	}
}

// Range selects the rows of a kind whose keys begin with Prefix and lie in [From, To). nil is no bound.
type Range struct {
	Kind             byte
	Prefix, From, To []byte
	Reverse          bool
}

func (r Range) contains(key []byte) bool {
	beforeEnd := r.To == nil || bytes.Compare(key, r.To) < 0
	return bytes.HasPrefix(key, r.Prefix) && bytes.Compare(key, r.From) >= 0 && beforeEnd
}

// Scan calls fn with the rows of a range until it returns false or an error. Key and value are valid during the call.
func (tx *Tx) Scan(r Range, fn func(key, value []byte) (more bool, err error)) error {
	if err := tx.contextErr(); err != nil {
		return err
	}
	key := func(rest []byte) []byte { return store.DerivedKey(r.Kind, tx.Tenant, rest) }
	var to []byte
	if r.To != nil {
		to = key(r.To)
	}
	skip := len(key(nil))
	tx.Budget.ChargeSeek()
	return tx.batch.Scan(key(r.Prefix), key(r.From), to, r.Reverse, func(k, v []byte) (bool, error) {
		if err := tx.contextErr(); err != nil {
			return false, err
		}
		tx.Budget.ChargeRow()
		return fn(k[skip:], v)
	})
}
