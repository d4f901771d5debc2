package cluster

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
)

// Commit timestamps never decrease (docs/internals/decisions.md, D7), so a leader whose clock runs ahead would push them forward
// permanently. A leader therefore compares its clock with the voters' before it stamps anything, and every
// clockInterval after that, and transfers leadership if its own clock is the skewed one. After a clock jump it does not
// use the new time until a majority confirms it.
const (
	maxClockSkew  = 5 * time.Second
	maxClockJump  = time.Minute
	clockInterval = 10 * time.Second
	// Writers wait for the clock check of a takeover. It ends when all voters have responded, a grace period after a
	// majority has, or at takeoverClockTimeout.
	takeoverClockTimeout = 300 * time.Millisecond
	clockGrace           = 100 * time.Millisecond
	// inSyncGrace is the grace period when the remaining voters cannot change the decision. It is about as long as the
	// first entry of the term takes anyway.
	inSyncGrace = 5 * time.Millisecond
	// minClocks is how many clocks it takes to identify the skewed one.
	minClocks     = 3
	statusTimeout = time.Second
)

// A voterStatus is another voter's response to a status request.
type voterStatus struct {
	server raft.Server
	reply  *peerpb.StatusReply
	// ahead is how far the voter's clock is ahead of the local one, to within half the round trip.
	ahead time.Duration
}

// pollVoters requests the status of all other voters and returns the responses that arrive in time. If enough is not
// nil, it is called after each response and may end the poll early: it returns true and how much longer to wait.
func (n *raftNode) pollVoters(ctx context.Context, enough func(answers []voterStatus, asked int) (time.Duration, bool)) []voterStatus {
	return n.pollVotersWith(ctx, &peerpb.StatusRequest{}, enough)
}

// pollVotersWith is pollVoters with a given request.
func (n *raftNode) pollVotersWith(
	ctx context.Context, request *peerpb.StatusRequest, enough func(answers []voterStatus, asked int) (time.Duration, bool),
) []voterStatus {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	var asked []raft.Server
	for _, s := range n.members().Servers {
		if s.Suffrage == raft.Voter && string(s.ID) != n.nodeID() {
			asked = append(asked, s)
		}
	}
	answers := make(chan *voterStatus, len(asked))
	var asking sync.WaitGroup
	for _, s := range asked {
		asking.Go(func() { answers <- n.pollVoterWith(ctx, s, request) })
	}
	var all []voterStatus
	var graceOver <-chan time.Time
	for range asked {
		select {
		case one := <-answers:
			if one != nil {
				all = append(all, *one)
			}
		case <-graceOver:
			cancel()
			asking.Wait()
			return all
		}
		if enough != nil {
			if grace, ok := enough(all, len(asked)); ok && graceOver == nil {
				graceOver = time.After(grace)
			}
		}
	}
	asking.Wait()
	return all
}

func (n *raftNode) pollVoter(ctx context.Context, s raft.Server) *voterStatus {
	return n.pollVoterWith(ctx, s, &peerpb.StatusRequest{})
}

func (n *raftNode) pollVoterWith(ctx context.Context, s raft.Server, request *peerpb.StatusRequest) *voterStatus {
	address, _ := n.peers.addresses.find(s.ID)
	sent, wall := time.Now(), n.config.Clock()
	reply, err := n.requestStatus(ctx, string(s.ID), address, request)
	if err != nil {
		n.logger.Debug("voter status request failed", "voter", s.ID, "error", err)
		return nil
	}
	n.peers.voters.answered(s.ID, reply)
	took := time.Since(sent)
	here := wall.Add(took / 2).UnixNano()
	return &voterStatus{server: s, reply: reply, ahead: time.Duration(reply.WallClock - here)}
}

// A clockCheck is the result of comparing the local clock with the voters'.
type clockCheck struct {
	// skew is how far the local clock is ahead of the median of all clocks read, including the local one.
	skew time.Duration
	// clocks is how many clocks were read, and majority whether they are a majority of the voters.
	clocks   int
	majority bool
	// quorumOffset is the latest time that a majority has reached, relative to the local clock. It is valid only if
	// majority is true.
	quorumOffset time.Duration
	voters       []voterStatus
	// local is the reading of the local clock that was compared.
	local clockReading
}

