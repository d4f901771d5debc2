// Package transport carries Raft's RPCs between nodes. It wraps raft.NetworkTransport and adds what hashicorp/raft
// lacks or gets wrong:
//
//   - acks.go records which request each peer has acknowledged, which the read index protocol needs.
//   - heartbeat.go keeps heartbeats from changing Raft's state outside its main goroutine.
//   - commit_notify.go passes the commit index to a follower's Raft earlier than the leader would.
//   - hedge.go repeats a small request on a second stream when the response is late.
//   - throttle.go, snapshot_retain.go and snapshot_receive.go rate-limit outgoing snapshots, track the log entries that
//     their receivers still need, and abort incoming snapshots that stall.
//   - streams.go bounds writes and closes every stream on shutdown.
//
// It knows nothing of commands, the state machine or how streams are authenticated. cluster/DESIGN.md lists the
// defects of hashicorp/raft that it works around.
package transport
