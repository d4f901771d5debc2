// Package gateway serves gRPC methods as HTTP/JSON, with their OpenAPI document and its viewers.
//
// It is a transport, like gRPC's own. It calls the generated method handlers with the server's interceptors, so a call
// passes the same request chain, and it charges what it reads and writes to the same admission controller. Its routes
// are those of the OpenAPI document. It knows no method by name and chooses no gRPC status code.
package gateway

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/stats"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenancy"
)

// A Chain is the request chain of the server. The errors that its functions return are gRPC statuses.
type Chain struct {
	Unary  func(ctx context.Context, fullMethod string, req any, handler grpc.UnaryHandler) (any, metadata.MD, error)
	Stream grpc.StreamServerInterceptor
	// Refuse reports a call that was not admitted.
	Refuse func(fullMethod string, err error) error
	// Status maps the error of a request that names no call.
	Status func(error) error
	// Failed, if not nil, gets the status of such a request before it is sent. ctx has the request's incoming metadata.
	Failed func(ctx context.Context, r *http.Request, err error)
	// DetachExport implements [Request.DetachExport].
	DetachExport func(ctx context.Context, ticket *admission.Ticket) (_ context.Context, done func())
}

// Config configures a Gateway.
type Config struct {
	Chain     Chain
	Admission *admission.Controller
	// MessageLimit returns the size limit of a method's requests in the protobuf wire format, in bytes.
	MessageLimit func(fullMethod string) int
	// StallTimeout bounds the wait for each message of a streamed request.
	StallTimeout time.Duration
	// Tracing records a span for each call; nil for none.
	Tracing stats.Handler
	Guard   Guard
	// RedocURL is where browsers load ReDoc from; empty for [DefaultRedocURL].
	RedocURL string
	// BasePath is stripped from requests that have it, and added to redirects. It must pass [CheckBasePath].
	BasePath string
}

// A Gateway is an HTTP handler. The context of a request must carry its [peer.Peer]. Register services and mount handlers
// before the first request.
type Gateway struct {
	cfg     Config
	routes  []*route
	methods map[string]method
	mounts  []mount
	apis    []mountedAPI
	// home is where `/` redirects.
	home string

	mu sync.Mutex
	// active counts the running handlers; none starts once closed is set.
	active sync.WaitGroup
	closed bool
}

// A method is a registered gRPC method. Either unary or stream is set.
type method struct {
	service any
	unary   grpc.MethodHandler
	stream  *grpc.StreamDesc
}

type mount struct {
	path    string
	handler http.Handler
}

// New returns a gateway with the routes of the OpenAPI document and no services.
func New(cfg Config) (*Gateway, error) {
	routes, err := documentedRoutes()
	if err != nil {
		return nil, err
	}
	g := &Gateway{cfg: cfg, routes: routes[:len(routes):len(routes)], methods: map[string]method{}, home: homePage}
	if cfg.BasePath != "" {
		g.home = "/" + homePage // a relative one would leave a base path that was written without its final slash
	}
	g.mountReference()
	return g, nil
}

// RegisterService implements grpc.ServiceRegistrar.
func (g *Gateway) RegisterService(desc *grpc.ServiceDesc, impl any) {
	for _, m := range desc.Methods {
		g.methods["/"+desc.ServiceName+"/"+m.MethodName] = method{service: impl, unary: m.Handler}
	}
	for _, s := range desc.Streams {
		g.methods["/"+desc.ServiceName+"/"+s.StreamName] = method{service: impl, stream: &s}
	}
}

// Mount serves a path, and everything below it, with a handler of its own. Requests pass the Host and Origin checks, and
// have the read and write timeouts of the HTTP server. The handler must bound the body and enter the chain itself.
func (g *Gateway) Mount(path string, h http.Handler) {
	g.mounts = append(g.mounts, mount{strings.TrimSuffix(path, "/"), h})
}

// MountHome is [Gateway.Mount] for the path that `/` redirects to.
func (g *Gateway) MountHome(path string, h http.Handler) {
	g.Mount(path, h)
	g.home = path
}

// Wait refuses further requests and returns when no handler is running. Close the HTTP server first.
func (g *Gateway) Wait() {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	g.active.Wait()
}

func (g *Gateway) enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.active.Add(1)
	}
	return !g.closed
}

// ServeHTTP implements http.Handler.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !g.enter() {
		panic(http.ErrAbortHandler)
	}
	defer g.active.Done()
	x := &exchange{gateway: g, w: w, r: stripBasePath(r, g.cfg.BasePath), control: http.NewResponseController(w)}
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if err := x.dispatch(); err != nil {
		x.fail(g.cfg.Chain.Status(err))
	}
}

// dispatch serves the request, or returns why it reaches no handler.
func (x *exchange) dispatch() (err error) {
	g, path := x.gateway, x.r.URL.Path
	if strings.HasPrefix(x.r.Header.Get("Content-Type"), "application/grpc") {
		x.w.Header().Set("Connection", "close")
		return refusal(graph.Precondition, ReasonGRPCOverHTTP,
			"gRPC needs an HTTP/2 connection of its own; this connection is HTTP/1 or began with a request that was not gRPC")
	}
	if answered, err := g.cfg.Guard.check(x.w, x.r); answered || err != nil {
		return err
	}
	for _, m := range g.mounts {
		if rest, ok := strings.CutPrefix(path, m.path); ok && (rest == "" || rest[0] == '/') {
			m.handler.ServeHTTP(prefixRedirects(x.w, g.cfg.BasePath), x.r.WithContext(tenancy.WithRequest(x.r.Context())))
			return nil
		}
	}
	if path == "/" && x.r.Method == http.MethodGet {
		redirect(x.w, g.cfg.BasePath+g.home)
		return nil
	}
	x.route, x.variables, err = findRoute(g.routes, x.r.Method, x.r.URL.EscapedPath())
	for _, api := range g.apis {
		if err != nil && strings.HasPrefix(path, api.prefix) && !errors.As(err, new(*wrongMethodError)) {
			return x.serveAPI(api.serve)
		}
	}
	if wrong := (*wrongMethodError)(nil); errors.As(err, &wrong) {
		x.w.Header().Set("Allow", wrong.allow)
	}
	if err != nil {
		return err
	}
	m, ok := g.methods[x.route.fullMethod]
	if !ok {
		return refusal(graph.Precondition, ReasonServiceDisabled, "this server does not offer %s", x.route.fullMethod)
	}
	return x.serve(m)
}
