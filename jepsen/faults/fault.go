package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// Hurt does one fault from beginning to end: from a cluster that is well to one that is well again. It returns the longest time in which
// nobody could write; when no majority was left, how long after the healing nobody could.
type Hurt func(context.Context, *Rig) (time.Duration, error)

// Fault is one way to hurt a cluster.
type Fault struct {
	// ID is the kind of fault, N1 to N21; several faults may share one.
	ID string
	// Name is one word, for command lines and tables.
	Name string
	// Needs are what a rig must have for it.
	Needs Needs
	Hurt  Hurt
	// Exclusive means that its cell must not share the machine with other cells.
	Exclusive bool

	// harms are what it does, when that can be in force beside others.
	harms []harm
}

// one is a fault that can be in force beside others.
func one(id string, needs Needs, h harm) Fault {
	return Fault{ID: id, Name: h.name, Needs: needs, Hurt: suffer(h), harms: []harm{h}}
}

// alone is one that needs the whole cluster for itself.
func alone(id string, needs Needs, h harm) Fault {
	return Fault{ID: id, Name: h.name, Needs: needs, Hurt: suffer(h)}
}

// exclusive marks a fault whose recovery is bound by CPU, as when no write succeeds until several servers have started.
// Beside other cells, the time limits would measure their load.
func exclusive(f Fault) Fault {
	f.Exclusive = true
	return f
}

// inTurn is one that is done to one node after the other, the leader last.
func inTurn(id string, needs Needs, h harm) Fault {
	return Fault{ID: id, Name: h.name, Needs: needs, Hurt: func(ctx context.Context, r *Rig) (longest time.Duration, err error) {
		leader, err := r.leader(ctx)
		if err != nil {
			return 0, err
		}
		for _, node := range append(r.Cluster.Others(leader), leader) {
			h := h
			h.aim = func([]*cluster.Node) []*cluster.Node { return []*cluster.Node{node} }
			gap, err := suffer(h)(ctx, r)
			if err != nil {
				return 0, err
			}
			longest = max(longest, gap)
		}
		return longest, nil
	}}
}

// upAndBack has each node go to the next release, and then each back to this one.
func upAndBack(id, name string) Fault {
	up := inTurn(id, NextRelease, harm{name, nil, true, upgrade(true)})
	back := inTurn(id, NextRelease, harm{name, nil, true, upgrade(false)})
	up.Hurt = Together(up, back).Hurt
	return up
}

