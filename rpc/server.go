package rpc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/probe"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/alert"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/auditlog"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/embedding"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/evaluation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/events"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/extract"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/retention"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/tenants"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/portmux"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenancy"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/gateway"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry/tracing"
)

// Bounds of the transport.
const (
	maxConcurrentStreams = 100
	maxHeaderListBytes   = 16 << 10
	handshakeTimeout     = 10 * time.Second
	// Clients may ping this often, even without a call, so that a proxy in between keeps its connections open.
	minPingInterval = 10 * time.Second
	// A connection that is silent for this long is probed, and closed when it does not answer. The ping is also the
	// heartbeat of an idle gRPC stream, so it must come well before a proxy's read timeout, commonly one minute.
	pingAfter   = 15 * time.Second
	pingTimeout = 65 * time.Second
	// Calls may continue this long on a connection that has reached its maximum age.
	agedGrace = time.Minute
)

// scansPerProcessor bounds the queries that scan records one by one. Hundreds of them would starve Raft's heartbeats of
// CPU and cause an election.
const scansPerProcessor = 4

// Server serves the API on one listener.
type Server struct {
	cfg     Config
	log     Log
	machine *fsm.Machine
	metrics *telemetry.Metrics
	logger  hclog.Logger
	chain   chain
	// audit commits the records of the audit stages.
	audit *auditlog.Writer
	// authenticator identifies callers.
	authenticator *auth.Authenticator
	// admission enforces the limits on calls, memory and snapshots.
	admission *admission.Controller
	// scanning is a semaphore for the queries that scan records one by one.
	scanning chan struct{}
	// engine is the read and write path. The services below it are those that the server or other features call.
	engine       *txn.Engine
	pipeline     ingest.Pipeline
	graph        *graphapi.Service
	events       *events.Service
	archives     *archives.Service
	retention    *retention.Service
	memories     *memory.Service
	wordCounts   *search.CountCache
	erasures     *erase.Service
	sessionIndex selection.Index
	usageGauges  *usage.Collector
	// archiver is nil unless a vault is configured.
	archiver      *archival.Archiver
	erasureWorker *erasure.Worker
	// embedding is nil unless an embedding endpoint or the local model is configured.
	embedding  *embedding.Job
	extractor  *extract.Extractor
	evaluation *evaluation.Endpoint
	scoreRules *ruleService
	alerts     *alert.Service
	grpc       *admission.GRPCServer
	gateway    *gateway.Gateway
	web        *http.Server
	tls        *serverTLS
	started    time.Time
	// served is true once the node has been seen ready. lostLeader is when it was first seen without a leader, in
	// nanoseconds since started, and 0 while it has one.
	served     atomic.Bool
	lostLeader atomic.Int64
	// tenants caches the rows of tenants, and holds their load on this node.
	tenants *tenancy.Directory

	// stop is cancelled when shutdown begins, which ends streams. streams counts the goroutines of their handlers.
	stop      context.Context
	beginStop context.CancelFunc
	streams   sync.WaitGroup
}

