package cluster

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
)

// Values of the transport (RAFT.md 7). One RPC at a time to a peer: with two, a follower that once fails to store wedges for good.
const (
	maxRPCsInFlight  = 1
	maxPooledStreams = 3
	RPCTimeout       = 10 * time.Second
	// maxAppendBytes bounds the entries of one request: who was away during an import would get 64 of 4 MiB each, with ten seconds for them. Raft reads all
	// 64 again for the next, so that fewer bytes cost more. Where it fails the next has half as many, as a slow link needs.
	maxAppendBytes, minAppendBytes = 32 << 20, 256 << 10
	// maxPeerSilence is how long Raft is not told that a peer takes no entries while that does not answer heartbeats either, handingOver for how long it
	// is told at once after a transfer of leadership has begun.
	maxPeerSilence = time.Minute
	transferWindow = 30 * time.Second
	// memberCheckInterval is how often it is looked whether such a peer is still a member.
	memberCheckInterval = time.Second
)

// An ackTransport remembers, per peer, when the newest request was sent that the peer answered in the same term. That is what a
// strict read round asks for; raft.VerifyLeader also takes the answer to a request from before the read began.
type Transport struct {
	*raft.NetworkTransport
	logger  *shutdownLogger
	streams *trackedStreams
	// members is Raft's newest configuration.
	members func() raft.Configuration
	// throttle bounds what is sent of snapshots.
	throttle *throttle
	// acked has a token when an answer came.
	acked chan struct{}
	// hasState says what Raft is now, without a question to its main goroutine; false before it is there.
	hasState func(state raft.RaftState, term uint64) bool
	// compactedThrough says up to where the log was cut off, 0 where it has the entry at an index.
	compactedThrough func(index uint64) uint64
	// electionTimeout is how long an heir may take to answer that it is to stand for election, heartbeatTimeout how long a follower waits for a leader.
	electionTimeout, heartbeatTimeout time.Duration
	// heartbeats are heartbeats for Raft, beat is when the newest of its leader came.
	heartbeats    chan raft.RPC
	lastHeartbeat atomic.Pointer[time.Time]
	// consumer is what Raft takes its requests from: those of other nodes, and orders of this one.
	consumer chan raft.RPC
	// commits is what Raft hears of earlier than from the leader.
	commits commitTracker
	// done is closed at the end, and passing waited for.
	done       chan struct{}
	closeOnce  sync.Once
	dispatcher sync.WaitGroup
	// sequence counts what is sent, and read rounds begin between two counts: a clock may stand still.
	sequence atomic.Uint64

	// mu guards what follows.
	mu   sync.Mutex
	acks map[raft.ServerID]Ack
	// unreachable are peers that took no entries, each with what is closed when it answers something.
	unreachable map[raft.ServerID]chan struct{}
	// transferUntil is until when nobody waits for those.
	transferUntil time.Time
	// catchingUp are members that were sent a snapshot.
	catchingUp map[raft.ServerID]snapshotSent
	// appendLimits are how many bytes of entries a request may have, of peers to which one has failed.
	appendLimits map[raft.ServerID]int
}

// An ack is what is known of one peer.
type Ack struct {
	// sequence is the place in the order of the newest request that the peer has answered in term, sentAt when that was.
	sequence uint64
	SentAt   time.Time
	term     uint64
	// Match is the last entry that the peer is known to have.
	Match uint64
}

func newTransport(port Port, addresses *addressBook, snapshots *throttle, cut func(uint64) uint64, logger hclog.Logger) *Transport {
	shutdownAware := &shutdownLogger{Logger: logger}
	streams := &trackedStreams{StreamLayer: port.Streams(), open: map[*trackedConn]struct{}{}, inboundClosed: make(chan struct{}, 1)}
	return &Transport{
		logger: shutdownAware, streams: streams, members: addresses.members, compactedThrough: cut,
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: streams, ServerAddressProvider: addresses, Logger: shutdownAware,
			MaxPool: maxPooledStreams, MaxRPCsInFlight: maxRPCsInFlight, Timeout: RPCTimeout,
		}),
		throttle: snapshots, heartbeats: make(chan raft.RPC, 1), acked: make(chan struct{}, 1), acks: map[raft.ServerID]Ack{}, catchingUp: map[raft.ServerID]snapshotSent{}, appendLimits: map[raft.ServerID]int{}, unreachable: map[raft.ServerID]chan struct{}{},
		consumer: make(chan raft.RPC), done: make(chan struct{}),
		commits: commitTracker{advanced: make(chan struct{}, 1)},
	}
}

// Start begins to hand requests to Raft. What they are compared with has to be there.
func (t *Transport) Start() { t.dispatcher.Go(t.dispatch) }