// All are all faults that there are.
func All() []Fault {
	return []Fault{
		one("N1", Compaction, harm{"leader-killed", theLeader, true, kill}),
		one("N1", 0, harm{"follower-killed", aFollower, true, kill}),
		exclusive(alone("N1", 0, harm{"majority-killed", aMajority, true, kill})),
		exclusive(alone("N1", 0, harm{"all-killed", everyone, true, kill})),
		inTurn("N1", 0, harm{"each-killed", nil, true, kill}),
		one("N2", 0, harm{"leader-paused", theLeader, true, stopProcesses}),
		one("N2", 0, harm{"follower-paused", aFollower, true, stopProcesses}),
		alone("N2", 0, harm{"majority-paused", aMajority, true, stopProcesses}),
		one("N3", Ways, harm{"leader-isolated", theLeader, true, cut(apart)}),
		one("N3", Ways, harm{"follower-isolated", aFollower, true, cut(apart)}),
		alone("N3", Ways|FiveNodes, harm{"minority-isolated", aMinority, true, cut(apart)}),
		alone("N3", Ways|FiveNodes, harm{"bridge", everyone, false, cut(bridge)}),
		alone("N3", Ways|FiveNodes, harm{"ring", everyone, false, cut(ring)}),
		one("N4", Ways, harm{"leader-mute", theLeader, true, cut(mute)}),
		one("N4", Ways, harm{"leader-deaf", theLeader, true, cut(deaf)}),
		one("N5", Ways|Filter, harm{"leader-rejected", theLeader, true, filtered("-p", "tcp", "-j", "REJECT", "--reject-with", "tcp-reset")}),
		one("N5", Ways|Filter, harm{"leader-refused", theLeader, true, refused}),
		alone("N5", Ways, harm{"leader-link-flaps", theLeader, false, flapping}), // a card that goes down forgets which ways were cut
		one("N6", Ways|Filter, harm{"leader-loses-packets", theLeader, false, filtered("-m", "statistic", "--mode", "random", "--probability", "0.1", "-j", "DROP")}),
		one("N7", Ways, harm{"leader-link-slow", theLeader, false, slow("4mbit")}),
		alone("N8", Ways, harm{"clients-see-one", allButOne, false, cut(unreachable)}),
		alone("N9", 0, harm{"follower-demoted", aFollower, true, demote}),
		alone("N9", 0, harm{"leader-demoted", theLeader, true, demote}),
		inTurn("N10", 0, harm{"each-replaced", nil, true, wipe}),
		alone("N10", 0, harm{"leader-removed", theLeader, true, remove}),
		alone("N10", Ways, harm{"removed-unheard", aFollower, true, removeUnheard}),
		one("N11", 0, harm{"follower-wiped", aFollower, true, wipe}),
		alone("N12", Compaction, harm{"follower-outrun", aFollower, true, outrun(kill)}),
		alone("N12", Compaction|Ways, harm{"follower-left-behind", aFollower, true, outrun(cut(apart))}),
		alone("N13", 0, harm{"killed-in-snapshot", theLeader, true, killInSnapshot}),
		alone("N13", Compaction, harm{"killed-in-install", aFollower, true, killInInstall}),
		alone("N13", 0, harm{"killed-in-backup", theLeader, true, killInBackup}),
		one("N14", SmallDisks, harm{"leader-disk-full", theLeader, true, fill}),
		one("N14", SmallDisks, harm{"follower-disk-full", aFollower, true, fill}),
		alone("N15", Clocks, harm{"leader-clock-hour-ahead", theLeader, false, jump(time.Hour, 10*time.Second)}),
		alone("N15", Clocks, harm{"leader-clock-90s-back", theLeader, false, jump(-90*time.Second, 10*time.Second)}),
		alone("N15", Clocks, harm{"leader-clock-30s-ahead", theLeader, false, jump(30*time.Second, 40*time.Second)}),
		alone("N15", Clocks, harm{"follower-clock-hour-ahead", aFollower, false, jump(time.Hour, 5*time.Second)}),
		alone("N15", Clocks, harm{"leader-clock-drifts", theLeader, false, drift}),
		one("N16", Power, harm{"leader-power-lost", theLeader, true, losePower}),
		alone("N16", Power, harm{"majority-power-lost", aMajority, true, losePower}),
		alone("N16", Power, harm{"all-power-lost", everyone, true, losePower}),
		alone("N17", 0, harm{"log-bits-flipped", aFollower, true, damage("raft/log-*.db", flipBits)}),
		alone("N17", 0, harm{"vote-pages-zeroed", aFollower, true, damage("raft/stable.db", zeroPages)}),
		alone("N17", 0, harm{"identity-cut", aFollower, true, damage("meta.json", cutInHalf)}),
		alone("N17", Compaction, harm{"rows-rot", aFollower, true, rot}),
		alone("N17", Compaction, harm{"snapshot-bit-flipped", aFollower, true, flipInSnapshot}),
		one("N18", Power, harm{"leader-sync-fails", theLeader, true, failSyncs}),
		one("N18", Power, harm{"leader-sync-slow", theLeader, false, syncSlowly(50 * time.Millisecond)}),
		alone("N19", 0, harm{"leader-transferred", theLeader, false, transfer}),
		alone("N19", 0, harm{"transfer-storm", theLeader, false, storm}),
		inTurn("N19", 0, harm{"rolling-restart", nil, true, terminate}),
		upAndBack("N19", "rolling-upgrade"),
		exclusive(alone("N19", 0, harm{"all-moved", everyone, true, move})),
		one("N20", 0, harm{"leader-starved", theLeader, false, starve}),
		exclusive(alone("N20", 0, harm{"overloaded", theLeader, false, flood})),
	}
}

