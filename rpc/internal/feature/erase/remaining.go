package erase

// Recall withholds some turns only because of another call. A tool's prompt "Review: I moved to Berlin" is not Bob's message, which
// only its caller shows. A resent answer may repeat a private text, which only its original shows. If an operator erases that
// caller or that original from Bob's chat, the turn would return to his recall. So a decision first marks such turns.

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// markRemaining prepares the sessions that lose some records. confirmed has those records by session.
func (a *Service) markRemaining(ctx context.Context, confirmed map[string][]string) error {
	for _, sessionID := range slices.Sorted(maps.Keys(confirmed)) {
		t, err := a.Engine.Begin(ctx, nil)
		if err != nil {
			return err
		}
		err = txn.RunDraft(t, func(d *txn.Draft) {
			planSideCallMarks(d, sessionID, confirmed[sessionID])
			planCopyMarkers(d, sessionID, confirmed[sessionID])
		})
		isRefused := errors.Is(err, graph.Exhausted) || errors.Is(err, graph.Precondition)
		if err != nil && !isRefused { // neither a quota nor a suspension may prevent an erasure
			return err
		}
	}
	return nil
}

// planCopyMarkers plans markers for the resent copies of the erased answers.
func planCopyMarkers(d *txn.Draft, sessionID string, erasedIDs []string) {
	copies := recorded.NewCopies(d.View, d.Snap.Digester())
	var keys [][]byte
	for _, id := range erasedIDs {
		for _, resent := range copies.CopiesOf(copies.Node(id)) {
			keys = append(keys, stored.ForgottenKey(resent.Id))
		}
	}
	d.OK(copies.Err)
	for some := range slices.Chunk(keys, graph.MaxForgottenKeys) {
		d.Put(&pb.Node{Id: txn.NewID(), Type: stored.ForgottenType, Recording: &pb.Recording{
			Kind:   &pb.Recording_Forgotten{Forgotten: &pb.Forgotten{Keys: some}},
			Origin: &pb.Origin{SessionIds: []string{sessionID}},
		}}, "")
	}
}

// planSideCallMarks gives the application's mark to the side calls that stay.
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
