package router

import (
	"fmt"
	"net/http"
	"path"
)

// HealthHandler returns an HTTP handler for health probes. It can be mounted under any prefix,
// because it reads only the last element of the path:
//
//   - /healthz and /livez report [Router.Live].
//   - /readyz reports [Router.Ready].
//
// The handler answers GET and HEAD with status 200 or 503. A response says only which check failed,
// because error details could reveal addresses or credentials.
func (r *Router) HealthHandler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		var probe func() error
		switch path.Base(request.URL.Path) {
		case "healthz", "livez":
			probe = r.Live
		case "readyz":
			probe = func() error { return r.Ready(request.Context()) }
		default:
			http.Error(w, "not found; use /healthz, /livez or /readyz", http.StatusNotFound)
			return
		}
		if request.Method != http.MethodGet && request.Method != http.MethodHead {
			w.Header().Set("Allow", "GET, HEAD")
			http.Error(w, "method not allowed; use GET or HEAD", http.StatusMethodNotAllowed)
			return
		}
		err := probe()
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		if err != nil {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		if request.Method == http.MethodGet {
			_, _ = fmt.Fprintln(w, checkOf(err))
		}
	})
}
