package dedup

// This file compares the tokens that a span states with those of the calls below it. It reads only stored spans, so the
// result does not depend on their order of arrival.

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// maxBalancedSpans bounds the spans that are read below one.
const maxBalancedSpans = 4096

// A Balance is a span and the calls below it.
type Balance struct {
	draft *txn.Draft
	span  *pb.StoredSpan
	// Response is the response of the span if that is a model span, or nil.
	Response *pb.Node
	stated   *pb.TokenUsage
	// inner is the report of Response by a span below, or nil. calls are all the others.
	inner *innerCall
	calls []innerCall
	// seen has the ids of the spans that were read, and counted has the ids of the calls' nodes.
	seen, counted map[string]bool
}

// An innerCall is a response or an embedding span, with the tokens that its innermost span states.
type innerCall struct {
	node   *pb.Node
	tokens *pb.TokenUsage
	// isStep is false for an embedding and for a call that a tool made. A total may leave those out, and a real call may be above them.
	isStep bool
}

// BalanceOf reads the calls below a span. It returns nil if the span is not stored.
func BalanceOf(d *txn.Draft, traceID, spanID string) *Balance {
	s := stored.Span(d.Newest(recorded.SpanKey(traceID, spanID)))
	if s == nil {
		return nil
	}
	b := &Balance{draft: d, span: s, seen: map[string]bool{spanID: true}, counted: map[string]bool{}}
	b.addBelow(s, true)
	if s.Kind == "llm" {
		b.Response = d.Newest(recorded.ChoiceKey(traceID, spanID, 0))
	} else {
		b.addCallsOf(s, true, false)
	}
	if i := slices.IndexFunc(b.calls, func(c innerCall) bool { return c.node.Id == b.Response.GetId() }); i >= 0 {
		b.inner = new(b.calls[i])
		b.calls = slices.Delete(b.calls, i, i+1)
	}
	b.stated = cmp.Or(s.StatedUsage, recorded.TopLevelTokens(b.Response.GetResponse()))
	return b
}

func (b *Balance) addBelow(parent *pb.StoredSpan, isStep bool) {
	for n := range b.draft.Lookup(recorded.BelowKey(parent.TraceId, parent.SpanId), maxBalancedSpans) {
		if len(b.seen) > maxBalancedSpans {
			return
		}
		s := stored.Span(n)
		if s == nil || b.seen[s.SpanId] {
			continue
		}
		b.seen[s.SpanId] = true
		if b.span.Kind == "llm" && recorded.StartsAfter(stored.TimeOrZero(s.StartTime), stored.TimeOrZero(b.span.EndTime)) {
			continue
		}
		before := len(b.calls)
		staysStep := isStep && s.Kind != "tool"
		b.addBelow(s, staysStep)
		b.addCallsOf(s, staysStep, len(b.calls) > before)
		if s.TokenUsage != nil {
			b.calls = append(b.calls, innerCall{node: n, tokens: s.TokenUsage})
		}
	}
}

// addCallsOf adds the calls that name a span. RecordCall can name a span of any kind.
func (b *Balance) addCallsOf(s *pb.StoredSpan, isStep, hasCallsBelow bool) {
	for n := range b.draft.Lookup(recorded.ChoiceKey(s.TraceId, s.SpanId, 0), txn.MaxCandidates) {
		isTotal := hasCallsBelow && n.Recording.Inferred
		if isTotal || b.counted[n.Id] {
			continue
		}
		b.counted[n.Id] = true
		c := innerCall{node: n, tokens: recorded.TopLevelTokens(n.GetResponse()), isStep: isStep}
		sharesResponse := stored.HasKey(n, recorded.ChoiceKey(s.TraceId, b.span.SpanId, 0))
		if s.Kind == "llm" && (s.StatedUsage != nil || sharesResponse) {
			c.tokens = s.StatedUsage
		}
		b.calls = append(b.calls, c)
	}
}

func (b *Balance) steps() []innerCall {
	return slices.DeleteFunc(slices.Clone(b.calls), func(c innerCall) bool { return !c.isStep })
}

