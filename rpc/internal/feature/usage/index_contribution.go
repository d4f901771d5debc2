package usage

// This file defines what one node adds to the rollups. A response with 1,000 input tokens adds one call and those tokens, at
// its time and in the cell of its model.

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage/prices"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

const (
	sessionType  = pb.NodeType_NODE_TYPE_SESSION
	promptType   = pb.NodeType_NODE_TYPE_PROMPT
	responseType = pb.NodeType_NODE_TYPE_RESPONSE
	toolType     = pb.NodeType_NODE_TYPE_TOOL_INVOCATION
	agentType    = pb.NodeType_NODE_TYPE_AGENT
	templateType = pb.NodeType_NODE_TYPE_TEMPLATE
	spanType     = pb.NodeType_NODE_TYPE_SPAN
	scoreType    = pb.NodeType_NODE_TYPE_SCORE

	respondsTo   = pb.EdgeType_EDGE_TYPE_RESPONDS_TO
	invokes      = pb.EdgeType_EDGE_TYPE_INVOKES
	handledBy    = pb.EdgeType_EDGE_TYPE_HANDLED_BY
	instantiates = pb.EdgeType_EDGE_TYPE_INSTANTIATES
)

// maxAmount is the highest token count or duration that is taken as stated. It keeps one absurd value from overflowing
// the sums.
const maxAmount = 1_000_000_000_000

// maxStatedCost is the highest cost of one call that is taken as stated, in USD.
const maxStatedCost = 1e6

// hasContributions reports whether the nodes of a type can count.
func hasContributions(typ pb.NodeType) bool {
	return typ == responseType || typ == toolType || typ == spanType || typ == scoreType
}

// A contribution is what one call, tool invocation or score adds to the rollups.
type contribution struct {
	// time is the instant at which the contribution counts. start is earlier for a call that states its latency, and otherwise
	// the same.
	time, start int64
	// arrived is when the server stored it.
	arrived int64
	// call is the node of the call that the contribution describes or belongs to, or 0.
	call  graph.Position
	trace traceKey
	// metadata is the metadata of that call. In a decoded contribution it shares the memory of the row.
	metadata indexedMetadata
	// given is when a score was given, and number its exact value or NaN.
	given  int64
	number float64
	cell
	totals
}

func (f *contribution) encode() []byte {
	b := appendNumber(appendNumber(appendOrdered(make([]byte, 0, 128), f.time), f.time-f.start), int64(f.call))
	b = appendOrdered(b, f.arrived)
	b = append(b, f.trace[:]...)
	b = appendText(b, string(f.metadata))
	b = appendText(b, string(f.cell.append(make([]byte, 0, 128))))
	if f.score != "" {
		b = appendOrdered(appendOrdered(b, f.given), int64(math.Float64bits(f.number)))
	}
	return f.totals.append(b)
}

// A cellCache holds cells by their encoding, so that a scan allocates nothing for most contributions.
type cellCache map[string]*cell

const maxCachedCells = 4096

func (f *contribution) decode(value []byte, cells *cellCache) error {
	d := decoder{rest: value}
	f.time = d.ordered()
	f.start, f.call = f.time-d.number(), graph.Position(d.number())
	f.arrived = d.ordered()
	f.trace = d.traceKey()
	f.metadata = d.take(d.number())
	encoded := d.take(d.number())
	c, inner := (*cells)[string(encoded)], decoder{rest: encoded}
	if c == nil {
		if *cells == nil || len(*cells) == maxCachedCells {
			*cells = cellCache{}
		}
		c = new(inner.cell())
		(*cells)[string(encoded)] = c
	}
	f.cell = *c
	if f.score != "" {
		f.given = d.ordered()
		f.number = math.Float64frombits(uint64(d.ordered()))
	}
	if err := cmp.Or(d.err, inner.err); err != nil {
		return err
	}
	return f.totals.decode(d.rest)
}

