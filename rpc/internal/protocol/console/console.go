// Package console serves the web console: server-rendered pages to monitor an application, read and review its
// traces, and operate the cluster.
//
// It is a client of the public API. Every read and write is a call with the credential of the signed-in user, so a page
// can do nothing that the API would refuse. It loads nothing from other hosts. Between requests it keeps only the work
// of the pages that call a model (work.go), and the results of the latest forms (form_once.go).
//
// This file lists the routes. The files page_*.go have the pages and their forms. The others have parts of pages, such
// as the filter bar, and the code that pages share.
package console

import (
	"context"
	"maps"
	"net/http"
	"strings"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/evaluation"
)

// Path is where the console must be mounted.
const Path = "/ui/"

const (
	// Recorded text cannot run or load anything: there is no inline script or style, and no other origin.
	contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; " +
		"media-src 'self' data:; connect-src 'self'; form-action 'self'; base-uri 'self'; frame-ancestors 'none'"
	// maxRendering bounds the pages that are built at once, and so their memory. Further requests wait.
	maxRendering = 16
)

// Config configures a console.
type Config struct {
	// Conn makes unary calls of the API. The context of a call derives from that of its HTTP request.
	Conn grpc.ClientConnInterface
	// Evaluation is the endpoint of the pages that call a model.
	Evaluation *evaluation.Endpoint
	// CookieKey returns the 32-byte key that encrypts cookies, which must be the same on every node, or nil while this
	// node has none.
	CookieKey func() []byte
	// AuthorizeWork checks that the caller of a context may spend tokens. NodeID names the node that does the work.
	AuthorizeWork func(context.Context) (Launcher, error)
	NodeID        string
	// BasePath is the prefix that browsers see before [Path], or "". The gateway strips it from requests and adds it to
	// redirects; the console adds it to links and cookies.
	BasePath string
	// Commands is the code that pages share with the command line.
	Commands Commands
	// TLS is true if the port is encrypted.
	TLS bool
	// OIDC offers single sign-on if its ClientID is not empty.
	OIDC   OIDCConfig
	Logger hclog.Logger
}

// isHTTPS reports whether the browser uses TLS, to this node or to a proxy in front of it.
func (c *Config) isHTTPS(r *http.Request) bool {
	return c.TLS || strings.HasPrefix(r.Header.Get("X-Forwarded-Proto"), "https")
}

// origin returns the scheme, host and base path under which the browser reaches the server.
func (c *Config) origin(r *http.Request) string {
	if c.isHTTPS(r) {
		return "https://" + r.Host + c.BasePath
	}
	return "http://" + r.Host + c.BasePath
}

type console struct {
	cfg Config
	*site
	rendering   chan struct{}
	fileReads   chan struct{}
	largeForms  chan struct{}
	transfers   chan struct{}
	signIn      *signIn
	work        workList
	submissions submissionList

	graph      graphgrpc.MemoryGraphServiceClient
	usage      graphgrpc.UsageServiceClient
	calls      graphgrpc.CallServiceClient
	keys       graphgrpc.KeyServiceClient
	provenance graphgrpc.ProvenanceServiceClient
	traces     graphgrpc.TraceServiceClient
	memories   graphgrpc.MemoryServiceClient
}

// New returns the handler of everything under [Path].
func New(cfg Config) (http.Handler, error) {
	site, err := embeddedSite()
	if err != nil {
		return nil, err
	}
	cfg.Conn = collectingConn{keyedConn{cfg.Conn}}
	c := &console{
		cfg: cfg, site: site, rendering: make(chan struct{}, maxRendering), signIn: newSignIn(cfg),
		graph: graphgrpc.NewMemoryGraphServiceClient(cfg.Conn), usage: graphgrpc.NewUsageServiceClient(cfg.Conn),
		calls: graphgrpc.NewCallServiceClient(cfg.Conn), keys: graphgrpc.NewKeyServiceClient(cfg.Conn),
		provenance: graphgrpc.NewProvenanceServiceClient(cfg.Conn), traces: graphgrpc.NewTraceServiceClient(cfg.Conn),
		memories:   graphgrpc.NewMemoryServiceClient(cfg.Conn),
		largeForms: make(chan struct{}, maxLargeForms), transfers: make(chan struct{}, maxTransfers),
		fileReads:   make(chan struct{}, maxFileReads),
		submissions: submissionList{byID: map[string]*submission{}},
	}
	routes := http.NewCrossOriginProtection().Handler(c.routes())
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", contentSecurityPolicy)
		h.Set("Referrer-Policy", "same-origin")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("X-DNS-Prefetch-Control", "off")
		h.Set("Cache-Control", "no-store")
		h.Del("Access-Control-Allow-Origin") // the CORS origins of the API do not extend to pages
		routes.ServeHTTP(w, r)
	}), nil
}

