package gateway

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// A Guard keeps web pages from using a visitor's browser to call the server.
//
// A page on another site can send requests without reading the replies; the Origin check refuses them. It can also point
// its own DNS name at the server and so become same-origin; the Host check refuses that.
type Guard struct {
	// Open is true if the server accepts callers without a credential. Only then is Host checked.
	Open bool
	// AllowedHosts are accepted beside IP addresses and localhost: names, `*.domain`, or `*` for any.
	AllowedHosts []string
	// CORSOrigins may call the server from a browser: `scheme://host[:port]`, or `*` for any.
	CORSOrigins []string
}

const (
	corsMethods        = "GET, POST, PUT, PATCH, DELETE"
	corsExposedHeaders = "Retry-After, memory-graph-revision, memory-graph-lineage, memory-graph-last-event"
	corsMaxAgeSeconds  = "600"
)

var hostPattern = regexp.MustCompile(`^(\*|(\*\.)?[\w-]+(\.[\w-]+)*\.?(:\d+)?)$`)

// Validate reports every problem at once.
func (g Guard) Validate() error {
	var problems []error
	for _, host := range g.AllowedHosts {
		if _, err := netip.ParseAddr(hostName(host)); err != nil && !hostPattern.MatchString(host) {
			problems = append(problems, fmt.Errorf("allowed host %q must be a name, *.domain or *, without a scheme", host))
		}
	}
	for _, origin := range g.CORSOrigins {
		if origin != "*" && !isOrigin(origin) {
			problems = append(problems, fmt.Errorf("CORS origin %q must be scheme://host[:port] or *", origin))
		}
	}
	return errors.Join(problems...)
}

// check refuses a request, or sets the CORS headers of its reply. answered is true for a CORS preflight request.
func (g Guard) check(w http.ResponseWriter, r *http.Request) (answered bool, err error) {
	if g.Open && !g.allowsHost(hostName(r.Host)) {
		return false, refusal(graph.Precondition, ReasonHost, "this server has no credentials, so it does not answer to the "+
			"host name %.100q; add the name to HTTP_ALLOWED_HOSTS, or use an IP address", hostName(r.Host))
	}
	h, origin := w.Header(), r.Header.Get("Origin")
	if len(g.CORSOrigins) > 0 {
		h.Add("Vary", "Origin")
	}
	if origin == "" || !g.allowsOrigin(origin) {
		if isCrossOrigin(r) && (g.Open || !hasBearer(r)) {
			return false, refusal(graph.Precondition, ReasonOrigin,
				"requests from web pages of another origin (%.100q) are refused; add it to HTTP_CORS_ORIGINS", origin)
		}
		return false, nil
	}
	h.Set("Access-Control-Allow-Origin", origin)
	if r.Method != http.MethodOptions || r.Header.Get("Access-Control-Request-Method") == "" {
		h.Set("Access-Control-Expose-Headers", corsExposedHeaders)
		return false, nil
	}
	h.Set("Access-Control-Allow-Methods", corsMethods)
	h["Access-Control-Allow-Headers"] = r.Header.Values("Access-Control-Request-Headers")
	h.Set("Access-Control-Max-Age", corsMaxAgeSeconds)
	w.WriteHeader(http.StatusNoContent)
	return true, nil
}

// hostName returns a host without its port, brackets and final dot, in lower case.
func hostName(host string) string {
	if _, err := netip.ParseAddr(host); err == nil {
		return host
	}
	return strings.ToLower(strings.TrimSuffix((&url.URL{Host: host}).Hostname(), "."))
}

// allowsHost accepts the configured names, and those that an outsider's DNS server cannot resolve.
func (g Guard) allowsHost(name string) bool {
	_, err := netip.ParseAddr(name)
	isAddress := err == nil
	isLocalName := name == "localhost" || strings.HasSuffix(name, ".localhost") || name == "host.docker.internal"
	if isAddress || name == "" || isLocalName {
		return true
	}
	return slices.ContainsFunc(g.AllowedHosts, func(allowed string) bool {
		suffix, wildcard := strings.CutPrefix(hostName(allowed), "*")
		return name == suffix || wildcard && strings.HasSuffix(name, suffix)
	})
}

// normalOrigin returns an origin as browsers write it.
func normalOrigin(origin string) string {
	origin = strings.ToLower(strings.TrimSuffix(origin, "/"))
	if strings.HasPrefix(origin, "https:") {
		return strings.TrimSuffix(origin, ":443")
	}
	return strings.TrimSuffix(origin, ":80")
}

func (g Guard) allowsOrigin(origin string) bool {
	return slices.ContainsFunc(g.CORSOrigins, func(allowed string) bool { return allowed == "*" || normalOrigin(allowed) == origin })
}

// isCrossOrigin reports whether a page of another origin made the request. Following a link to a page does not count.
func isCrossOrigin(r *http.Request) bool {
	switch site, origin := r.Header.Get("Sec-Fetch-Site"), r.Header.Get("Origin"); {
	case site == "same-origin": // also behind a proxy that rewrites Host
		return false
	case origin != "":
		_, host, _ := strings.Cut(origin, "://")
		return host == "" || !strings.EqualFold(host, r.Host)
	case site == "" || site == "none":
		return false
	default:
		return r.Method != http.MethodGet || r.Header.Get("Sec-Fetch-Dest") != "document" || strings.HasPrefix(r.URL.Path, "/v1/")
	}
}

// hasBearer reports whether the request has a credential that a browser never adds by itself, unlike a client certificate.
func hasBearer(r *http.Request) bool {
	scheme, _, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	return strings.EqualFold(scheme, "Bearer")
}

// isOrigin reports whether text has the form scheme://host[:port], without a wildcard.
func isOrigin(text string) bool {
	u, err := url.Parse(normalOrigin(text))
	if err != nil || u.Host == "" || strings.Contains(text, "*") {
		return false
	}
	return u.Scheme+"://"+u.Host == normalOrigin(text)
}
