//go:build !cgo

package config

// cacheOutsideHeap is whether Pebble allocates its cache and memtables with malloc, where the Go memory limit does not
// count them. It does in a build with cgo.
const cacheOutsideHeap = false
