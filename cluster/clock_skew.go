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

// Instants never go back (DECISIONS.md D7), so a leader whose clock is ahead would spoil them for good. It compares clocks when it gains
// leadership, before it stamps anything, and every ten seconds, and hands over when it is the one that is off. A jump of its clock
// is not stamped before the others confirm it.
const (
	maxClockSkew  = 5 * time.Second
	maxClockJump  = time.Minute
	clockInterval = 10 * time.Second
	// The comparison at a takeover may not cost writers much: it ends when all have answered, a moment after the majority has, or
	// with the last bound.
	takeoverClockTimeout = 300 * time.Millisecond
	clockGrace           = 100 * time.Millisecond
	// inSyncGrace is that moment when the rest cannot change what this node does: about as long as the first entry of the term takes anyway.
	inSyncGrace = 5 * time.Millisecond
	// minClocks is how many clocks it takes to say which one is off: of two nobody can.
	minClocks     = 3
	statusTimeout = time.Second
)

// A voterStatus is what another voter said.
type voterStatus struct {
	server raft.Server
	reply  *peerpb.StatusReply
	// ahead is how far its clock is ahead of this node's, give or take half of the time that the question took.
	ahead time.Duration
}

// pollVoters asks all other voters where they stand, and returns those that answered in time. Enough, given the answers so far and
// how many were asked, may end it before the rest: it is called for each answer, and says how long to wait for more.
func (n *raftNode) pollVoters(ctx context.Context, enough func(answers []voterStatus, asked int) (time.Duration, bool)) []voterStatus {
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
		asking.Go(func() { answers <- n.pollVoter(ctx, s) })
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
	address, _ := n.peers.addresses.find(s.ID)
	sent, wall := time.Now(), n.config.Clock()
	reply, err := n.statusOf(ctx, string(s.ID), address)
	if err != nil {
		n.logger.Debug("status of a voter", "voter", s.ID, "error", err)
		return nil
	}
	n.peers.setHasSpace(s.ID, reply.HasRoom)
	took := time.Since(sent)
	here := wall.Add(took / 2).UnixNano()
	return &voterStatus{server: s, reply: reply, ahead: time.Duration(reply.WallClock - here)}
}

// A clockCheck is a comparison of clocks.
type clockCheck struct {
	// skew is how far this node's clock is ahead of the median of all that were read, its own among them.
	skew time.Duration
	// clocks is how many those are, majority whether they are one of the voters.
	clocks   int
	majority bool
	// quorumOffset is how far ahead of this node's clock a time is that a majority of the voters has reached; only with a majority.
	quorumOffset time.Duration
	voters       []voterStatus
	// local is the clock that was compared.
	local clockReading
}

// A reading is what a wall clock said, and when by the monotonic clock.
type clockReading struct{ wall, at time.Time }

// projectTo is what that clock says at a later moment if nobody sets it.
func (r clockReading) projectTo(at time.Time) time.Time { return r.wall.Add(at.Sub(r.at)) }

// readClock reads this node's wall clock.
func (l *leadership) readClock() clockReading {
	return clockReading{wall: l.config.Clock().Round(0), at: time.Now()}
}

// isOff: this clock is wrong, and not another.
func (c clockCheck) isSkewed() bool { return c.clocks >= minClocks && c.skew.Abs() > maxClockSkew }

// isRight: nothing says that the clock of another voter is wrong.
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

// checkClocks compares now.
func (l *leadership) checkClocks(ctx context.Context) clockCheck {
	of := l.readClock()
	c := compareClocks(l.pollVoters(ctx, nil), l.otherVoters())
	c.local = of
	return c
}

// checkClocksWithin compares without making writers wait for the dead, or for longer than some time.
func (l *leadership) checkClocksWithin(ctx context.Context, timeout time.Duration) clockCheck {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	of := l.readClock()
	voters := l.pollVoters(ctx, l.graceAfter)
	c := compareClocks(voters, l.otherVoters())
	c.local = of
	return c
}

// graceAfter is how long the other voters are waited for once a majority has answered. When all of that majority are near this node's clock, so is the
// median, whatever the rest says; but a node without room has to hear who has some.
func (l *leadership) graceAfter(answers []voterStatus, asked int) (grace time.Duration, majority bool) {
	grace = inSyncGrace
	if l.health.space.Refusal() != nil || slices.ContainsFunc(answers, func(v voterStatus) bool { return v.ahead.Abs() > maxClockSkew }) {
		grace = clockGrace
	}
	return grace, len(answers)+1 > (asked+1)/2
}

