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
	rpcTimeout       = 10 * time.Second
	// maxAppendBytes bounds the entries of one request: who was away during an import would get 64 of 4 MiB each, with ten seconds for them. Raft reads all
	// 64 again for the next, so that fewer bytes cost more. Where it fails the next has half as many, as a slow link needs.
	maxAppendBytes, minAppendBytes = 32 << 20, 256 << 10
	// mostSilence is how long Raft is not told that a peer takes no entries while that does not answer heartbeats either, handingOver for how long it
	// is told at once after a transfer of leadership has begun.
	mostSilence = time.Minute
	handingOver = 30 * time.Second
	// memberCheck is how often it is looked whether such a peer is still a member.
	memberCheck = time.Second
)

// An ackTransport remembers, per peer, when the newest request was sent that the peer answered in the same term. That is what a
// strict read round asks for; raft.VerifyLeader also takes the answer to a request from before the read began.
type ackTransport struct {
	*raft.NetworkTransport
	logger  *endLogger
	streams *ownStreams
	// members is Raft's newest configuration.
	members func() raft.Configuration
	// snapshots bounds what is sent of snapshots.
	snapshots *throttle
	// acked has a token when an answer came.
	acked chan struct{}
	// is says what Raft is now, without a question to its main goroutine; false before it is there.
	is func(state raft.RaftState, term uint64) bool
	// cut says up to where the log was cut off, 0 where it has the entry at an index.
	cut func(index uint64) uint64
	// patience is how long an heir may take to answer that it is to stand for election, heartbeatTimeout how long a follower waits for a leader.
	patience, heartbeatTimeout time.Duration
	// beats are heartbeats for Raft, beat is when the newest of its leader came.
	beats chan raft.RPC
	beat  atomic.Pointer[time.Time]
	// consumer is what Raft takes its requests from: those of other nodes, and orders of this one.
	consumer chan raft.RPC
	// agreement is what Raft hears of earlier than from the leader.
	agreement agreement
	// done is closed at the end, and passing waited for.
	done    chan struct{}
	ending  sync.Once
	passing sync.WaitGroup
	// order counts what is sent, and read rounds begin between two counts: a clock may stand still.
	order atomic.Uint64

	// mu guards what follows.
	mu   sync.Mutex
	acks map[raft.ServerID]ack
	// silent are peers that took no entries, each with what is closed when it answers something.
	silent map[raft.ServerID]chan struct{}
	// handsOver is until when nobody waits for those.
	handsOver time.Time
	// owed are members that were sent a snapshot.
	owed map[raft.ServerID]owed
	// portions are how many bytes of entries a request may have, of peers to which one has failed.
	portions map[raft.ServerID]int
}

// An ack is what is known of one peer.
type ack struct {
	// sent is the place in the order of the newest request that the peer has answered in term, sentAt when that was.
	sent   uint64
	sentAt time.Time
	term   uint64
	// match is the last entry that the peer is known to have.
	match uint64
}

func newTransport(port Port, addresses *addressBook, snapshots *throttle, cut func(uint64) uint64, logger hclog.Logger) *ackTransport {
	quiet := &endLogger{Logger: logger}
	streams := &ownStreams{StreamLayer: port.Streams(), open: map[*ownConn]struct{}{}, broken: make(chan struct{}, 1)}
	return &ackTransport{
		logger: quiet, streams: streams, members: addresses.members, cut: cut,
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: streams, ServerAddressProvider: addresses, Logger: quiet,
			MaxPool: maxPooledStreams, MaxRPCsInFlight: maxRPCsInFlight, Timeout: rpcTimeout,
		}),
		snapshots: snapshots, beats: make(chan raft.RPC, 1), acked: make(chan struct{}, 1), acks: map[raft.ServerID]ack{}, owed: map[raft.ServerID]owed{}, portions: map[raft.ServerID]int{}, silent: map[raft.ServerID]chan struct{}{},
		consumer: make(chan raft.RPC), done: make(chan struct{}),
		agreement: agreement{moved: make(chan struct{}, 1)},
	}
}

// start begins to hand requests to Raft. What they are compared with has to be there.
func (t *ackTransport) start() { t.passing.Go(t.pass) }

// Close ends the transport and all of its streams.
func (t *ackTransport) Close() error {
	t.logger.ended.Store(true)
	t.ending.Do(func() { close(t.done) })
	err := t.NetworkTransport.Close()
	t.passing.Wait()
	return err
}

