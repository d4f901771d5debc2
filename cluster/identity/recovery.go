package identity

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/durable"
)

// Names of the files that a recovery leaves behind: its record, and the previous Raft log.
const (
	recoveryPrefix = "recovery-"
	recoverySuffix = ".json"
	rescuedPrefix  = raftName + ".before-recovery-"
)

// RecoveryName returns the record name for a recovery that starts at now. Names sort by time.
func RecoveryName(now time.Time) string {
	return recoveryPrefix + now.UTC().Format(asideLayout) + recoverySuffix
}

// Recoveries returns the names of the recovery records, oldest first.
func (f Folder) Recoveries() ([]string, error) {
	entries, err := os.ReadDir(string(f))
	if err != nil {
		return nil, fmt.Errorf("recovery records: %w", err)
	}
	var names []string
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), recoveryPrefix) && strings.HasSuffix(e.Name(), recoverySuffix) {
			names = append(names, e.Name())
		}
	}
	slices.Sort(names)
	return names, nil
}

// ReadRecovery reads a record.
func (f Folder) ReadRecovery(name string) ([]byte, error) {
	text, err := os.ReadFile(filepath.Join(string(f), name))
	if err != nil {
		return nil, fmt.Errorf("recovery record: %w", err)
	}
	return text, nil
}

// SaveRecovery replaces a recovery record atomically and durably.
func (f Folder) SaveRecovery(name string, text []byte) error {
	path := filepath.Join(string(f), name)
	if err := writeSynced(path+".tmp", text); err != nil {
		return fmt.Errorf("recovery record: %w", err)
	}
	if err := os.Rename(path+".tmp", path); err != nil {
		return fmt.Errorf("recovery record: %w", err)
	}
	return durable.SyncDir(string(f))
}

// RescuedRaft returns the path at which the given recovery keeps the previous Raft log.
func (f Folder) RescuedRaft(record string) string {
	moment := strings.TrimSuffix(strings.TrimPrefix(record, recoveryPrefix), recoverySuffix)
	return filepath.Join(string(f), rescuedPrefix+moment)
}

// RescueRaft moves the Raft log aside, unless the given recovery already has, and creates an empty Raft directory.
func (f Folder) RescueRaft(record string) error {
	aside := f.RescuedRaft(record)
	_, err := os.Lstat(aside)
	if errors.Is(err, os.ErrNotExist) {
		err = os.Rename(f.Raft(), aside)
	} else if err == nil {
		err = os.RemoveAll(f.Raft()) // left over from an interrupted attempt
	}
	if err != nil {
		return fmt.Errorf("move the raft log aside: %w", err)
	}
	return f.Make()
}
