package promptcache

// This file finds the earlier call whose cached prefix a call could have used.

import (
	"bytes"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	// maxRecent is how many of the latest responses are compared with a call. Among older responses, only its parent is
	// compared.
	maxRecent = 16
	// maxAlternatives is how many responses before the parent are tried, for agents or models that take turns in one history.
	maxAlternatives = 4
)

// A match compares a call with an earlier one.
type match struct {
	earlier *call
	// isParent is set if the earlier call produced the last reply in the later call's input.
	isParent                         bool
	sameModel, sameTools, sameSystem bool
	// sharedTurns is counted only if everything before the turns is the same.
	sharedTurns int
}

func (m *match) sameHead() bool { return m.sameModel && m.sameTools && m.sameSystem }

// rank returns a sort key that is higher for a longer shared prefix: first the number of leading parts that are equal
// (model, tools, system prompt), then the shared turns, then whether the earlier call is the parent. The model comes
// first because each model has a separate cache.
func (m *match) rank() []int {
	parts := slices.Index([]bool{m.sameModel, m.sameTools, m.sameSystem, false}, false)
	if m.isParent {
		return []int{parts, m.sharedTurns, 1}
	}
	return []int{parts, m.sharedTurns, 0}
}

// previous returns the best match of a call, and among equal matches the latest. Without a match, isFirst reports
// whether the call begins a conversation, as far as the session shows.
func (a *Analyzer) previous(c *call) (best *match, isFirst bool) {
	a.open(c)
	reply := a.entry(a.turn(c, a.lastReply(c)))
	seen := 0
	limit := maxCandidates
	isFirst = true
	for at := range a.responses(graph.Walk{Session: c.session, From: &c.place}) {
		seen++
		var m *match
		switch earlier := a.candidateAt(at); {
		case earlier == nil || earlier.start.After(c.start): // it cannot have filled the cache for c
		case !earlier.hasInput():
			isFirst = false
		case seen <= maxRecent || earlier.produced(reply):
			m = a.match(earlier, c, reply)
		}
		if m != nil {
			// A side call that appends its request to the history shares one more reply than the parent, and then differs.
			extendsEarlier := m.sameHead() && m.sharedTurns == m.earlier.turns
			if extendsEarlier && (m.isParent || m.sharedTurns == c.turns) {
				return m, false
			}
			if best == nil || slices.Compare(m.rank(), best.rank()) > 0 {
				best = m
			}
			if m.isParent || reply == nil {
				limit = min(limit, seen+maxAlternatives)
			}
		}
		if seen == limit {
			break
		}
		if seen == maxRecent && !a.mayHaveCall(reply) { // among older responses, only the parent could match
			break
		}
	}
	return best, isFirst && (reply == nil || seen < maxRecent)
}

// mayHaveCall reports whether a recorded call may have produced a reply. It is false for a nil reply, and for a reply
// that no recorded call produced, such as a few-shot example.
func (a *Analyzer) mayHaveCall(reply *pb.ContextEntry) bool {
	return reply != nil && !a.node(reply.NodeId).GetRecording().GetInferred()
}

// produced reports whether a reply, which may be nil, is the call's output. A repeated call that gives the same reply
// shares the entry of the first call.
func (c *call) produced(reply *pb.ContextEntry) bool {
	if reply == nil {
		return false
	}
	if reply.NodeId == c.id {
		return true
	}
	return reply.ParentId == c.recorded.ParentEntryId && bytes.Equal(reply.Digest, c.recorded.OutputDigest)
}

// match compares a call with an earlier call. It returns nil if one of the calls is a side call of the other, such as
// the generation of a title. reply is the later call's last reply.
func (a *Analyzer) match(earlier, c *call, reply *pb.ContextEntry) *match {
	a.open(earlier)
	was, is := earlier.recorded, c.recorded
	m := &match{
		earlier:    earlier,
		isParent:   earlier.produced(reply),
		sameModel:  earlier.model == c.model || earlier.model == "" || c.model == "",
		sameTools:  a.sameMessage(was.ToolsEntryId, is.ToolsEntryId),
		sameSystem: slices.EqualFunc(earlier.system, c.system, a.sameMessage),
	}
	if m.sameHead() {
		m.sharedTurns = a.sharedTurns(earlier, c)
	}
	sameSetup := m.sameModel && (was.ToolsEntryId == "") == (is.ToolsEntryId == "")
	hasHead := len(c.system) > 0 || is.ToolsEntryId != ""
	switch {
	case m.isParent && (sameSetup || is.ToolsEntryId != ""):
		return m
	case !m.sameSystem && !a.similarSystem(earlier, c):
		return nil
	case m.isParent, sameSetup && hasHead, a.sharedTurns(earlier, c) > 0:
		return m
	}
	return nil
}

// similarSystem reports whether the system prompts of two calls are versions of the same prompt: they have a message in
// common, or a common prefix and suffix make up most of their first messages.
func (a *Analyzer) similarSystem(x, y *call) bool {
	if len(x.system) == 0 || len(y.system) == 0 {
		return false
	}
	if slices.Contains(x.system, y.system[0]) || slices.Contains(x.system, y.system[len(y.system)-1]) {
		return true
	}
	was, is := a.systemText(x.system[0]), a.systemText(y.system[0])
	shared := commonPrefix(was, is)
	for end := 1; shared < min(len(was), len(is)) && was[len(was)-end] == is[len(is)-end]; end++ {
		shared++
	}
	return 2*shared > max(len(was), len(is))
}

// commonPrefix returns the number of equal bytes with which two texts begin.
func commonPrefix(x, y string) (n int) {
	for n < min(len(x), len(y)) && x[n] == y[n] {
		n++
	}
	return n
}