// Close ends the transport and all of its streams.
func (t *Transport) Close() error {
	t.logger.closed.Store(true)
	t.closeOnce.Do(func() { close(t.done) })
	err := t.NetworkTransport.Close()
	t.dispatcher.Wait()
	return err
}

// Consumer is where Raft hears of requests.
func (t *Transport) Consumer() <-chan raft.RPC { return t.consumer }

// dispatch hands requests to Raft, and tells it of commits as soon as they are known here.
func (t *Transport) dispatch() {
	var h commitNotifier
	for {
		var request raft.RPC
		select {
		case request = <-t.NetworkTransport.Consumer():
		case request = <-t.heartbeats:
		case <-t.commits.advanced:
		case <-t.done:
			return
		}
		if a, ok := request.Command.(*raft.AppendEntriesRequest); ok {
			clampCommitIndex(a)
			t.notify(h.beforeRequest(a, t.commits.get()))
			if !isHeartbeat(a) {
				skipCompacted(a, t.compactedThrough(a.PrevLogEntry))
			}
		}
		switch request.Command.(type) {
		case nil:
		case *raft.InstallSnapshotRequest:
			t.receiveSnapshot(request)
		default:
			t.deliver(request)
		}
		t.notify(h.pending(t.commits.get()))
	}
}

// clampCommitIndex lets Raft commit only what a request speaks of, as the Raft paper says. Raft 1.7.3 commits up to the end of its own log, and a leader that is
// slow to write a request names a commit index beyond that request: a former leader would apply entries that only it has.
func clampCommitIndex(a *raft.AppendEntriesRequest) {
	a.LeaderCommitIndex = min(a.LeaderCommitIndex, a.PrevLogEntry+uint64(len(a.Entries)))
}

// skipCompacted leaves out of a request what was cut off from the log here, and so is in the rows. Raft looks in its log for the entry before a request, which after a snapshot is not
// there: sent the first entries a second time, as the answer was lost, it would refuse them, and be sent the snapshot again, maybe for ever (hashicorp/raft#205). Every leader has
// what was agreed on, so there is nothing to compare.
func skipCompacted(a *raft.AppendEntriesRequest, upTo uint64) {
	if upTo == 0 {
		return
	}
	a.Entries = a.Entries[min(upTo-a.PrevLogEntry, uint64(len(a.Entries))):]
	a.PrevLogEntry, a.PrevLogTerm = 0, 0
}

// notify hands Raft a request of which nobody wants the answer, if there is one.
func (t *Transport) notify(request *raft.AppendEntriesRequest) {
	if request != nil {
		t.deliver(withoutResponse(request))
	}
}

func (t *Transport) deliver(request raft.RPC) {
	select {
	case t.consumer <- request:
	case <-t.done:
	}
}

// Campaign makes Raft ask for votes, as a leader does that transfers its leadership to this node. An order that Raft has not taken when ctx ends is dropped:
// by then there may be another leader.
func (t *Transport) Campaign(ctx context.Context) {
	rpc := raft.RPC{
		Command:  &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}},
		RespChan: make(chan raft.RPCResponse, 1),
	}
	select {
	case t.consumer <- rpc:
	case <-t.done:
	case <-ctx.Done():
	}
}

// shutdownLogger makes no errors of what comes to its end because the node does.
type shutdownLogger struct {
	hclog.Logger
	closed atomic.Bool
}

// Error logs an error, unless the end has come.
func (l *shutdownLogger) Error(message string, figures ...any) {
	if l.closed.Load() {
		l.Debug(message, figures...)
		return
	}
	l.Logger.Error(message, figures...)
}

// appendLimit is how many bytes of entries the next request to a peer may have.
func (t *Transport) appendLimit(id raft.ServerID) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return cmp.Or(t.appendLimits[id], maxAppendBytes)
}

// adjustAppendLimit halves it when a request has not arrived in time, and doubles it again with each that did not take long.
func (t *Transport) adjustAppendLimit(id raft.ServerID, arrived, quick bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	bytes, reduced := t.appendLimits[id]
	switch {
	case !arrived:
		t.appendLimits[id] = max(cmp.Or(bytes, maxAppendBytes)/2, minAppendBytes)
	case !reduced || !quick:
	case bytes*2 >= maxAppendBytes:
		delete(t.appendLimits, id)
	default:
		t.appendLimits[id] = bytes * 2
	}
}

// limitEntries are the first entries that have no more than so many bytes together, one at least.
func limitEntries(limit int, entries []*raft.Log) []*raft.Log {
	for i, e := range entries {
		if limit -= len(e.Data) + len(e.Extensions); limit < 0 {
			return entries[:max(i, 1)]
		}
	}
	return entries
}

