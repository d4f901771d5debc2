package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/timetext"
)

const (
	pageTimeout = 25 * time.Second
	// versionHeader carries the version of a live page when the script asks whether it has changed.
	versionHeader = "Console-Version"
)

// A visit is one request for a page. It is also the root value of the page's template.
type visit struct {
	w     http.ResponseWriter
	r     *http.Request
	query url.Values
	// readParams holds each [parameter] that the page has read. The parts of a page may load concurrently.
	readParams sync.Map
	// ctx carries the credential and the tenant.
	ctx  context.Context
	zone *time.Location
	// selected has the parameters of the selection, on a page that takes one.
	selected    url.Values
	definitions definitionReader
	ownJudges   func() []*pb.Prompt
	submissions *submissionList
	warnings    warningList
	// omitsExperiments is true if the selection leaves them out by default.
	omitsExperiments bool

	// origin is the URL of the server, as the browser reaches it.
	origin   string
	template string
	code     int

	// Base is what relative links start from: [Path], followed by the tenant if the URL names one.
	Base, Assets, Theme string
	// BasePath is [Config.BasePath]. Neither Base nor the URL of the request includes it.
	BasePath string
	// Who is nil before sign-in. HasCookie is false for a user who needed none.
	Who       *pb.WhoAmIResponse
	HasCookie bool
	// OffersFiles is true if the server can take uploads and write downloads.
	OffersFiles bool
	// Section is the current entry of the navigation.
	Section, Title string
	// Version is not empty on a page that updates itself.
	Version string
	// Refusal says why the form that was sent from this page failed.
	Refusal string
	// Notice says what that form did, if it succeeded and the page stays. Its ID is a URL.
	Notice *reference
	// ListPeriod is nil unless the page is a list with a period.
	ListPeriod *listPeriod
	// StoppedEarly is true if the server ended the page of a list before it was full.
	StoppedEarly bool
	// Cuts say which lists of the page are incomplete.
	Cuts []string
	Data any
}

// A pageError is a refusal by the console itself.
type pageError struct {
	code    int
	message string
}

func (e *pageError) Error() string { return e.message }

func badRequest(format string, args ...any) error {
	return &pageError{http.StatusBadRequest, fmt.Sprintf(format, args...)}
}

// explain returns the HTTP status and the message of an error of the console or the API.
func explain(err error) (code int, message string) {
	if e := (*pageError)(nil); errors.As(err, &e) {
		return e.code, e.message
	}
	st := status.Convert(err)
	return runtime.HTTPStatusFromCode(st.Code()), st.Message()
}

func hasStatus(err error, code int) bool {
	got, _ := explain(err)
	return got == code
}

// problem returns the message of an error, or "" for nil.
func problem(err error) string {
	_, message := explain(err)
	return message
}

// serve runs a page function, which either calls [visit.show], or answers by itself, or returns an error.
func (c *console) serve(page func(*visit) error) http.HandlerFunc {
	return c.serveWithin(c.rendering, page)
}

// serveWithin is serve for a page that waits for one of the given slots.
func (c *console) serveWithin(slots chan struct{}, page func(*visit) error) http.HandlerFunc {
	return c.withForm(func(w http.ResponseWriter, r *http.Request, formErr error) {
		ctx, cancel := context.WithTimeout(r.Context(), pageTimeout)
		defer cancel()
		v := &visit{
			w: w, r: r, query: r.URL.Query(), zone: zoneOf(r), Base: Path, Assets: c.assetVersion, Theme: cookieValue(r, themeCookie),
			ctx: metadata.AppendToOutgoingContext(ctx, "user-agent", "memory-graph-console"), BasePath: c.cfg.BasePath,
			origin: c.cfg.origin(r), OffersFiles: c.cfg.Commands.hasFiles(), submissions: &c.submissions,
		}
		v.ctx = paging.WithoutBudget(context.WithValue(v.ctx, warningsKey{}, &v.warnings))
		v.definitions = newDefinitionReader(v, c.cfg)
		v.ownJudges = sync.OnceValue(func() []*pb.Prompt { return c.readOwnJudges(v) })
		body, err := c.render(v, slots, func(v *visit) error {
			if formErr != nil {
				return formErr
			}
			return page(v)
		})
		if err != nil {
			c.cfg.Logger.Warn("cannot render a console page", "page", v.template, "error", err)
			http.Error(w, "cannot render this page; try again, and see the node's log", http.StatusServiceUnavailable)
		} else if body != nil {
			w.Header().Set("Content-Type", "text/html; charset=utf-8")
			w.WriteHeader(cmp.Or(v.code, http.StatusOK))
			_, _ = w.Write(body) // it fails only if the client is gone
		}
	})
}

