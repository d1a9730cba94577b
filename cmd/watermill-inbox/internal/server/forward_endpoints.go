package server

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
)

// pinger reports whether the broker is available.
type pinger interface {
	Ping(ctx context.Context) error
}

// Endpoints returns the handler for /healthz, /readyz and /metrics. Responses omit error details,
// which could reveal addresses and names.
func Endpoints(db *database.DB, broker pinger, metrics http.Handler) http.Handler {
	mux := http.NewServeMux()

	// A supervisor restarts a process that fails /healthz. The forwarder recovers from outages without a restart, so
	// this check ignores the database and the broker.
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprintln(w, "ok") })

	// The forwarder can publish only if the database and the broker are both available. The timeout turns a server
	// that does not answer into status 503, instead of a request that hangs.
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), 2*time.Second)
		defer cancel()

		switch {
		case db.PingContext(ctx) != nil:
			http.Error(w, "the database is unavailable", http.StatusServiceUnavailable)
		case broker.Ping(ctx) != nil:
			http.Error(w, "the broker is unavailable", http.StatusServiceUnavailable)
		default:
			_, _ = fmt.Fprintln(w, "ok")
		}
	})

	mux.Handle("GET /metrics", metrics)
	return mux
}
