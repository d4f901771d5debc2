// Package rpc is the API server: its listeners, the request chain, health checks and the metrics port. The handlers are
// in the packages of internal/feature, which features.go connects.
//
// A handler validates a request, proposes a command or reads a snapshot, and encodes the reply; it decides nothing
// about the graph. Randomness enters here: record ids that the caller left to the server, and request ids, are generated
// before the proposal and travel in the command. What is common to all calls (limits, deadlines, request metadata,
// reply headers, panic recovery, metrics) is a stage of the request chain in chain.go. One table, in status.go, maps
// errors to status codes.
//
// The package knows nothing of disks or Raft: writes go through a [Log], and reads through a snapshot of the state
// machine.
package rpc
