package transport

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// TestAnAnswerFromBeforeTheReadProvesNothing delivers the response to a heartbeat that was sent before a read started.
// raft.VerifyLeader would count it; QuorumAcked must not.
func TestAnAnswerFromBeforeTheReadProvesNothing(t *testing.T) {
	const term, self = 2, "n1"
	members := raft.Configuration{Servers: []raft.Server{{ID: self}, {ID: "n2"}, {ID: "n3"}}}
	request := &raft.AppendEntriesRequest{Term: term}
	tr := &Transport{acks: map[raft.ServerID]Ack{}}
	before := tr.sequence.Add(1)
	since := tr.Sequence()
	for _, s := range members.Servers {
		tr.recordAck(s.ID, before, time.Now(), request, &raft.AppendEntriesResponse{Term: term, Success: true})
	}
	if tr.QuorumAcked(since, term, members, self) {
		t.Error("responses to requests from before the read were counted")
	}
	for _, s := range members.Servers {
		tr.recordAck(s.ID, tr.sequence.Add(1), time.Now(), request, &raft.AppendEntriesResponse{Term: term})
	}
	if !tr.QuorumAcked(since, term, members, self) || tr.QuorumAcked(since, term+1, members, self) {
		t.Error("responses to later requests must count in their own term, and only there")
	}
}