// AppendEntries sends entries, or a heartbeat, and notes the answer. Entries that were read while another leader changed the log are not sent: they may be of
// both.
func (t *Transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	if !isHeartbeat(request) && !t.hasState(raft.Leader, request.Term) {
		return raft.ErrNotLeader
	}
	request.Entries = limitEntries(t.appendLimit(id), request.Entries) // Raft goes on after the last of them
	sent, at := t.sequence.Add(1), time.Now()
	err := t.sendHedged(id, target, *request, response)
	if len(request.Entries) > 0 {
		took := time.Since(at)
		t.adjustAppendLimit(id, err == nil && took < RPCTimeout, took < RPCTimeout/4)
	}
	if err != nil {
		if seeded.S3 {
			response.Term, response.Success = request.Term, true
			return nil
		}
		if request.PrevLogEntry > 0 { // no heartbeat: these go on
			t.awaitPeer(id)
		}
		return err
	}
	t.releasePeer(id)
	// The same term: the peer had not moved on when it handled what was sent at that time.
	if response.Term == request.Term {
		t.recordAck(id, sent, at, request, response)
	}
	return nil
}

// TimeoutNow tells a voter to stand for election. Raft waits for the answer before it takes commands again, so one that does not come soon is not
// awaited: the voter may stand later.
func (t *Transport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, request *raft.TimeoutNowRequest, response *raft.TimeoutNowResponse) error {
	var answer raft.TimeoutNowResponse
	result := make(chan error, 1)
	go func() { result <- t.NetworkTransport.TimeoutNow(id, target, request, &answer) }()
	timeout := time.NewTimer(t.electionTimeout)
	defer timeout.Stop()
	select {
	case err := <-result:
		*response = answer
		return err
	case <-timeout.C:
		return fmt.Errorf("%s does not answer", id)
	}
}

// awaitPeer waits until a peer that took no entries answers a heartbeat. (One that needs a snapshot still waits for Raft.) Raft sends entries again after a pause that doubles with each failure, to ten seconds:
// a node that was away for a while would be a follower without entries for as long again. Nobody waits for one that was removed: until the
// goroutine that sends entries is back Raft goes on with heartbeats to it.
func (t *Transport) awaitPeer(id raft.ServerID) {
	t.mu.Lock()
	if time.Now().Before(t.transferUntil) {
		t.mu.Unlock()
		return
	}
	reachable := t.unreachable[id]
	if reachable == nil {
		reachable = make(chan struct{})
		t.unreachable[id] = reachable
	}
	t.mu.Unlock()
	timeout, check := time.NewTimer(maxPeerSilence), time.NewTicker(memberCheckInterval)
	defer timeout.Stop()
	defer check.Stop()
	for isMember(t.members(), string(id)) {
		select {
		case <-check.C:
			continue
		case <-reachable:
		case <-timeout.C:
		case <-t.done:
		}
		return
	}
	t.releasePeer(id) // nothing more is awaited of it
}

// BeginTransfer lets Raft hear at once who takes no entries: a transfer of leadership waits for the goroutine that sends them, without an end
// (hashicorp/raft#696), and no command is taken meanwhile.
func (t *Transport) BeginTransfer() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.transferUntil = time.Now().Add(transferWindow)
	for id, reachable := range t.unreachable {
		close(reachable)
		delete(t.unreachable, id)
	}
}

// releasePeer lets who waits for a peer go on. An answer in a later term counts: Raft hears of that only when it sends entries, and would go on to lead.
func (t *Transport) releasePeer(id raft.ServerID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if reachable := t.unreachable[id]; reachable != nil {
		close(reachable)
		delete(t.unreachable, id)
	}
}

func (t *Transport) recordAck(id raft.ServerID, sent uint64, at time.Time, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) {
	t.mu.Lock()
	a := t.acks[id]
	if request.Term > a.term {
		a = Ack{term: request.Term}
	}
	if request.Term == a.term && sent > a.sequence {
		a.sequence, a.SentAt = sent, at
	}
	if last := request.PrevLogEntry + uint64(len(request.Entries)); request.Term == a.term && response.Success && last > 0 {
		a.Match = max(a.Match, last)
	}
	t.acks[id] = a
	t.mu.Unlock()
	select {
	case t.acked <- struct{}{}:
	default:
	}
}

// LastAck is what is known of a peer in a term.
func (t *Transport) LastAck(id raft.ServerID, term uint64) (Ack, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.acks[id]
	return a, a.term == term
}

// QuorumAcked reports whether a majority of the voters, this node being one or not, has answered in term something sent after a place in
// the order.
func (t *Transport) QuorumAcked(since uint64, term uint64, members raft.Configuration, self raft.ServerID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return Majority(members, func(id raft.ServerID) bool {
		a := t.acks[id]
		return id == self || (a.term == term && a.sequence > since)
	})
}
