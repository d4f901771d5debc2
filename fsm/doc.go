// Package fsm turns committed log entries into graph state.
//
// A [Machine] is the only writer of its store. Given the same entries in the same order, every replica ends in the same
// state, however the entries were split into batches and however commands were grouped into entries: the state digest
// and the event hash chain are equal. Apply reads no clock, uses no randomness, starts no goroutine, ranges over no map
// and does no network I/O. A command that breaks a rule yields a refusal, which is recorded like any other result. An
// entry that does not decode, or a store failure, is a panic.
package fsm
