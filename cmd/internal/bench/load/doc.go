// Package load generates load on a server and measures throughput and latency.
//
// It contains a minimal client, the workloads and the timing code. The client shares a machine with the server, so it
// implements HTTP/2 directly to save CPU: one goroutine per connection reads responses, each response triggers the next
// request, requests are written as raw bytes, and only the ids in a response are parsed.
//
// Latency is measured from a call's scheduled start, which avoids coordinated omission, and warm-up is excluded. A run
// reports figures only if every acknowledged write was read back byte for byte. The package uses only the public API.
package load
