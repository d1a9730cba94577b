// Package urllimit rejects HTTP requests with an oversized URL, which pages and redirects would repeat.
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
		urlTooLong := max(len(r.RequestURI), len(r.URL.RawQuery)) > maxURL
		if pathTooLong || urlTooLong {
			text := fmt.Sprintf("the URL is too long; shorten it to %d bytes, and its path to %d bytes", maxURL, maxPath)
			http.Error(w, text, http.StatusRequestURITooLong)
			return
		}

		next.ServeHTTP(w, r)
	})
}
