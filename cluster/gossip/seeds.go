//go:build !wasip1

package gossip

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// keepJoining goes to seeds, to nodes that were lost, and to whom [Gossip.Join] names, again and again: memberlist forgets whom it has found dead, and
// after a partition both sides have.
func (g *Gossip) keepJoining() {
	for {
		err := g.joinAll()
		if g.life.Err() != nil {
			return
		}
		if g.noteUnjoined(err) {
			g.config.Logger.Info("could not join a node by gossip; retrying", "error", err)
		}
		pause := RejoinInterval
		if g.alone() {
			pause = AloneInterval
		}
		if !wait(g.life, pause, g.wish) || !wait(g.life, settle, nil) {
			return
		}
	}
}

// noteUnjoined keeps the error for people, and reports whether it is a new one.
func (g *Gossip) noteUnjoined(err error) (news bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	news = err != nil && (g.unjoined == nil || err.Error() != g.unjoined.Error())
	if news || err == nil && g.unjoined != nil {
		g.tellLocked()
	}
	g.unjoined = err
	return news
}

var errUntried error = untriedError{}

// An untriedError is what Unjoined returns until every seed has been tried once.
type untriedError struct{}

func (untriedError) Error() string { return "no seed has been tried yet" }

// Untried identifies the error.
func (untriedError) Untried() bool { return true }

// otherClusterText is in the error with which the delegate refuses a node. memberlist passes on only the text.
const otherClusterText = "it belongs to cluster "

// An otherClusterError means that a seed answered for another cluster.
type otherClusterError struct{ error }

// OtherCluster identifies the error.
func (otherClusterError) OtherCluster() bool { return true }

// Unjoined says why the last of those could not be reached who should be there; nil when all could.
func (g *Gossip) Unjoined() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.unjoined
}

func (g *Gossip) alone() bool { return len(g.Members()) < 2 }

// A refusedError says that nobody listens at an address, or that a name has none: all others may be of somebody who is there.
type refusedError struct{ error }

// Refused tells them apart.
func (refusedError) Refused() bool { return true }

// worse is the error that says more of whether somebody is there, the later one of two that say the same.
func worse(before, err error) error {
	if _, other := before.(otherClusterError); other {
		return before
	}
	if _, refused := err.(refusedError); refused && before != nil {
		return before
	}
	return err
}

// joinAll tries everybody who is not known to be there. The error is of one who could not be reached and may have a cluster, best of one who may be there: a seed, or a node that
// had one. A new node that has gone again keeps nobody waiting.
func (g *Gossip) joinAll() error {
	g.mu.Lock()
	targets := g.joins
	g.joins = nil
	for id, at := range g.claims {
		if _, alive := g.members[id]; !alive {
			targets = append(targets, at)
		}
	}
	g.mu.Unlock()
	var last error
	missed := map[netip.AddrPort]bool{}
	for _, s := range g.config.Seeds {
		ctx, cancel := context.WithTimeout(g.life, lookUpTimeout)
		found, err := resolve(ctx, s, DefaultPort, g.config.LookUp)
		cancel()
		if err != nil {
			last = worse(last, refusedError{err})
		}
		for _, at := range g.near(found) {
			targets, missed[at] = append(targets, at), true
		}
	}
	for _, m := range g.Departed() {
		if at, err := netip.ParseAddrPort(m.GossipAddr); err == nil && m.State == Dead {
			targets = append(targets, at)
			missed[at] = missed[at] || m.ClusterID != "" || m.Founded
		}
	}
	for i, at := range targets {
		if g.life.Err() != nil || slices.Contains(targets[:i], at) || g.isThere(at) {
			continue
		}
		if _, err := g.list.Join([]string{at.String()}); err != nil && missed[at] {
			last = worse(last, unwrapped(err))
		}
	}
	return last
}

// near leaves out the addresses of a name that are of the other version of IP, when it has some of that of this node: nodes have one address each, and others may lead nowhere.
func (g *Gossip) near(found []netip.AddrPort) []netip.AddrPort {
	other := func(at netip.AddrPort) bool { return at.Addr().Is4() != g.self.Addr().Is4() }
	if near := slices.DeleteFunc(slices.Clone(found), other); len(near) > 0 {
		return near
	}
	return found
}

// unwrapped takes the error about one address out of memberlist's list of them, which prints over several lines and wraps nothing, and says what its
// complaint about keys means.
func unwrapped(err error) error {
	var list interface{ WrappedErrors() []error }
	if errors.As(err, &list) && len(list.WrappedErrors()) == 1 {
		err = list.WrappedErrors()[0]
	}
	if strings.Contains(err.Error(), "no installed keys") {
		return fmt.Errorf("%w (do both nodes have the same secret?)", err)
	}
	if strings.Contains(err.Error(), otherClusterText) {
		return otherClusterError{err}
	}
	if strings.Contains(err.Error(), "connection refused") {
		return refusedError{err}
	}
	return err
}

// isThere: it is this node, or one that is alive, of whichever cluster.
func (g *Gossip) isThere(at netip.AddrPort) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if at == g.self || at.Port() == g.self.Port() && at.Addr().IsLoopback() && !g.self.Addr().IsLoopback() { // many machines have their own name at 127.0.1.1
		return true
	}
	for _, m := range g.members {
		if m.GossipAddr == at.String() {
			return true
		}
	}
	return false
}
