package membership

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// nowhere is the suffix of the placeholder address for a member whose address another node has taken. Names under
// .invalid never resolve (RFC 2606).
const nowhere = ".invalid:1"

// A View is the cluster state from which the leader plans a change.
type View struct {
	Self          NodeID
	Cluster       Cluster
	Level         uint32
	Configuration Configuration
	// Live holds the servers that are alive in gossip. Health covers the members and the candidates for admission; it
	// is nil unless this node is the leader.
	Live   []Server
	Health map[NodeID]Health
	// Removed are nodes that operators have removed and that may not know it.
	Removed map[NodeID]bool
}

// role returns a server's effective role: a recorded removal overrides the advertised role.
func (v View) role(s Server) Role {
	if v.Removed[s.ID] {
		return RoleRemoved
	}
	return s.Role
}

// Health is the leader's assessment of a server.
type Health struct {
	// Healthy is true if the server responds, is in contact with the leader and is not far behind. HealthyFor is how
	// long that has been continuously true.
	Healthy    bool
	HealthyFor time.Duration
	// GoneFor is how long the server has been both absent from gossip and unresponsive, or 0.
	GoneFor time.Duration
	// LeftOf is the number of voters when the server left gracefully, or 0 if it did not.
	LeftOf int
	// Why is the reason that the server is unhealthy.
	Why string
}

// A Step is what the leader does next.
type Step struct {
	// Change is the configuration change. Its Kind is 0 if there is nothing to do.
	Change Change
	// Welcome is true if the server has no cluster yet and must first be sent the cluster id.
	Welcome bool
	// Server is the gossip record of the affected server, if there is one.
	Server Server
	// Untold is true if a removed server was not notified, so that its removal must be recorded.
	Untold bool
	// Why is a human-readable reason.
	Why string
	// down marks the automatic removal of a server that is down, which does not lower the intended size.
	down bool
}

// Plan returns the next change, if any. It is pure: the same view gives the same step. Address updates come first,
// because an unreachable server cannot contribute to the quorum. Promotions precede removals, because an extra healthy
// voter makes a removal safe.
func (s Settings) Plan(v View) Step {
	s = s.withDefaults()
	for _, plan := range []func(View) Step{s.planMove, s.planPromotion, s.planRemoval, s.planRetirement, s.planAddition} {
		if step := plan(v); step.Change.Kind != 0 {
			return step
		}
	}
	return Step{}
}

// planMove updates the address of a member that has moved.
func (s Settings) planMove(v View) Step {
	for _, m := range members(v.Configuration) {
		live, ok := byID(v.Live, m.ID)
		inCluster := ok && live.ClusterID == v.Cluster.ID
		hasMoved := live.Address != "" && live.Address != m.Address
		if !inCluster || !hasMoved {
			continue
		}
		if step, taken := makeRoom(v, live); taken {
			if step.Change.Kind == 0 {
				continue
			}
			return step
		}
		return Step{
			Change: Change{Kind: Move, ID: m.ID, Address: live.Address, Voter: m.Voter}, Server: live,
			Why: fmt.Sprintf("it has moved from %s", m.Address),
		}
	}
	return Step{}
}

// makeRoom frees server's address if the configuration assigns it to another member, because Raft rejects duplicate
// addresses. That member is either dead or gets its new address in a later step. If both advertise the address, the
// step is empty; otherwise they would take it from each other forever.
func makeRoom(v View, server Server) (step Step, taken bool) {
	for _, m := range v.Configuration.Members {
		if m.ID == server.ID || m.Address != server.Address {
			continue
		}
		if holder, live := byID(v.Live, m.ID); live && holder.Address == m.Address {
			return Step{}, true
		}
		return Step{
			Change: Change{Kind: Move, ID: m.ID, Address: string(m.ID) + nowhere, Voter: m.Voter},
			Why:    fmt.Sprintf("%s is at %s now", server.ID, m.Address),
		}, true
	}
	return Step{}, false
}

// planPromotion promotes a non-voter that has caught up and is stable.
func (s Settings) planPromotion(v View) Step {
	for _, m := range members(v.Configuration) {
		live, ok := byID(v.Live, m.ID)
		h := v.Health[m.ID]
		awaitsVote := !m.Voter && ok && v.role(live) == RoleVoter
		isStable := h.Healthy && h.HealthyFor >= s.Stabilization
		if !awaitsVote || !fits(live, v.Level) || !isStable {
			continue
		}
		voters, healthy := count(v, m.ID)
		if healthy+1 < quorum(voters+1) {
			continue // the new configuration would lack a healthy quorum
		}
		return Step{
			Change: Change{Kind: Promote, ID: m.ID, Address: m.Address}, Server: live,
			Why: fmt.Sprintf("it has been healthy for %v", h.HealthyFor.Round(time.Millisecond)),
		}
	}
	return Step{}
}