// CountOnce plans that the tokens of a model span count once. If the span only wraps or adds up other calls, its response
// keeps its texts and is no longer a call. CountOnce then returns the response that it repeats, if there is one.
func (b *Balance) CountOnce() (repeated *pb.Node) {
	steps := b.steps()
	if stored.Call(b.Response) == nil || len(steps) == 0 {
		return nil
	}
	if b.inner != nil {
		b.deduct(steps)
		return nil
	}
	if i := slices.IndexFunc(steps, b.repeats); i >= 0 {
		repeated = steps[i].node
	}
	isSum := len(b.calls) > 1 && (sameCounts(b.stated, sumOf(steps)) || sameCounts(b.stated, sumOf(b.calls)))
	counts := !b.Response.Recording.Inferred || recorded.TotalTokens(b.Response) > 0
	if counts && (isSum || repeated != nil) {
		discount(b.draft, b.Response)
	}
	return repeated
}

// repeats reports whether the span has the tokens or the answer of a call below it, or no result of its own.
func (b *Balance) repeats(c innerCall) bool {
	own, other := stored.Call(b.Response), stored.Call(c.node)
	sameOutput := compareDigests(own.GetOutputDigest(), other.GetOutputDigest()).same
	if sameCounts(b.stated, c.tokens) {
		return sameOutput || !compareIDs(own.GetCallId(), other.GetCallId()).different
	}
	if b.stated.GetTotalTokens() > 0 {
		return sameOutput && c.tokens.GetTotalTokens() > 0 // otherwise only the span has a count
	}
	hasNoResult := own.OutputDigest == nil && own.CallId == "" && b.span.EndTime != nil
	return sameOutput || hasNoResult && own.Failed == other.GetFailed()
}

// deduct corrects a call that was merged with the total above it, as when both have one response id. The call keeps the
// total minus the other calls.
func (b *Balance) deduct(steps []innerCall) {
	fits := func(rest *pb.TokenUsage) bool {
		return rest.PromptTokens >= b.inner.tokens.GetPromptTokens() && rest.CompletionTokens >= b.inner.tokens.GetCompletionTokens()
	}
	rest := difference(b.span.StatedUsage, sumOf(b.calls))
	if !fits(rest) {
		rest = difference(b.span.StatedUsage, sumOf(steps))
	}
	merged := recorded.TopLevelTokens(b.Response.GetResponse())
	if b.span.StatedUsage == nil || !fits(rest) || rest.TotalTokens >= merged.GetTotalTokens() {
		return
	}
	if sameCounts(rest, b.inner.tokens) {
		rest = proto.CloneOf(b.inner.tokens)
	}
	n := b.draft.Edit(b.Response)
	if n == nil {
		return
	}
	n.GetResponse().TokenUsage = rest
	call := n.Recording.Call
	call.Cost = nil // the cost may have been stated for the total
	call.HourCacheTokens = min(call.HourCacheTokens, rest.CacheCreationTokens)
	call.Partial = call.Partial || call.SpanId == b.span.SpanId // the stored input came from the span of the total
	b.draft.Put(n, "")
}

// Remainder returns the tokens that the span states beyond those of the calls below it. b may be nil.
func (b *Balance) Remainder() int64 {
	if b == nil || b.span.Kind == "llm" && len(b.steps()) == 0 {
		return 0
	}
	rest := b.stated.GetTotalTokens() - sumOf(b.calls).TotalTokens
	if b.inner != nil {
		rest -= b.inner.tokens.GetTotalTokens()
	}
	if rest <= 0 {
		return 0
	}
	if b.span.Kind != "llm" && (b.isCountedElsewhere() || b.isOfEarlierTurns(rest)) {
		return 0
	}
	return rest
}

// isOfEarlierTurns reports whether some tokens are those of the session's last calls before the span. Some agents state the
// total of their lifetime.
func (b *Balance) isOfEarlierTurns(tokens int64) bool {
	if len(b.calls) == 0 {
		return false
	}
	d := b.draft
	session := d.Session(b.calls[0].node.SessionId)
	if session == nil {
		return false
	}
	responses, _ := d.Members(session, stored.ResponseType, recorded.MaxTraceResponses)
	slices.SortFunc(responses, func(x, y *pb.Node) int { return d.TimeOf(y).Compare(d.TimeOf(x)) })
	for _, n := range responses {
		if tokens > 0 && !d.TimeOf(n).After(b.span.StartTime.AsTime()) {
			tokens -= recorded.TotalTokens(n)
		}
	}
	return tokens == 0
}

