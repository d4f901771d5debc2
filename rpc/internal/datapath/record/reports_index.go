package record

// This file finds the responses that another reporter may have stored for a call. An evidence key is the digest of a
// time bucket and of the call's question, answer or token counts, followed by a lane. The first reporter of a digest
// has the first lane to itself, and all others share the second. So the equal calls of a single reporter neither read
// nor conflict with each other. One more key, of the question and the answer together, has no time bucket.

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

const (
	// Two reports whose ends are at most evidenceWindow apart have keys in a common bucket.
	evidenceBucket = int64(16 * time.Second)
	evidenceWindow = int64(5 * time.Second)
	// After its digest, a key has a byte for the lane and 4 for the reporter of the first lane.
	evidenceDigestBytes = graph.LookupKeyBytes - 5
	firstLane           = 1
	sharedLane          = 2
	// maxLaneCandidates and maxTraceCandidates bound the stored responses that are read of a lane and of a trace.
	maxLaneCandidates  = 256
	maxTraceCandidates = 8
	// maxUntimedCandidates bounds those of a lane without a time bucket.
	maxUntimedCandidates = 4
	// A lane with more than maxGuardedLane responses is no condition of a plan, which might otherwise never commit.
	maxGuardedLane = 16
)

// evidenceDigests returns the digests that a report is indexed under, and how many of the first are of its strongest evidence.
func (p *planner) evidenceDigests(s side) (digests [][]byte, strongest int) {
	add := func(evidence string, at int64) {
		for bucket := (at - evidenceWindow/2) / evidenceBucket; bucket <= (at+evidenceWindow/2)/evidenceBucket; bucket++ {
			digest := p.Sum("evidence", evidence, strconv.FormatInt(bucket, 10))[:evidenceDigestBytes]
			if !slices.ContainsFunc(digests, func(other []byte) bool { return bytes.Equal(other, digest) }) {
				digests = append(digests, digest)
			}
		}
		strongest = cmp.Or(strongest, len(digests))
	}
	if s.dated() && s.Question != nil {
		add("question"+string(s.Question), s.end)
	}
	if s.Answer != nil {
		add("answer"+string(s.Answer), s.end)
	}
	if s.dated() && (s.hasTokens() || s.failed) {
		tokens := fmt.Sprint("tokens", s.promptTokens, s.completionTokens)
		add(tokens, s.end)
		add(tokens, s.start) // the reports of a slowly consumed stream begin together, but end apart
	}
	return digests, strongest
}

func laneKey(digest []byte, lane byte, reporter uint32) []byte {
	return binary.BigEndian.AppendUint32(append(slices.Clip(digest), lane), reporter)
}

// lanesOf returns a reporter's key for a digest, and the lanes that other reporters may have used.
func (p *planner) lanesOf(digest []byte, reporter uint32) (key []byte, lanes [][]byte) {
	own, shared := laneKey(digest, firstLane, reporter), laneKey(digest, sharedLane, 0)
	switch {
	case !p.isIndexed(digest):
		return own, nil
	case p.isIndexed(own):
		return own, [][]byte{shared}
	}
	return shared, [][]byte{shared, own[:evidenceDigestBytes+1]}
}

// untimedCandidates returns the newest responses of other reporters with the question and the answer of a report, and
// adds that evidence key to the call. They are no condition of the plan.
func (p *planner) untimedCandidates(c *call, s side) (found []*pb.Node) {
	if s.Question == nil || s.Answer == nil {
		return nil
	}
	key, lanes := p.lanesOf(p.Sum("exchange", string(s.Question), string(s.Answer))[:evidenceDigestBytes], s.Reporter)
	c.evidenceKeys = append(c.evidenceKeys, key)
	for _, lane := range lanes {
		planned := p.plannedUnder(lane)
		found = append(found, planned[max(0, len(planned)-maxUntimedCandidates):]...)
		for _, at := range p.positions(0, lane, maxUntimedCandidates) {
			found = append(found, p.NodeAt(at))
		}
	}
	return found
}

// candidates returns the responses to compare a report with, and sets the call's evidence keys. overflow is a response
// of a lane that was too long to read, or nil.
func (p *planner) candidates(c *call, s side) (found []*pb.Node, overflow *pb.Node) {
	digests, strongest := p.evidenceDigests(s)
	for i, digest := range digests {
		isGuarded := !p.isContended || i < strongest
		if !isGuarded {
			p.result.unguarded = c
		}
		key, lanes := p.lanesOf(digest, s.Reporter)
		if isGuarded && lanes == nil {
			p.guard(s, digest)
		} else if lanes == nil {
			key = laneKey(digest, sharedLane, 0) // another reporter may take the first lane meanwhile
		}
		c.evidenceKeys = append(c.evidenceKeys, key)
		for _, lane := range lanes {
			found = append(found, p.plannedUnder(lane)...)
			positions := p.positions(0, lane, maxLaneCandidates)
			for _, at := range positions {
				found = append(found, p.NodeAt(at))
			}
			if isGuarded && len(positions) <= maxGuardedLane {
				p.guard(s, lane)
			} else if len(positions) == maxLaneCandidates {
				overflow = found[len(found)-1]
			}
		}
	}
	found = append(found, p.untimedCandidates(c, s)...)
	if c.CallID != "" {
		found = slices.AppendSeq(found, p.lookup(recorded.CallKey(c.CallID, 0), maxCandidates))
	}
	if c.TraceID != "" {
		limit := len(found) + maxTraceCandidates
		for n := range p.lookup(recorded.TraceKey(c.TraceID), maxCandidates) {
			found = append(found, n)
			if len(found) == limit {
				break
			}
		}
	}
	return found, overflow
}

// guard makes the plan depend on the first index entry under a prefix. An undated report is never merged by its
// evidence, and needs no condition.
func (p *planner) guard(s side, prefix []byte) {
	if !s.dated() {
		return
	}
	p.keys[string(prefix)] = 0
	for _, at := range p.positions(0, prefix, 1) {
		p.keys[string(prefix)] = at
	}
}

// isIndexed reports whether a stored or planned node has a key with a prefix.
func (p *planner) isIndexed(prefix []byte) bool {
	return len(p.positions(0, prefix, 1)) > 0 ||
		slices.ContainsFunc(p.index[indexKey("", prefix)], func(planned indexed) bool { return planned.has(prefix) })
}

// plannedUnder returns the nodes that the plan has given a key with a prefix.
func (p *planner) plannedUnder(prefix []byte) (nodes []*pb.Node) {
	for _, planned := range p.index[indexKey("", prefix)] {
		if planned.has(prefix) {
			nodes = append(nodes, p.Node(planned.id))
		}
	}
	return nodes
}

func (i indexed) has(prefix []byte) bool { return i.key[:len(prefix)] == string(prefix) }

// addEvidenceKeys gives a response one key for each digest. Half of its keys are reserved for the ids of its reports.
func addEvidenceKeys(n *pb.Node, keys [][]byte) {
	for _, key := range keys {
		sameDigest := func(other []byte) bool { return bytes.HasPrefix(other, key[:evidenceDigestBytes]) }
		if len(n.Recording.Keys) < graph.MaxLookupKeys/2 && !slices.ContainsFunc(n.Recording.Keys, sameDigest) {
			stored.AddKey(n, key)
		}
	}
}
