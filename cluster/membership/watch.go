package membership

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
)

// view builds the current View. Only the leader polls the other servers.
func (k *Keeper) view(ctx context.Context) (View, error) {
	configuration, err := k.config.Raft.Configuration()
	if err != nil {
		return View{}, fmt.Errorf("configuration: %w", err)
	}
	self := k.config.Raft.Report()
	v := View{
		Self: k.config.Self, Cluster: self.Cluster, Level: k.config.Raft.Level(),
		Configuration: configuration, Live: k.config.Gossip.Servers(),
	}
	if k.config.Removals != nil {
		v.Removed = map[NodeID]bool{}
		for _, id := range k.config.Removals.Removed() {
			v.Removed[id] = true
		}
	}
	k.noteLeft(v.Configuration)
	term, leading := k.config.Raft.Leading()
	if !leading || v.Cluster.ID == "" {
		return v, nil
	}
	answers := k.ask(ctx, v)
	answers[k.config.Self] = answer{report: self}
	v.Live = freshened(v.Live, answers)
	v.Health = k.note(v, term, self, answers)
	return v, nil
}

// noteLeft records the current number of voters for each node that has newly left.
func (k *Keeper) noteLeft(c Configuration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	was := k.leftOf
	k.leftOf = map[NodeID]int{}
	for _, id := range k.config.Gossip.Left() {
		k.leftOf[id] = cmp.Or(was[id], c.Voters())
	}
}

// An answer is the result of polling a server.
type answer struct {
	report Report
	err    error
}

// ask polls the members and the candidates for admission.
func (k *Keeper) ask(ctx context.Context, v View) map[NodeID]answer {
	var asked []Server
	for _, m := range v.Configuration.Members {
		server, live := byID(v.Live, m.ID)
		if !live {
			server = Server{ID: m.ID, Address: m.Address, ClusterID: v.Cluster.ID}
		}
		asked = append(asked, server)
	}
	for _, live := range v.Live {
		if _, member := v.Configuration.Find(live.ID); !member && Obstacle(v, live) == "" {
			asked = append(asked, live)
		}
	}
	return askAll(ctx, k.config.Peers, k.config.Settings.AskTimeout, k.config.Self, asked)
}

// freshened returns the live servers, updated from their reports, because gossip is slow to propagate a role change.
func freshened(live []Server, answers map[NodeID]answer) []Server {
	live = slices.Clone(live)
	for i, s := range live {
		a, asked := answers[s.ID]
		if !asked || a.err != nil {
			continue
		}
		r := a.report
		s.ClusterID = r.Cluster.ID
		s.Role = r.Role
		s.Expect = r.Expect
		s.Founded = r.Configured
		s.MinLevel = r.MinLevel
		s.MaxLevel = r.MaxLevel
		s.Version = r.Version
		live[i] = s
	}
	return live
}

// askAll fetches the reports of all servers except self, at most maxAsked at a time.
func askAll(ctx context.Context, peers Peers, timeout time.Duration, self NodeID, servers []Server) map[NodeID]answer {
	var mu sync.Mutex
	answers := map[NodeID]answer{}
	var waiting panics.Group
	slots := make(chan struct{}, maxAsked)
	for _, s := range servers {
		if s.ID == self {
			continue
		}
		slots <- struct{}{}
		waiting.Go(func() {
			defer func() { <-slots }()
			ask, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			r, err := peers.Ask(ask, s)
			if err == nil && r.ID != s.ID {
				err = fmt.Errorf("%s answers at its address", r.ID)
			}
			mu.Lock()
			defer mu.Unlock()
			answers[s.ID] = answer{report: r, err: err}
		})
	}
	waiting.Wait()
	return answers
}

// note records one round's answers and returns each server's health. The self report was taken before the poll.
func (k *Keeper) note(v View, term uint64, self Report, answers map[NodeID]answer) map[NodeID]Health {
	now := k.config.Clock()
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.term != term {
		k.term, k.seen = term, map[NodeID]*sighting{}
	}
	health := map[NodeID]Health{}
	for id, a := range answers {
		seen := k.seen[id]
		if seen == nil {
			seen = &sighting{there: now}
			k.seen[id] = seen
		}
		if a.err == nil {
			seen.report, seen.reported = a.report, true
		}
		_, member := v.Configuration.Find(id)
		_, live := byID(v.Live, id)
		seen.health = Health{Why: k.illness(v.Cluster, self, member, a)}
		seen.health.Healthy = seen.health.Why == ""
		switch {
		case !seen.health.Healthy || !member: // a non-member responds, but does not replicate yet
			seen.healthySince = time.Time{}
		case seen.healthySince.IsZero():
			seen.healthySince = now
		default:
			seen.health.HealthyFor = now.Sub(seen.healthySince)
		}
		if live || a.err == nil {
			seen.there = now
		} else {
			seen.health.LeftOf = k.leftOf[id]
			seen.health.GoneFor = max(now.Sub(seen.there), 1)
		}
		health[id] = seen.health
	}
	for id := range k.seen {
		if _, asked := health[id]; !asked {
			delete(k.seen, id)
		}
	}
	return health
}

// illness returns why a server is unhealthy, or "". A non-member only has to respond and report no problem.
func (k *Keeper) illness(cluster Cluster, leader Report, member bool, a answer) string {
	s, r := k.config.Settings, a.report
	switch {
	case a.err != nil:
		return "it does not answer: " + a.err.Error()
	case r.Problem != "":
		return r.Problem
	case !member:
		return ""
	case r.Cluster.ID == "":
		return "it has not received its cluster id yet"
	case r.Cluster.ID != cluster.ID:
		return "it belongs to cluster " + r.Cluster.ID
	case r.LastContact < 0:
		return "it has had no contact with the leader"
	case r.LastContact > s.LastContactThreshold:
		return fmt.Sprintf("its last contact with the leader was %v ago", r.LastContact.Round(time.Millisecond))
	case r.Term != leader.Term:
		return fmt.Sprintf("it is in term %d, the leader in %d", r.Term, leader.Term)
	case r.LastIndex+s.MaxTrailingLogs < leader.LastIndex:
		return fmt.Sprintf("it is %d log entries behind", leader.LastIndex-r.LastIndex)
	}
	return ""
}

// target returns the highest feature level that all members support. The error names the members that have not reported
// to this leader.
func (k *Keeper) target(v View) (uint32, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	var silent []NodeID
	target := uint32(0)
	for _, m := range v.Configuration.Members {
		seen := k.seen[m.ID]
		if seen == nil || !seen.reported {
			silent = append(silent, m.ID)
			continue
		}
		if target == 0 || seen.report.MaxLevel < target {
			target = seen.report.MaxLevel
		}
	}
	if len(silent) > 0 {
		return 0, fmt.Errorf("%s: has not reported its supported feature levels to this leader: start it, or remove it", idList(silent))
	}
	return target, nil
}
