package extract

// This file keeps a fact that the user stated again after a request to forget it, in a chat that was extracted before
// the request. The memory still existed then, so the new statement created no memory.

import (
	"cmp"
	"errors"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

// rereadRestatements adds to a plan an open batch for each other chat whose later messages may restate a forgotten memory.
func (a *attempt) rereadRestatements(st *txn.Snapshot, plan *txn.Plan, o *outcome, withdrawals []withdrawal) error {
	forgotten := stored.NewCache(st.Graph)
	mayRestate := func(prompt *pb.Node) bool {
		return slices.ContainsFunc(withdrawals, func(w withdrawal) bool {
			if w.MemoryID == "" || graph.Time(prompt) <= graph.Time(w.Request) {
				return false
			}
			text := graph.WithoutRecalled(prompt.GetPrompt().GetContent())
			return search.SharesWord(stored.Memory(forgotten.Node(w.MemoryID)).GetText(), search.TermsOf(text))
		})
	}
	var chats []string
	for _, w := range withdrawals {
		if w.MemoryID != "" {
			chats = appendNew(chats, w.LaterSessions...)
		}
	}
	for _, id := range chats {
		s, err := readSession(st, id)
		if errors.Is(err, graph.NotFound) || errors.Is(err, graph.Precondition) { // it is gone, held or archived
			continue
		}
		if err != nil {
			return err
		}
		messages, err := extractedMessages(st, s, mayRestate)
		if err != nil {
			return err
		}
		for _, m := range messages {
			state := &pb.Recording_Extraction{Extraction: &pb.Extraction{Messages: m}}
			n := &pb.Node{Id: txn.NewID(), Type: stored.ExtractionType, SessionId: id, Recording: &pb.Recording{Kind: state}}
			plan.Steps = append(plan.Steps, keepingRetention(txn.Create(n)))
		}
		if len(messages) > 0 {
			plan.Sessions = append(plan.Sessions, s.guard)
			o.reopened = append(o.reopened, id)
		}
	}
	return forgotten.Err
}

// extractedMessages returns the wanted messages of each finished batch that has some.
func extractedMessages(st *txn.Snapshot, s *session, wanted func(prompt *pb.Node) bool) (batches [][]*pb.MessageRange, _ error) {
	prompts := stored.NewCache(st.Graph)
	for n, err := range stored.Walk(st.Graph, graph.Walk{Session: s.Record.Position, Type: stored.ExtractionType, OldestFirst: true}) {
		if err := cmp.Or(err, prompts.Err); err != nil {
			return nil, err
		}
		state := n.Recording.GetExtraction()
		if !state.GetDone() {
			continue
		}
		messages := slices.DeleteFunc(slices.Clone(state.Messages), func(m *pb.MessageRange) bool {
			prompt := prompts.Node(m.PromptId)
			return prompt == nil || !wanted(prompt)
		})
		if len(messages) > 0 {
			batches = append(batches, messages)
		}
	}
	return batches, prompts.Err
}
