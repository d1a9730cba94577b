package console

import (
	"io/fs"
	"net/http"
	"path"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/operator/urllimit"
)

// routes returns the console's routes, each with the permission that it requires. Static files
// require none. Every POST route goes through [console.submittedOnce], which parses its form.
func (c *console) routes() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /{$}", c.requirePermission(maySee, c.serveOverview))
	mux.Handle("GET /failures", c.requirePermission(maySee, c.serveFailures))
	mux.Handle("GET /find", c.requirePermission(maySee, c.serveFind))
	mux.Handle("GET /confirm", c.requirePermission(maySee, c.serveConfirm))
	mux.Handle("POST /change", c.requirePermission(maySee, c.submittedOnce(c.serveChange))) // it checks the action's permission
	mux.Handle("GET /erase", c.requirePermission(mayErase, c.serveEraseForm))
	mux.Handle("POST /erase/dry-run", c.requirePermission(mayErase, c.submittedOnce(c.serveEraseDryRun)))
	mux.Handle("POST /erase", c.requirePermission(mayErase, c.submittedOnce(c.serveErase)))

	for _, b := range []*box{c.inbox, c.outbox} {
		if b == nil {
			continue
		}

		mux.Handle("GET /"+b.name, c.requirePermission(maySee, c.listHandler(b)))
		mux.Handle("GET /"+b.name+"/{seq}", c.requirePermission(maySee, c.messageHandler(b)))
		mux.Handle("GET /"+b.name+"/{seq}/payload", c.requirePermission(maySeePayloads, c.downloadHandler(b)))

		// A GET of the edit URL only redirects to the message's page, so it needs no permission to edit.
		mux.Handle("GET /"+b.name+"/{seq}/edit", c.requirePermission(maySee, c.editReloadHandler(b)))
		mux.Handle("POST /"+b.name+"/{seq}/edit", c.requirePermission(mayEdit, c.submittedOnce(c.editHandler(b))))

		// The permission to replay also covers pausing, resuming and rescheduling.
		mux.Handle("POST /"+b.name+"/{seq}/reschedule", c.requirePermission(mayReplay, c.submittedOnce(c.rescheduleHandler(b))))
		mux.Handle("GET /"+b.name+"/pause", c.requirePermission(mayReplay, c.pauseFormHandler(b)))
		mux.Handle("POST /"+b.name+"/pause", c.requirePermission(mayReplay, c.submittedOnce(c.pauseHandler(b))))
		mux.Handle("POST /"+b.name+"/resume", c.requirePermission(mayReplay, c.submittedOnce(c.resumeHandler(b))))
	}

	assets, _ := fs.Sub(assetFiles, "assets") // cannot fail: "assets" is a valid path
	for _, name := range []string{"style.css", "script.js", "robots.txt"} {
		mux.HandleFunc("GET /"+name, func(w http.ResponseWriter, r *http.Request) {
			// This replaces the "no-store" of withProtections, because static files hold no message data.
			w.Header().Set("Cache-Control", "no-cache")
			http.ServeFileFS(w, r, assets, name)
		})
	}

	// Any other path gets the console's own error page.
	mux.Handle("GET /", c.requirePermission(maySee, func(w http.ResponseWriter, r *http.Request, a Access) {
		c.writeError(w, r, a, http.StatusNotFound, "Page not found", "")
	}))

	// From the outside in, the wrappers limit the URL, set the headers, and reject changes from other origins.
	return urllimit.Handler(withProtections(http.NewCrossOriginProtection().Handler(mux)))
}

// maxFormBytes limits the size of a request body. It leaves room for an edited payload and the other
// form fields.
const maxFormBytes = 4 << 20

// withProtections sets the security headers, disables caching and limits the request body. It also
// normalizes the path that remains after http.StripPrefix.
func withProtections(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		header := w.Header()
		header.Set("Content-Security-Policy", "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self' data:; form-action 'self'; base-uri 'none'; frame-ancestors 'none'")
		header.Set("X-Content-Type-Options", "nosniff")
		header.Set("Referrer-Policy", "same-origin")
		header.Set("Cache-Control", "no-store")

		// Relative links resolve correctly only if the URL of the overview ends with a slash, so redirect /prefix to
		// /prefix/. http.StripPrefix has emptied r.URL.Path in that case, but RequestURI still has the original path.
		// The location is relative, so that it is correct under any prefix. http.Redirect would drop the prefix.
		requestedPath, _, _ := strings.Cut(r.RequestURI, "?")
		if r.URL.Path == "" && !strings.HasSuffix(requestedPath, "/") {
			header.Set("Location", path.Base(requestedPath)+"/")
			w.WriteHeader(http.StatusTemporaryRedirect)
			return
		}

		// If the stripped prefix ended with a slash, the path now lacks the leading slash that the routes need. A
		// handler must not modify its request, so change a copy. RawPath is cleared, because it encodes the former
		// path.
		if !strings.HasPrefix(r.URL.Path, "/") {
			r = r.Clone(r.Context())
			r.URL.Path = "/" + r.URL.Path
			r.URL.RawPath = ""
		}

		r.Body = http.MaxBytesReader(w, r.Body, maxFormBytes)
		next.ServeHTTP(w, r)
	})
}
