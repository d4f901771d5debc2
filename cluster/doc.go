// Package cluster replicates commands with Raft and applies them, in log order, to this node's state machine.
//
// A [Node] is hashicorp/raft around an [fsm.Machine]. [Node.Propose] appends a command to the log, batched with others,
// and returns its result once it is committed and applied. [Node.Barrier] waits until this node has applied every write
// acknowledged before the call, which makes the read that follows linearizable. Both work on any node: a follower
// forwards commands and read index requests to the leader. Nothing else writes to the store. The leader also proposes
// garbage collection. A single-node cluster opens no port.
//
// The error of a write says whether the failure is definite or the command may have been committed. Commands are
// opaque: the package knows neither the graph's node types nor the API's messages. DESIGN.md has the invariants.
package cluster
