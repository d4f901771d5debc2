package load

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/raftlog"
)

// A Disk is the disk's latency per write, measured without a server.
type Disk struct {
	// Log is the time that a node's log store takes to make a single entry durable. Sync is the time to append as many
	// bytes to a file and sync it. Both are in milliseconds.
	Log  Latency `json:"log_store_ms"`
	Sync Latency `json:"append_and_sync_ms"`
}

// entryOverheadBytes is about what a log entry has besides the content of its one prompt: ids, session, request.
const entryOverheadBytes = 200

// MeasureDisk benchmarks a node's log store and a plain file, in a temporary directory under parent. Entries are sized
// like those of prompts of the given size. It runs for twice the given duration.
func MeasureDisk(ctx context.Context, parent string, size int, each time.Duration) (d Disk, err error) {
	folder, err := os.MkdirTemp(parent, "memory-graph-disk-")
	if err != nil {
		return d, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(folder)) }()
	entry := appendText(nil, 1, size+entryOverheadBytes)
	if d.Sync, err = measureSync(ctx, filepath.Join(folder, "sync"), entry, each); err != nil {
		return d, fmt.Errorf("measure the disk: %w", err)
	}
	if d.Log, err = measureLog(ctx, folder, entry, each); err != nil {
		return d, fmt.Errorf("measure the log store: %w", err)
	}
	return d, nil
}

func measureLog(ctx context.Context, folder string, entry []byte, d time.Duration) (_ Latency, err error) {
	logs, stable, err := raftlog.CreateBolt(folder, nil)
	if err != nil {
		return Latency{}, err
	}
	defer func() { err = errors.Join(err, logs.Close(), stable.Close()) }()
	index := uint64(0)
	return repeat(ctx, d, func() error {
		index++
		return logs.StoreLog(&raft.Log{Index: index, Term: 1, Type: raft.LogCommand, Data: entry, AppendedAt: time.Now()})
	})
}

func measureSync(ctx context.Context, path string, entry []byte, d time.Duration) (_ Latency, err error) {
	file, err := os.Create(path)
	if err != nil {
		return Latency{}, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	return repeat(ctx, d, func() error {
		_, err := file.Write(entry)
		return errors.Join(err, file.Sync())
	})
}

// repeat times repeated runs of an operation.
func repeat(ctx context.Context, d time.Duration, do func() error) (Latency, error) {
	t := newTally()
	end := time.Now().Add(d)
	for start, again := time.Now(), true; again; { // once at least
		if err := do(); err != nil {
			return Latency{}, err
		}
		now := time.Now()
		t.call(now.Sub(start), 1)
		start, again = now, now.Before(end) && ctx.Err() == nil
	}
	return t.percentiles(), ctx.Err()
}