// New returns a server that writes through log and reads from machine, which must be the state machine that log applies
// to. The caller must call Shutdown or Close.
func New(cfg Config, log Log, machine *fsm.Machine) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("rpc configuration: %w", err)
	}
	certs, err := cfg.TLS.load()
	if err != nil {
		return nil, fmt.Errorf("rpc configuration: %w", err)
	}
	s := &Server{cfg: cfg, log: log, machine: machine, logger: cfg.Logger, started: time.Now()}
	s.tenants = tenancy.NewDirectory(machine.Store())
	s.scanning = make(chan struct{}, scansPerProcessor*runtime.GOMAXPROCS(0))
	if s.logger == nil {
		s.logger = hclog.NewNullLogger()
	}
	s.authenticator, err = s.newAuthenticator()
	if err != nil {
		return nil, fmt.Errorf("credentials: %w", err)
	}
	s.metrics = telemetry.New(telemetry.Options{
		Methods: methods(), Cache: s.cache, Disk: cfg.Disk, Members: cfg.Members,
		Events: cfg.Events, Plugins: s.pluginSeries, L0Tables: func() int64 { return s.machine.Store().L0Tables() },
		Counts:  func() (telemetry.Counts, error) { return tenants.Counts(s.engine) },
		Tenants: func() ([]telemetry.Tenant, error) { return tenants.Gauges(s.engine) },
	})
	if cfg.Plugins != nil {
		cfg.Plugins.Watch(plugin.Events{Begin: tracing.Hook, Ran: s.metrics.PluginRan, Failed: s.metrics.PluginFailed})
	}
	s.admission = admission.New(admission.Config{
		MaxCalls: cfg.MaxCalls, MaxSnapshots: cfg.MaxSnapshots, RequestBudget: cfg.RequestBudget, PartialBudget: cfg.PartialBudget,
		RequestTimeout: cfg.RequestTimeout, StallTimeout: cfg.StallTimeout, MaxBatches: cfg.MaxBatches, Logger: s.logger,
		OnPartialClose: func() { s.metrics.Closed(telemetry.PartialRequests) },
		OnUnreadClose:  func() { s.metrics.Closed(telemetry.UntakenReplies) },
	})
	if err := s.openEndpoints(); err != nil {
		return nil, fmt.Errorf("rpc configuration: %w", err)
	}
	s.tls = newServerTLS(certs, s.logger, s.metrics.Registry())
	s.chain = s.newChain()
	s.gateway, err = s.newGateway()
	if err != nil {
		return nil, err
	}
	if err := s.mountConsole(); err != nil {
		return nil, err
	}
	s.mountMCP()
	s.mountLangfuse()
	s.web = s.newGatewayServer()
	s.stop, s.beginStop = context.WithCancel(context.Background())
	s.engine = s.newEngine()
	s.evaluation.Engine = s.engine
	s.audit = auditlog.NewWriter(s.engine, cfg.AuditRetention)
	s.metrics.Registry().MustRegister(s.audit.Gauge())
	s.startWorker("tenants", s.tenants.Run)
	s.startIndexer()
	s.grpc = s.admission.NewGRPCServer(s.refuseGRPC, s.grpcOptions()...)
	s.grpc.Precheck = s.refuseUnauthenticated
	s.grpc.ReadFailed = s.countUnread
	s.grpc.IsQueued = isQueued
	peers := s.newPeerHandler()
	s.registerServices(transports{s.grpc, s.gateway, peers})
	if err := checkRoleTable(s.grpc.GetServiceInfo()); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	s.streams.Go(func() { s.log.ServeRequests(s.stop, peers) })
	s.startHealth()
	s.startLocalModel()
	s.tls.start(s.stop)
	s.startTenantJob("expiry", s.expire)
	s.startTenantJob("quarantine-refresh", s.refreshQuarantines)
	s.offerParts()
	s.logger.Debug("serving", "compression", admission.Compression)
	return s, nil
}

func (s *Server) openEndpoints() (err error) {
	s.embedding, err = s.newEmbeddingJob()
	if err != nil {
		return err
	}
	s.extractor, err = extract.New(s.cfg.Extraction)
	if err != nil {
		return err
	}
	s.alerts, err = alert.New(s.cfg.Alerts)
	if err != nil {
		return err
	}
	s.evaluation, err = evaluation.New(s.cfg.Evaluation)
	return err
}

func (s *Server) grpcOptions() []grpc.ServerOption {
	options := []grpc.ServerOption{
		grpc.MaxConcurrentStreams(maxConcurrentStreams),
		grpc.MaxHeaderListSize(maxHeaderListBytes),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: minPingInterval, PermitWithoutStream: true}),
		grpc.KeepaliveParams(keepalive.ServerParameters{
			Time: pingAfter, Timeout: pingTimeout, MaxConnectionIdle: s.cfg.ConnectionIdle,
			MaxConnectionAge: s.cfg.ConnectionAge, MaxConnectionAgeGrace: agedGrace,
		}),
		grpc.WaitForHandlers(true),
		grpc.UnaryInterceptor(s.interceptUnary),
		grpc.StreamInterceptor(s.serveStream),
	}
	if s.tls.enabled() {
		options = append(options, grpc.Creds(portmux.Credentials{}))
	}
	if s.cfg.Tracing != nil {
		options = append(options, s.cfg.Tracing.Server())
	}
	return options
}

