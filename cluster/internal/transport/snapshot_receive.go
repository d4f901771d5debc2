package transport

import (
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Raft reads an incoming snapshot on its main goroutine, which meanwhile neither votes nor appends. So a stalled
// snapshot is aborted after snapshotStallTimeout, or after maxSilentChecks heartbeat timeouts if heartbeats have
// stopped too: the other nodes may need this node's vote to elect a new leader.
const (
	snapshotStallTimeout = 10 * time.Second
	maxSilentChecks      = 4
)

// receiveSnapshot delivers an InstallSnapshot request and waits until Raft has handled it, so that requests which
// arrive meanwhile are checked against the log as it is after the install.
func (t *Transport) receiveSnapshot(request raft.RPC) {
	install := request.Command.(*raft.InstallSnapshotRequest)
	// A heartbeat first makes this node a follower: a candidate would not record the heartbeats that arrive meanwhile.
	t.deliver(withoutResponse(&raft.AppendEntriesRequest{RPCHeader: install.RPCHeader, Term: install.Term}))
	answer, answers := request.RespChan, make(chan raft.RPCResponse, 1)
	request.RespChan = answers
	request.Reader = newStallReader(request.Reader, t.heartbeatTimeout, &t.lastHeartbeat, func() {
		t.logger.Warn("incoming snapshot stalled: closing its stream")
		t.streams.closeInbound()
	})
	t.deliver(request)
	select {
	case a := <-answers:
		answer <- a
	case <-t.done:
	}
}

// A stallReader wraps an incoming snapshot and calls abort if a Read blocks too long. Raft reads from one goroutine.
type stallReader struct {
	stream io.Reader
	// lastHeartbeat is when the leader's last heartbeat arrived. It is checked every interval while a Read blocks.
	lastHeartbeat *atomic.Pointer[time.Time]
	interval      time.Duration
	abort         func()

	timer *time.Timer
	// reading is true during a Read. checks counts the checks since that Read began, and silent the consecutive ones
	// that saw no heartbeat.
	reading        atomic.Bool
	checks, silent atomic.Int64
}

func newStallReader(stream io.Reader, interval time.Duration, lastHeartbeat *atomic.Pointer[time.Time], abort func()) *stallReader {
	p := &stallReader{stream: stream, interval: interval, lastHeartbeat: lastHeartbeat, abort: abort}
	p.timer = time.AfterFunc(interval, p.check)
	return p
}

// Read reads from the stream under the stall timer.
func (p *stallReader) Read(b []byte) (int, error) {
	p.checks.Store(0)
	p.silent.Store(0)
	p.reading.Store(true)
	p.timer.Reset(p.interval)
	defer func() {
		p.reading.Store(false) // time spent staging the data is not a stall
		p.timer.Stop()
	}()
	return p.stream.Read(b)
}

// check counts timer firings instead of measuring time, so that a suspended process does not abort on resuming.
func (p *stallReader) check() {
	if !p.reading.Load() {
		return
	}
	if lastHeartbeat := p.lastHeartbeat.Load(); lastHeartbeat != nil && time.Since(*lastHeartbeat) <= p.interval {
		p.silent.Store(0)
	} else {
		p.silent.Add(1)
	}
	if p.silent.Load() >= maxSilentChecks || time.Duration(p.checks.Add(1))*p.interval >= snapshotStallTimeout {
		p.abort()
		return
	}
	p.timer.Reset(p.interval)
}
