package server

import (
	"fmt"
	"net/http"
	"net/http/pprof" // #nosec G108 -- no port serves http.DefaultServeMux
	"strconv"
)

// maxProfileSeconds bounds a CPU profile, a delta profile or an execution trace.
const maxProfileSeconds = 300

// withPprof adds Go's profiles under /debug/pprof/ to the handler of the metrics port. It omits the command line,
// because the port has no authentication.
func withPprof(next http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", next)
	for path, handler := range map[string]http.HandlerFunc{"": pprof.Index, "profile": pprof.Profile, "trace": pprof.Trace} {
		mux.HandleFunc("GET /debug/pprof/"+path, func(w http.ResponseWriter, r *http.Request) {
			if seconds, err := strconv.ParseFloat(r.FormValue("seconds"), 64); err == nil && !(seconds <= maxProfileSeconds) {
				http.Error(w, fmt.Sprintf("seconds must be at most %d", maxProfileSeconds), http.StatusBadRequest)
				return
			}
			handler(w, r)
		})
	}
	return mux
}
