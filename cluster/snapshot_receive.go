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
	readStall       = 10 * time.Second
	leaderlessStall = 4
)

// takeIn has Raft install a snapshot, and waits for that: what came meanwhile is to be compared with the log as it is then.
func (t *ackTransport) takeIn(request raft.RPC) {
	install := request.Command.(*raft.InstallSnapshotRequest)
	// First a heartbeat, after which this node follows: one that asks for votes would not note those that come meanwhile.
	t.hand(unanswered(&raft.AppendEntriesRequest{RPCHeader: install.RPCHeader, Term: install.Term}))
	answer, answers := request.RespChan, make(chan raft.RPCResponse, 1)
	request.RespChan = answers
	request.Reader = newParts(request.Reader, t.heartbeatTimeout, &t.beat, func() {
		t.logger.Warn("a snapshot that comes in stands still: its stream is ended")
		t.streams.endAccepted()
	})
	t.hand(request)
	select {
	case a := <-answers:
		answer <- a
	case <-t.done:
	}
}

// parts is the stream of a snapshot that comes in. Raft reads it from one goroutine.
type parts struct {
	stream io.Reader
	// beat is when the leader was heard last; look is how often that is looked at while a part is awaited.
	beat *atomic.Pointer[time.Time]
	look time.Duration
	end  func()

	timer *time.Timer
	// awaited: a part is. looks counts since when, silent those in a row in which there was no heartbeat.
	awaited       atomic.Bool
	looks, silent atomic.Int64
}

func newParts(stream io.Reader, look time.Duration, beat *atomic.Pointer[time.Time], end func()) *parts {
	p := &parts{stream: stream, look: look, beat: beat, end: end}
	p.timer = time.AfterFunc(look, p.check)
	return p
}

// Read waits for a part.
func (p *parts) Read(b []byte) (int, error) {
	p.looks.Store(0)
	p.silent.Store(0)
	p.awaited.Store(true)
	p.timer.Reset(p.look)
	defer func() {
		p.awaited.Store(false) // to stage it is no standing still
		p.timer.Stop()
	}()
	return p.stream.Read(b)
}

// check counts looks, not time: a process that was stopped has missed nothing.
func (p *parts) check() {
	if !p.awaited.Load() {
		return
	}
	if beat := p.beat.Load(); beat != nil && time.Since(*beat) <= p.look {
		p.silent.Store(0)
	} else {
		p.silent.Add(1)
	}
	if p.silent.Load() >= leaderlessStall || time.Duration(p.looks.Add(1))*p.look >= readStall {
		p.end()
		return
	}
	p.timer.Reset(p.look)
}