// A clockReading is a wall clock time and the monotonic time at which it was read.
type clockReading struct{ wall, at time.Time }

// projectTo returns what the wall clock will show at a later time, if it is not adjusted.
func (r clockReading) projectTo(at time.Time) time.Time { return r.wall.Add(at.Sub(r.at)) }

// readClock reads this node's wall clock.
func (l *leadership) readClock() clockReading {
	return clockReading{wall: l.config.Clock().Round(0), at: time.Now()}
}

// isSkewed reports whether the local clock is known to be the wrong one.
func (c clockCheck) isSkewed() bool { return c.clocks >= minClocks && c.skew.Abs() > maxClockSkew }

// isInSync reports whether there is no evidence that a voter's clock is wrong.
func (c clockCheck) isInSync(v voterStatus) bool {
	return c.clocks < minClocks || (v.ahead+c.skew).Abs() <= maxClockSkew
}

func compareClocks(voters []voterStatus, asked int) clockCheck {
	ahead := []time.Duration{0}
	for _, v := range voters {
		ahead = append(ahead, v.ahead)
	}
	slices.Sort(ahead)
	median := ahead[len(ahead)/2]
	if len(ahead)%2 == 0 {
		median = (median + ahead[len(ahead)/2-1]) / 2
	}
	c := clockCheck{skew: -median, clocks: len(ahead), majority: len(ahead) > (asked+1)/2, voters: voters}
	if c.majority {
		c.quorumOffset = ahead[len(ahead)-(asked+1)/2-1]
	}
	return c
}

// checkClocks compares clocks with all voters that respond within statusTimeout.
func (l *leadership) checkClocks(ctx context.Context) clockCheck {
	of := l.readClock()
	c := compareClocks(l.pollVoters(ctx, nil), l.otherVoters())
	c.local = of
	return c
}

// checkClocksWithin compares clocks within a timeout, and does not wait for dead voters once a majority has responded.
func (l *leadership) checkClocksWithin(ctx context.Context, timeout time.Duration) clockCheck {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	of := l.readClock()
	voters := l.pollVoters(ctx, l.graceAfter)
	c := compareClocks(voters, l.otherVoters())
	c.local = of
	return c
}

// graceAfter returns how long to wait for the remaining voters once a majority has responded. If that majority agrees
// with the local clock, so does the median, whatever the others report. But a node with a full disk needs to learn
// which voters have space.
func (l *leadership) graceAfter(answers []voterStatus, asked int) (grace time.Duration, majority bool) {
	grace = inSyncGrace
	if l.health.space.Refusal() != nil || slices.ContainsFunc(answers,
		func(v voterStatus) bool { return v.ahead.Abs() > maxClockSkew }) {
		grace = clockGrace
	}
	return grace, len(answers)+1 > (asked+1)/2
}

// checkClocksUntilQuorum repeats the comparison until a majority responds, for at most statusTimeout: connections may
// have to be established first.
func (l *leadership) checkClocksUntilQuorum(ctx context.Context) clockCheck {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	for {
		c := l.checkClocksWithin(ctx, statusTimeout)
		if c.majority {
			return c
		}
		select {
		case <-time.After(takeoverPause):
		case <-ctx.Done():
			return c
		}
	}
}

// handleClockSkew reports a skewed clock and transfers leadership to a voter whose clock is in sync. It returns true if
// the transfer succeeded.
func (l *leadership) handleClockSkew(ctx context.Context, c clockCheck) bool {
	if c.majority {
		l.clock.confirm(clockReading{wall: c.local.wall.Add(c.quorumOffset), at: c.local.at})
	}
	if c.skew.Abs() <= maxClockSkew {
		return false
	}
	if !c.isSkewed() {
		l.logger.Error("clock skew between two voters, and no third clock to show which is wrong: check the time on both machines",
			"ahead", c.skew)
		l.config.Events.clock(c.skew, false)
		return false
	}
	better := mostUpToDate(c.voters, func(v voterStatus) bool { return c.isInSync(v) && v.reply.Quarantine == "" })
	soon, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	handed := better != nil && l.transfer(soon, string(better.server.ID)) == nil
	l.logger.Error("clock skew on the leader: check the time on this machine", "ahead", c.skew, "clocks", c.clocks,
		"handed_over", handed)
	l.config.Events.clock(c.skew, handed)
	return handed
}

