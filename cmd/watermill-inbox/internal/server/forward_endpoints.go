package server

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
)

// pinger is a broker that says whether it can be used now.
type pinger interface {
	Ping(ctx context.Context) error
}

// endpoints are what a supervisor and Prometheus ask. Their answers hold no error's text: who may
// ask need not know addresses and names.
func Endpoints(db *database.DB, broker pinger, metrics http.Handler) http.Handler {
	mux := http.NewServeMux()
	// The process is alive: it survives failures of database and broker by itself.
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprintln(w, "ok") })
	// It can do its work now.
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), 2*time.Second)
		defer cancel()
		switch {
		case db.PingContext(ctx) != nil:
			http.Error(w, "the database does not answer", http.StatusServiceUnavailable)
		case broker.Ping(ctx) != nil:
			http.Error(w, "the broker does not answer", http.StatusServiceUnavailable)
		default:
			_, _ = fmt.Fprintln(w, "ok")
		}
	})
	mux.Handle("GET /metrics", metrics)
	return mux
}
