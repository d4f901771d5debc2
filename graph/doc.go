// Package graph defines the invariants of the memory graph and the effect of each mutation.
//
// It holds the rules for sessions, nodes, edges, templates and queries, the limits, and the storage interface that the
// rules work on. The same mutation on the same storage always yields the same state and events: the package uses no
// disk, network, clock, randomness, goroutines or Raft. Timestamps and ids arrive with the mutation. A broken rule is
// an [*Error]; any other error means that the storage is corrupt.
package graph
