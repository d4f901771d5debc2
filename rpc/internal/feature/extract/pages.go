package extract

// This file applies a request such as "Forget everything" to the memories that did not fit into the model's input.
// Each further page of memories is a batch of its own, whose only message is the request. The model names every memory
// that is forgotten, so a wrong guess about the request's reach costs only a call.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
)

const (
	// pageCallPrefix begins the call id of a batch that is a further page, also before its first call.
	pageCallPrefix = "extraction-page-"
	// maxListed bounds the memories that one step lists for a request.
	maxListed = 1000
	// A request that names minBroadRequest memories may mean more, so it gets a warning about those that it leaves.
	minBroadRequest = 10
)

func (b *batch) isPage() bool { return strings.HasPrefix(b.CallId, pageCallPrefix) }

// A broadRequest is a request to forget that may concern more memories than the model saw.
type broadRequest struct {
	prompt *pb.Node
	// memoryIDs has the memories of the user that are older than the request, newest first. valueIDs has the JSON values among them.
	memoryIDs, valueIDs []string
}

// amount words a count that may be too low, because the list of memories is bounded.
func (b *broadRequest) amount(count int) string {
	if len(b.memoryIDs) >= maxListed {
		return "at least " + strconv.Itoa(count)
	}
	return strconv.Itoa(count)
}

// mostNamingRequest returns the batch's own request for which the answer names most memories, if those are at least
// minBroadRequest, or half of the shown ones. Otherwise it returns nil.
func (a *attempt) mostNamingRequest() (most *pb.Node) {
	named := map[*pb.Node][]string{}
	for _, request := range a.requests {
		source := quoted(a.passages, request.Quote)
		if source == nil || source.FromAnotherChat || a.hasFactWithQuote(request.Quote) {
			continue
		}
		if slices.Contains(a.shown, request.MemoryID) {
			named[source.prompt] = appendNew(named[source.prompt], request.MemoryID)
		}
		if most == nil || len(named[source.prompt]) > len(named[most]) {
			most = source.prompt
		}
	}
	if count := len(named[most]); count < minBroadRequest && 2*count < len(a.shown) {
		return nil
	}
	return most
}

// reachOf returns the memories that the request in a prompt can reach. It returns nil without a prompt or a user.
func (a *attempt) reachOf(ctx context.Context, prompt *pb.Node) (*broadRequest, error) {
	if prompt == nil || a.session.userName() == "" {
		return nil, nil
	}
	reach := &broadRequest{prompt: prompt}
	req := a.listOfUser()
	for more := true; more && len(reach.memoryIDs) < maxListed; more = req.PageToken != "" {
		page, err := a.Memories.List(ctx, req)
		if err != nil {
			return nil, err
		}
		if err := a.t.View(func(st *txn.Snapshot) error { return a.addReachable(st, reach, page.Memories) }); err != nil {
			return nil, err
		}
		req.PageToken = page.NextPageToken
	}
	return reach, nil
}

// listOfUser returns the request for all memories that the session's user may ask to forget.
func (a *attempt) listOfUser() *pb.ListMemoriesRequest {
	req := &pb.ListMemoriesRequest{
		Namespace: a.reply.Namespace, User: a.session.userName(), NewestFirst: true, Limit: maxListed,
		IncludeQuarantined: true, IncludeSuperseded: true,
	}
	if a.hasOwnNamespace() {
		req.User = ""
	}
	return req
}

func (a *attempt) addReachable(st *txn.Snapshot, reach *broadRequest, memories []*pb.Memory) error {
	user, err := soleUser(st, a.session.Node.Node)
	if err != nil || len(user) == 0 {
		return err
	}
	for _, m := range memories {
		reason, _, checkErr := a.checkMemory(st, m.Id, user, reach.prompt)
		isNew, err := isStatedSince(st.Graph, m, reach.prompt)
		if err := cmp.Or(checkErr, err); err != nil {
			return err
		}
		switch {
		case reason != "" || isNew:
		case m.Json == "":
			reach.memoryIDs = append(reach.memoryIDs, m.Id)
		case len(memory.ForgettableParts(m)) > 0:
			reach.memoryIDs = append(reach.memoryIDs, m.Id)
			reach.valueIDs = append(reach.valueIDs, m.Id)
		}
	}
	return nil
}

