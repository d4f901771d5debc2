package senders

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
)

// checked counts the remembered calls that are still stored.
const checked = "checked"

// A reporter completes counts from a snapshot, and keeps the first error.
type reporter struct {
	snap   *txn.Snapshot
	view   graph.View
	prices *usage.Pricer
	// hasUser caches by session id.
	hasUser map[string]bool
	err     error
}

// report returns the senders of some rows, which it modifies.
func report(ctx context.Context, st *txn.Snapshot, rows []*peerpb.SenderCounts) (all []*pb.Sender, err error) {
	prices, err := st.PriceTable(st.Tenant)
	if err != nil {
		return nil, err
	}
	r := &reporter{snap: st, view: st.Graph, prices: usage.NewPricer(prices), hasUser: map[string]bool{}}
	callsOf := map[string]int{}
	for _, row := range rows {
		callsOf[row.Service] += len(row.Calls)
	}
	for _, row := range rows {
		if callsOf[row.Service] == 0 {
			row.Counts[noCalls] = row.Counts[tally.OtherSpans]
		}
		for _, call := range row.Calls {
			for _, outcome := range r.check(r.node(call.NodeId)) {
				tally.AddCount(row, outcome, &peerpb.SenderCount{Count: 1, LastSeen: call.Time, Example: &tally.Reference{NodeId: call.NodeId}})
			}
		}
		r.countUnbalanced(row, maxBalanceReads/len(rows))
		all = append(all, r.sender(row))
		if err := cmp.Or(r.err, ctx.Err()); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// node returns nil if the node is not stored.
func (r *reporter) node(id string) *pb.Node {
	n, err := stored.Decode(r.view.NodeByID(id))
	r.err = cmp.Or(r.err, err)
	return n.Node
}

// check returns the outcomes of a stored call, and none for any other node or for nil.
func (r *reporter) check(n *pb.Node) []string {
	if stored.Call(n) == nil && stored.Span(n).GetTokenUsage() == nil {
		return nil
	}
	if n.GetResponse() != nil && n.Recording.Inferred { // a total, or a repeat
		return nil
	}
	outcomes := []string{checked}
	if _, known := r.hasUser[n.SessionId]; !known {
		metadata := r.node(n.SessionId).GetSession().GetMetadata()
		r.hasUser[n.SessionId] = slices.ContainsFunc(subject.UserKeys(), func(key string) bool { return metadata[key] != "" })
	}
	if !r.hasUser[n.SessionId] {
		outcomes = append(outcomes, withoutUser)
	}
	hasTokens := cmp.Or(n.GetResponse().GetTokenUsage(), stored.Span(n).GetTokenUsage()).GetTotalTokens() > 0
	media := stored.Call(n).GetMedia()
	hasCounts := hasTokens || media.GetAudioMs()+media.GetCharacters()+media.GetImages() > 0
	failed := stored.Call(n).GetFailed() || stored.Span(n).GetFailed() || stored.Interruption(n) != ""
	if !hasCounts && !failed {
		outcomes = append(outcomes, withoutTokens)
	}
	if hasCounts && r.prices.Cost(n) == nil {
		outcomes = append(outcomes, withoutPrice)
	}
	if !failed && r.lacksContent(n) {
		outcomes = append(outcomes, withoutContent)
	}
	return outcomes
}

// lacksContent reports whether a chat call was sent without its input, or with only the roles of its messages.
func (r *reporter) lacksContent(n *pb.Node) bool {
	call := stored.Call(n)
	if call == nil {
		return false
	}
	if len(call.Context) == 0 {
		return true
	}
	response := n.GetResponse()
	if response.GetContent() != "" || response.GetPromptId() == "" {
		return false
	}
	prompt := r.node(response.PromptId)
	isEmpty := prompt.GetPrompt().GetContent() == "" && len(prompt.GetRecording().GetAttachments()) == 0
	return prompt != nil && isEmpty
}

func (r *reporter) sender(row *peerpb.SenderCounts) *pb.Sender {
	count := func(outcome string) int64 { return row.Counts[outcome].GetCount() }
	s := &pb.Sender{
		Service: row.Service, Instrumentation: row.Instrumentation, LastSeen: timestamp(row.LastSeen),
		Received: count(tally.Received), Recorded: count(tally.Recorded), Merged: count(tally.Merged),
		LikelyDuplicates: count(tally.LikelyDuplicate), NotUnderstood: count(tally.NotUnderstood),
		Dropped: count(tally.Rejected) + count(tally.IgnoredLogs), MetricPoints: count(tally.MetricPoints),
		WithoutUser: count(withoutUser), WithoutTokens: count(withoutTokens), WithoutPrice: count(withoutPrice),
		Checked: count(checked), Example: r.example(checked, row.Counts[checked].GetExample()),
	}
	for outcome, c := range row.Counts {
		if strings.HasPrefix(outcome, "refused_") {
			s.RefusedRequests += c.GetCount()
		}
	}
	for _, remedy := range remedies {
		if c := row.Counts[remedy.reason]; c != nil {
			s.Findings = append(s.Findings, r.finding(remedy.reason, remedy.text, c))
		}
	}
	return s
}

func (r *reporter) finding(reason, remedy string, c *peerpb.SenderCount) *pb.SenderFinding {
	f := &pb.SenderFinding{Reason: reason, Count: c.Count, LastSeen: timestamp(c.LastSeen), Remedy: remedy}
	if namesKey(reason) {
		f.Remedy = "the key " + c.Example.GetNodeId() + " " + remedy
	} else {
		f.Example = r.example(reason, c.Example)
	}
	return f
}

// example resolves a reference, which may be nil. All text comes from the graph, so it is masked and erased with its span.
func (r *reporter) example(reason string, ref *tally.Reference) *pb.SenderExample {
	n := r.resolve(ref)
	if n == nil && ref.GetSpanId() != "" {
		return &pb.SenderExample{TraceId: ref.TraceId, SpanId: ref.SpanId}
	}
	if n == nil {
		return nil
	}
	call, span := stored.Call(n), stored.Span(n)
	var details []string
	if reason == withoutPrice {
		model := "model " + cmp.Or(span.GetModel(), stored.Model(n), "unknown")
		details = []string{strings.TrimSuffix(model+" at "+cmp.Or(call.GetHost(), span.GetHost()), " at ")}
	}
	if reason == unbalanced {
		details = []string{r.describeRemainder(n)}
	}
	for _, w := range span.GetWarnings() {
		if tally.OutcomeOf(w.Reason) == reason {
			details = append(details, w.Message)
		}
	}
	return &pb.SenderExample{
		NodeId: n.Id, TraceId: cmp.Or(call.GetTraceId(), span.GetTraceId()), SpanId: cmp.Or(call.GetSpanId(), span.GetSpanId()),
		Detail: strings.Join(details, "; "),
	}
}

func (r *reporter) resolve(ref *tally.Reference) *pb.Node {
	if ref.GetNodeId() != "" {
		return r.node(ref.NodeId)
	}
	if len(ref.GetSpanKey()) > 0 {
		for n, err := range stored.Lookup(r.view, ref.SpanKey) {
			r.err = cmp.Or(r.err, err)
			if stored.Span(n.Node) != nil {
				return n.Node
			}
		}
	}
	return nil
}
