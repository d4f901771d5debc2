package cluster

import (
	"io"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Raft reads a snapshot that comes in in its main goroutine, which neither votes nor takes entries meanwhile. So one that stands still is ended after
// readStall, and after so many heartbeat timeouts when its leader is not heard either: the others may need that vote for another.
const (
	snapshotStallTimeout = 10 * time.Second
	maxSilentChecks      = 4
)

// receiveSnapshot has Raft install a snapshot, and waits for that: what came meanwhile is to be compared with the log as it is then.
func (t *Transport) receiveSnapshot(request raft.RPC) {
	install := request.Command.(*raft.InstallSnapshotRequest)
	// First a heartbeat, after which this node follows: one that asks for votes would not note those that come meanwhile.
	t.deliver(withoutResponse(&raft.AppendEntriesRequest{RPCHeader: install.RPCHeader, Term: install.Term}))
	answer, answers := request.RespChan, make(chan raft.RPCResponse, 1)
	request.RespChan = answers
	request.Reader = newStallReader(request.Reader, t.heartbeatTimeout, &t.lastHeartbeat, func() {
		t.logger.Warn("a snapshot that comes in stands still: its stream is ended")
		t.streams.closeInbound()
	})
	t.deliver(request)
	select {
	case a := <-answers:
		answer <- a
	case <-t.done:
	}
}

// stallReader is the stream of a snapshot that comes in. Raft reads it from one goroutine.
type stallReader struct {
	stream io.Reader
	// lastHeartbeat is when the leader was heard last; look is how often that is looked at while a part is awaited.
	lastHeartbeat *atomic.Pointer[time.Time]
	interval      time.Duration
	abort         func()

	timer *time.Timer
	// awaited: a part is. looks counts since when, silent those in a row in which there was no heartbeat.
	reading        atomic.Bool
	checks, silent atomic.Int64
}

func newStallReader(stream io.Reader, interval time.Duration, lastHeartbeat *atomic.Pointer[time.Time], abort func()) *stallReader {
	p := &stallReader{stream: stream, interval: interval, lastHeartbeat: lastHeartbeat, abort: abort}
	p.timer = time.AfterFunc(interval, p.check)
	return p
}

// Read waits for a part.
func (p *stallReader) Read(b []byte) (int, error) {
	p.checks.Store(0)
	p.silent.Store(0)
	p.reading.Store(true)
	p.timer.Reset(p.interval)
	defer func() {
		p.reading.Store(false) // to stage it is no standing still
		p.timer.Stop()
	}()
	return p.stream.Read(b)
}

// check counts looks, not time: a process that was stopped has missed nothing.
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
