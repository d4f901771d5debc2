// Package workload generates load on a cluster through its public API and verifies the results.
//
// Writers create, update and delete their own records, each write with unique content and an idempotency key. Readers
// ask any node for recently acknowledged writes. Watchers follow the event feed while switching between nodes. The
// package detects lost or duplicated acknowledged writes, stale linearizable reads, calls that get no definite result
// in time, and events that are missing, duplicated, reordered or different between nodes. It does not depend on which
// faults are injected.
package workload
