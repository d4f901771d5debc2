// Package faultfs is a FUSE file system that simulates power loss by discarding unsynced writes on demand.
//
// It passes writes through to a backing directory and keeps the previous contents until the file is synced. A simulated
// power loss restores them and counts what was lost. Syncs can also be delayed or made to fail. Directory entries are
// durable immediately, which a real disk does not guarantee. The file system is unmounted however the calling program
// exits. The package does not interpret file contents.
package faultfs
