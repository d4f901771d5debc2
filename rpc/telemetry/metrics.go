package telemetry

import (
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// namespace is the prefix of all our metric names.
const namespace = "memory_graph"

// The labels of a call that succeeded, and of one whose caller went away: neither is an error.
const (
	statusOK       = "OK"
	statusCanceled = "Canceled"
)

// Counts is what the graph holds.
type Counts struct {
	// Nodes include sessions.
	Nodes, Edges, Sessions, ActiveSessions int64
}

// Options of New.
type Options struct {
	// Methods are the calls whose series exist from the first scrape, by their short names.
	Methods []string
	// Counts reads the replicated state of this node; nil leaves its gauges out.
	Counts func() (Counts, error)
	// Tenants reads the state of each tenant; nil leaves their gauges out.
	Tenants func() ([]Tenant, error)
	// Cache reads the statistics of this node's store cache; nil leaves its metrics out.
	Cache func() Cache
	// L0Tables reads the number of tables in level 0 of this node's store; nil leaves its gauge out.
	L0Tables func() int64
	// Disk reads how full the disk of this node is; nil leaves its metrics out.
	Disk func() Disk
	// Members reads this node's view of its cluster; nil leaves its metrics out.
	Members func() (Members, error)
	// Events holds the node's event counters; nil omits them.
	Events *NodeEvents
	// Plugins lists the plugins whose series exist before their first use; it may be nil.
	Plugins func() []Plugin
	// Now is the clock of averages; nil for the real one.
	Now func() time.Time
}

// Metrics are those of one server. All methods may be called from any goroutine.
type Metrics struct {
	registry *prometheus.Registry
	window   *window
	now      func() time.Time
	totals   *totals

	nodesCreated, edgesCreated, prompts, responses, tools prometheus.Counter
	handoffs, instantiations, queries, errors             prometheus.Counter
	requests                                              *prometheus.CounterVec
	streamed, closed, failures, tokens                    *prometheus.CounterVec
	activeStreams, activeConnections, buffered            prometheus.Gauge
	writeLatency, readLatency, queryDuration              prometheus.Histogram
	toolDuration, batchSize                               prometheus.Histogram
	requestDuration                                       *prometheus.HistogramVec
	plugins                                               pluginMetrics
	jobs                                                  jobMetrics
}

// callBuckets are those of calls and writes, seconds.
func callBuckets() []float64 { return []float64{.001, .005, .01, .025, .05, .1, .25, .5, 1} }

// New makes the metrics of one server.
func New(o Options) *Metrics {
	m := &Metrics{registry: prometheus.NewRegistry(), now: o.Now, totals: &totals{}}
	if m.now == nil {
		m.now = time.Now
	}
	m.window = newWindow(m.now())
	m.registry.MustRegister(
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	m.makeCounters()
	m.makeCalls()
	m.makeHistograms()
	m.plugins = newPluginMetrics(m.registry, o.Plugins)
	m.jobs = newJobMetrics(m.registry)
	if o.Counts != nil {
		m.registry.MustRegister(newStateGauges(o.Counts))
	}
	if o.Tenants != nil {
		m.registry.MustRegister(newTenantGauges(o.Tenants))
	}
	if o.Cache != nil {
		m.registry.MustRegister(newCacheMetrics(o.Cache))
	}
	if o.L0Tables != nil {
		m.registry.MustRegister(newL0Gauge(o.L0Tables))
	}
	if o.Disk != nil {
		m.registry.MustRegister(newDiskMetrics(o.Disk))
	}
	if o.Members != nil {
		m.registry.MustRegister(newMemberMetrics(o.Members))
	}
	if o.Events != nil {
		m.registry.MustRegister(o.Events)
		m.totals = &o.Events.totals
	}
	for _, method := range o.Methods {
		m.requests.WithLabelValues(method, statusOK)
		m.requestDuration.WithLabelValues(method)
	}
	return m
}

func (m *Metrics) counter(name, help string) prometheus.Counter {
	c := prometheus.NewCounter(prometheus.CounterOpts{Namespace: namespace, Name: name, Help: help + onThisNode})
	m.registry.MustRegister(c)
	return c
}

const onThisNode = " Counted on the node that served the call."

func (m *Metrics) gauge(name, help string) prometheus.Gauge {
	g := prometheus.NewGauge(prometheus.GaugeOpts{Namespace: namespace, Name: name, Help: help})
	m.registry.MustRegister(g)
	return g
}

func (m *Metrics) histogram(name, help string, buckets []float64) prometheus.Histogram {
	h := prometheus.NewHistogram(prometheus.HistogramOpts{Namespace: namespace, Name: name, Help: help, Buckets: buckets})
	m.registry.MustRegister(h)
	return h
}

func (m *Metrics) makeCounters() {
	m.nodesCreated = m.counter("nodes_created_total", "Nodes created, sessions and imported ones included.")
	m.edgesCreated = m.counter("edges_created_total", "Edges created, including automatic edges.")
	m.prompts = m.counter("prompts_submitted_total", "Prompts added.")
	m.responses = m.counter("responses_generated_total", "Responses added.")
	m.tools = m.counter("tools_invoked_total", "Tool invocations added.")
	m.handoffs = m.counter("agent_handoffs_total", "TRANSFERS_TO edges created by a call.")
	m.instantiations = m.counter("template_instantiations_total", "Templates instantiated.")
	m.queries = m.counter("queries_executed_total", "Query and StreamQuery calls that succeeded.")
	m.errors = m.counter("errors_total", "Calls that ended with a status other than OK and Canceled.")
	m.failures = m.labeledCounter("grpc_server_failures_total",
		"Calls that failed through no fault of the caller, by status.", "status", serverFailures())
	m.tokens = m.labeledCounter("tokens_total",
		"Tokens of stored responses; cached is part of prompt, and reasoning of completion.", "kind", tokenKinds())
}

// labeledCounter registers a counter with one label, and creates a series for each of its values.
func (m *Metrics) labeledCounter(name, help, label string, values []string) *prometheus.CounterVec {
	c := prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: namespace, Name: name, Help: help + onThisNode}, []string{label})
	m.registry.MustRegister(c)
	for _, v := range values {
		c.WithLabelValues(v)
	}
	return c
}