// combines says whether a fault can be in force beside others.
func (f Fault) combines() bool { return f.harms != nil }

// Together has the harms of two faults in force at once. One that needs the cluster for itself is done after the other.
func Together(a, b Fault) Fault {
	f := Fault{ID: a.ID + "+" + b.ID, Name: a.Name + "+" + b.Name, Needs: a.Needs | b.Needs, Exclusive: a.Exclusive || b.Exclusive}
	if !a.combines() || !b.combines() {
		f.Hurt = func(ctx context.Context, r *Rig) (time.Duration, error) {
			first, err := a.Hurt(ctx, r)
			if err != nil {
				return 0, err
			}
			second, err := b.Hurt(ctx, r)
			return max(first, second), err
		}
		return f
	}
	f.harms = append(append(f.harms, a.harms...), b.harms...)
	f.Hurt = suffer(f.harms...)
	return f
}

// swarmNeeds are those of the faults that a swarm does where the machine can.
const swarmNeeds = Ways | Filter | SmallDisks | Power | Compaction

// Swarm is a random pair of faults at once each time, or one that needs the cluster for itself. A seed gives the same ones again.
func Swarm(seed uint64) Fault { return pairs("swarm", seed, swarmNeeds, All()) }

// Lasting is the same of faults that end no process, so that one can see what processes hold after hours of them.
func Lasting(seed uint64) (Fault, error) {
	of, err := Named(
		"leader-paused", "leader-isolated", "follower-isolated", "leader-mute", "leader-deaf", "leader-rejected", "leader-refused", "leader-link-flaps",
		"leader-loses-packets", "leader-link-slow", "clients-see-one", "follower-demoted", "leader-demoted", "leader-transferred", "transfer-storm", "leader-starved",
	)
	return pairs("lasting", seed, Ways|Filter, of), err
}

// pairs are random ones of those faults for which the machine has what they need.
func pairs(name string, seed uint64, most Needs, of []Fault) Fault {
	chance := rand.New(rand.NewPCG(seed, 21))
	var needs Needs
	for one := Needs(1); one <= most; one <<= 1 {
		if most.Has(one) && one.Missing() == nil {
			needs |= one
		}
	}
	return Fault{ID: "N21", Name: name, Needs: needs, Hurt: func(ctx context.Context, r *Rig) (time.Duration, error) {
		chosen := draw(chance, slices.DeleteFunc(slices.Clone(of), func(f Fault) bool { return !r.config.Needs.Has(f.Needs) }))
		r.logf("%s", chosen.Name)
		gap, err := chosen.Hurt(ctx, r)
		if err != nil {
			err = fmt.Errorf("%s: %w", chosen.Name, err)
		}
		return gap, err
	}}
}

// draw is one of some faults, with another beside it where it can have one.
func draw(chance *rand.Rand, of []Fault) Fault {
	first := of[chance.IntN(len(of))]
	beside := slices.DeleteFunc(slices.Clone(of), func(f Fault) bool { return !f.combines() || f.Name == first.Name })
	if !first.combines() || len(beside) == 0 {
		return first
	}
	return Together(first, beside[chance.IntN(len(beside))])
}

// Named finds faults by their names, or by their kinds.
func Named(names ...string) (found []Fault, err error) {
	var known []string
	for _, f := range All() {
		known = append(known, f.Name)
	}
	for _, name := range names {
		before := len(found)
		for _, f := range All() {
			if f.Name == name || f.ID == name {
				found = append(found, f)
			}
		}
		if len(found) == before {
			return nil, fmt.Errorf("there is no fault %q; there are %s", name, strings.Join(known, ", "))
		}
	}
	return found, nil
}