func (c *console) render(v *visit, slots chan struct{}, page func(*visit) error) ([]byte, error) {
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	case <-v.ctx.Done():
		return nil, v.ctx.Err()
	}
	err := badRequest("The address is not valid UTF-8.")
	if query, _ := url.QueryUnescape(v.r.URL.RawQuery); utf8.ValidString(v.r.URL.Path + query) {
		err = v.overrideZone()
	}
	if err == nil && v.lacksZone() {
		return nil, v.redirect(v.withParams("time_zone", v.Zone()))
	}
	if err == nil {
		err = page(v)
	}
	if err != nil {
		v.showError(err)
	}
	if v.template == "" {
		return nil, nil
	}
	return c.site.renderPage(v)
}

// show selects the template and its data. It returns nil, for the page function to return.
func (v *visit) show(template, title string, data any) error {
	v.template = template
	v.Title = title
	v.Data = data
	return nil
}

func (v *visit) showError(err error) {
	code, message := explain(err)
	title := "This page is unavailable"
	advice := "Reload in a moment. If it keeps failing, run memory-graph doctor."
	switch code {
	case http.StatusNotFound:
		title, advice = "Not found", "It may have been deleted or archived, or it may belong to another tenant."
	case http.StatusForbidden:
		title, advice = "Not allowed", "Sign in with another credential, or ask an administrator for one."
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge:
		title, advice = "This request cannot be served", "Go back and correct it."
	}
	offersDays := v.offersShorterPeriod(code)
	if offersDays {
		title = "This page took too long"
		advice = "Choose a shorter period, or add a filter."
	}
	v.code = code
	v.Version = ""
	v.template = "error"
	v.Title = title
	v.Data = struct {
		Message, Advice string
		OffersDays      bool
		Filters         *filterBar
	}{message, advice, offersDays, v.filtersToCorrect()}
}

func (v *visit) redirect(location string) error {
	http.Redirect(v.w, v.r, location, http.StatusSeeOther)
	return nil
}

// unchanged makes the page live. It answers, and returns true, if the browser already shows this version.
func (v *visit) unchanged(version string) bool {
	v.Version = version
	if v.r.Header.Get(versionHeader) != version {
		return false
	}
	v.w.WriteHeader(http.StatusNoContent)
	return true
}

// readLocally makes further reads skip the round trip to the leader. Call it after a linearizable read: this node is
// then at least as fresh as the request.
func (v *visit) readLocally() {
	v.ctx = withLocalReads(v.ctx)
}

// pageCtx is for a list that may stop early, because the page says so and links to the rest. With v.ctx, none does.
func (v *visit) pageCtx() context.Context { return paging.WithBudget(v.ctx, paging.DefaultBudget) }

func withLocalReads(ctx context.Context) context.Context {
	const key = "memory-graph-consistency"
	if md, _ := metadata.FromOutgoingContext(ctx); len(md[key]) > 0 { // the API refuses a repeated header
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, key, "local")
}

// Root returns [Path] as the browser sees it.
func (v *visit) Root() string { return v.BasePath + Path }

// A parameter is one pair of the query string.
type parameter struct{ name, value string }

// Param returns the first value of a parameter of the query string.
func (v *visit) Param(name string) string {
	value := v.query.Get(name)
	v.readParams.Store(parameter{name, value}, true)
	return value
}

// Params returns the whole query string.
func (v *visit) Params() url.Values { return v.query }

// With returns the URL of this page with some parameters replaced, given as names and values. "" removes one.
func (v *visit) With(pairs ...any) string { return v.BasePath + v.withParams(pairs...) }

// withParams is [visit.With] without the base path, for a redirect.
func (v *visit) withParams(pairs ...any) string {
	query := v.r.URL.Query()
	for i := 0; i+1 < len(pairs); i += 2 {
		name, value := fmt.Sprint(pairs[i]), fmt.Sprint(pairs[i+1])
		if query.Set(name, value); value == "" {
			query.Del(name)
		}
	}
	return (&url.URL{Path: v.r.URL.Path, RawPath: v.r.URL.RawPath, RawQuery: query.Encode()}).String()
}

