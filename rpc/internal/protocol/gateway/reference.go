package gateway

import (
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/swaggest/swgui/v5/static"

	"github.com/globalbusinessadvisors/llm-memory-graph/proto/openapi"
)

const (
	// DefaultRedocURL serves bundles/redoc.standalone.js of the npm package redoc, whose hash is redocIntegrity.
	DefaultRedocURL = "https://cdn.jsdelivr.net/npm/redoc@2.5.4/bundles/redoc.standalone.js"
	redocIntegrity  = "sha384-w447zOpYfw/1Tv/5AK9NfHTlQIqE3RVR6KY62jCyy9zNDgO64cMwGGP1Fj0zJVf5"

	// homePage is where `/` redirects by default.
	homePage = "swagger"
)

// The pages use relative URLs, so that they also work below a proxy's path prefix.
const (
	pageHead = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>LLM Memory Graph API</title>
<link rel="icon" href="data:,">
`
	swaggerScript = `SwaggerUIBundle({url: "openapi.json", dom_id: "#api", deepLinking: true, validatorUrl: null});`
	swaggerPage   = pageHead + `<link rel="stylesheet" href="swagger/swagger-ui.css">
<div id="api"></div>
<script src="swagger/swagger-ui-bundle.js"></script>
<script>` + swaggerScript + "</script>\n"
	redocPage = pageHead + `<redoc spec-url="openapi.json"><p>Loading ReDoc from %[1]s. If this text stays, set REDOC_URL on the
server to a copy that this browser can reach, or use <a href="swagger">Swagger UI</a>, which works offline.</p></redoc>
<script src="%[1]s" integrity="` + redocIntegrity + `" crossorigin="anonymous"></script>
`
	// pagePolicy lets a page contact only this server, and keeps other sites from framing it. It ends with the sources of
	// scripts.
	pagePolicy = "default-src 'self'; img-src 'self' data:; style-src 'self' 'unsafe-inline'; worker-src blob:; " +
		"frame-ancestors 'none'; base-uri 'none'; script-src 'self' "
)

// CheckRedocURL returns an error unless text is empty, an HTTP URL or an absolute path.
func CheckRedocURL(text string) error {
	if text == "" || isRedocURL(text) {
		return nil
	}
	return fmt.Errorf("ReDoc URL %q must be an http or https URL, or an absolute path", text)
}

func isRedocURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil || strings.ContainsAny(u.Host, ";,'") {
		return false
	}
	isHTTP := u.Host != "" && (u.Scheme == "http" || u.Scheme == "https")
	isAbsolutePath := u.Host+u.Scheme == "" && strings.HasPrefix(text, "/")
	return isHTTP || isAbsolutePath
}

// mountReference serves the OpenAPI document and its viewers. They need no credential: they are the same on every server of a
// release, and a browser cannot add a header when it opens a page.
func (g *Gateway) mountReference() {
	redoc := cmp.Or(g.cfg.RedocURL, DefaultRedocURL)
	redocSource := ""
	if u, err := url.Parse(redoc); err == nil && u.Host != "" {
		redocSource = u.Scheme + "://" + u.Host
	}
	hash := sha256.Sum256([]byte(swaggerScript))
	files := map[string]http.HandlerFunc{
		"/openapi.json":                 serveText(jsonType, documentBelow(g.cfg.BasePath)),
		"/swagger":                      servePage(swaggerPage, "'sha256-"+base64.StdEncoding.EncodeToString(hash[:])+"'"),
		"/swagger/":                     func(w http.ResponseWriter, _ *http.Request) { redirect(w, "../swagger") },
		"/swagger/swagger-ui.css":       serveAsset("text/css; charset=utf-8", "swagger-ui.css.gz"),
		"/swagger/swagger-ui-bundle.js": serveAsset("text/javascript; charset=utf-8", "swagger-ui-bundle.js.gz"),
		"/redoc":                        servePage(fmt.Sprintf(redocPage, html.EscapeString(redoc)), redocSource),
		"/redoc/":                       func(w http.ResponseWriter, _ *http.Request) { redirect(w, "../redoc") },
	}
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		x := &exchange{gateway: g, w: w, r: r, control: http.NewResponseController(w)}
		switch serve := files[r.URL.Path]; {
		case serve == nil:
			x.fail(g.cfg.Chain.Status(noRoute(r.URL.EscapedPath())))
		case r.Method != http.MethodGet && r.Method != http.MethodHead:
			w.Header().Set("Allow", "GET, HEAD")
			x.fail(g.cfg.Chain.Status(wrongMethod(r.Method, r.URL.Path, "GET")))
		default:
			serve(w, r)
		}
	})
	for _, path := range []string{"/openapi.json", "/swagger", "/redoc"} {
		g.Mount(path, handler)
	}
}

// documentBelow returns the OpenAPI document with the base path as the URL of its server.
func documentBelow(base string) string {
	return strings.Replace(openapi.JSON(), `"url": "/"`, `"url": "`+cmp.Or(base, "/")+`"`, 1)
}

// redirect keeps the location relative, unlike http.Redirect.
func redirect(w http.ResponseWriter, location string) {
	w.Header().Set("Location", location)
	w.WriteHeader(http.StatusFound)
}

func serveText(contentType, text string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", contentType)
		_, _ = io.WriteString(w, text) // it fails only if the client is gone
	}
}

func servePage(page, scriptSource string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Security-Policy", pagePolicy+scriptSource)
		serveText("text/html; charset=utf-8", page)(w, r)
	}
}

// serveAsset serves a file of Swagger UI, which its module stores compressed.
func serveAsset(contentType, name string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		file, err := static.FS.Open(name)
		if err != nil {
			panic(err) // the name is a constant
		}
		var content io.Reader = file
		if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
			w.Header().Set("Content-Encoding", "gzip")
		} else if content, err = gzip.NewReader(file); err != nil {
			panic(err)
		}
		w.Header().Set("Content-Type", contentType)
		w.Header().Add("Vary", "Accept-Encoding")
		w.Header().Set("Cache-Control", "max-age=3600")
		// #nosec G110 -- the content is embedded in the binary
		_, _ = io.Copy(w, content) // it fails only if the client is gone
	}
}
