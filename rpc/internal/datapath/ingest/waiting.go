package ingest

// This file has the stages that store and delete waiting parts.

import (
	"fmt"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/pending"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// screenFragments passes the messages that may wait to the plugins.
func (r *round) screenFragments() error {
	var messages []*message.Message
	for _, t := range r.batch.order {
		for _, f := range t.arrived.Fragments {
			for i := range f.Messages {
				messages = append(messages, &f.Messages[i])
			}
		}
	}
	return pending.Screen(r.txn, messages, nil)
}

// storeScopes stores the new session keys and users of kept spans as waiting parts. They are stored before the spans,
// which refer to them.
func (r *round) storeScopes() error {
	var change waitingChange
	for _, t := range r.traces {
		var p parts
		for _, l := range t.newScopes() {
			p.Scopes = append(p.Scopes, &Link{
				Span: l.Span, Parent: l.Parent, Scope: l.Scope,
				Call: l.Call, Model: l.Model, NoContent: l.NoContent, Failed: l.Failed, Outcome: l.Outcome, End: l.End,
			})
		}
		if t.keeps && p.Scopes != nil {
			change.add(p.entry(t.id), 0)
		}
	}
	return r.commitWaiting(change)
}

// updateWaiting stores what must wait. It deletes the executions that have found their invocations, the links that are
// kept now, and the marks of incomplete traces. A round that stored items only queues their traces for the next round.
func (r *round) updateWaiting() error {
	if r.storesItems() {
		r.noteGrownTraces()
		return nil
	}
	change := waitingChange{removed: r.committed.Marks}
	if err := r.updateExecutions(&change); err != nil {
		return err
	}
	if err := r.updateLinks(&change); err != nil {
		return err
	}
	return r.commitWaiting(change)
}

func (r *round) noteGrownTraces() {
	for i, c := range r.planned.Calls {
		if c.TraceID != "" && !c.Amendment && r.committed.Calls[i].NodeID != "" {
			r.batch.grown = append(r.batch.grown, c.TraceID)
		}
	}
	for _, s := range r.planned.Spans {
		r.batch.grown = append(r.batch.grown, s.TraceId)
	}
}

func (r *round) updateExecutions(change *waitingChange) error {
	var unmatched []*request.Execution
	for i, e := range r.executions {
		result := r.committed.Executions[i]
		if r.startsWaiting(e, result) {
			unmatched = append(unmatched, e.Execution)
		} else if e.pending != nil && !isUnplaced(result) {
			change.removed = append(change.removed, e.pending)
		}
	}
	if err := pending.Screen(r.txn, nil, unmatched); err != nil {
		return err
	}
	for _, e := range unmatched {
		change.add(parts{Execution: e}.entry(e.TraceID), 0) // the span is stored even if its execution cannot wait
	}
	return nil
}

// isUnplaced reports whether an item was neither stored nor refused.
func isUnplaced(result record.Result) bool { return result.Err == nil && result.NodeID == "" }

// startsWaiting reports whether an execution has matched no invocation and does not wait yet.
func (r *round) startsWaiting(e waitingExecution, result record.Result) bool {
	return e.pending == nil && isUnplaced(result) && !r.batch.traces[e.TraceID].known[executionID(e.Execution)]
}

func (r *round) updateLinks(change *waitingChange) error {
	for i, s := range r.planned.Spans {
		if !s.OfCall && isUnplaced(r.committed.Spans[i]) {
			r.batch.traces[s.TraceId].keeps = false // every AI span was refused
		}
	}
	for _, t := range r.traces {
		p := t.unstored(func(l *Link) bool { return l.Kind == "" && !t.keeps })
		for _, l := range p.Links {
			if err := ScreenTexts(r.txn, &l.Name, &l.Error); err != nil {
				return err
			}
		}
		if len(p.Links)+len(p.Fragments) > 0 {
			change.add(p.entry(t.id), len(p.Fragments))
		}
		if t.keeps {
			change.removed = append(change.removed, t.adopted...)
		}
	}
	return nil
}

// ScreenTexts passes texts that have no session yet to the plugins, and changes them in place. A refused text is dropped.
func ScreenTexts(t *txn.Txn, texts ...*string) error {
	if !t.HasPlugins() {
		return nil
	}
	owner := &pb.Node{Id: txn.NewID(), SessionId: txn.NewID()}
	for _, text := range texts {
		refusal, err := t.ScreenText(owner, "pending", text)
		if err != nil {
			return err
		}
		if refusal != nil {
			*text = ""
		}
	}
	return nil
}

// A waitingChange is one commit to the waiting parts.
type waitingChange struct {
	added, removed []*pending.Entry
	// items counts, for each added entry, the spans or log records that are lost if it cannot wait.
	items []int
}

func (c *waitingChange) add(entry *pending.Entry, items int) {
	c.added = append(c.added, entry)
	c.items = append(c.items, items)
}

func (r *round) commitWaiting(change waitingChange) error {
	if err := pending.Update(r.txn, change.added, change.removed); err != nil {
		return err
	}
	for i, entry := range change.added {
		if entry.Err != nil {
			err := fmt.Errorf("a part of trace %s cannot wait for the rest: %w", entry.TraceID, entry.Err)
			r.batch.Reporter.Reject(change.items[i], "", err)
		}
	}
	return nil
}