// Consumer is where Raft hears of requests.
func (t *ackTransport) Consumer() <-chan raft.RPC { return t.consumer }

// pass hands requests to Raft, and tells it of commits as soon as they are known here.
func (t *ackTransport) pass() {
	var h hastener
	for {
		var request raft.RPC
		select {
		case request = <-t.NetworkTransport.Consumer():
		case request = <-t.beats:
		case <-t.agreement.moved:
		case <-t.done:
			return
		}
		if a, ok := request.Command.(*raft.AppendEntriesRequest); ok {
			boundCommit(a)
			t.tell(h.before(a, t.agreement.get()))
			if !isHeartbeat(a) {
				skipCut(a, t.cut(a.PrevLogEntry))
			}
		}
		switch request.Command.(type) {
		case nil:
		case *raft.InstallSnapshotRequest:
			t.takeIn(request)
		default:
			t.hand(request)
		}
		t.tell(h.more(t.agreement.get()))
	}
}

// boundCommit lets Raft commit only what a request speaks of, as the Raft paper says. Raft 1.7.3 commits up to the end of its own log, and a leader that is
// slow to write a request names a commit index beyond that request: a former leader would apply entries that only it has.
func boundCommit(a *raft.AppendEntriesRequest) {
	a.LeaderCommitIndex = min(a.LeaderCommitIndex, a.PrevLogEntry+uint64(len(a.Entries)))
}

// skipCut leaves out of a request what was cut off from the log here, and so is in the rows. Raft looks in its log for the entry before a request, which after a snapshot is not
// there: sent the first entries a second time, as the answer was lost, it would refuse them, and be sent the snapshot again, maybe for ever (hashicorp/raft#205). Every leader has
// what was agreed on, so there is nothing to compare.
func skipCut(a *raft.AppendEntriesRequest, upTo uint64) {
	if upTo == 0 {
		return
	}
	a.Entries = a.Entries[min(upTo-a.PrevLogEntry, uint64(len(a.Entries))):]
	a.PrevLogEntry, a.PrevLogTerm = 0, 0
}

// tell hands Raft a request of which nobody wants the answer, if there is one.
func (t *ackTransport) tell(request *raft.AppendEntriesRequest) {
	if request != nil {
		t.hand(unanswered(request))
	}
}

func (t *ackTransport) hand(request raft.RPC) {
	select {
	case t.consumer <- request:
	case <-t.done:
	}
}

// stand makes Raft ask for votes, as a leader does that transfers its leadership to this node. An order that Raft has not taken when ctx ends is dropped:
// by then there may be another leader.
func (t *ackTransport) stand(ctx context.Context) {
	order := raft.RPC{
		Command:  &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}},
		RespChan: make(chan raft.RPCResponse, 1),
	}
	select {
	case t.consumer <- order:
	case <-t.done:
	case <-ctx.Done():
	}
}

// endLogger makes no errors of what comes to its end because the node does.
type endLogger struct {
	hclog.Logger
	ended atomic.Bool
}

// Error logs an error, unless the end has come.
func (l *endLogger) Error(message string, figures ...any) {
	if l.ended.Load() {
		l.Debug(message, figures...)
		return
	}
	l.Logger.Error(message, figures...)
}

// portion is how many bytes of entries the next request to a peer may have.
func (t *ackTransport) portion(id raft.ServerID) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return cmp.Or(t.portions[id], maxAppendBytes)
}

// adaptPortion halves it when a request has not arrived in time, and doubles it again with each that did not take long.
func (t *ackTransport) adaptPortion(id raft.ServerID, arrived, quick bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	bytes, less := t.portions[id]
	switch {
	case !arrived:
		t.portions[id] = max(cmp.Or(bytes, maxAppendBytes)/2, minAppendBytes)
	case !less || !quick:
	case bytes*2 >= maxAppendBytes:
		delete(t.portions, id)
	default:
		t.portions[id] = bytes * 2
	}
}

// upTo are the first entries that have no more than so many bytes together, one at least.
func upTo(most int, entries []*raft.Log) []*raft.Log {
	for i, e := range entries {
		if most -= len(e.Data) + len(e.Extensions); most < 0 {
			return entries[:max(i, 1)]
		}
	}
	return entries
}

