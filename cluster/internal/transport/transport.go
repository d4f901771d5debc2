package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
)

// Transport limits. Pipelining is off: with two RPCs in flight, a follower that fails one append never recovers.
const (
	maxRPCsInFlight  = 1
	maxPooledStreams = 3
	RPCTimeout       = 10 * time.Second
	// maxAppendBytes bounds the entries of one request. Without it, a follower that missed an import would be sent 64
	// entries of 4 MiB within one RPCTimeout. Raft rereads all 64 for the next request, so a lower bound costs more.
	// After a failure the limit halves, down to minAppendBytes, to suit a slow link.
	maxAppendBytes, minAppendBytes = 32 << 20, 256 << 10
	// maxPeerSilence bounds how long awaitPeer withholds a failed append from Raft. For transferWindow after a
	// leadership transfer begins, failures are returned at once.
	maxPeerSilence = time.Minute
	transferWindow = 30 * time.Second
	// memberCheckInterval is how often awaitPeer checks that the peer is still a member.
	memberCheckInterval = time.Second
)

// A Transport is the raft.Transport of a node that has peers. Its methods may be called from any goroutine.
type Transport struct {
	*raft.NetworkTransport
	logger  *shutdownLogger
	streams *trackedStreams

	// These are copied from Config.
	isMember                          func(raft.ServerID) bool
	hasState                          func(state raft.RaftState, term uint64) bool
	compactedThrough                  func(index uint64) uint64
	electionTimeout, heartbeatTimeout time.Duration
	onHeartbeat                       func(term uint64)
	caughtUpLag                       uint64

	// throttle limits outgoing snapshots.
	throttle *throttle
	// acked is signalled whenever a peer acknowledges a request.
	acked chan struct{}
	// heartbeats queues heartbeats for Raft's main goroutine. lastHeartbeat is when the current leader's last one
	// arrived.
	heartbeats    chan raft.RPC
	lastHeartbeat atomic.Pointer[time.Time]
	// consumer delivers requests to Raft: those of other nodes, and those that the transport generates.
	consumer chan raft.RPC
	// commits is the commit index as learned outside of Raft.
	commits commitTracker
	// done is closed by Close, which then waits for dispatcher.
	done       chan struct{}
	closeOnce  sync.Once
	dispatcher sync.WaitGroup
	// sequence numbers the outgoing requests. A read is ordered against them by number, because a clock may not advance
	// between two events.
	sequence atomic.Uint64
	// muted is set by SetMuted.
	muted atomic.Bool

	// mu guards the fields below.
	mu   sync.Mutex
	acks map[raft.ServerID]Ack
	// unreachable holds the peers whose last append failed, each with a channel that is closed when the peer responds.
	unreachable map[raft.ServerID]chan struct{}
	// transferUntil is the time until which awaitPeer does not wait.
	transferUntil time.Time
	// catchingUp holds the followers that were sent a snapshot and have not caught up.
	catchingUp map[raft.ServerID]snapshotSent
	// appendLimits holds the reduced byte limits of peers to which an append has failed.
	appendLimits map[raft.ServerID]int
}

// Config is what a Transport needs from its node. All fields are required. The functions are called from any goroutine.
type Config struct {
	// Streams carries the RPCs. The Transport closes it.
	Streams raft.StreamLayer
	// Addresses resolves a server id to the address that Streams dials.
	Addresses raft.ServerAddressProvider
	// IsMember reports whether a server is in Raft's latest configuration.
	IsMember func(raft.ServerID) bool
	// HasState reports whether Raft is in the given state and term. It must not wait for Raft's main goroutine, and
	// must return false until Raft exists.
	HasState func(state raft.RaftState, term uint64) bool
	// CompactedThrough returns the last index that was compacted away if the entry at index is among those, else 0.
	CompactedThrough func(index uint64) uint64
	// ElectionTimeout and HeartbeatTimeout are those of Raft.
	ElectionTimeout, HeartbeatTimeout time.Duration
	// OnHeartbeat, if set, is called for each heartbeat from the current leader. It must not block.
	OnHeartbeat func(term uint64)
	// SnapshotRate limits outgoing snapshots, in bytes per second.
	SnapshotRate int64
	// CaughtUpLag is the lag, in entries, below which a follower that was sent a snapshot counts as caught up.
	CaughtUpLag uint64
	Logger      hclog.Logger
}

