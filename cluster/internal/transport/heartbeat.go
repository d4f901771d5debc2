package cluster

import (
	"time"

	"github.com/hashicorp/raft"
)

// Raft takes heartbeats in beside its main goroutine, so that a slow disk does not look like a leader that is gone. There it changes state and term
// without a lock (hashicorp/raft#695): a leader may store an entry under the term of the next one, a late vote may make a second leader of a term, and
// a term may go back after a vote. So a heartbeat that changes nothing is answered here, and every other by the main goroutine.

// SetHeartbeatHandler is called by Raft. Its handler is not taken.
func (t *Transport) SetHeartbeatHandler(func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(t.handleHeartbeat)
}

func (t *Transport) handleHeartbeat(rpc raft.RPC) {
	request, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok || !t.hasState(raft.Follower, request.Term) {
		select {
		case t.heartbeats <- rpc:
		case <-t.done:
			rpc.Respond(nil, raft.ErrTransportShutdown)
		}
		return
	}
	now := time.Now()
	t.lastHeartbeat.Store(&now)
	rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}, Term: request.Term, Success: true}, nil)
	select {
	case t.heartbeats <- withoutResponse(request): // from which Raft knows that the leader is there
	default:
	}
}

// withoutResponse is a request of which nobody wants the answer.
func withoutResponse(request *raft.AppendEntriesRequest) raft.RPC {
	return raft.RPC{Command: request, RespChan: make(chan raft.RPCResponse, 1)}
}

// isHeartbeat: it says nothing of entries.
func isHeartbeat(a *raft.AppendEntriesRequest) bool {
	return a.PrevLogEntry == 0 && len(a.Entries) == 0
}
