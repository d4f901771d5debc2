package extract

// This file checks the facts of a batch against each other and the current state, and plans their memories.

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
)

// An outcome is what one plan has decided about the facts of a batch.
type outcome struct {
	puts     []*memory.Put
	rejected []*pb.RejectedFact
	warnings []string
	// forgotten has the ids of the memories that the user asked to forget.
	forgotten []string
	// reopened has the ids of the other chats that get a batch of messages to read again.
	reopened []string
	// hasNewRequest is true if a message of the batch asks to forget.
	hasNewRequest bool
	// left counts the memories that a broad request does not forget. hasNextPage is true if a further batch shows them.
	left        int
	hasNextPage bool
	dryRun      bool
}

// verb returns the auxiliary verb for a warning about a change.
func (o *outcome) verb() string {
	if o.dryRun {
		return "would be"
	}
	return "is"
}

// A candidate is a proposal within one plan.
type candidate struct {
	proposal
	// text is its normalized text.
	text string
	// old is the current memory that it would supersede, and known is the memory that already has its text. Both may be
	// nil.
	old, known *pb.Memory
}

// planFacts checks the proposals and the requests to forget against the current state, and plans those that pass.
func (a *attempt) planFacts(st *txn.Snapshot, proposals []proposal) (o outcome, plan *txn.Plan, err error) {
	o.dryRun = a.dryRun
	withdrawals, err := a.checkRequests(st, &o)
	if err != nil {
		return o, nil, err
	}
	current, err := readSession(st, a.session.Id)
	if err != nil {
		return o, nil, err
	}
	if current.isPrivate() { // the mark may have arrived during the model call
		proposals = nil
	}
	all := make([]candidate, len(proposals))
	for i, p := range proposals {
		all[i].proposal = p
		if p.rejected == nil {
			if err := a.lookUp(st, a.session, &all[i]); err != nil {
				return o, nil, err
			}
			all[i].applyWithdrawals(withdrawals, o.forgotten)
		}
	}
	valid := shareClaims(all)
	for _, c := range valid {
		c.applyEnd()
	}
	if err := addQuotedDocuments(st, a.session, valid); err != nil {
		return o, nil, err
	}
	for i, c := range valid {
		c.rejected = c.check(valid[:i], valid[i+1:])
		if c.rejected == nil {
			o.accept(c)
		}
	}
	batch := &memory.Batch{Puts: o.puts}
	for _, w := range withdrawals {
		batch.Withdrawals = append(batch.Withdrawals, w.Withdrawal)
	}
	o.applyKnown(valid, batch)
	for _, c := range all {
		if c.rejected != nil {
			o.rejected = append(o.rejected, c.rejected)
		}
	}
	plan, err = memory.Plan(st, batch)
	if err != nil {
		return o, nil, err
	}
	a.planNextPage(&o, plan)
	for _, put := range o.puts {
		if err := plan.WatchKey(st, graph.MemoryValueKey(put.Memory)); err != nil {
			return o, plan, err
		}
	}
	err = a.rereadRestatements(st, plan, &o, withdrawals)
	return o, plan, err
}

// lookUp reads the stored memories that concern a candidate.
func (r *run) lookUp(st *txn.Snapshot, s *session, c *candidate) error {
	c.text = normalize(c.put.Text)
	c.put = &memory.Put{Memory: proto.CloneOf(c.put.Memory), SubjectDigests: c.put.SubjectDigests}
	source, err := stored.Decode(st.Graph.NodeByID(c.source.Id))
	if err != nil || source.GetPrompt().GetContent() != c.source.GetPrompt().GetContent() {
		c.rejected = c.reject("quote_not_found", "its message was changed or deleted in the meantime")
		return err
	}
	if forgotten, err := memory.IsForgotten(st, source.Node); err != nil || forgotten {
		c.rejected = c.reject("outdated", "a memory from its message was deleted in the meantime")
		return err
	}
	for _, id := range c.previousIDs {
		_, exists, err := st.Graph.NodeByID(id)
		if err != nil {
			return err
		}
		if exists {
			c.put.SourceIds = append(c.put.SourceIds, id)
		}
	}
	user, err := soleUser(st, s.Node.Node)
	if err != nil {
		return err
	}
	for n, err := range stored.Lookup(st.Graph, graph.MemoryValueKey(c.put.Memory)) {
		if err != nil {
			return err
		}
		if !r.inScope(st, s, n.Node) || lacksUser(s, n.Node) {
			continue
		}
		owner, err := soleUser(st, n.Node)
		if err != nil {
			return err
		}
		if !owner.Differ(user) { // inScope does not compare user with user_id
			c.known = stored.Memory(n.Node)
			break
		}
	}
	n, err := stored.Decode(st.Graph.NodeByID(string(c.Supersedes)))
	if err != nil || !r.inScope(st, s, n.Node) || len(stored.Memory(n.Node).Text) > maxFactBytes {
		return err
	}
	owner, err := soleUser(st, n.Node)
	if !owner.Differ(user) {
		c.old = stored.Memory(n.Node)
	}
	return err
}

