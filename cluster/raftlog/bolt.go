//go:build !wasip1

package raftlog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/durable"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
)

// File names in the Raft directory. Each [Logs.Rewrite] moves the log to the next number: log-2.db, and so on.
const (
	StableFile = "stable.db"
	FirstLog   = "log-1.db"
)

const (
	// lockTimeout is how long bbolt waits for another process to release the file lock.
	lockTimeout = time.Second
	// initialMapBytes is address space, not memory: bbolt must stop all readers to grow its map.
	initialMapBytes = 1 << 30
)

// CreateBolt creates a new node's log and stable store in an existing directory. If either file already holds entries
// or a vote, it keeps them and returns an error that wraps fs.ErrExist. Empty files from an interrupted first start are
// reused.
func CreateBolt(folder string, onFault func(error)) (*Logs, *Stable, error) {
	if number, _, err := newestLog(folder); err != nil || number != 1 {
		return nil, nil, errors.Join(err, fmt.Errorf("raft file %s is already in use: %w", logFile(folder, number), fs.ErrExist))
	}
	for _, name := range []string{StableFile, FirstLog} {
		if err := refuseUsed(filepath.Join(folder, name)); err != nil {
			return nil, nil, err
		}
	}
	logs, stable, err := openBoth(folder, 1, onFault)
	if err != nil {
		return nil, nil, err
	}
	if err := durable.SyncDir(folder); err != nil {
		return nil, nil, errors.Join(err, logs.Close(), stable.Close())
	}
	return logs, stable, nil
}

// OpenBolt opens an existing node's log and stable store. The error wraps fs.ErrNotExist if a file is missing or empty,
// because starting without it could retract a vote or acknowledged entries. It wraps [ErrDamaged] if bbolt would fail
// to read a file, or would fall back to an earlier transaction.
func OpenBolt(folder string, onFault func(error)) (*Logs, *Stable, error) {
	number, replaced, err := newestLog(folder)
	if err != nil {
		return nil, nil, err
	}
	for _, path := range []string{filepath.Join(folder, StableFile), logFile(folder, number)} {
		info, err := os.Stat(path)
		if err != nil {
			return nil, nil, fmt.Errorf("raft file: %w", err)
		}
		if info.Size() == 0 {
			return nil, nil, fmt.Errorf("raft file %s is empty: %w", path, fs.ErrNotExist)
		}
	}
	logs, stable, err := openBoth(folder, number, onFault)
	if err != nil {
		return nil, nil, err
	}
	for _, path := range append(replaced, logFile(folder, number+1)+draftSuffix) {
		if err := removeDraft(path); err != nil {
			return nil, nil, errors.Join(fmt.Errorf("remove leftovers of a log rewrite: %w", err), logs.Close(), stable.Close())
		}
	}
	return logs, stable, nil
}

func openBoth(folder string, number int, onFault func(error)) (*Logs, *Stable, error) {
	logPath, stablePath := logFile(folder, number), filepath.Join(folder, StableFile)
	log, err := openFile(logPath)
	if err != nil {
		return nil, nil, err
	}
	stable, err := openFile(stablePath)
	if err != nil {
		return nil, nil, errors.Join(err, log.Close())
	}
	logs := NewLogs(log, Options{File: logPath, OnFault: onFault})
	logs.renew = (&boltLog{logs, folder, number}).renew
	logs.fileBytes = func() uint64 {
		info, err := os.Stat(logs.File())
		if err != nil {
			return 0 // reporting file errors is left to writes
		}
		return uint64(info.Size())
	}
	return logs, NewStable(stable, Options{File: stablePath, OnFault: onFault}), nil
}

func openFile(path string) (*boltFile, error) {
	if err := checkFile(path); err != nil {
		return nil, err
	}
	g := guard{file: path}
	var store *raftboltdb.BoltStore
	err := g.run("open", func() (err error) {
		store, err = raftboltdb.New(raftboltdb.Options{
			Path:   path,
			NoSync: seeded.LogNotSynced,
			BoltOptions: &bbolt.Options{
				Timeout:         lockTimeout,
				FreelistType:    bbolt.FreelistMapType,
				NoFreelistSync:  false,
				InitialMmapSize: initialMapBytes,
			},
		})
		return err
	})
	if err != nil {
		return nil, boltError(path, "open", err)
	}
	file, err := newBoltFile(store)
	if err != nil {
		return nil, errors.Join(err, store.Close())
	}
	return file, nil
}

func boltError(path, what string, err error) error {
	switch {
	case errors.Is(err, ErrDamaged):
		return err
	case errors.Is(err, berrors.ErrTimeout):
		return fmt.Errorf("%s: %s: another process holds the file: %w", path, what, err)
	case errors.Is(err, berrors.ErrInvalid), errors.Is(err, berrors.ErrChecksum), errors.Is(err, berrors.ErrVersionMismatch):
		return fmt.Errorf("%s: %s: %v: %w", path, what, err, ErrDamaged)
	}
	return fmt.Errorf("%s: %s: %w", path, what, err)
}

// refuseUsed fails unless the file is absent, empty, or a bolt file with nothing in it.
func refuseUsed(path string) error {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("raft file: %w", err)
	}
	if info.Size() == 0 {
		return nil
	}
	store, err := openFile(path)
	if err != nil {
		return err
	}
	defer store.Close()
	last, err := store.LastIndex()
	if err != nil {
		return fmt.Errorf("%s: last index: %w", path, err)
	}
	if _, err := store.Get([]byte("CurrentTerm")); last > 0 || !errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return fmt.Errorf("raft file %s is already in use: %w", path, fs.ErrExist)
	}
	return nil
}
