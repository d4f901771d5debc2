// Package store holds the rows of one replica: each tenant's graph with its indexes and counters, the event feed, the
// idempotency records and one system row.
//
// The rows live in an ordered key-value engine. There are two with the same guarantees: Pebble without a write-ahead
// log (the Raft log serves as one) and an in-memory tree. A [Batch] commits atomically. A [Snapshot] is immutable.
// After a crash the store holds an exact prefix of the committed batches, including all those before the last
// [Store.Flush]. [Store.Install] replaces the whole state atomically.
//
// The package indexes and counts rows and hides those under a tombstone. It knows nothing of graph rules, commands,
// clocks or the network. DESIGN.md in this directory describes the key layout and the design.
package store