// setStart sets the start of a call. If the stated start agrees with the latency, it supplies the fraction of a
// millisecond.
func (f *contribution) setStart(stated *timestamppb.Timestamp) {
	f.start = min(f.time, f.time-max(0, f.latency())*millisecond)
	if at := stated.AsTime().UnixNano(); stated != nil && at <= f.time && max(at-f.start, f.start-at) <= millisecond {
		f.start = at
	}
}

// errorOf returns the error of a response, a tool invocation or a span that has failed.
func errorOf(n *pb.Node) string {
	custom := n.GetResponse().GetMetadata().GetCustom()
	return cmp.Or(custom[stored.ErrorMetadata], stored.ToolError(n), stored.Span(n).GetError())
}

// statedModel returns the name of a model, or "" for "unknown", which is the default if a call states no model.
func statedModel(name string) string {
	if name == "unknown" {
		return ""
	}
	return name
}

// amount returns a token count or a duration, or 0 if it is negative or above maxAmount.
func amount(n int64) int64 {
	if n < 0 || n > maxAmount {
		return 0
	}
	return n
}

// countOutOfRange counts the stated values that are too large for the sums.
func (t *totals) countOutOfRange(values ...int64) {
	for _, n := range values {
		if n > maxAmount {
			t.counters[outOfRange]++
		}
	}
}

// single returns the totals of one call or invocation, without tokens. A duration of 0 counts as unstated unless
// zeroIsStated.
func single(failed bool, ms int64, zeroIsStated bool) (t totals) {
	t.counters[count] = 1
	t.countOutOfRange(ms)
	if failed {
		t.counters[failures] = 1
	}
	isStatedZero := ms == 0 && zeroIsStated
	if amount(ms) > 0 || isStatedZero {
		t.counters[durationSum], t.durations = ms, histogram{{binOf(ms), 1}}
	}
	return t
}

// setChatCall sets the billing and the totals of a response.
func (f *contribution) setChatCall(n *pb.Node) {
	metadata, call := n.GetResponse().GetMetadata(), stored.Call(n)
	f.totals = single(call.GetFailed() || metadata.GetFinishReason() == "error", metadata.GetLatencyMs(),
		call != nil && !stored.Unstated(n, "latency_ms"))
	f.setTokens(n.GetResponse().GetTokenUsage())
	free, size := recorded.PricedInput(f.counters[promptTokens], metadata.GetCustom())
	f.counters[uncachedTokens] = max(0, f.counters[uncachedTokens]-free)
	f.size = prices.TierSize(size)
	f.setBilling(call, metadata.GetCustom())
	if call == nil {
		return
	}
	if call.Aside && metadata.GetCustom()[stored.StepMetadata] != "" {
		f.counters[billedSteps] = 1
	}
	f.countOutOfRange(call.GetTimeToFirstTokenMs(), call.WebSearches)
	f.counters[webSearches] = amount(call.WebSearches)
	f.setMedia(call.Media)
	if ms := call.GetTimeToFirstTokenMs(); call.TimeToFirstTokenMs != nil && ms >= 0 && ms <= maxAmount {
		f.counters[firstTokenSum], f.firstTokens = ms, histogram{{binOf(ms), 1}}
	}
	if cost := call.GetCost(); call.Cost != nil && cost >= 0 && cost <= maxStatedCost {
		f.statesCost = true
		f.setStated(cost)
	} else if cost > maxStatedCost {
		f.counters[outOfRange]++
	}
}

// setBilling sets the host, the service tier and the one-hour cache writes of a call whose tokens are set. An imported
// response has no call, and states them in its metadata.
func (f *contribution) setBilling(call *pb.ModelCall, custom map[string]string) {
	f.host = message.Host(call.GetHost(), custom["provider"])
	f.serviceTier = prices.NormalServiceTier(call.GetServiceTier())
	hourWrites, written := call.GetHourCacheTokens(), f.counters[cacheCreationTokens]
	if call == nil {
		f.serviceTier = prices.NormalServiceTier(cmp.Or(custom["service_tier"], custom["usage.service_tier"]))
		hourWrites, _ = strconv.ParseInt(custom[message.HourWritesMetadata], 10, 64) // 0 if it is absent
	}
	// Many instrumentations drop the token counts by cache lifetime, but record the request. If each of its breakpoints
	// lasts at least an hour, all written tokens are one-hour writes.
	breakpoints := call.GetSent().GetBreakpoints()
	isShort := func(b *pb.CacheBreakpoint) bool { return float64(b.TtlSeconds) < time.Hour.Seconds() }
	if hourWrites == 0 && len(breakpoints) > 0 && !slices.ContainsFunc(breakpoints, isShort) {
		hourWrites = written
	}
	f.counters[hourCacheTokens] = min(amount(hourWrites), written)
}

