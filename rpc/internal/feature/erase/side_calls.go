package erase

// A tool's own model call is often recognized only by the call that waited for the tool. If an operator erases that call
// from Bob's chat, the tool's prompt "Review: I moved to Berlin" would count as his words. So a decision first marks such
// calls as the application's own.

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// markSideCalls marks the side calls of the sessions that lose some records. confirmed has those records by session.
func (a *Service) markSideCalls(ctx context.Context, confirmed map[string][]string) error {
	for _, sessionID := range slices.Sorted(maps.Keys(confirmed)) {
		t, err := a.Engine.Begin(ctx, nil)
		if err != nil {
			return err
		}
		err = txn.RunDraft(t, func(d *txn.Draft) { planSideCallMarks(d, sessionID, confirmed[sessionID]) })
		isRefused := errors.Is(err, graph.Exhausted) || errors.Is(err, graph.Precondition)
		if err != nil && !isRefused { // neither a quota nor a suspension may prevent an erasure
			return err
		}
	}
	return nil
}

func planSideCallMarks(d *txn.Draft, sessionID string, erasedIDs []string) {
	session := d.Session(sessionID)
	if session == nil {
		return
	}
	prompts := recorded.NewPrompts(d.View)
	for n, err := range stored.Walk(d.View, graph.Walk{Session: session.Position, Type: stored.ResponseType}) {
		if !d.OK(err) {
			return
		}
		isUnmarkedCall := stored.Call(n.Node) != nil && !stored.HasApplicationMark(n.Node)
		if !isUnmarkedCall || !prompts.IsNested(n.Node) || slices.Contains(erasedIDs, n.Id) {
			continue
		}
		if marked := d.Edit(d.Node(n.Id)); marked != nil {
			recorded.MarkAsApplications(marked)
			d.Put(marked, "")
		}
	}
	d.OK(prompts.Err)
}
