// Package langfuse serves the part of Langfuse's public API that its SDKs use.
//
// It translates each request into calls of our own API, which pass the request chain with the caller's credential. It
// reads no store and keeps nothing between requests. docs/record/langfuse.md lists the routes, and links to the differences.
package langfuse

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/gateway"
)

// Path is where the API is served.
const Path = "/api/public"

// Config configures an API.
type Config struct {
	// BasePath is the prefix of the URLs that clients are given, or "".
	BasePath string
	// Conn makes calls through the request chain.
	Conn grpc.ClientConnInterface
	// ShareRead returns a context whose calls take one read index and one snapshot, with the index of traces if indexed.
	ShareRead func(ctx context.Context, indexed bool) (_ context.Context, release func())
	// Secret returns a secret that all nodes share, or nil until this one has joined a cluster.
	Secret func() []byte
	Clock  func() time.Time
	// Deny returns the error PERMISSION_DENIED.
	Deny func(message string) error
	// TLS is true if the API port has TLS.
	TLS     bool
	Version string
}

// An API serves the routes.
type API struct {
	cfg  Config
	conn grpc.ClientConnInterface
	// routes need a credential, and open routes do not.
	routes, open []route
}

// A route is a method and a path below [Path], and its handler. `{x}` matches one segment. `{x...}` matches one or
// more, because Python 2 does not escape the slashes in a name. The handler's value is sent as JSON with status 200,
// unless it is a [withStatus] or a [gateway.Reply].
type route struct {
	pattern string
	handle  func(*request) (any, error)
}

// indexedRoutes matches the routes that read the index of traces. The others do not wait while it is being built.
var indexedRoutes = regexp.MustCompile(`/(traces|observations|sessions|scores$|experiment-items)`)

// withStatus is a reply with a status other than 200.
type withStatus struct {
	status int
	value  any
}

// New returns the API.
func New(cfg Config) *API {
	a := &API{cfg: cfg, conn: cfg.Conn}
	a.open = []route{{"GET /health", a.health}, {"PUT " + contentPath, a.uploadMedia}, {"GET " + contentPath, a.downloadMedia}}
	a.routes = slices.Concat(
		[]route{{"GET /projects", a.listProjects}, {"POST /ingestion", a.ingest}},
		a.promptRoutes(), a.datasetRoutes(),
		a.traceRoutes(), a.scoreRoutes(), a.mediaRoutes(),
	)
	return a
}

// Serve answers a request.
func (a *API) Serve(sent *gateway.Request) (gateway.Reply, error) {
	ctx := paging.WithoutBudget(sent.Context()) // a page number stands for a full page
	r := &request{sent: sent, ctx: ctx, query: sent.URL.Query(), clock: a.cfg.Clock}
	value, err := a.dispatch(r)
	if err != nil {
		return gateway.Reply{}, err
	}
	reply := gateway.Reply{Status: http.StatusOK, ContentType: "application/json"}
	switch v := value.(type) {
	case gateway.Reply:
		return v, nil
	case object:
		if meta, ok := v["meta"].(object); ok && len(r.warnings) > 0 {
			slices.Sort(r.warnings)
			meta["warnings"] = slices.Compact(r.warnings)
		}
	case withStatus:
		reply.Status, value = v.status, v.value
	}
	if reply.Status != http.StatusNoContent {
		reply.Body, err = json.Marshal(value)
	}
	return reply, err
}

func (a *API) dispatch(r *request) (any, error) {
	if found := r.find(a.open); found != nil {
		return found.handle(r)
	}
	caller, err := graphgrpc.NewKeyServiceClient(a.conn).WhoAmI(r.ctx, &pb.WhoAmIRequest{})
	if err != nil {
		return nil, err
	}
	r.project = caller.Tenant
	if found := r.find(a.routes); found != nil {
		if r.sent.Method == http.MethodGet {
			ctx, release := a.cfg.ShareRead(r.ctx, indexedRoutes.MatchString(found.pattern))
			defer release()
			r.ctx = ctx
		}
		return found.handle(r)
	}
	return nil, &graph.Error{Kind: graph.NotFound, Reason: gateway.ReasonNoRoute, Message: fmt.Sprintf(
		"%.10s %.200s is not supported: LLM Memory Graph implements only a part of Langfuse's API, listed in docs/record/langfuse.md",
		r.sent.Method, r.sent.URL.EscapedPath())}
}

// find returns the first route that matches, or nil, and sets the variables of the request.
func (r *request) find(routes []route) *route {
	path := strings.TrimSuffix(strings.TrimPrefix(r.sent.URL.EscapedPath(), Path), "/")
	segments := strings.Split(r.sent.Method+" "+path, "/")
	for i := range routes {
		r.variables = match(strings.Split(routes[i].pattern, "/"), segments)
		if r.variables != nil {
			return &routes[i]
		}
	}
	return nil
}

// match returns the variables of a pattern, or nil if the segments do not match it.
func match(pattern, segments []string) map[string]string {
	switch {
	case len(pattern) == 0 && len(segments) == 0:
		return map[string]string{}
	case len(pattern) == 0 || len(segments) == 0:
		return nil
	}
	name, isVariable := strings.CutPrefix(strings.TrimSuffix(pattern[0], "}"), "{")
	name, isMany := strings.CutSuffix(name, "...")
	if !isVariable && name != segments[0] {
		return nil
	}
	for n := 1; n == 1 || isMany && n <= len(segments); n++ {
		if variables := match(pattern[1:], segments[n:]); variables != nil {
			if isVariable {
				variables[name], _ = url.PathUnescape(strings.Join(segments[:n], "/")) // net/http has checked it
			}
			return variables
		}
	}
	return nil
}

// Pages redirects the addresses that SDKs give to the pages of traces, below /project, to the console.
func Pages() http.Handler {
	pages := http.NewServeMux()
	pages.HandleFunc("GET /project/{project}/traces/{id...}", func(w http.ResponseWriter, r *http.Request) {
		// #nosec G710 -- the target is a fixed local path with one escaped segment
		http.Redirect(w, r, tracePage(r.PathValue("id")), http.StatusFound)
	})
	return pages
}

func tracePage(id string) string { return "/ui/traces/" + url.PathEscape(id) }

func (a *API) health(*request) (any, error) {
	return object{"status": "OK", "version": a.cfg.Version}, nil
}

// listProjects returns the caller's tenant as its only project.
func (a *API) listProjects(r *request) (any, error) {
	organization := object{"id": "memory-graph", "name": "LLM Memory Graph"}
	project := object{"id": r.project, "name": r.project, "organization": organization, "metadata": object{}}
	return object{"data": []object{project}}, nil
}
