package transport

import (
	"math"
	"time"

	"github.com/hashicorp/raft"
)

// MaxHedgedBytes is the most entry data that a hedged request carries. Duplicating more would overload a slow link.
const MaxHedgedBytes = 16 << 10

// sendHedged sends entries or a heartbeat, and repeats the request on another stream if the response is late. TCP
// retransmits after 200 ms at the earliest, and everything behind the lost packet waits: at 10% packet loss the cluster
// would change leader every few seconds, and writes would stall as long. AppendEntries is idempotent, so the duplicate
// is harmless.
func (t *Transport) sendHedged(id raft.ServerID, target raft.ServerAddress, request raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	type answer struct {
		raft.AppendEntriesResponse
		err error
	}
	answers := make(chan answer, 2)
	send := func() {
		var a answer
		a.err = t.NetworkTransport.AppendEntries(id, target, &request, &a.AppendEntriesResponse)
		answers <- a
	}
	go send()
	wait := t.hedgeDelay(&request)
	hedge := time.NewTimer(wait)
	defer hedge.Stop()
	var failed error
	for pending := 1; ; {
		select {
		case a := <-answers:
			if pending--; a.err == nil || pending == 0 {
				*response = a.AppendEntriesResponse
				return a.err
			}
			failed = a.err // the other attempt gets one more delay
			hedge.Reset(wait)
		case <-hedge.C:
			if failed != nil {
				return failed
			}
			pending++
			go send()
		}
	}
}

// hedgeDelay returns how long to wait for a response before hedging. Entries get longer than heartbeats, because the
// peer must sync them. Large requests are never hedged.
func (t *Transport) hedgeDelay(request *raft.AppendEntriesRequest) time.Duration {
	if isHeartbeat(request) {
		return t.heartbeatTimeout / 4
	}
	size := 0
	for _, e := range request.Entries {
		size += len(e.Data)
	}
	if size > MaxHedgedBytes {
		return math.MaxInt64
	}
	return t.heartbeatTimeout
}