// mostUpToDate returns the eligible voter with the longest log, or nil.
func mostUpToDate(voters []voterStatus, eligible func(voterStatus) bool) *voterStatus {
	var best *voterStatus
	for i, v := range voters {
		if eligible(v) && (best == nil || v.reply.LastLogIndex > best.reply.LastLogIndex) {
			best = &voters[i]
		}
	}
	return best
}

// observeTimestamp records the store's latest commit timestamp and when this node applied it.
func (l *leadership) observeTimestamp(instant int64) {
	if h := l.lastApplied.Load(); h == nil || h.wall.UnixNano() < instant {
		l.lastApplied.Store(&clockReading{wall: time.Unix(0, instant), at: time.Now()})
	}
}

// enableJumpGuard makes stampClock guard against clock jumps, on a node with peers.
func (l *leadership) enableJumpGuard() { l.clock = newJumpGuard(l.config.Clock, l.lastApplied.Load) }

// stampClock returns the clock from which commands are stamped.
func (l *leadership) stampClock() func() time.Time {
	if l.clock == nil {
		return l.config.Clock
	}
	return l.clock.now
}

// A jumpGuard wraps the wall clock. If that clock is more than maxClockJump ahead of the latest commit timestamp plus
// the time elapsed since, the guard continues from that timestamp until a majority has reached the new time. So neither
// a clock that is set during a term nor one that was wrong all along can advance commit timestamps, which would expire
// idempotency records early. Only one goroutine may call now.
type jumpGuard struct {
	clock func() time.Time
	// lastApplied returns the latest commit timestamp, or nil if there is none yet.
	lastApplied func() *clockReading
	// jumped is signalled when a jump is detected. signalledAt is when that last happened.
	jumped      chan struct{}
	signalledAt time.Time
	// confirmed is a time that a majority had reached. It validates a clock that has run on from there, but not a later
	// jump.
	confirmed atomic.Pointer[clockReading]

	// last is the latest accepted reading of the clock.
	last clockReading
}

// jumpCheckInterval is how often the voters are polled about an unconfirmed jump.
const jumpCheckInterval = time.Second

func newJumpGuard(clock func() time.Time, lastApplied func() *clockReading) *jumpGuard {
	return &jumpGuard{clock: clock, lastApplied: lastApplied, jumped: make(chan struct{}, 1),
		last: clockReading{wall: clock(), at: time.Now()}}
}

// now returns the time to stamp a command with.
func (g *jumpGuard) now() time.Time {
	wall, at := g.clock().Round(0), time.Now()
	expected := g.last.projectTo(at)
	if h := g.lastApplied(); h != nil {
		expected = h.projectTo(at)
	}
	if c := g.confirmed.Load(); c != nil && c.projectTo(at).After(expected) {
		expected = c.projectTo(at)
	}
	if wall.Sub(expected) <= maxClockJump {
		g.last = clockReading{wall: wall, at: at}
		return wall
	}
	if at.Sub(g.signalledAt) >= jumpCheckInterval {
		g.signalledAt = at
		select {
		case g.jumped <- struct{}{}:
		default:
		}
	}
	return expected
}

// hasUnconfirmedJump reports whether now would differ from the wall clock. It may be called from any goroutine, and on
// a nil guard.
func (g *jumpGuard) hasUnconfirmedJump() bool {
	if g == nil || g.lastApplied() == nil {
		return false
	}
	wall, at := g.clock().Round(0), time.Now()
	c := g.confirmed.Load()
	return wall.Sub(g.lastApplied().projectTo(at)) > maxClockJump && (c == nil || wall.Sub(c.projectTo(at)) > maxClockJump)
}

// confirm accepts a time that a majority has reached.
func (g *jumpGuard) confirm(r clockReading) { g.confirmed.Store(&r) }
