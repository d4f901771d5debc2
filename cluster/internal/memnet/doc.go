// Package memnet is an in-memory network with streams, packets, reassignable host names and links that can be cut.
//
// It replaces TCP and UDP on wasip1 and in testing/synctest bubbles, where it uses the fake clock. While a link is cut,
// streams hold their data until it heals (as TCP does by retransmitting), dials block until their context is done, and
// packets are dropped. It simulates no other latency, reordering or loss, and does not interpret the traffic.
package memnet
