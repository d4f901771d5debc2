//go:build !wasip1

package raftlog

import (
	"fmt"
	"reflect"
	"sync/atomic"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

// maxResidentBytes is about how much of a log file stays mapped into the process.
const maxResidentBytes = 4 << 20

// boltFile is a bbolt log that limits its share of the process's resident memory. bbolt reads through a memory map, and
// each page that it touches would count as resident from then on, up to the whole file. Released pages stay in the
// kernel's page cache.
type boltFile struct {
	*raftboltdb.BoltStore
	db *bbolt.DB
	// touched estimates the bytes that were mapped since the last release.
	touched atomic.Int64
}

// newBoltFile takes the database from raft-boltdb's unexported field, because only the database knows the address of
// the map and can keep it from moving. Every test that opens a log fails if an upgrade changes that field.
func newBoltFile(store *raftboltdb.BoltStore) (*boltFile, error) {
	conn := reflect.ValueOf(store).Elem().FieldByName("conn")
	if !conn.IsValid() || conn.Type() != reflect.TypeFor[*bbolt.DB]() {
		return nil, fmt.Errorf("%T has no field conn of type *bbolt.DB", store)
	}
	return &boltFile{BoltStore: store, db: (*bbolt.DB)(conn.UnsafePointer())}, nil
}

func (f *boltFile) GetLog(index uint64, log *raft.Log) error {
	err := f.BoltStore.GetLog(index, log)
	f.touch(len(log.Data))
	return err
}

// StoreLogs touches the map too: bbolt copies the previous entries of the last leaf.
func (f *boltFile) StoreLogs(logs []*raft.Log) error {
	err := f.BoltStore.StoreLogs(logs)
	bytes := 0
	for _, log := range logs {
		bytes += len(log.Data)
	}
	f.touch(bytes)
	return err
}

func (f *boltFile) DeleteRange(low, high uint64) error {
	err := f.BoltStore.DeleteRange(low, high)
	f.touch(maxResidentBytes)
	return err
}

// touch accounts for one access, and releases the whole map once enough of it may be resident.
func (f *boltFile) touch(bytes int) {
	if f.touched.Add(int64(bytes+faultBytes)) < maxResidentBytes {
		return
	}
	f.touched.Store(0)
	// The transaction keeps bbolt from remapping the file. A failure costs only memory.
	_ = f.db.View(func(tx *bbolt.Tx) error { return releasePages(f.db.Info().Data, tx.Size()) })
}