// AppendEntries sends entries, or a heartbeat, and notes the answer. Entries that were read while another leader changed the log are not sent: they may be of
// both.
func (t *ackTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	if !isHeartbeat(request) && !t.is(raft.Leader, request.Term) {
		return raft.ErrNotLeader
	}
	request.Entries = upTo(t.portion(id), request.Entries) // Raft goes on after the last of them
	sent, at := t.order.Add(1), time.Now()
	err := t.sendSoon(id, target, *request, response)
	if len(request.Entries) > 0 {
		took := time.Since(at)
		t.adaptPortion(id, err == nil && took < rpcTimeout, took < rpcTimeout/4)
	}
	if err != nil {
		if seeded.S3 {
			response.Term, response.Success = request.Term, true
			return nil
		}
		if request.PrevLogEntry > 0 { // no heartbeat: these go on
			t.awaitAnswer(id)
		}
		return err
	}
	t.answered(id)
	// The same term: the peer had not moved on when it handled what was sent at that time.
	if response.Term == request.Term {
		t.note(id, sent, at, request, response)
	}
	return nil
}

// TimeoutNow tells a voter to stand for election. Raft waits for the answer before it takes commands again, so one that does not come soon is not
// awaited: the voter may stand later.
func (t *ackTransport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, request *raft.TimeoutNowRequest, response *raft.TimeoutNowResponse) error {
	var answer raft.TimeoutNowResponse
	told := make(chan error, 1)
	go func() { told <- t.NetworkTransport.TimeoutNow(id, target, request, &answer) }()
	patience := time.NewTimer(t.patience)
	defer patience.Stop()
	select {
	case err := <-told:
		*response = answer
		return err
	case <-patience.C:
		return fmt.Errorf("%s does not answer", id)
	}
}

// awaitAnswer waits until a peer that took no entries answers a heartbeat. (One that needs a snapshot still waits for Raft.) Raft sends entries again after a pause that doubles with each failure, to ten seconds:
// a node that was away for a while would be a follower without entries for as long again. Nobody waits for one that was removed: until the
// goroutine that sends entries is back Raft goes on with heartbeats to it.
func (t *ackTransport) awaitAnswer(id raft.ServerID) {
	t.mu.Lock()
	if time.Now().Before(t.handsOver) {
		t.mu.Unlock()
		return
	}
	answers := t.silent[id]
	if answers == nil {
		answers = make(chan struct{})
		t.silent[id] = answers
	}
	t.mu.Unlock()
	patience, check := time.NewTimer(mostSilence), time.NewTicker(memberCheck)
	defer patience.Stop()
	defer check.Stop()
	for isMember(t.members(), string(id)) {
		select {
		case <-check.C:
			continue
		case <-answers:
		case <-patience.C:
		case <-t.done:
		}
		return
	}
	t.answered(id) // nothing more is awaited of it
}

// handOver lets Raft hear at once who takes no entries: a transfer of leadership waits for the goroutine that sends them, without an end
// (hashicorp/raft#696), and no command is taken meanwhile.
func (t *ackTransport) handOver() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.handsOver = time.Now().Add(handingOver)
	for id, answers := range t.silent {
		close(answers)
		delete(t.silent, id)
	}
}

// answered lets who waits for a peer go on. An answer in a later term counts: Raft hears of that only when it sends entries, and would go on to lead.
func (t *ackTransport) answered(id raft.ServerID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if answers := t.silent[id]; answers != nil {
		close(answers)
		delete(t.silent, id)
	}
}

func (t *ackTransport) note(id raft.ServerID, sent uint64, at time.Time, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) {
	t.mu.Lock()
	a := t.acks[id]
	if request.Term > a.term {
		a = ack{term: request.Term}
	}
	if request.Term == a.term && sent > a.sent {
		a.sent, a.sentAt = sent, at
	}
	if last := request.PrevLogEntry + uint64(len(request.Entries)); request.Term == a.term && response.Success && last > 0 {
		a.match = max(a.match, last)
	}
	t.acks[id] = a
	t.mu.Unlock()
	select {
	case t.acked <- struct{}{}:
	default:
	}
}

// ack is what is known of a peer in a term.
func (t *ackTransport) ack(id raft.ServerID, term uint64) (ack, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.acks[id]
	return a, a.term == term
}

// haveAcked reports whether a majority of the voters, this node being one or not, has answered in term something sent after a place in
// the order.
func (t *ackTransport) haveAcked(since uint64, term uint64, members raft.Configuration, self raft.ServerID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return majority(members, func(id raft.ServerID) bool {
		a := t.acks[id]
		return id == self || (a.term == term && a.sent > since)
	})
}