// addQuotedDocuments makes a pasted document a source of the facts that quote it. A quarantine of the document then
// reaches them also when the session is archived.
func addQuotedDocuments(st *txn.Snapshot, s *session, candidates []*candidate) error {
	const maxQuotedDocuments = 16
	if len(candidates) == 0 {
		return nil
	}
	var documents recorded.DocumentTexts
	if err := documents.AddSession(st.Graph, s.Record.Position, nil); err != nil {
		return err
	}
	for _, c := range candidates {
		text, err := stored.In(st.Graph).Text(c.source, stored.ContentField)
		if err != nil {
			return err
		}
		ids := documents.Quoted(text, c.Quote)
		c.put.SourceIds = append(c.put.SourceIds, ids[:min(len(ids), maxQuotedDocuments)]...)
	}
	return nil
}

// shareClaims returns the candidates that are not rejected yet. Those with the same text share their pin and the memory that
// they supersede, because only one of them is stored.
func shareClaims(all []candidate) (valid []*candidate) {
	for i := range all {
		c := &all[i]
		if c.rejected != nil {
			continue
		}
		for _, other := range all {
			if other.rejected == nil && other.text == c.text {
				c.old = cmp.Or(c.old, other.old)
				c.Pinned = c.Pinned || other.Pinned
			}
		}
		valid = append(valid, c)
	}
	return valid
}

// check returns why a candidate is rejected, or nil. before and after are the others, in the order of the answer.
func (c *candidate) check(before, after []*candidate) *pb.RejectedFact {
	for i, other := range slices.Concat(before, after) {
		if c.old == nil || other.text == c.text || other.message < c.message {
			continue
		}
		restates := other.text == normalize(c.old.Text)
		corrects := other.old.GetId() == c.old.Id
		isOutdatedByLaterMessage := other.message > c.message && (restates || corrects)
		isRestatedLaterInAnswer := restates && i >= len(before)
		if isOutdatedByLaterMessage || isRestatedLaterInAnswer {
			return c.reject("outdated", "the user later restates or corrects memory "+c.old.Id+", which it would supersede")
		}
	}
	switch {
	case c.known != nil:
		return c.reject("known", "memory "+c.known.Id+" has this text")
	case slices.ContainsFunc(before, func(other *candidate) bool { return other.rejected == nil && other.text == c.text }):
		return c.reject("known", "it repeats another fact")
	case slices.ContainsFunc(after, c.isRedatedBy):
		return c.reject("outdated", "the user later restates it with another end")
	case c.old != nil && stored.SaidAt(c.old).AsTime().After(c.put.UpdatedAt.AsTime()):
		return c.reject("outdated", "its message is older than memory "+c.old.Id+", which it would supersede")
	case c.old != nil && c.mayPrecede(c.old):
		return c.reject("outdated", "its message is from a resent history, and may be older than memory "+c.old.Id+", which it would supersede")
	}
	return nil
}

// mayPrecede reports whether the message of a candidate may be older than a memory from elsewhere. A resent message has
// the time of the call that resent it.
func (c *candidate) mayPrecede(m *pb.Memory) bool {
	return c.writtenAfter < stored.SaidAt(m).AsTime().UnixNano() && !slices.Contains(m.SessionIds, c.source.SessionId)
}

// successorOf returns the accepted put that supersedes a memory, or nil.
func (o *outcome) successorOf(m *pb.Memory) *memory.Put {
	for _, put := range o.puts {
		if put.Supersedes == m.Id {
			return put
		}
	}
	return nil
}

// accept completes the put of a candidate, and adds it.
func (o *outcome) accept(c *candidate) {
	c.put.Pinned = c.Pinned
	if old := c.old; old != nil && o.successorOf(old) == nil {
		c.put.Supersedes = old.Id
		c.put.Pinned = c.Pinned || old.Pinned
		if old.Pinned {
			o.warnings = append(o.warnings, fmt.Sprintf(
				"pinned memory %s %s superseded by a fact from message %s, which takes its pin", old.Id, o.verb(), c.source.Id))
		}
		if old.Key != old.Id { // the application reads it by that key
			c.put.Key = old.Key
		}
	}
	o.puts = append(o.puts, c.put)
}

// applyKnown gives the pin of a known fact to its memory, and warns if the memory that the fact corrects stays current.
func (o *outcome) applyKnown(valid []*candidate, batch *memory.Batch) {
	pinned := map[string]bool{}
	for _, c := range valid {
		if c.rejected.GetReason() != "known" {
			continue
		}
		if c.old != nil && c.old.Id != c.known.GetId() && o.successorOf(c.old) == nil {
			o.warnings = append(o.warnings, fmt.Sprintf(
				"memory %s is still current, because the fact that would supersede it is known already: delete it if it is outdated", c.old.Id))
		}
		needsPin := c.Pinned && c.known != nil && !c.known.Pinned
		if !needsPin || pinned[c.known.Id] {
			continue
		}
		pinned[c.known.Id] = true
		if successor := o.successorOf(c.known); successor != nil {
			successor.Pinned = true
		} else {
			batch.Pin(c.known.Id)
		}
		c.rejected.Message += ", and gets its pin"
	}
}
