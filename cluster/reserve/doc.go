// Package reserve keeps a node from filling its disk completely (docs/internals/decisions.md, D11).
//
// It polls the free space of the data directory's file system and decides whether there is enough to accept writes. It
// also maintains a ballast file, which is deleted when a write that cannot be refused runs out of space. The caller
// decides which requests to refuse. The package does not depend on the log or the store.
package reserve
