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

// Hurt injects one fault into a healthy cluster, heals it, and waits for recovery. It returns the longest time without
// a successful write or, if the fault left no majority, the time from healing to the first write.
type Hurt func(context.Context, *Rig) (time.Duration, error)

// Fault is a named fault that can be injected into a cluster.
type Fault struct {
	// ID is the kind of fault, N1 to N22; several faults may share one.
	ID string
	// Name is one word, for command lines and tables.
	Name string
	// Needs lists the capabilities that the harness must have for it.
	Needs Needs
	Hurt  Hurt
	// Exclusive means that its cell must not share the machine with other cells.
	Exclusive bool

	// nemeses is set only if the fault can be active together with others.
	nemeses []nemesis
}

// one returns a fault that can be active together with others.
func one(id string, needs Needs, n nemesis) Fault {
	return Fault{ID: id, Name: n.name, Needs: needs, Hurt: injectAll(n), nemeses: []nemesis{n}}
}

// alone returns a fault that cannot overlap with others.
func alone(id string, needs Needs, n nemesis) Fault {
	return Fault{ID: id, Name: n.name, Needs: needs, Hurt: injectAll(n)}
}

// exclusive marks a fault whose recovery is bound by CPU, as when no write succeeds until several servers have started.
// Beside other cells, the time limits would measure their load.
func exclusive(f Fault) Fault {
	f.Exclusive = true
	return f
}

// inTurn returns a fault that is injected into each node in turn, the leader last.
func inTurn(id string, needs Needs, n nemesis) Fault {
	return Fault{ID: id, Name: n.name, Needs: needs, Hurt: func(ctx context.Context, r *Rig) (longest time.Duration, err error) {
		leader, err := r.leader(ctx)
		if err != nil {
			return 0, err
		}
		for _, node := range append(r.Cluster.Others(leader), leader) {
			n := n
			n.choose = func([]*cluster.Node) []*cluster.Node { return []*cluster.Node{node} }
			gap, err := injectAll(n)(ctx, r)
			if err != nil {
				return 0, err
			}
			longest = max(longest, gap)
		}
		return longest, nil
	}}
}

// upAndBack upgrades each node to the next release, and then downgrades each again.
func upAndBack(id, name string) Fault {
	up := inTurn(id, NextRelease, nemesis{name, nil, true, upgrade(true)})
	back := inTurn(id, NextRelease, nemesis{name, nil, true, upgrade(false)})
	up.Hurt = Together(up, back).Hurt
	return up
}

// All returns all faults that the checkers of a history accept.
func All() []Fault {
	return []Fault{
		one("N1", Compaction, nemesis{"leader-killed", theLeader, true, kill}),
		one("N1", 0, nemesis{"follower-killed", aFollower, true, kill}),
		exclusive(alone("N1", 0, nemesis{"majority-killed", aMajority, true, kill})),
		exclusive(alone("N1", 0, nemesis{"all-killed", everyone, true, kill})),
		inTurn("N1", 0, nemesis{"each-killed", nil, true, kill}),
		one("N2", 0, nemesis{"leader-paused", theLeader, true, stopProcesses}),
		one("N2", 0, nemesis{"follower-paused", aFollower, true, stopProcesses}),
		alone("N2", 0, nemesis{"majority-paused", aMajority, true, stopProcesses}),
		one("N3", Ways, nemesis{"leader-isolated", theLeader, true, cut(apart)}),
		one("N3", Ways, nemesis{"follower-isolated", aFollower, true, cut(apart)}),
		alone("N3", Ways|FiveNodes, nemesis{"minority-isolated", aMinority, true, cut(apart)}),
		alone("N3", Ways|FiveNodes, nemesis{"bridge", everyone, false, cut(bridge)}),
		alone("N3", Ways|FiveNodes, nemesis{"ring", everyone, false, cut(ring)}),
		one("N4", Ways, nemesis{"leader-mute", theLeader, true, cut(mute)}),
		one("N4", Ways, nemesis{"leader-deaf", theLeader, true, cut(deaf)}),
		one("N5", Ways|Filter, nemesis{"leader-rejected", theLeader, true,
			filtered("-p", "tcp", "-j", "REJECT", "--reject-with", "tcp-reset")}),
		one("N5", Ways|Filter, nemesis{"leader-refused", theLeader, true, refused}),
		alone("N5", Ways, nemesis{"leader-link-flaps", theLeader, false, flapping}), // taking the interface down would clear other cuts
		one("N6", Ways|Filter, nemesis{"leader-loses-packets", theLeader, false,
			filtered("-m", "statistic", "--mode", "random", "--probability", "0.1", "-j", "DROP")}),
		one("N7", Ways, nemesis{"leader-link-slow", theLeader, false, slow("4mbit")}),
		alone("N8", Ways, nemesis{"clients-see-one", allButOne, false, cut(unreachable)}),
		alone("N9", 0, nemesis{"follower-demoted", aFollower, true, demote}),
		alone("N9", 0, nemesis{"leader-demoted", theLeader, true, demote}),
		inTurn("N10", 0, nemesis{"each-replaced", nil, true, wipe}),
		alone("N10", 0, nemesis{"leader-removed", theLeader, true, remove}),
		alone("N10", Ways, nemesis{"removed-unheard", aFollower, true, removeUnheard}),
		one("N11", 0, nemesis{"follower-wiped", aFollower, true, wipe}),
		alone("N12", Compaction, nemesis{"follower-outrun", aFollower, true, outrun(kill)}),
		alone("N12", Compaction|Ways, nemesis{"follower-left-behind", aFollower, true, outrun(cut(apart))}),
		alone("N13", 0, nemesis{"killed-in-snapshot", theLeader, true, killInSnapshot}),
		alone("N13", Compaction, nemesis{"killed-in-install", aFollower, true, killInInstall}),
		alone("N13", 0, nemesis{"killed-in-backup", theLeader, true, killInBackup}),
		one("N14", SmallDisks, nemesis{"leader-disk-full", theLeader, true, fill}),
		one("N14", SmallDisks, nemesis{"follower-disk-full", aFollower, true, fill}),
		alone("N15", Clocks, nemesis{"leader-clock-hour-ahead", theLeader, false, jump(time.Hour, 10*time.Second)}),
		alone("N15", Clocks, nemesis{"leader-clock-90s-back", theLeader, false, jump(-90*time.Second, 10*time.Second)}),
		alone("N15", Clocks, nemesis{"leader-clock-30s-ahead", theLeader, false, jump(30*time.Second, 40*time.Second)}),
		alone("N15", Clocks, nemesis{"follower-clock-hour-ahead", aFollower, false, jump(time.Hour, 5*time.Second)}),
		alone("N15", Clocks, nemesis{"leader-clock-drifts", theLeader, false, drift}),
		one("N16", Power, nemesis{"leader-power-lost", theLeader, true, losePower}),
		alone("N16", Power, nemesis{"majority-power-lost", aMajority, true, losePower}),
		alone("N16", Power, nemesis{"all-power-lost", everyone, true, losePower}),
		alone("N17", 0, nemesis{"log-bits-flipped", aFollower, true, damage("raft/log-*.db", flipBits)}),
		alone("N17", 0, nemesis{"vote-pages-zeroed", aFollower, true, damage("raft/stable.db", zeroPages)}),
		alone("N17", 0, nemesis{"identity-cut", aFollower, true, damage("meta.json", cutInHalf)}),
		alone("N17", Compaction, nemesis{"rows-rot", aFollower, true, rot}),
		alone("N17", Compaction, nemesis{"snapshot-bit-flipped", aFollower, true, flipInSnapshot}),
		one("N18", Power, nemesis{"leader-sync-fails", theLeader, true, failSyncs}),
		one("N18", Power, nemesis{"leader-sync-slow", theLeader, false, syncSlowly(50 * time.Millisecond)}),
		alone("N19", 0, nemesis{"leader-transferred", theLeader, false, transfer}),
		alone("N19", 0, nemesis{"transfer-storm", theLeader, false, storm}),
		inTurn("N19", 0, nemesis{"rolling-restart", nil, true, terminate}),
		upAndBack("N19", "rolling-upgrade"),
		exclusive(alone("N19", 0, nemesis{"all-moved", everyone, true, move})),
		one("N20", 0, nemesis{"leader-starved", theLeader, false, starve}),
		exclusive(alone("N20", 0, nemesis{"overloaded", theLeader, false, flood})),
	}
}