// planRemoval removes a server that is down. A voter that left gracefully is assumed to be stopped temporarily. It is
// kept until it has been replaced, that is, until there are more voters than when it left.
func (s Settings) planRemoval(v View) Step {
	for _, m := range members(v.Configuration) {
		h := v.Health[m.ID]
		if m.ID == v.Self || h.GoneFor == 0 {
			continue
		}
		why := fmt.Sprintf("it has been down for %v", h.GoneFor.Round(time.Second))
		if other := successor(v, m); other != "" {
			why = other + " has replaced it"
		} else if h.GoneFor < s.Grace || m.Voter && v.Configuration.Voters() <= h.LeftOf {
			continue
		}
		if m.Voter && !s.canSpare(v, m.ID) {
			continue
		}
		return Step{Change: Change{Kind: Remove, ID: m.ID}, Why: why, down: true}
	}
	return Step{}
}

// successor names the live member that has taken a dead member's address, typically a replacement with an empty disk,
// or returns "". If makeRoom has freed the address, the node that took it may have moved since, so it is not named.
func successor(v View, gone Member) string {
	if gone.Address == string(gone.ID)+nowhere {
		return "another node"
	}
	for _, live := range v.Live {
		if live.ID == gone.ID || live.ClusterID != v.Cluster.ID || live.Address != gone.Address {
			continue
		}
		if _, member := v.Configuration.Find(live.ID); member {
			return string(live.ID)
		}
	}
	return ""
}

// planRetirement enforces roles: it demotes a voter that should be a reader, and removes a member marked as removed.
func (s Settings) planRetirement(v View) Step {
	for _, m := range members(v.Configuration) {
		live, ok := byID(v.Live, m.ID)
		if !ok || live.ClusterID != v.Cluster.ID || m.ID == v.Self {
			continue
		}
		switch {
		case v.role(live) == RoleRemoved && (!m.Voter || spare(v, m.ID) == nil): // finish an interrupted Remove
			return Step{Change: Change{Kind: Remove, ID: m.ID}, Server: live, Why: "its role is " + string(v.role(live))}
		case m.Voter && v.role(live) != RoleVoter && s.canSpare(v, m.ID):
			return Step{Change: Change{Kind: Demote, ID: m.ID}, Server: live, Why: "its role is " + string(v.role(live))}
		}
	}
	return Step{}
}

// canSpare reports whether a voter may be removed or demoted automatically: at least MinQuorum voters must remain, with
// a healthy majority.
func (s Settings) canSpare(v View, id NodeID) bool {
	voters, healthy := count(v, id)
	return voters-1 >= s.MinQuorum && healthy >= quorum(voters-1)
}

// planAddition adds a live server that has this cluster's id, or none, as a non-voter.
func (s Settings) planAddition(v View) Step {
	for _, live := range sorted(v.Live) {
		if _, member := v.Configuration.Find(live.ID); member || Obstacle(v, live) != "" {
			continue
		}
		if !v.Health[live.ID].answers() {
			continue
		}
		if step, taken := makeRoom(v, live); taken {
			if step.Change.Kind == 0 {
				continue
			}
			return step
		}
		return Step{Change: Change{Kind: Add, ID: live.ID, Address: live.Address}, Welcome: live.ClusterID == "", Server: live, Why: "it has joined"}
	}
	return Step{}
}

// answers reports whether a non-member responds. It need not be in contact with the leader.
func (h Health) answers() bool { return h.Healthy && h.GoneFor == 0 }

// Obstacle returns why a live non-member cannot be admitted, or "" if it can.
func Obstacle(v View, live Server) string {
	switch {
	case live.ClusterID != "" && live.ClusterID != v.Cluster.ID:
		return "it belongs to cluster " + live.ClusterID
	case v.role(live) == RoleRemoved:
		return "it was removed: start it with an empty data directory"
	case !live.Role.Known():
		return fmt.Sprintf("its role %q is not known to this release", string(live.Role))
	case live.Address == "":
		return "it advertises no peer address"
	case live.ClusterID == "" && live.Founded:
		return "it has data from an unknown cluster"
	case live.ClusterID == "" && live.Expect > 0:
		return "it is waiting to bootstrap its own cluster"
	case !fits(live, v.Level):
		return fmt.Sprintf("the feature level is %d, but it supports %d to %d: run another release", v.Level, live.MinLevel, live.MaxLevel)
	}
	return ""
}

// fits reports whether a server can work at a feature level.
func fits(live Server, level uint32) bool { return live.MinLevel <= level && level <= live.MaxLevel }

// count returns the number of voters, and the number of healthy voters other than without. The leader always counts as
// healthy.
func count(v View, without NodeID) (voters, healthy int) {
	for _, m := range v.Configuration.Members {
		if !m.Voter {
			continue
		}
		voters++
		if m.ID != without && (m.ID == v.Self || v.Health[m.ID].Healthy) {
			healthy++
		}
	}
	return voters, healthy
}

// members returns the members of c, sorted by id.
func members(c Configuration) []Member {
	ms := slices.Clone(c.Members)
	slices.SortFunc(ms, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	return ms
}