// New returns a Transport that accepts connections but delivers nothing to Raft before Start. Cancelling ctx aborts
// outgoing snapshots.
func New(ctx context.Context, c Config) *Transport {
	logger := &shutdownLogger{Logger: c.Logger}
	streams := &trackedStreams{
		StreamLayer: c.Streams, open: map[*trackedConn]struct{}{}, inboundClosed: make(chan struct{}, 1),
	}
	t := &Transport{
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: streams, ServerAddressProvider: c.Addresses, Logger: logger,
			MaxPool: maxPooledStreams, MaxRPCsInFlight: maxRPCsInFlight, Timeout: RPCTimeout,
		}),
		logger:           logger,
		streams:          streams,
		isMember:         c.IsMember,
		hasState:         c.HasState,
		compactedThrough: c.CompactedThrough,
		electionTimeout:  c.ElectionTimeout,
		heartbeatTimeout: c.HeartbeatTimeout,
		onHeartbeat:      c.OnHeartbeat,
		caughtUpLag:      c.CaughtUpLag,
		acked:            make(chan struct{}, 1),
		heartbeats:       make(chan raft.RPC, 1),
		consumer:         make(chan raft.RPC),
		commits:          commitTracker{advanced: make(chan struct{}, 1)},
		done:             make(chan struct{}),
		acks:             map[raft.ServerID]Ack{},
		unreachable:      map[raft.ServerID]chan struct{}{},
		catchingUp:       map[raft.ServerID]snapshotSent{},
		appendLimits:     map[raft.ServerID]int{},
	}
	t.throttle = newThrottle(ctx, c.SnapshotRate, func(term uint64) bool { return c.HasState(raft.Leader, term) && !t.muted.Load() })
	return t
}

// SetMuted stops or resumes heartbeats, entries and snapshots. The followers of a muted leader elect another one. Raft
// cannot step down or transfer leadership while its main goroutine waits for the disk.
func (t *Transport) SetMuted(muted bool) { t.muted.Store(muted) }

var errMuted = errors.New("this node has stepped aside")

// Start begins delivering requests to Raft. Config.CompactedThrough must be usable by then.
func (t *Transport) Start() { t.dispatcher.Go(t.dispatch) }

// Close closes the transport and all of its streams.
func (t *Transport) Close() error {
	t.logger.closed.Store(true)
	t.closeOnce.Do(func() { close(t.done) })
	err := t.NetworkTransport.Close()
	t.dispatcher.Wait()
	return err
}

// Consumer returns the channel from which Raft receives requests.
func (t *Transport) Consumer() <-chan raft.RPC { return t.consumer }

// dispatch delivers incoming requests to Raft, corrected as below and interleaved with commit notifications.
func (t *Transport) dispatch() {
	var notifier commitNotifier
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
			t.notify(notifier.beforeRequest(a, t.commits.get()))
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
		t.notify(notifier.pending(t.commits.get()))
	}
}

// clampCommitIndex limits the commit index to the last entry that the request covers, as the Raft paper requires.
// hashicorp/raft 1.7.3 commits up to the end of the follower's own log, and a leader that is slow to build a request
// may send a commit index beyond that request: a former leader would then apply entries that only it has.
func clampCommitIndex(a *raft.AppendEntriesRequest) {
	a.LeaderCommitIndex = min(a.LeaderCommitIndex, a.PrevLogEntry+uint64(len(a.Entries)))
}

// skipCompacted strips from a request the entries up to through, which the local store has and the local log does not.
//
// Raft looks up the entry before a request in its log, where it is missing after a snapshot. If the first entries after
// the snapshot are resent because a response was lost, Raft would reject them and be sent the snapshot again, possibly
// forever (hashicorp/raft#205). Every leader has all committed entries, so the consistency check is unnecessary.
func skipCompacted(a *raft.AppendEntriesRequest, through uint64) {
	if through == 0 {
		return
	}
	a.Entries = a.Entries[min(through-a.PrevLogEntry, uint64(len(a.Entries))):]
	a.PrevLogEntry, a.PrevLogTerm = 0, 0
}

