package usage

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
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/promptcache"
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

// A deriver reads contributions from the graph during one step of the indexer.
type deriver struct {
	view graph.View
	// removed holds the nodes that the step removes. The view still shows those that are only under a tombstone.
	removed map[graph.Position]bool
	// cells caches the cells of responses, which their tool invocations share.
	cells map[graph.Position]cell
	// metadata has the metadata of the same responses.
	metadata map[graph.Position]indexedMetadata
	// lastInvoker caches the response of the last tool invocation whose trace was derived.
	lastInvoker stored.Node
	// Most tenants have no agents, templates or scores, which saves looking for them.
	hasAgents, hasTemplates, hasScores bool
	// targets caches the contributions of the calls that scores count for.
	targets  map[scoreTarget]*contribution
	analyzer *promptcache.Analyzer
	// err is the first error of the view.
	err error
}

func newDeriver(view graph.View) *deriver {
	agents, err := view.CountNodes(0, agentType)
	templates, otherErr := view.CountNodes(0, templateType)
	scores, scoresErr := view.CountNodes(0, scoreType)
	removed := map[graph.Position]bool{}
	return &deriver{
		view: view, removed: removed, analyzer: promptcache.NewAnalyzer(view, removed),
		cells: map[graph.Position]cell{}, targets: map[scoreTarget]*contribution{}, metadata: map[graph.Position]indexedMetadata{},
		hasAgents: agents > 0, hasTemplates: templates > 0, hasScores: scores > 0, err: cmp.Or(err, otherErr, scoresErr),
	}
}

// node returns the node at a position and its session, or nil.
func (d *deriver) node(at graph.Position) (*pb.Node, graph.Position) {
	if at == 0 || d.removed[at] {
		return nil, 0
	}
	n, rec, err := nodeAt(d.view, at)
	d.err = cmp.Or(d.err, err)
	return n, rec.Session
}

// nodeAt returns the node at a position, or nil if there is none.
func nodeAt(view graph.View, at graph.Position) (*pb.Node, graph.NodeRecord, error) {
	rec, ok, err := view.NodeAt(at)
	if err != nil || !ok {
		return nil, rec, err
	}
	n, err := rec.Node()
	return n, rec, err
}

// neighbor returns the other end of the first edge of a walk, or 0.
func (d *deriver) neighbor(w graph.EdgeWalk) graph.Position {
	if w.Node == 0 {
		return 0
	}
	for e, err := range d.view.Edges(w) {
		d.err = cmp.Or(d.err, err)
		if err != nil {
			break
		}
		if other := otherEnd(e, w); !d.removed[other] {
			return other
		}
	}
	return 0
}

func otherEnd(e graph.EdgeRecord, w graph.EdgeWalk) graph.Position {
	if w.Incoming {
		return e.From
	}
	return e.To
}

// contribution returns the encoded contribution of a node in a session, or nil if it counts for nothing.
func (d *deriver) contribution(session, at graph.Position, n *pb.Node) []byte {
	if n.GetRecording().GetFolded() {
		return nil
	}
	var f *contribution
	if n.GetRecording().GetScore().GetName() != "" && session != 0 {
		f = d.scoreContribution(session, n)
	} else {
		f = d.callContribution(session, at, n)
	}
	if f == nil {
		return nil
	}
	f.metadata = d.metadata[f.call]
	return f.encode()
}

// callContribution returns the contribution of a response, a tool invocation or a span, or nil.
func (d *deriver) callContribution(session, at graph.Position, n *pb.Node) *contribution {
	f := &contribution{time: graph.Time(n), start: graph.Time(n), call: at}
	switch tool := n.GetToolInvocation(); {
	case tool != nil && !n.GetRecording().GetInferred():
		f.call = d.neighbor(graph.EdgeWalk{Node: at, Type: invokes, Incoming: true})
		var cached bool
		f.cell, cached = d.cells[f.call]
		if !cached {
			n, _ := d.node(f.call)
			f.cell = d.cellOf(f.call, n)
		}
		f.tool, f.totals = tool.ToolName, single(tool.Status == "failed", tool.DurationMs, false)
	case n.GetResponse() != nil && stored.IsCall(n):
		f.cell = d.cellOf(at, n)
		f.setChatCall(n)
		f.setStart(stored.Call(n).GetStartTime())
		cause, lost := d.analyzer.Cause(session, at, n)
		f.cacheCause = cause
		f.setLostTokens(lost)
	case isSpanCall(stored.Span(n)):
		f.setSpanCall(stored.Span(n))
		f.setStart(stored.Span(n).StartTime)
	case stored.LoneTool(n) != "" && !n.Recording.Inferred:
		f.setLoneTool(n)
	case isOtherFailure(stored.Span(n)) && !n.Recording.Inferred:
		f.setOtherFailure(stored.Span(n))
	default:
		return nil
	}
	if !f.isAside && stored.LoneTool(n) == "" { // a trace has that span as a step already
		f.trace = traceKeyOf(d.traceID(at, n))
	}
	f.arrived = arrivalOf(n)
	if n.GetToolInvocation() != nil { // it may have been inferred until its call arrived
		f.arrived = max(f.arrived, arrivalOf(d.lastInvoker.Node))
	}
	if f.counters[failures] > 0 {
		f.failure = errorGroup(errorOf(n))
	} else {
		f.setInterruption(stored.Interruption(n))
	}
	return f
}

// cellOf returns the cell of a response. The template comes from its prompt, and so do the agent and the model if the
// response lacks them. A recorded call takes no model from its prompt, because an earlier call may have created the
// prompt.
func (d *deriver) cellOf(at graph.Position, n *pb.Node) cell {
	c := cell{model: statedModel(n.GetResponse().GetMetadata().GetModel())}
	c.setLabels(stored.Call(n).GetLabels())
	if call := stored.Call(n); call.GetServiceIndexed() {
		c.application = application{isMarked: true, service: call.Service, requestedModel: call.RequestedModel}
	}
	c.isAside = stored.IsAside(stored.Call(n))
	c.prompt = name{stored.Call(n).GetPromptName(), stored.Call(n).GetPromptVersion()}
	if !stored.Unstated(n, "finish_reason") {
		c.finishReason = n.GetResponse().GetMetadata().GetFinishReason()
	}
	needsModel := c.model == "" && n.GetRecording() == nil
	if d.hasAgents {
		c.agent = d.neighbor(graph.EdgeWalk{Node: at, Type: handledBy})
	}
	var prompt graph.Position
	needsAgent := d.hasAgents && c.agent == 0
	if needsModel || d.hasTemplates || needsAgent {
		prompt = d.neighbor(graph.EdgeWalk{Node: at, Type: respondsTo})
	}
	if needsAgent {
		c.agent = d.neighbor(graph.EdgeWalk{Node: prompt, Type: handledBy})
	}
	if d.hasTemplates && c.prompt.name == "" {
		c.template = d.neighbor(graph.EdgeWalk{Node: prompt, Type: instantiates})
	}
	if needsModel {
		p, _ := d.node(prompt)
		c.model = statedModel(p.GetPrompt().GetMetadata().GetModel())
	}
	d.cells[at] = c
	d.metadata[at] = indexMetadata(n.GetResponse().GetMetadata().GetCustom())
	return c
}