var spanCallKinds = map[string]callKind{"embedding": embeddingCall, "reranker": rerankCall}

// isSpanCall reports whether a span is an embedding or reranking call. It requires token usage, which a span that only
// wraps such a call lacks.
func isSpanCall(s *pb.StoredSpan) bool {
	return spanCallKinds[s.GetKind()] != chatCall && s.GetTokenUsage() != nil
}

// setSpanCall sets the contribution of an embedding or reranking call. Like a response, it counts at its end.
func (f *contribution) setSpanCall(s *pb.StoredSpan) {
	if at := cmp.Or(s.EndTime, s.StartTime); at != nil && graph.CheckTime("", at) == nil {
		f.time = at.AsTime().UnixNano()
	}
	var ms int64
	if s.StartTime != nil && s.EndTime != nil {
		ms = s.EndTime.AsTime().Sub(s.StartTime.AsTime()).Milliseconds()
	}
	f.model = statedModel(s.Model)
	f.kind = spanCallKinds[s.Kind]
	f.totals = single(s.Failed, ms, false)
	f.setSpanLabels(s)
	f.host = message.Host(s.Host)
	u := s.TokenUsage
	if u.PromptTokens == 0 && u.CompletionTokens == 0 { // these calls have no output, so some providers state only a total
		u = &pb.TokenUsage{PromptTokens: u.TotalTokens}
	}
	f.setTokens(u)
}

// setLoneTool sets the contribution of a span that counts as a tool's run. Like an invocation, it counts at its start.
func (f *contribution) setLoneTool(n *pb.Node) {
	s := stored.Span(n)
	if at := cmp.Or(s.StartTime, s.EndTime); at != nil && graph.CheckTime("", at) == nil {
		f.time = at.AsTime().UnixNano()
		f.start = f.time
	}
	ms, _ := stored.Milliseconds(stored.TimeOrZero(s.StartTime), stored.TimeOrZero(s.EndTime))
	f.tool = stored.LoneTool(n)
	f.totals = single(s.Failed, ms, false)
	f.setSpanLabels(s)
}

func (f *contribution) setTokens(u *pb.TokenUsage) {
	f.countOutOfRange(u.GetPromptTokens(), u.GetCompletionTokens(), u.GetTotalTokens(),
		u.GetCachedTokens(), u.GetCacheCreationTokens(), u.GetReasoningTokens())
	c := &f.counters
	c[promptTokens], c[completionTokens], c[totalTokens] = amount(u.GetPromptTokens()), amount(u.GetCompletionTokens()), amount(u.GetTotalTokens())
	if c[promptTokens]+c[completionTokens] == 0 {
		c[withoutTokens] = 1
		return
	}
	c[cachedTokens], c[cacheCreationTokens] = amount(u.GetCachedTokens()), amount(u.GetCacheCreationTokens())
	c[reasoningTokens] = amount(u.GetReasoningTokens())
	c[uncachedTokens] = max(0, c[promptTokens]-c[cachedTokens]-c[cacheCreationTokens])
	f.size = prices.TierSize(c[promptTokens])
}

func (f *contribution) setLostTokens(n int64) {
	c := &f.counters
	c[lostTokens], c[rewrittenTokens] = amount(n), min(amount(n), c[cacheCreationTokens])
	c[hourRewrittenTokens] = min(c[rewrittenTokens], c[hourCacheTokens])
}
