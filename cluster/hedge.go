package cluster

import (
	"math"
	"time"

	"github.com/hashicorp/raft"
)

// smallRequest is how many bytes of entries are sent a second time at most: a link that is slow has enough to do.
const smallRequest = 16 << 10

// sendSoon sends entries or a heartbeat, and the same once more over another stream when the answer takes long. TCP sends again what was lost after 200 ms at the earliest, and
// whatever follows on that stream waits: where a tenth of all packets is lost, a leader would be succeeded every few seconds, and writes would wait as long. Whoever gets
// entries twice has them.
func (t *ackTransport) sendSoon(id raft.ServerID, target raft.ServerAddress, request raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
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
	wait := t.resendAfter(&request)
	again := time.NewTimer(wait)
	defer again.Stop()
	var failed error
	for underWay := 1; ; {
		select {
		case a := <-answers:
			if underWay--; a.err == nil || underWay == 0 {
				*response = a.AppendEntriesResponse
				return a.err
			}
			failed = a.err // the other has as long as it had
			again.Reset(wait)
		case <-again.C:
			if failed != nil {
				return failed
			}
			underWay++
			go send()
		}
	}
}

// resendAfter is how long the answer to a request may take. Entries wait for a disk, and many bytes for a link.
func (t *ackTransport) resendAfter(request *raft.AppendEntriesRequest) time.Duration {
	if isHeartbeat(request) {
		return t.heartbeatTimeout / 4
	}
	size := 0
	for _, e := range request.Entries {
		size += len(e.Data)
	}
	if size > smallRequest {
		return math.MaxInt64
	}
	return t.heartbeatTimeout
}
