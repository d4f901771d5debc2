package dedup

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
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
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
	// maxUntimedCandidates bounds the responses that are read of a lane without a time bucket.
	maxUntimedCandidates = 4
	// A lane with more than maxGuardedLane responses is not a condition of a plan, which might otherwise never commit.
	maxGuardedLane = 16
)

// evidenceDigests returns the digests that a report is indexed under, strongest evidence first. strongest is the number
// of digests of that evidence.
func evidenceDigests(d *txn.Draft, s side) (digests [][]byte, strongest int) {
	add := func(evidence string, at int64) {
		for bucket := (at - evidenceWindow/2) / evidenceBucket; bucket <= (at+evidenceWindow/2)/evidenceBucket; bucket++ {
			digest := d.Digests().Sum("evidence", evidence, strconv.FormatInt(bucket, 10))[:evidenceDigestBytes]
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
func lanesOf(d *txn.Draft, digest []byte, reporter uint32) (key []byte, lanes [][]byte) {
	own := laneKey(digest, firstLane, reporter)
	shared := laneKey(digest, sharedLane, 0)
	switch {
	case !d.IsIndexed(digest):
		return own, nil
	case d.IsIndexed(own):
		return own, [][]byte{shared}
	}
	return shared, [][]byte{shared, own[:evidenceDigestBytes+1]}
}

// untimedCandidates returns the newest responses of other reporters with the question and the answer of a report, and
// adds that evidence key to the call. They are not a condition of the plan.
func (r *Report) untimedCandidates(d *txn.Draft, s side) (found []*pb.Node) {
	if s.Question == nil || s.Answer == nil {
		return nil
	}
	key, lanes := lanesOf(d, d.Digests().Sum("exchange", string(s.Question), string(s.Answer))[:evidenceDigestBytes], s.Reporter)
	r.evidenceKeys = append(r.evidenceKeys, key)
	for _, lane := range lanes {
		planned := plannedUnder(d, lane)
		found = append(found, planned[max(0, len(planned)-maxUntimedCandidates):]...)
		for _, at := range d.Positions(0, lane, maxUntimedCandidates) {
			found = append(found, d.NodeAt(at))
		}
	}
	return found
}

// candidates returns the responses to compare a report with, and sets the call's evidence keys. overflow is a response
// of a lane that was too long to read, or nil.
func (r *Report) candidates(d *txn.Draft, s side) (found []*pb.Node, overflow *pb.Node) {
	digests, strongest := evidenceDigests(d, s)
	for i, digest := range digests {
		isGuarded := !r.isContended || i < strongest
		if !isGuarded {
			r.Unguarded = true
		}
		key, lanes := lanesOf(d, digest, s.Reporter)
		if isGuarded && lanes == nil {
			guard(d, s, digest)
		} else if lanes == nil {
			key = laneKey(digest, sharedLane, 0) // another reporter may take the first lane meanwhile
		}
		r.evidenceKeys = append(r.evidenceKeys, key)
		for _, lane := range lanes {
			found = append(found, plannedUnder(d, lane)...)
			positions := d.Positions(0, lane, maxLaneCandidates)
			for _, at := range r.uncompared(lane, positions) {
				found = append(found, d.NodeAt(at))
			}
			if isGuarded && len(positions) <= maxGuardedLane {
				guard(d, s, lane)
			} else if len(positions) == maxLaneCandidates {
				overflow = d.NodeAt(positions[len(positions)-1])
			}
		}
	}
	found = append(found, r.untimedCandidates(d, s)...)
	if r.call.CallID != "" {
		found = slices.AppendSeq(found, d.Lookup(recorded.CallKey(r.call.CallID, 0), txn.MaxCandidates))
	}
	if r.call.TraceID != "" {
		limit := len(found) + maxTraceCandidates
		for n := range d.Lookup(recorded.TraceKey(r.call.TraceID), txn.MaxCandidates) {
			found = append(found, n)
			if len(found) == limit {
				break
			}
		}
	}
	return found, overflow
}

// uncompared returns the positions of a lane that the report's plan has not read, so that [Report.FindRacing] decodes only those.
func (r *Report) uncompared(lane []byte, positions []graph.Position) []graph.Position {
	if !r.isContended {
		return positions
	}
	compared, ok := r.comparedLanes[string(lane)]
	if !ok {
		r.comparedLanes[string(lane)] = positions
		return positions
	}
	return slices.DeleteFunc(slices.Clone(positions), func(at graph.Position) bool { return slices.Contains(compared, at) })
}

// guard makes the plan depend on the first index entry under a prefix. An undated report is never merged by its
// evidence, and needs no condition.
func guard(d *txn.Draft, s side, prefix []byte) {
	if s.dated() {
		d.RequireKey(prefix)
	}
}

// plannedUnder returns the responses that the draft has added to a lane, oldest first.
func plannedUnder(d *txn.Draft, lane []byte) []*pb.Node {
	nodes := slices.Collect(d.Planned("", lane))
	slices.Reverse(nodes)
	return nodes
}

// addEvidenceKeys gives a response one key for each digest. Half of its keys are reserved for the ids of its reports.
func addEvidenceKeys(n *pb.Node, keys [][]byte) {
	for _, key := range keys {
		sameDigest := func(other []byte) bool { return bytes.HasPrefix(other, key[:evidenceDigestBytes]) }
		if len(n.Recording.Keys) < graph.MaxLookupKeys/2 && !slices.ContainsFunc(n.Recording.Keys, sameDigest) {
			stored.AddKey(n, key)
		}
	}
}
