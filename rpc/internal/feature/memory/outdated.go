package memory

// This file finds the turns that a recall leaves out, because they may repeat a fact that no longer holds.

import (
	"cmp"
	"slices"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

// replacedKey is the form of a key in the tombstone of a replaced value. Only a profile looks for it.
func replacedKey(key []byte) []byte { return stored.PlainKey("replaced", string(key)) }

// markReplaced plans the tombstone of a text that a put changes, because the put drops the text's sources. A turn that
// is a source of the new value is not marked, unless the old value was extracted from it.
func (p *planner) markReplaced(old *pb.Node, next *pb.Memory) {
	m := stored.Memory(old)
	if m.Text == "" || m.Text == next.Text || len(m.SessionIds) == 0 {
		return
	}
	isExtracted := m.Metadata[stored.ExtractedByMetadata] != ""
	isWithdrawn := func(id string) bool {
		return slices.Contains(m.SourceIds, id) && (isExtracted || !slices.Contains(next.SourceIds, id))
	}
	if !slices.ContainsFunc(m.SourceIds, isWithdrawn) {
		return
	}
	stays := map[string]bool{}
	for _, id := range next.SourceIds {
		if !isWithdrawn(id) {
			stays[string(idKey(id))] = true
			stays[string(p.turn(id).key)] = true
		}
	}
	var keys [][]byte
	for _, key := range p.statementKeys(old) {
		if !stays[string(key)] {
			keys = append(keys, replacedKey(key))
		}
	}
	p.addTombstone(old, keys)
}

// An outdatedCheck tests the turns of one profile. Its errors go to filterErr.
type outdatedCheck struct {
	*Recaller
	nodes *stored.Cache
	// withdrawn caches isWithdrawn by turn, and quarantined has the quarantined memories of each session.
	withdrawn   map[string]bool
	quarantined map[string][]*pb.Memory
}

func (r *Recaller) newOutdatedCheck() *outdatedCheck {
	return &outdatedCheck{Recaller: r, nodes: stored.NewCache(r.View), withdrawn: map[string]bool{}, quarantined: map[string][]*pb.Memory{}}
}

func (o *outdatedCheck) isOutdated(c candidate) bool {
	turn := o.nodes.Node(c.Id)
	outdated := c.SupersededBy != "" || o.isWithdrawn(turn) || o.sawOutdatedFact(turn)
	o.filterErr = cmp.Or(o.filterErr, o.nodes.Err)
	return outdated
}

// isWithdrawn reports whether a turn stated a fact that was deleted, forgotten, replaced or quarantined.
func (o *outdatedCheck) isWithdrawn(turn *pb.Node) bool {
	if turn == nil {
		return true
	}
	if _, known := o.withdrawn[turn.Id]; !known {
		forgotten, err := IsForgotten(o.Run.State, turn)
		replaced, otherErr := isMarked(o.Run.State, turn, replacedKey)
		o.filterErr = cmp.Or(o.filterErr, err, otherErr)
		o.withdrawn[turn.Id] = forgotten || replaced || o.statedQuarantined(turn)
	}
	return o.withdrawn[turn.Id]
}

// statedQuarantined applies the rule of [Recaller.correctionOf] to quarantined memories.
func (o *outdatedCheck) statedQuarantined(turn *pb.Node) bool {
	if o.Unquarantined == nil {
		return false
	}
	memories, known := o.quarantined[turn.SessionId]
	if !known {
		for n, err := range stored.Lookup(o.Run.State.Graph, graph.ReferenceKey(turn.SessionId)) {
			o.filterErr = cmp.Or(o.filterErr, err)
			if m := stored.Memory(n.Node); m != nil && !o.Unquarantined(n.Node) {
				memories = append(memories, m)
			}
		}
		o.quarantined[turn.SessionId] = memories
	}
	return slices.ContainsFunc(memories, func(m *pb.Memory) bool {
		isSource := slices.Contains(m.SourceIds, turn.Id)
		if isSource && !isPreviousAnswer(m, turn.GetResponse().GetPromptId()) {
			return !o.quotesQuarantined(m, turn)
		}
		isNear := slices.Contains(m.SourceIds, turn.GetResponse().GetPromptId()) || slices.Contains(m.SourceIds, turn.SessionId)
		return (isSource || isNear) && overlapWith(m)(search.TermsOf(textOf(turn))) > 0
	})
}

// sawOutdatedFact reports whether a turn is an answer whose call was given an outdated fact, as a memory or as a
// recalled message of the user. Every call gets the whole profile, so a superseded fact counts only if the answer
// shares a word with it.
func (o *outdatedCheck) sawOutdatedFact(turn *pb.Node) bool {
	terms := sync.OnceValue(func() search.Terms { return search.TermsOf(textOf(turn)) })
	mayRepeat := func(superseded *pb.Memory) bool {
		isForgotten := superseded.SupersededBy == superseded.Id
		return isForgotten || search.SharesWord(statementOf(superseded), terms())
	}
	return slices.ContainsFunc(o.recalledFor(turn), func(id string) bool {
		n := o.nodes.Node(id)
		if m := stored.Memory(n); m != nil {
			isReplaced := m.UpdatedAt.AsTime().After(turn.CreatedAt.AsTime())
			if isReplaced || stored.Expired(m, o.Now) {
				return true
			}
			return m.SupersededBy != "" && mayRepeat(m)
		}
		if n.GetPrompt() == nil {
			return n == nil
		}
		superseded, err := o.supersededFrom(id, n.SessionId)
		o.filterErr = cmp.Or(o.filterErr, err)
		return o.isWithdrawn(n) || slices.ContainsFunc(superseded, mayRepeat)
	})
}

// recalledFor returns the ids of the items that the call of an answer was given.
func (o *outdatedCheck) recalledFor(turn *pb.Node) []string {
	call := stored.Call(turn)
	if call == nil {
		return nil
	}
	// A block of recalled text is in the prompt that the turn answers, or else in a message outside the conversation.
	// Such a message forms a separate run of the context.
	messages := []string{turn.GetResponse().GetPromptId()}
	for _, run := range call.Context {
		messages = append(messages, stored.Entry(o.nodes.Node(run.LastEntryId)).GetNodeId())
	}
	ids := slices.Clone(call.MemoryIds)
	for _, message := range messages {
		for _, link := range o.nodes.Node(message).GetRecording().GetRecalled() {
			ids = append(ids, link.NodeId)
		}
	}
	return ids
}

// sawWithdrawn reports whether a turn is an answer whose call was given an item that its user has asked to forget.
func (o *outdatedCheck) sawWithdrawn(turnID string) bool {
	tombstones, err := o.Run.State.Graph.CountNodes(0, stored.ForgottenType)
	if !o.nodes.OK(err) || tombstones == 0 {
		return false
	}
	return slices.ContainsFunc(o.recalledFor(o.nodes.Node(turnID)), func(id string) bool {
		for _, err := range stored.Lookup(o.Run.State.Graph, withdrawnKey(id)) {
			return o.nodes.OK(err)
		}
		return stored.Memory(o.nodes.Node(id)).GetSupersededBy() == id // before 0.9.0, a request left no such key
	})
}