// setParams changes the address from which the links of the page derive, as [visit.With] does for one link.
func (v *visit) setParams(pairs ...any) {
	_, query, _ := strings.Cut(v.withParams(pairs...), "?")
	v.r = v.r.Clone(v.r.Context())
	v.r.URL.RawQuery = query
	v.query = v.r.URL.Query()
}

// Can reports whether the user has a role or a higher one. It only decides what is offered; the API enforces roles.
func (v *visit) Can(role string) bool { return hasRole(v.Who, role) }

func hasRole(who *pb.WhoAmIResponse, role string) bool {
	roles := []string{"reader", "writer", "admin", "operator"}
	return slices.Index(roles, who.GetRole()) >= slices.Index(roles, role)
}

// needsRole refuses a page that is only a form, or work that precedes the API's own check.
func (v *visit) needsRole(role string) error {
	if !v.Can(role) {
		return &pageError{http.StatusForbidden, "This needs the role " + role + "."}
	}
	return nil
}

// number returns a parameter that must be a whole number, or fallback if it is absent.
func (v *visit) number(name string, fallback int) (int, error) {
	if v.Param(name) == "" {
		return fallback, nil
	}
	n, err := strconv.ParseUint(v.Param(name), 10, 30)
	if err != nil {
		return 0, badRequest("%s must be a whole number, not %.40q.", name, v.Param(name))
	}
	return int(n), nil
}

// noteCut adds a note to the page that one of its lists is incomplete.
func (v *visit) noteCut(format string, args ...any) {
	if note := fmt.Sprintf(format, args...); !slices.Contains(v.Cuts, note) {
		v.Cuts = append(v.Cuts, note)
	}
}

// Zone returns the name of the zone in which times are shown.
func (v *visit) Zone() string { return v.zone.String() }

// A moment is a time as the template "time" shows it.
type moment struct{ Short, Full, ISO string }

// When returns a time with its date, and with its hour if it is recent, or else with its year.
func (v *visit) When(t *timestamppb.Timestamp) moment {
	return v.moment(t, shortLayout(t.AsTime().In(v.zone), time.Now().In(v.zone)))
}

func shortLayout(t, now time.Time) string {
	const halfYear = 182 * 24 * time.Hour
	if t.Year() == now.Year() || now.Sub(t).Abs() < halfYear {
		return "Jan 2, 15:04"
	}
	return "Jan 2, 2006"
}

// Exactly returns a time to the second.
func (v *visit) Exactly(t *timestamppb.Timestamp) moment { return v.moment(t, "Jan 2, 2006, 15:04:05") }

func (v *visit) moment(t *timestamppb.Timestamp, layout string) moment {
	if t == nil {
		return moment{}
	}
	local := t.AsTime().In(v.zone)
	return moment{local.Format(layout), local.Format("Mon, Jan 2, 2006, 15:04:05.000 MST"), local.Format(time.RFC3339)}
}

// zoneOf returns the browser's time zone, which the script stores in a cookie, or UTC.
func zoneOf(r *http.Request) *time.Location {
	if zone, err := timetext.LoadZone(cookieValue(r, zoneCookie)); err == nil {
		return zone
	}
	return time.UTC
}

// lacksZone reports whether the address has times that only this browser's cookie puts into a zone. Such an address
// would select something else if it were shared. That of a work must stay as it is, because it identifies the work.
func (v *visit) lacksZone() bool {
	hasTimes := hasValue(v.query, timeParameters...) || hasValue(v.query, "since")
	takesBrowsersZone := v.Param("time_zone") == "" && cookieValue(v.r, zoneCookie) != ""
	return v.r.Method == http.MethodGet && hasTimes && takesBrowsersZone && !v.query.Has("work")
}

// overrideZone replaces the browser's time zone by the parameter time_zone, if that is set.
func (v *visit) overrideZone() error {
	name := v.Param("time_zone")
	if name == "" {
		return nil
	}
	zone, err := timetext.LoadZone(name)
	if err != nil {
		return badRequest("time_zone %v.", err)
	}
	v.zone = zone
	return nil
}