// checkClocksUntilQuorum compares until a majority has answered, for a second at most: connections may have to be made first.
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

// handleClockSkew tells of a clock that is off, and hands leadership to a voter with a better one. It reports whether somebody else leads now.
func (l *leadership) handleClockSkew(ctx context.Context, c clockCheck) bool {
	if c.majority {
		l.clock.confirm(clockReading{wall: c.local.wall.Add(c.quorumOffset), at: c.local.at})
	}
	if c.skew.Abs() <= maxClockSkew {
		return false
	}
	if !c.isSkewed() {
		l.logger.Error("clocks differ, and two cannot tell which one is wrong: check the time of both machines", "ahead", c.skew)
		l.config.Events.clock(c.skew, false)
		return false
	}
	better := mostUpToDate(c.voters, c.isInSync)
	soon, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	handed := better != nil && l.transfer(soon, string(better.server.ID)) == nil
	l.logger.Error("the clock of this leader is off: check the time of this machine", "ahead", c.skew, "clocks", c.clocks, "handed_over", handed)
	l.config.Events.clock(c.skew, handed)
	return handed
}

// mostUpToDate is the voter that has most of the log among those that will do, nil when none does.
func mostUpToDate(voters []voterStatus, eligible func(voterStatus) bool) *voterStatus {
	var best *voterStatus
	for i, v := range voters {
		if eligible(v) && (best == nil || v.reply.LastLogIndex > best.reply.LastLogIndex) {
			best = &voters[i]
		}
	}
	return best
}

// observeTimestamp notes the instant of the rows, and when that was applied here.
func (l *leadership) observeTimestamp(instant int64) {
	if h := l.lastApplied.Load(); h == nil || h.wall.UnixNano() < instant {
		l.lastApplied.Store(&clockReading{wall: time.Unix(0, instant), at: time.Now()})
	}
}

// enableJumpGuard makes stampClock guard against clock jumps, on a node with peers.
func (l *leadership) enableJumpGuard() { l.clock = newJumpGuard(l.config.Clock, l.lastApplied.Load) }

// stampClock is what commands are stamped with.
func (l *leadership) stampClock() func() time.Time {
	if l.clock == nil {
		return l.config.Clock
	}
	return l.clock.now
}

// A jumpGuard reads a wall clock, and goes on from the newest instant of the rows where that clock has jumped ahead of it, until a majority
// has reached the new time: so neither a clock that is set while this node leads nor one that was wrong before makes instants run ahead, by
// which request ids are forgotten. Now is for one goroutine.
type jumpGuard struct {
	clock func() time.Time
	// lastApplied is the newest instant of the rows; nil before there is one.
	lastApplied func() *clockReading
	// jumped has a token when there was a jump; asked is when that was last put there.
	jumped      chan struct{}
	signalledAt time.Time
	// confirmed is a time that a majority had reached. It vouches for a clock that has gone on from there, and for no jump after it.
	confirmed atomic.Pointer[clockReading]

	// last is what the clock said last.
	last clockReading
}

// jumpCheckInterval is how often the others are asked about a jump.
const jumpCheckInterval = time.Second

func newJumpGuard(clock func() time.Time, heard func() *clockReading) *jumpGuard {
	return &jumpGuard{clock: clock, lastApplied: heard, jumped: make(chan struct{}, 1), last: clockReading{wall: clock(), at: time.Now()}}
}

// now is the time to stamp.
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

// hasUnconfirmedJump says whether now would be another time than the clock's. It may be called from any goroutine; a nil guard doubts nothing.
func (g *jumpGuard) hasUnconfirmedJump() bool {
	if g == nil || g.lastApplied() == nil {
		return false
	}
	wall, at := g.clock().Round(0), time.Now()
	c := g.confirmed.Load()
	return wall.Sub(g.lastApplied().projectTo(at)) > maxClockJump && (c == nil || wall.Sub(c.projectTo(at)) > maxClockJump)
}

// confirm lets the time be what a majority has reached, and go on from there.
func (g *jumpGuard) confirm(r clockReading) { g.confirmed.Store(&r) }
