//go:build !wasip1

package gossip

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"
)

// keepJoining periodically joins the seeds, dead nodes and any addresses passed to [Gossip.Join]. memberlist forgets
// dead nodes, so neither side of a healed partition would otherwise contact the other.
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

// noteUnjoined records err for Unjoined and reports whether it is a new error.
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

// Unjoined returns why the latest join round could not reach a seed or a dead cluster member, or nil if it reached all.
func (g *Gossip) Unjoined() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.unjoined
}

func (g *Gossip) alone() bool { return len(g.Members()) < 2 }

// A refusedError means that the connection was refused or the name did not resolve. After any other error, a node may
// be running at the address.
type refusedError struct{ error }

// Refused identifies the error.
func (refusedError) Refused() bool { return true }

// A silentError is the worst error of a join round, with every address that could not be joined.
type silentError struct {
	error
	addresses []string
}

func (e silentError) Unwrap() error { return e.error }

// Silent returns the addresses, in order. A name that does not resolve counts as one.
func (e silentError) Silent() []string { return e.addresses }

// worse returns the error that is stronger evidence of a running node.
func worse(before, err error) error {
	if _, other := before.(otherClusterError); other {
		return before
	}
	if _, refused := err.(refusedError); refused && before != nil {
		return before
	}
	return err
}

// joinAll tries to join every target that is not already a live member. It reports failures only for targets that may
// belong to a cluster (seeds, and dead nodes that had one), and picks among them with worse. A dead node that never had
// a cluster therefore does not block bootstrap.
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
	var silent []string
	missed := map[netip.AddrPort]bool{}
	for _, s := range g.config.Seeds {
		ctx, cancel := context.WithTimeout(g.life, lookUpTimeout)
		found, err := resolve(ctx, s, DefaultPort, g.config.LookUp)
		cancel()
		if err != nil {
			last = worse(last, refusedError{err})
			silent = append(silent, s)
		}
		for _, at := range g.near(found) {
			targets, missed[at] = append(targets, at), true
		}
	}
	seeds := maps.Clone(missed)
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
		_, err := g.list.Join([]string{at.String()})
		if err == nil || !missed[at] {
			continue
		}
		err = unwrapped(err)
		if _, other := err.(otherClusterError); other && !seeds[at] {
			continue // another cluster has been given a dead member's address
		}
		last = worse(last, err)
		silent = append(silent, at.String())
	}
	if last == nil {
		return nil
	}
	slices.Sort(silent)
	return silentError{error: last, addresses: slices.Compact(silent)}
}

// near returns the addresses of this node's IP family, or all of them if there are none. Each node advertises one
// address, so those of the other family may be unreachable.
func (g *Gossip) near(found []netip.AddrPort) []netip.AddrPort {
	other := func(at netip.AddrPort) bool { return at.Addr().Is4() != g.self.Addr().Is4() }
	if near := slices.DeleteFunc(slices.Clone(found), other); len(near) > 0 {
		return near
	}
	return found
}

// noGossipReply matches the errors of a join whose connection was accepted, but not answered in the gossip protocol.
var noGossipReply = regexp.MustCompile(`EOF$|\b(read|write) tcp|not encrypted`)

const seedRemedy = "--join needs the gossip address of a running node (its --gossip-addr, port 50053 by default), " +
	"not its peer, API or metrics address"

// unwrapped extracts the single error from memberlist's multi-line error list and classifies it by its text, because
// memberlist does not wrap causes. It adds a hint to the error for a key mismatch or a wrong port.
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
		return refusedError{fmt.Errorf("%w; %s", err, seedRemedy)}
	}
	if noGossipReply.MatchString(err.Error()) {
		// The cause differs between attempts, at least in its source port, and would be logged again each time.
		attempt, _, _ := strings.Cut(err.Error(), ": ")
		return fmt.Errorf("%s: it accepts connections but does not answer gossip; %s", attempt, seedRemedy)
	}
	return err
}

// isThere reports whether the address belongs to this node or to a live node that is not in another cluster.
func (g *Gossip) isThere(at netip.AddrPort) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	// Many hosts resolve their own name to 127.0.1.1.
	isLoopbackAlias := at.Port() == g.self.Port() && at.Addr().IsLoopback() && !g.self.Addr().IsLoopback()
	if at == g.self || isLoopbackAlias {
		return true
	}
	for _, m := range g.members {
		if m.GossipAddr == at.String() && g.oursLocked(m.Metadata) {
			return true
		}
	}
	return false
}
