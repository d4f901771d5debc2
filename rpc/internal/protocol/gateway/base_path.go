package gateway

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
)

const maxBasePathBytes = 200

var (
	// basePathPattern allows only what needs no escaping in a URL, a cookie, HTML or JSON, and no dot segment.
	basePathPattern = regexp.MustCompile(`^(/[\w~-][\w.~-]*)*$`)
	// ownPath matches what the server serves. A base path must differ from it, or a request that a proxy has stripped could
	// not be distinguished from one that it has not.
	ownPath = regexp.MustCompile(`^/(v1|ui|mcp|api/public|project|swagger|redoc|openapi\.json)(/|$)`)
)

// CheckBasePath returns an error unless path can be [Config.BasePath].
func CheckBasePath(path string) error {
	if len(path) > maxBasePathBytes || !basePathPattern.MatchString(path) {
		return fmt.Errorf("base path %.100q must be a path such as /graph, of at most %d bytes, whose segments have only "+
			"letters, digits and -._~ and do not begin with a dot", path, maxBasePathBytes)
	}
	if own := ownPath.FindString(path); own != "" {
		return fmt.Errorf("base path %q must not begin with %s, which the server itself serves", path, own)
	}
	return nil
}

// stripBasePath returns the request without the base path. A request that lacks it, because it comes from a proxy that
// strips it or from a direct caller, is returned unchanged.
func stripBasePath(r *http.Request, base string) *http.Request {
	if base == "" || !strings.HasPrefix(r.URL.EscapedPath()+"/", base+"/") || ownPath.MatchString(r.URL.Path) {
		return r
	}
	stripped, u := *r, *r.URL
	u.Path = strings.TrimPrefix(u.Path, base)
	u.RawPath = strings.TrimPrefix(u.RawPath, base)
	if u.Path == "" {
		u.Path = "/"
	}
	stripped.URL = &u
	return &stripped
}

// A redirectPrefixer adds the base path to a redirect to an absolute path, including those that net/http makes by itself.
type redirectPrefixer struct {
	http.ResponseWriter
	base string
}

func prefixRedirects(w http.ResponseWriter, base string) http.ResponseWriter {
	if base == "" {
		return w
	}
	return redirectPrefixer{w, base}
}

func (w redirectPrefixer) WriteHeader(code int) {
	if location := w.Header().Get("Location"); strings.HasPrefix(location, "/") {
		w.Header().Set("Location", w.base+location)
	}
	w.ResponseWriter.WriteHeader(code)
}

// Unwrap serves [http.ResponseController].
func (w redirectPrefixer) Unwrap() http.ResponseWriter { return w.ResponseWriter }