// serverFailures returns the statuses that count against the availability objective.
func serverFailures() []string {
	return []string{"Unavailable", "DeadlineExceeded", "Internal", "Unknown", "DataLoss"}
}

// tokenKinds returns the labels of the fields of [Tokens], in their order.
func tokenKinds() []string { return []string{"prompt", "completion", "cached", "reasoning"} }

// Tokens are token counts of responses.
type Tokens struct{ Prompt, Completion, Cached, Reasoning int64 }

func (m *Metrics) makeCalls() {
	m.requests = prometheus.NewCounterVec(prometheus.CounterOpts{
		Namespace: namespace, Name: "grpc_requests_total", Help: "Calls that ended, by method and status." + onThisNode,
	}, []string{"method", "status"})
	m.streamed = prometheus.NewCounterVec(prometheus.CounterOpts{
		Namespace: namespace, Name: "stream_nodes_total", Help: "Nodes sent by streams." + onThisNode,
	}, []string{"method"})
	m.requestDuration = prometheus.NewHistogramVec(prometheus.HistogramOpts{
		Namespace: namespace, Name: "grpc_request_duration_seconds", Buckets: callBuckets(),
		Help: "Duration of calls; for streams, until they end.",
	}, []string{"method"})
	m.closed = prometheus.NewCounterVec(prometheus.CounterOpts{
		Namespace: namespace, Name: "grpc_connections_closed_total", Help: "Connections that this node closed because a limit was reached.",
	}, []string{"reason"})
	m.registry.MustRegister(m.requests, m.streamed, m.closed, m.requestDuration)
	for _, reason := range []string{AddressShare, PartialRequests, UntakenReplies} {
		m.closed.WithLabelValues(reason)
	}
	for _, method := range []string{"StreamQuery", "Export", "SessionRead"} {
		m.streamed.WithLabelValues(method)
	}
	m.activeStreams = m.gauge("grpc_active_streams", "Streaming calls that are open on this node.")
	m.buffered = m.gauge("buffer_size", "Writes that this node has proposed and that are waiting for their result.")
	m.activeConnections = m.gauge("grpc_active_connections", "Connections that are open on this node.")
}

func (m *Metrics) makeHistograms() {
	m.writeLatency = m.histogram("write_latency_seconds", "Time from proposal to apply, for accepted writes.", callBuckets())
	m.readLatency = m.histogram("read_latency_seconds", "Duration of reads, including the wait for the requested consistency.",
		[]float64{.0001, .0005, .001, .005, .01, .025, .05, .1})
	m.queryDuration = m.histogram("query_duration_seconds", "Query and StreamQuery calls that succeeded.",
		[]float64{.01, .05, .1, .25, .5, 1, 2.5, 5, 10})
	m.toolDuration = m.histogram("tool_duration_seconds", "Durations of finished tool invocations, as reported by clients.",
		[]float64{.1, .5, 1, 2, 5, 10, 30, 60})
	m.batchSize = m.histogram("batch_size", "Entries of BatchCreateNodes and BatchGetNodes requests.",
		[]float64{1, 5, 10, 25, 50, 100, 250, 500, 1000})
}