// isStatedSince reports whether a memory is from a prompt itself, or from a later message with the same time, as in a
// resent history.
func isStatedSince(v graph.View, m *pb.Memory, prompt *pb.Node) (bool, error) {
	if len(m.SourceIds) == 0 || stored.SaidAt(m).AsTime().UnixNano() != graph.Time(prompt) {
		return false, nil
	}
	source, _, sourceErr := v.NodeByID(m.SourceIds[0])
	request, _, err := v.NodeByID(prompt.Id)
	return source.Position >= request.Position, cmp.Or(sourceErr, err)
}

// askPage shows the model the next memories that the request of a page can reach.
func (a *attempt) askPage(ctx context.Context) (err error) {
	a.broad, err = a.reachOf(ctx, a.passages[0].prompt)
	if err != nil || a.broad == nil {
		return err
	}
	a.reportLeft(len(a.broad.memoryIDs), unfinished)
	if a.facts != nil { // the answer is recorded
		return nil
	}
	memories, err := a.memoriesToShow(a.t, a.batch, a.broad.memoryIDs, textsAndValues)
	if err != nil || len(memories) == 0 {
		return err
	}
	return a.call(ctx, memories)
}

// planNextPage counts the memories that a broad request leaves. If the model has yet to see some, it plans a batch for them.
func (a *attempt) planNextPage(o *outcome, plan *txn.Plan) {
	if a.broad == nil {
		return
	}
	left := slices.DeleteFunc(slices.Clone(a.broad.memoryIDs), func(id string) bool {
		return slices.Contains(o.forgotten, id) || o.successorOf(&pb.Memory{Id: id}) != nil
	})
	o.left = len(left)
	hasUnseen := slices.ContainsFunc(left, func(id string) bool { return !slices.Contains(a.shown, id) })
	// The next page would repeat one that has forgotten little.
	isStalled := a.isPage() && (len(o.forgotten) == 0 || 2*len(o.forgotten) < len(a.shown))
	o.hasNextPage = hasUnseen && !isStalled
	if !o.hasNextPage {
		return
	}
	messages := slices.DeleteFunc(slices.Clone(a.Messages), func(m *pb.MessageRange) bool { return m.PromptId != a.broad.prompt.Id })
	state := &pb.Recording_Extraction{Extraction: &pb.Extraction{Messages: messages, CallId: pageCallPrefix + txn.NewID()}}
	n := &pb.Node{Id: txn.NewID(), Type: stored.ExtractionType, SessionId: a.session.Id, Recording: &pb.Recording{Kind: state}}
	plan.Steps = append(plan.Steps, keepingRetention(txn.Create(n)))
}

// The reasons why a broad request leaves memories.
const (
	unfinished = "it is not finished, and the next extraction of the session that is no dry run continues it"
	notNamed   = "the model did not name them or may not see them, so delete those that the user meant"
)

// reportPage warns of the memories that a committed or previewed step has left.
func (a *attempt) reportPage(o outcome) {
	if a.broad == nil {
		return
	}
	switch {
	case o.hasNextPage:
		a.reportLeft(o.left, unfinished)
	case a.isPage() || len(o.forgotten) >= minBroadRequest || o.left == 0:
		a.reportLeft(o.left, notNamed)
	}
}

// reportLeft replaces the warning about the memories that the broad request leaves.
func (a *attempt) reportLeft(count int, reason string) {
	prefix := "the request to forget in message " + a.broad.prompt.Id + " leaves "
	a.reply.Warnings = slices.DeleteFunc(a.reply.Warnings, func(warning string) bool { return strings.HasPrefix(warning, prefix) })
	if count > 0 {
		a.warn(fmt.Sprintf("%s%s of the user's memories: %s", prefix, a.broad.amount(count), reason))
	}
}
