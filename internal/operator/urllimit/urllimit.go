// Package urllimit rejects HTTP requests with an oversized URL. The console's pages and redirects repeat parts of
// the request's URL, so they would be oversized too.
package urllimit

import (
	"fmt"
	"net/http"
)

const (
	maxPath = 1 << 10
	// maxURL leaves room for the console's longest filter, percent-encoded.
	maxURL = 32 << 10
)

// Handler responds with status 414 if the URL is too long, and otherwise calls next.
func Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		pathTooLong := len(r.URL.Path) > maxPath

		// RequestURI includes the query, but only an HTTP server sets it. A request that was built in code has only
		// r.URL.
		urlTooLong := max(len(r.RequestURI), len(r.URL.RawQuery)) > maxURL
		if pathTooLong || urlTooLong {
			text := fmt.Sprintf("the URL is too long; shorten it to %d bytes, and its path to %d bytes", maxURL, maxPath)
			http.Error(w, text, http.StatusRequestURITooLong)
			return
		}

		next.ServeHTTP(w, r)
	})
}
