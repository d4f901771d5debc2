package record

// This file skips the matching of a history that the previous call has matched. It reads only the store, so it works on
// any node.

import (
	"bytes"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// resume looks for the call that produced the last reply of an input. If that call had the same turns, its context stands
// for them: resume then advances t to the reply and returns its index. Otherwise it returns 0.
//
// The reply gets its entry, and so does the last turn of each run before it. The other turns get none.
func (p *planner) resume(c *call, t *thread) (reply int) {
	reply = lastReply(c.turns)
	if reply < 1 || c.PreviousCallID != "" || c.Assembled || c.matchAll || c.turns[reply].resent || len(p.splitReply(c.turns[reply])) > 1 {
		return 0
	}
	entry := p.onlyEntry(c.turns[reply-1], c.turns[reply])
	e := stored.Entry(entry)
	response := p.Node(e.GetNodeId())
	before := response.GetRecording().GetCall()
	if before == nil || e.Provisional || before.ParentEntryId != e.ParentId || int(before.InputCount) != reply {
		return 0
	}
	if !p.inheritTurns(c.turns[:reply], before) || !p.instructionsFit(c.input, c.turns[reply]) {
		return 0
	}
	c.turns[reply].entry, t.entryID, t.promptID = entry, e.ParentId, response.GetResponse().GetPromptId()
	return reply
}

// lastReply returns the index of the last assistant message, or -1.
func lastReply(turns []*inputMessage) int {
	for i, t := range slices.Backward(turns) {
		if t.isReply() {
			return i
		}
	}
	return -1
}

// onlyEntry returns the entry of a reply that follows a turn. It returns nil unless the session has that pair exactly once,
// because the matcher might prefer another place.
func (p *planner) onlyEntry(turn, reply *inputMessage) (found *pb.Node) {
	candidates := p.entries(reply.digest[:graph.LookupKeyBytes/2], maxCandidates)
	for _, n := range candidates {
		e := stored.Entry(n)
		if !bytes.Equal(e.GetDigest(), reply.digest) || !bytes.Equal(stored.Entry(p.Node(e.ParentId)).GetDigest(), turn.digest) {
			continue
		}
		if found != nil {
			return nil
		}
		found = n
	}
	return found
}

// inheritTurns reports whether an earlier call had these turns, under any system messages, and sets their entries. It also
// requires that they have no reasoning and no speaker which that call lacked, because those would have to be stored.
func (p *planner) inheritTurns(turns []*inputMessage, before *pb.ModelCall) bool {
	digests, named := make([][]byte, 0, len(turns)+len(before.Context)), uint32(0)
	parentID, mayContinue := "", true
	for _, run := range before.Context {
		last := p.Node(run.LastEntryId)
		if e := stored.Entry(last); message.Role(e.GetRole()).IsInstruction() {
			digests, mayContinue = append(digests, e.Digest), true
			continue
		}
		if last == nil || run.Count == 0 || int(run.Count) > len(turns) {
			return false
		}
		// Where the context jumps, the matcher might now prefer another entry of the same message.
		continues := mayContinue && p.child(parentID, turns[0].digest) != nil
		if !continues && len(p.entries(turns[0].digest[:graph.LookupKeyBytes/2], 2)) > 1 {
			return false
		}
		for _, in := range turns[:run.Count] {
			if in.reasoning && !recorded.SawReasoning(before, len(digests)) {
				return false
			}
			if in.named {
				named++
			}
			in.entry, digests = nil, append(digests, in.digest)
		}
		turns[run.Count-1].entry, turns = last, turns[run.Count:]
		parentID, mayContinue = last.Id, false
	}
	return len(turns) == 0 && named <= before.NamedReplies && bytes.Equal(p.Input(digests), before.InputDigest)
}

// instructionsFit reports whether each system message before a reply stands between two inherited runs, and is parsed or
// stored.
func (p *planner) instructionsFit(input []*inputMessage, reply *inputMessage) bool {
	withinRun := false
	for _, in := range input[:slices.Index(input, reply)] {
		if !in.Role.IsInstruction() {
			withinRun = in.entry == nil
		} else if withinRun || in.resent && p.child("", in.digest) == nil {
			return false
		}
	}
	return true
}