// A routeTable has the pages that need a sign-in, by method and by path under [Path].
type routeTable map[string]func(*visit) error

func (c *console) pageRoutes() routeTable {
	return routeTable{
		"GET {$}":                    c.firstPage,
		"GET health":                 c.healthPage,
		"GET changes":                c.changesPage,
		"GET traces":                 c.tracesPage,
		"POST traces":                submit(c.actOnTraces, c.tracesPage),
		"GET known-values":           c.knownValuesPage,
		"GET graph":                  func(v *visit) error { return agentGraphPage(c, v) },
		"GET review":                 c.reviewPage,
		"POST review":                submit(c.saveReview, c.reviewPage),
		"GET sessions":               c.sessionsPage,
		"GET sessions/{id}":          c.resolving("session", c.sessionPage),
		"GET sessions/{id}/graph":    c.resolving("session", c.sessionGraphPage),
		"POST sessions/{id}/restore": submit(c.restore, c.sessionPage),
		"POST sessions/{id}/rate":    submit(c.rate, c.sessionPage),
		"GET scores":                 c.scoresPage,
		"POST scores":                c.ruleForm,
		"GET quarantines":            c.quarantinesPage,
		"POST quarantines":           submit(c.addQuarantine, c.quarantinesPage),
		"GET quarantines/{id}":       c.quarantinePage,
		"POST quarantines/{id}/lift": submit(c.liftQuarantine, c.quarantinePage),
		"GET nodes/{id}":             c.resolving("", c.nodePage),
		"GET context/{id}":           c.contextPage,
		"GET context/{id}/diff":      c.contextDiffPage,
		"GET cache":                  c.cachePage,
		"GET why/{id}":               c.resolving("", c.whyPage),
		"GET traces/{id}":            c.resolvingTrace,
		"POST traces/{id}":           submit(c.saveReview, c.resolvingTrace),
		"GET search":                 c.searchPage,
		"POST search":                submit(c.actOnHits, c.searchPage),
		"GET memories":               c.memoriesPage,
		"POST memories":              submit(c.addMemory, c.memoriesPage),
		"GET memories/{id}":          c.memoryPage,
		"POST memories/{id}/correct": submit(c.correctMemory, c.memoryPage),
		"POST memories/{id}/pin":     submit(c.pinMemory, c.memoryPage),
		"POST memories/{id}/delete":  submit(c.deleteMemory, c.memoryPage),
		"GET calls":                  c.callsPage,
		"GET tool-calls":             c.toolCallsPage,
		"GET usage":                  c.usagePage,
		"GET senders":                c.sendersPage,
		"GET prompts":                c.promptsPage,
		"POST prompts":               submit(c.createPrompt, c.promptsPage),
		"GET prompt":                 c.promptPage,
		"POST prompt":                submit(c.editPrompt, c.promptPage),
		"GET cluster":                c.clusterPage,
		"GET audit":                  c.auditPage,
		"GET tenants":                c.tenantsPage,

		"GET try":    c.tryPage,
		"POST try":   c.submitTry,
		"GET cause":  c.planPage(c.planCause),
		"POST cause": c.planForm(c.planCause),
		"GET run":    c.planPage(c.planRun),
		"POST run":   c.planForm(c.planRun),

		"GET judge":      c.planPage(c.planJudge),
		"POST judge":     c.planForm(c.planJudge),
		"GET new-judge":  c.newJudgePage,
		"POST new-judge": submit(c.createJudge, c.newJudgePage),

		"GET datasets":                   c.datasetsPage,
		"POST datasets":                  submit(c.addToDataset, c.datasetsPage),
		"GET datasets/{id}":              c.datasetPage,
		"GET dataset-items/{id}":         c.datasetItemPage,
		"POST dataset-items/{id}/delete": submit(c.deleteDatasetItem, c.datasetItemPage),
		"GET dataset-runs":               c.runsPage,
		"GET dataset-results":            c.resultsPage,
	}
}