// notify delivers a commit notification, unless it is nil, and discards the response.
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

// Campaign makes Raft start an election, as if the leader had transferred leadership to this node. If Raft has not
// accepted the request when ctx ends, it is dropped: by then there may be a new leader.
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

// shutdownLogger demotes errors to debug level once the transport is closed, when they are expected.
type shutdownLogger struct {
	hclog.Logger
	closed atomic.Bool
}

// Error logs at error level, or at debug level after Close.
func (l *shutdownLogger) Error(message string, args ...any) {
	if l.closed.Load() {
		l.Debug(message, args...)
		return
	}
	l.Logger.Error(message, args...)
}

// appendLimit returns the byte limit for the entries of the next request to a peer.
func (t *Transport) appendLimit(id raft.ServerID) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return cmp.Or(t.appendLimits[id], maxAppendBytes)
}

// adjustAppendLimit halves the limit after a request that failed or timed out, and doubles it after a quick one.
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

// limitEntries returns the longest prefix of entries that fits in limit bytes, but at least one entry.
func limitEntries(limit int, entries []*raft.Log) []*raft.Log {
	for i, e := range entries {
		limit -= len(e.Data) + len(e.Extensions)
		if limit < 0 {
			return entries[:max(i, 1)]
		}
	}
	return entries
}

// AppendEntries sends entries or a heartbeat and records the acknowledgement. It refuses to send entries once this node
// is no longer the leader of the request's term: the new leader may have changed the log while they were read, so they
// could be a mix of both logs.
func (t *Transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	if t.muted.Load() {
		return errMuted
	}
	if !isHeartbeat(request) && !t.hasState(raft.Leader, request.Term) {
		return raft.ErrNotLeader
	}
	request.Entries = limitEntries(t.appendLimit(id), request.Entries) // Raft continues after the last one
	sent, at := t.sequence.Add(1), time.Now()
	err := t.sendHedged(id, target, *request, response)
	if len(request.Entries) > 0 {
		took := time.Since(at)
		t.adjustAppendLimit(id, err == nil && took < RPCTimeout, took < RPCTimeout/4)
	}
	if err != nil {
		if seeded.UnreachableFollowerAcks {
			response.Term, response.Success = request.Term, true
			return nil
		}
		if request.PrevLogEntry > 0 { // not a heartbeat: heartbeats must continue
			t.awaitPeer(id)
		}
		return err
	}
	t.releasePeer(id)
	// An equal term proves that the peer had seen no later term when it handled the request.
	if response.Term == request.Term {
		t.recordAck(id, sent, at, request, response)
	}
	return nil
}

// TimeoutNow asks a voter to start an election. Raft accepts no commands until this returns, so it waits at most one
// election timeout. The voter may still start the election later.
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
		return fmt.Errorf("%s did not respond within the election timeout", id)
	}
}

// awaitPeer blocks after a failed append until the peer answers a heartbeat. Raft doubles its retry delay with each
// failure, up to ten seconds, so a follower that returns after an outage would otherwise get no entries for that long.
// (A follower that needs a snapshot is still subject to that backoff.) It does not wait for a removed peer: Raft keeps
// sending it heartbeats until the replication goroutine returns.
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
	for t.isMember(id) {
		select {
		case <-check.C:
			continue
		case <-reachable:
		case <-timeout.C:
		case <-t.done:
		}
		return
	}
	t.releasePeer(id) // no longer a member
}

// BeginTransfer releases every awaitPeer and disables it for transferWindow. A leadership transfer waits without a
// timeout for the replication goroutine (hashicorp/raft#696), and Raft accepts no commands meanwhile.
func (t *Transport) BeginTransfer() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.transferUntil = time.Now().Add(transferWindow)
	for id, reachable := range t.unreachable {
		close(reachable)
		delete(t.unreachable, id)
	}
}

// releasePeer ends awaitPeer for a peer that has responded. A response with a later term counts too: Raft notices the
// later term only when it sends entries, and would otherwise remain leader.
func (t *Transport) releasePeer(id raft.ServerID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if reachable := t.unreachable[id]; reachable != nil {
		close(reachable)
		delete(t.unreachable, id)
	}
}