// combines reports whether a fault can be active together with others.
func (f Fault) combines() bool { return f.nemeses != nil }

// Together injects two faults at once. If either cannot overlap with others, they run in sequence.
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
	f.nemeses = append(append(f.nemeses, a.nemeses...), b.nemeses...)
	f.Hurt = injectAll(f.nemeses...)
	return f
}

// swarmNeeds are the capabilities that Swarm uses, if the machine has them.
const swarmNeeds = Ways | Filter | SmallDisks | Power | Compaction

// Swarm injects a random pair of faults in each round, or one that cannot overlap. The seed determines the choice.
func Swarm(seed uint64) Fault { return pairs("swarm", seed, swarmNeeds, All()) }

// Lasting is like Swarm, but only with faults that end no process, so that resource leaks show after hours.
func Lasting(seed uint64) (Fault, error) {
	of, err := Named(
		"leader-paused", "leader-isolated", "follower-isolated", "leader-mute", "leader-deaf", "leader-rejected",
		"leader-refused", "leader-link-flaps", "leader-loses-packets", "leader-link-slow", "clients-see-one",
		"follower-demoted", "leader-demoted", "leader-transferred", "transfer-storm", "leader-starved",
	)
	return pairs("lasting", seed, Ways|Filter, of), err
}

// pairs returns a fault that draws from those of the given faults that this machine supports.
func pairs(name string, seed uint64, most Needs, of []Fault) Fault {
	random := rand.New(rand.NewPCG(seed, 21))
	var needs Needs
	for one := Needs(1); one <= most; one <<= 1 {
		if most.Has(one) && one.Missing() == nil {
			needs |= one
		}
	}
	return Fault{ID: "N21", Name: name, Needs: needs, Hurt: func(ctx context.Context, r *Rig) (time.Duration, error) {
		chosen := draw(random, slices.DeleteFunc(slices.Clone(of), func(f Fault) bool { return !r.config.Needs.Has(f.Needs) }))
		r.logf("%s", chosen.Name)
		gap, err := chosen.Hurt(ctx, r)
		if err != nil {
			err = fmt.Errorf("%s: %w", chosen.Name, err)
		}
		return gap, err
	}}
}

// draw picks a random fault and, if it can overlap, a second one.
func draw(random *rand.Rand, of []Fault) Fault {
	first := of[random.IntN(len(of))]
	beside := slices.DeleteFunc(slices.Clone(of), func(f Fault) bool { return !f.combines() || f.Name == first.Name })
	if !first.combines() || len(beside) == 0 {
		return first
	}
	return Together(first, beside[random.IntN(len(beside))])
}

// Named finds faults by name or ID.
func Named(names ...string) (found []Fault, err error) {
	all := append(All(), hungDisks()...)
	var known []string
	for _, f := range all {
		known = append(known, f.Name)
	}
	for _, name := range names {
		before := len(found)
		for _, f := range all {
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
