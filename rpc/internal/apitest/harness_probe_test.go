package apitest

import (
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/probe"
)

// The names and limits that clients see.
const (
	keyIdempotency       = "idempotency-key"
	keyLife              = "memory-graph-key-life"
	keyConsistency       = "memory-graph-consistency"
	keyMaxStaleness      = "memory-graph-max-staleness"
	keyMinRevision       = "memory-graph-min-revision"
	keyCascade           = "memory-graph-cascade"
	keyFailover          = "memory-graph-failover"
	keyTenant            = "memory-graph-tenant"
	headerRevision       = "memory-graph-revision"
	headerLineage        = "memory-graph-lineage"
	ownServices          = "/llm.memory.graph.v1."
	exportTraces         = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
	exportLogs           = "/opentelemetry.proto.collector.logs.v1.LogsService/Export"
	exportMetrics        = "/opentelemetry.proto.collector.metrics.v1.MetricsService/Export"
	domain               = "memory-graph"
	electionTime         = time.Second
	maxHTTPConnections   = 256
	maxConcurrentStreams = 100
)

// A probedServer is a server with its private parts.
type probedServer struct {
	*rpc.Server
	probe.Parts
	cfg *rpc.Config
}

// A probingLog receives the parts of the server that is built on it.
type probingLog struct {
	*fixture.Log
	parts probe.Parts
}

func (l *probingLog) ReceiveParts(parts probe.Parts) { l.parts = parts }

func newProbedServer(cfg rpc.Config, log *fixture.Log) (*probedServer, error) {
	probing := &probingLog{Log: log}
	server, err := rpc.New(cfg, probing, log.Machine)
	if err != nil {
		return nil, err
	}
	parts := probing.parts
	parts.UsageGauges.Timeout = callTimeout // a busy machine can exceed the default
	// Without a cluster the engine defers no write, so a test finds the commits of a request by the time of its reply.
	parts.Engine.Cluster = nil
	return &probedServer{Server: server, Parts: parts, cfg: parts.Config.(*rpc.Config)}, nil
}

// metric returns the value of one of the server's series, as [fixture.Metric] does.
func (r *rig) metric(name string, labels ...string) float64 {
	r.t.Helper()
	return fixture.Metric(r.t, r.server.Metrics(), name, labels...)
}
