package transport

import (
	"time"

	"github.com/hashicorp/raft"
)

// Raft handles heartbeats outside its main goroutine, so that a slow disk does not look like a lost leader. That
// handler changes state and term without a lock (hashicorp/raft#695): a leader may store an entry under its successor's
// term, a late vote may produce two leaders in one term, and the term may regress after a vote. So the transport itself
// answers a heartbeat that changes nothing, and passes every other one to the main goroutine.

// SetHeartbeatHandler ignores the handler that Raft offers and installs the transport's own.
func (t *Transport) SetHeartbeatHandler(func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(t.handleHeartbeat)
}

// LastHeartbeat returns when the transport last answered a heartbeat on Raft's behalf, or the zero time.
func (t *Transport) LastHeartbeat() time.Time {
	if at := t.lastHeartbeat.Load(); at != nil {
		return *at
	}
	return time.Time{}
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
	if t.onHeartbeat != nil {
		t.onHeartbeat(request.Term)
	}
	rpc.Respond(&raft.AppendEntriesResponse{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax},
		Term: request.Term, Success: true}, nil)
	select {
	case t.heartbeats <- withoutResponse(request): // resets Raft's election timer
	default:
	}
}

// withoutResponse wraps a request whose response is discarded.
func withoutResponse(request *raft.AppendEntriesRequest) raft.RPC {
	return raft.RPC{Command: request, RespChan: make(chan raft.RPCResponse, 1)}
}

// isHeartbeat reports whether a request neither carries nor refers to an entry.
func isHeartbeat(a *raft.AppendEntriesRequest) bool {
	return a.PrevLogEntry == 0 && len(a.Entries) == 0
}