// Registry returns the registry, for further collectors of the same server.
func (m *Metrics) Registry() *prometheus.Registry { return m.registry }

// Handler answers a scrape. It offers OpenMetrics, which carries exemplars, only with the parameter exemplars=true: that
// format writes the bucket label le="1" as le="1.0", which would start new series in existing installations.
func (m *Metrics) Handler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{
			ErrorHandling: promhttp.ContinueOnError, EnableOpenMetrics: r.URL.Query().Get("exemplars") == "true",
		}).ServeHTTP(w, r)
	})
}

// A Change is what one accepted change did.
type Change struct {
	Took                                                              time.Duration
	Nodes, Edges, Prompts, Responses, Tools, Handoffs, Instantiations int
	// ToolDurations are of the tool invocations that it left finished.
	ToolDurations []time.Duration
	// Tokens are those that it added. Negative counts are ignored.
	Tokens Tokens
}

// Committed counts an accepted change.
func (m *Metrics) Committed(c Change) {
	m.writeLatency.Observe(c.Took.Seconds())
	m.window.write(m.now(), c.Took)
	m.nodesCreated.Add(float64(c.Nodes))
	m.edgesCreated.Add(float64(c.Edges))
	m.prompts.Add(float64(c.Prompts))
	m.responses.Add(float64(c.Responses))
	m.tools.Add(float64(c.Tools))
	m.handoffs.Add(float64(c.Handoffs))
	m.instantiations.Add(float64(c.Instantiations))
	m.totals.writes.Add(1)
	for i, n := range [...]int64{c.Tokens.Prompt, c.Tokens.Completion, c.Tokens.Cached, c.Tokens.Reasoning} {
		if n > 0 {
			m.tokens.WithLabelValues(tokenKinds()[i]).Add(float64(n))
		}
	}
	for _, d := range c.ToolDurations {
		m.toolDuration.Observe(d.Seconds())
	}
}

// Read starts to time a read; call what it returns at the end.
func (m *Metrics) Read() (done func()) {
	start := m.now()
	return func() {
		end := m.now()
		m.readLatency.Observe(end.Sub(start).Seconds())
		m.window.read(end, end.Sub(start))
	}
}

// Query starts to time a query; call what it returns when it has succeeded.
func (m *Metrics) Query() (done func()) {
	start := m.now()
	return func() {
		m.queries.Inc()
		m.queryDuration.Observe(m.now().Sub(start).Seconds())
	}
}

// Batch observes how many entries a batch has.
func (m *Metrics) Batch(entries int) { m.batchSize.Observe(float64(entries)) }

// Streamed counts nodes that a stream has sent.
func (m *Metrics) Streamed(method string, nodes int) {
	m.streamed.WithLabelValues(method).Add(float64(nodes))
}

// Finished counts a call that has ended with a status such as `OK` or `NotFound`.
func (m *Metrics) Finished(method, status string, took time.Duration) {
	m.FinishedInTrace(method, status, took, "")
}

// FinishedInTrace is Finished for a call that belongs to a sampled trace, whose id becomes the exemplar of its duration.
// traceID may be empty.
func (m *Metrics) FinishedInTrace(method, status string, took time.Duration, traceID string) {
	m.requests.WithLabelValues(method, status).Inc()
	duration := m.requestDuration.WithLabelValues(method)
	if exemplars, ok := duration.(prometheus.ExemplarObserver); ok && traceID != "" {
		exemplars.ObserveWithExemplar(took.Seconds(), prometheus.Labels{"trace_id": traceID})
	} else {
		duration.Observe(took.Seconds())
	}
	m.window.request(m.now())
	m.totals.requests.Add(1)
	if status == statusOK || status == statusCanceled {
		return
	}
	m.errors.Inc()
	m.totals.errors.Add(1)
	if slices.Contains(serverFailures(), status) {
		m.failures.WithLabelValues(status).Inc()
	}
}

// Streams keeps count of streaming calls that are open.
func (m *Metrics) Streams(delta int) { m.activeStreams.Add(float64(delta)) }

// Connections keeps count of connections that are open.
func (m *Metrics) Connections(delta int) { m.activeConnections.Add(float64(delta)) }

// The reasons for closing a connection.
const (
	AddressShare    = "address_share"
	PartialRequests = "partial_requests"
	UntakenReplies  = "untaken_replies"
)

// Closed counts a connection that was closed because a bound was reached.
func (m *Metrics) Closed(reason string) { m.closed.WithLabelValues(reason).Inc() }

// Buffered keeps count of changes that wait for their result.
func (m *Metrics) Buffered(delta int) { m.buffered.Add(float64(delta)) }

// LastMinute returns this node's averages over the last minute.
func (m *Metrics) LastMinute() Minute { return m.window.minute(m.now()) }