// methods returns the short names of all methods, so that their metrics exist from the start.
func methods() []string {
	var names []string
	for _, fullMethod := range slices.Sorted(maps.Keys(methodRoles)) {
		if isLoad(fullMethod) {
			names = append(names, shortName(fullMethod))
		}
	}
	return names
}

// Metrics returns the server's metrics. The program may register more with them.
func (s *Server) Metrics() *telemetry.Metrics { return s.metrics }

// Shutdown reports NOT_SERVING, ends streams with UNAVAILABLE, and lets other calls in flight finish until ctx is done;
// then it cancels them and returns the error of ctx. No handler is running when it returns.
func (s *Server) Shutdown(ctx context.Context) error {
	s.beginStop()
	done := make(chan struct{})
	go func() {
		var web sync.WaitGroup
		web.Go(func() { _ = s.web.Shutdown(ctx) }) // if it fails, ctx is done
		s.grpc.GracefulStop()
		web.Wait()
		_ = s.engine.AwaitDeferred(ctx) // likewise
		close(done)
	}()
	var err error
	select {
	case <-done:
	case <-ctx.Done():
		err = ctx.Err()
		s.grpc.Stop()
		<-done
	}
	s.closeGateway()
	s.streams.Wait()
	s.engine.CancelDeferred()
	s.tls.watching.Wait()
	s.authenticator.Close()
	if s.embedding != nil {
		s.embedding.Client.Close()
	}
	s.extractor.Close()
	s.evaluation.Close()
	s.audit.Close()
	return err
}

// Close cancels all calls and stops the server.
func (s *Server) Close() error {
	s.beginStop()
	s.grpc.Stop()
	s.closeGateway()
	s.streams.Wait()
	s.engine.CancelDeferred()
	s.tls.watching.Wait()
	s.authenticator.Close()
	s.extractor.Close()
	s.audit.Close()
	return nil
}

// cache returns the statistics of the store's cache.
func (s *Server) cache() telemetry.Cache {
	c := s.machine.Store().Cache()
	return telemetry.Cache{Hits: c.Hits, Requests: c.Hits + c.Misses, Bytes: c.Bytes}
}

// offerParts gives the server's private parts to the tests of internal/apitest. No other log can ask for them.
func (s *Server) offerParts() {
	receiver, ok := s.log.(probe.Receiver)
	if !ok {
		return
	}
	receiver.ReceiveParts(probe.Parts{
		Config:             &s.cfg,
		Engine:             s.engine,
		Graph:              s.graph,
		Tenants:            s.tenants,
		Admission:          s.admission,
		Archives:           s.archives,
		Erasures:           s.erasures,
		Memories:           s.memories,
		Pipeline:           &s.pipeline,
		Embedding:          s.embedding,
		Audit:              s.audit,
		GRPC:               s.grpc,
		Gateway:            s.gateway,
		SessionIndex:       s.sessionIndex,
		Scanning:           s.scanning,
		Refusals:           s.cfg.Senders.refusals,
		WorkClasses:        workClasses,
		Expire:             s.expire,
		RefreshQuarantines: s.refreshQuarantines,
		Serving:            s.serving,
		TicketKeys:         s.ticketKeys,
		UsageGauges:        s.usageGauges,
		Roles:              methodRoles,
		Methods:            methods(),
		ShortName:          shortName,
		IsSubscription:     isSubscription,
		IsAdministrative:   func(method string) bool { return isAdminMode(auditModes[method]) },
		AuditOutcome:       auditOutcome,
		ClientCertificate:  clientCertificate,
		Intercept:          s.intercept,
	})
}
