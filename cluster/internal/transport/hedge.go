package cluster

import (
	"math"
	"time"

	"github.com/hashicorp/raft"
)

// MaxHedgedBytes is how many bytes of entries are sent a second time at most: a link that is slow has enough to do.
const MaxHedgedBytes = 16 << 10

// sendHedged sends entries or a heartbeat, and the same once more over another stream when the answer takes long. TCP sends again what was lost after 200 ms at the earliest, and
// whatever follows on that stream waits: where a tenth of all packets is lost, a leader would be succeeded every few seconds, and writes would wait as long. Whoever gets
// entries twice has them.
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
			failed = a.err // the other has as long as it had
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

// hedgeDelay is how long the answer to a request may take. Entries wait for a disk, and many bytes for a link.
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
