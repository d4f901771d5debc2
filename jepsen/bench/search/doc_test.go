// Package search measures search on server processes: the quality of its ranking, its latency against SQLite FTS5, and
// what indexing costs. `make bench NAME=search` runs it.
package search
