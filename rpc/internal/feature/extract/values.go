package extract

// This file lets a request to forget reach JSON memories, such as the items of a LangGraph store. They may hold any state
// of the application, so the model sees them only once it has reported a request.
//
// It sees {"note": "Is pregnant", "seat": "aisle"} as two memories, one for each string, and names the one to forget.
// Recall withholds the value until the application has removed that string.

import (
	"context"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

const (
	// partSeparator follows the id of a JSON memory in the id of one of its parts.
	partSeparator = "#"
	// maxShownParts bounds the parts of one value that the model sees, so that other memories fit too.
	maxShownParts = 50
)

// partID names a part by its string, because the application may put the value again during the call.
func partID(st *txn.Snapshot, part memory.Part) string {
	return pseudonym(string(st.Digester().Sum("part of a value", part.String)))
}

// shownParts returns the parts of a JSON memory as the model sees them, first those that share a word with the messages.
// They are unassigned, so that no fact counts as known because of them.
func shownParts(st *txn.Snapshot, m *pb.Memory, messages search.Terms) []shownMemory {
	var related, others []shownMemory
	for _, part := range memory.ForgettableParts(m) {
		label := part.Path
		if m.Key != m.Id {
			label = strings.Trim(m.Key+"."+label, ".")
		}
		shown := shownMemory{
			ID: m.Id + partSeparator + partID(st, part), Date: dateOf(stored.SaidAt(m).AsTime().UnixNano()),
			Text: strings.TrimPrefix(label+": "+part.String, ": "), Unassigned: true,
		}
		if search.SharesWord(shown.Text, messages) {
			related = append(related, shown)
		} else {
			others = append(others, shown)
		}
	}
	parts := append(related, others...)
	return parts[:min(len(parts), maxShownParts)]
}

// namedStrings returns the strings of a JSON memory that a request names. The id of the memory alone names all.
func namedStrings(st *txn.Snapshot, m *pb.Memory, request forgetRequest) (named []string) {
	for _, part := range memory.ForgettableParts(m) {
		if request.partID == "" || request.partID == partID(st, part) {
			named = append(named, part.String)
		}
	}
	return named
}

// askAboutValues replaces an answer that has a request to forget with one for which the model also saw the user's JSON
// memories. It makes no call if the user has none, or if the model has already seen one.
func (a *attempt) askAboutValues(ctx context.Context) error {
	request := a.lastOwnRequest()
	if request == nil || a.doubted != nil {
		return nil
	}
	memories, err := a.memoriesWithValues(ctx, request)
	if err != nil || len(memories) == 0 {
		return err
	}
	first := a.output
	err = a.call(ctx, memories)
	if err == nil && len(a.requests) == 0 { // the answers disagree, and to forget is the safer choice
		a.requests = first.requests
	}
	isLastAttempt := a.Failures >= maxFailures && !a.isOutage(err)
	if err == nil || !isLastAttempt || !a.hasCallFailed(err) {
		return err
	}
	a.output = first
	a.warn("the request to forget in message " + request.Id + " reaches no JSON value, because the model call " + a.CallId + " has failed")
	return nil
}

// memoriesWithValues returns the memories to show for a request to forget, or nil if the model would see no new JSON memory.
func (a *attempt) memoriesWithValues(ctx context.Context, request *pb.Node) ([]shownMemory, error) {
	reach, err := a.reachOf(ctx, request)
	if err != nil || reach == nil || len(reach.valueIDs) == 0 {
		return nil, err
	}
	isValue := func(id string) bool { return slices.Contains(reach.valueIDs, id) }
	if slices.ContainsFunc(a.shown, isValue) {
		return nil, nil
	}
	named, err := a.nearFacts(ctx, a.output, a.shown)
	if err != nil {
		return nil, err
	}
	named = slices.DeleteFunc(named, func(id string) bool { return !slices.Contains(a.shown, id) })
	nearestValues, err := a.nearest(ctx, a.query(), 0)
	if err != nil {
		return nil, err
	}
	nearestValues = slices.DeleteFunc(nearestValues, func(id string) bool { return !isValue(id) })
	ids := appendNew(named, slices.Concat(nearestValues, reach.valueIDs, a.shown)...)
	memories, err := a.memoriesToShow(a.t, a.batch, ids, textsAndValues)
	if err != nil || !slices.ContainsFunc(memories, func(m shownMemory) bool { return isValue(m.memoryID()) }) {
		return nil, err
	}
	return memories, nil
}

// isOutage reports whether a call has failed because of the endpoint, so that it does not count against the batch.
func (a *attempt) isOutage(err error) bool {
	return a.probeFailed || txn.HasReason(err, reasonUnavailable)
}

// lastOwnRequest returns the last message of the batch in which the answer finds a request to forget, or nil.
func (a *attempt) lastOwnRequest() *pb.Node {
	for _, p := range slices.Backward(a.ownPassages()) {
		isQuoted := func(request forgetRequest) bool {
			return quoted([]passage{p}, request.Quote) != nil && !a.hasFactWithQuote(request.Quote)
		}
		if slices.ContainsFunc(a.requests, isQuoted) {
			return p.prompt
		}
	}
	return nil
}