// isCountedElsewhere reports whether a span that is not a call has the tokens of the model span above it, of a call beside it,
// or of the calls that ended while it ran. The spans between it and those may be missing.
func (b *Balance) isCountedElsewhere() bool {
	d := b.draft
	if recorded.TotalTokens(d.Newest(recorded.ChoiceKey(b.span.TraceId, b.span.ParentSpanId, 0))) >= b.stated.TotalTokens {
		return true
	}
	var meanwhile int64
	for n := range d.Lookup(recorded.TraceKey(b.span.TraceId), recorded.MaxTraceResponses) {
		if sameCounts(b.stated, recorded.TopLevelTokens(n.GetResponse())) {
			return true
		}
		if end := d.TimeOf(n); end.After(b.span.StartTime.AsTime()) && !end.After(b.span.EndTime.AsTime()) {
			meanwhile += recorded.TotalTokens(n)
		}
	}
	return meanwhile == b.stated.TotalTokens
}

// areTotalAndStep reports whether, of a call and a response whose spans are directly nested, the outer one has another input
// and more tokens of both kinds. It then adds up a loop, even if it has the answer or the id of the last step.
func areTotalAndStep(d *txn.Draft, c *request.Prepared, response *pb.Node) bool {
	if c.SpanID == "" {
		return false
	}
	if response.Recording.Inferred { // a balanced total takes no further report from below
		call := stored.Call(response)
		hasSpansBelow := d.IsIndexed(recorded.BelowKey(c.TraceID, call.GetSpanId()))
		return hasSpansBelow && !stored.HasKey(response, ChildKey(c, c.SpanID))
	}
	if !Differ(c.InputDigest, stored.Call(response).GetInputDigest()) {
		return false
	}
	outer, inner := request.TokenUsage(c.Usage), recorded.TopLevelTokens(response.GetResponse())
	if stored.HasKey(response, c.ChoiceKey(c.ParentSpanID)) {
		outer, inner = inner, outer
	} else if !stored.HasKey(response, ChildKey(c, c.SpanID)) {
		return false
	}
	rest := difference(outer, inner)
	return inner.GetTotalTokens() > 0 && rest.PromptTokens > 0 && rest.CompletionTokens > 0
}

func sameCounts(a, b *pb.TokenUsage) bool {
	return a.GetTotalTokens() > 0 && a.PromptTokens == b.GetPromptTokens() && a.CompletionTokens == b.GetCompletionTokens()
}

func sumOf(calls []innerCall) *pb.TokenUsage {
	sum := &pb.TokenUsage{}
	for _, c := range calls {
		sum.PromptTokens += c.tokens.GetPromptTokens()
		sum.CompletionTokens += c.tokens.GetCompletionTokens()
		sum.TotalTokens += c.tokens.GetTotalTokens()
		sum.CachedTokens += c.tokens.GetCachedTokens()
		sum.CacheCreationTokens += c.tokens.GetCacheCreationTokens()
		sum.ReasoningTokens += c.tokens.GetReasoningTokens()
	}
	return sum
}

// difference returns a minus b. The input and the output may be negative, and their shares are kept within them.
func difference(a, b *pb.TokenUsage) *pb.TokenUsage {
	rest := &pb.TokenUsage{
		PromptTokens:     a.GetPromptTokens() - b.GetPromptTokens(),
		CompletionTokens: a.GetCompletionTokens() - b.GetCompletionTokens(),
	}
	rest.TotalTokens = rest.PromptTokens + rest.CompletionTokens
	rest.CachedTokens = max(0, min(a.GetCachedTokens()-b.GetCachedTokens(), rest.PromptTokens))
	rest.CacheCreationTokens = max(0, min(a.GetCacheCreationTokens()-b.GetCacheCreationTokens(), rest.PromptTokens-rest.CachedTokens))
	rest.ReasoningTokens = max(0, min(a.GetReasoningTokens()-b.GetReasoningTokens(), rest.CompletionTokens))
	return rest
}