// managementRoutes edit and delete records, move files, and administer the tenant.
func (c *console) managementRoutes() routeTable {
	return routeTable{
		"GET datasets/{dataset}/new-item":  c.itemEditorPage,
		"POST datasets/{dataset}/new-item": submit(c.saveItem, c.itemEditorPage),
		"GET dataset-items/{id}/edit":      c.itemEditorPage,
		"POST dataset-items/{id}/edit":     submit(c.saveItem, c.itemEditorPage),
		"POST dataset-items/{id}/archive":  submit(c.archiveItem, c.datasetItemPage),
		"POST datasets/{id}/delete":        submit(c.deleteDataset, c.datasetPage),
		"POST dataset-runs/{id}/delete":    submit(c.deleteRun, c.runsPage),
		"POST sessions/{id}":               submit(c.scoreSession, c.sessionPage),
		"POST sessions/{id}/delete":        submit(c.deleteSession, c.sessionPage),

		"GET upload":          c.uploadPage,
		"POST upload":         c.transfer(submit(c.uploadItems, c.uploadPage)),
		"GET download/{list}": c.transfer(c.download),

		"GET settings":                   c.settingsPage,
		"POST settings":                  submit(c.createKey, c.settingsPage),
		"POST settings/keys/{id}/revoke": submit(c.revokeKey, c.settingsPage),
		"POST settings/score":            submit(c.saveDefinition, c.settingsPage),
		"POST settings/price":            submit(c.savePrice, c.settingsPage),
		"POST settings/pricing":          submit(c.savePricing, c.settingsPage),
		"GET erasures":                   c.erasuresPage,
		"POST erasures":                  c.erase,
		"GET erasures/{id}":              c.unlessDecided(c.undecidedPage),
		"POST erasures/{id}":             c.unlessDecided(submit(c.finishErasure, c.undecidedPage)),
		"GET erasures/{id}/kept":         c.keptPage,
		"GET erasures/{id}/receipt":      c.downloadReceipt,
	}
}

func (c *console) routes() *http.ServeMux {
	mux := http.NewServeMux()
	pages := c.pageRoutes()
	maps.Copy(pages, c.managementRoutes())
	for pattern, page := range pages {
		method, rest, _ := strings.Cut(pattern, " ")
		mux.Handle(method+" "+Path+rest, c.serve(c.signIn.require(page)))
		mux.Handle(method+" "+Path+"t/{tenant}/"+rest, c.serve(c.signIn.require(page)))
	}
	for _, base := range []string{Path, Path + "t/{tenant}/"} {
		mux.Handle("GET "+base+"files/{id}", c.serveWithin(c.fileReads, c.signIn.require(c.sendMedia)))
	}
	mux.Handle("GET "+Path, c.serve(c.signIn.require(func(*visit) error {
		return &pageError{http.StatusNotFound, "There is no page at this address."}
	})))
	mux.Handle("GET "+signInPath, c.serve(c.signIn.page))
	mux.Handle("POST "+signInPath, c.serve(c.signIn.submitKey))
	mux.Handle("POST "+Path+"signout", c.serve(c.signIn.signOut))
	mux.Handle("GET "+Path+"oidc/start", c.serve(c.signIn.startOIDC))
	mux.Handle("GET "+callbackPath, c.serve(c.signIn.finishOIDC))
	mux.HandleFunc("GET "+Path+"static/{name}", func(w http.ResponseWriter, r *http.Request) {
		// A node of another release must not have its file cached under this version.
		if r.URL.RawQuery == c.assetVersion {
			w.Header().Set("Cache-Control", "max-age=31536000, immutable")
		}
		// #nosec G703 -- the files are embedded, and ServeFileFS refuses a path with ".."
		http.ServeFileFS(w, r, embedded, "static/"+r.PathValue("name"))
	})
	return mux
}
