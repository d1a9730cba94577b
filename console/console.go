// Package console provides a web console (admin UI) for the inbox and the outbox. It lists messages
// by state, groups failures by error, and lets operators replay, retry, edit, discard, cancel and
// erase messages, and pause consumers and outbox topics.
//
// The console is an [http.Handler]. It has no authentication, so mount it behind your own login:
//
//	page, err := console.New(console.Config{Inbox: inbox, Outbox: outbox, Access: access})
//	mux.Handle("/messages/", http.StripPrefix("/messages", login(page)))
//
// Set the server's ReadTimeout, so that an unfinished request cannot hold a connection indefinitely.
//
// The templates, style sheet and script are embedded in the binary. Only keyboard shortcuts,
// auto-refresh, copy buttons, "Select all" and Shift-click selection require JavaScript.
package console

import (
	"cmp"
	"context"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/base/urllimit"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/summary"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Config configures the console.
type Config struct {
	// Inbox and Outbox are the stores that the console shows. At least one is required.
	Inbox  *inboxstore.Store
	Outbox *outboxstore.Store
	// Access returns the permissions of the user who sent a request: [ReadOnly], [Operator] or a
	// custom [Access]. It is called for every request except those for static files, so it must be
	// fast.
	//
	// Access is required, because the console has no authentication.
	Access func(*http.Request) Access
	// Payload returns the text to display for a message's payload. Use it to decode payloads or to
	// redact secrets. If it is set, payloads cannot be downloaded or edited in the console.
	//
	// By default, the console displays the stored payload. See
	// docs/security.md#payloads-in-the-console.
	Payload func(topic string, msg *message.Message) string
	// Link is an optional HTTP or HTTPS URL, which the page header shows as "Dashboard".
	Link string
	// Timeout limits the total time of the queries for one page. When it expires, the page reports
	// what is missing. It does not limit actions such as Replay. Before an action on unfinished
	// messages, the confirmation page can count for up to 15 seconds, even if Timeout is shorter.
	// A search has a separate timeout of the same length, and pauses after half of it.
	//
	// Defaults to 2 seconds.
	Timeout time.Duration
	// Logger receives errors and one line per change, with the user, the action and the number of
	// messages.
	//
	// Defaults to [slog.Default]. See docs/security.md#audit-lines.
	Logger watermill.LoggerAdapter
}

func (cfg *Config) prepare() error {
	var errs []error
	if cfg.Inbox == nil && cfg.Outbox == nil {
		errs = append(errs, errors.New("console: Config has neither Inbox nor Outbox; set at least one"))
	}
	if cfg.Inbox != nil {
		errs = append(errs, cfg.Inbox.Validate())
	}
	if cfg.Outbox != nil {
		errs = append(errs, cfg.Outbox.Validate())
	}
	if cfg.Access == nil {
		errs = append(errs, errors.New("console: Config.Access is nil; set it to a function that returns console.ReadOnly, console.Operator or other permissions for each user"))
	}

	if cfg.Link != "" && !isHTTPURL(cfg.Link) {
		errs = append(errs, errors.New("console: Config.Link must be a URL that starts with https:// or http://"))
	}

	if cfg.Timeout < 0 {
		errs = append(errs, fmt.Errorf("console: Config.Timeout must not be negative, got %s; use 0 for the default of 2s", cfg.Timeout))
	}

	cfg.Timeout = cmp.Or(cfg.Timeout, 2*time.Second)
	if cfg.Logger == nil {
		cfg.Logger = watermill.NewSlogLogger(slog.Default())
	}

	return errors.Join(errs...)
}

func isHTTPURL(text string) bool {
	link, err := url.Parse(text)
	if err != nil {
		return false
	}
	return link.Scheme == "https" || link.Scheme == "http"
}

// console serves the HTTP requests.
type console struct {
	cfg          Config
	in           *box // nil without an inbox
	out          *box
	pace         pace
	sampler      *sampler
	pauses       *pausesCache
	outboxChecks *outboxChecks // nil without an outbox

	rowSecurity *rowSecurityCache
}

//go:embed assets
var embedded embed.FS

// New returns the console's HTTP handler. It does not query the database before the first request.
//
// Changes are POST requests, and [http.CrossOriginProtection] rejects those from other origins.
// Message contents are always rendered as text, and a content security policy allows only scripts
// from the console's own origin. No keyboard shortcut runs an action.
//
// Cancel, Reschedule, Pause, Resume, Erase, activity counts and attempt errors need migration 3 and
// privileges on its tables. Without them, the console hides the pause buttons, and otherwise shows
// the remedy. It notices the migration within two minutes, without a restart.
func New(cfg Config) (http.Handler, error) {
	err := cfg.prepare()
	if err != nil {
		return nil, err
	}

	c := &console{cfg: cfg, pauses: newPausesCache(), rowSecurity: newRowSecurityCache()}

	if cfg.Inbox != nil {
		c.in, err = newBox("inbox", cfg.Inbox.UnitOfWork())
		if err != nil {
			return nil, err
		}
	}

	if cfg.Outbox != nil {
		c.out, err = newBox("outbox", cfg.Outbox.UnitOfWork())
		if err != nil {
			return nil, err
		}
		c.outboxChecks = newOutboxChecks(cfg.Outbox.UnitOfWork())
	}

	c.pace = paceOf(c.in, c.out)
	groupAll := func(ctx context.Context) (failureGroups, error) { return c.readFailures(ctx, filter{}) }
	c.sampler = newSampler(c.pace, c.readCounts, groupAll)

	return &summary.Console{Handler: c.handler(), Summary: c.summarize}, nil
}

func (c *console) handler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /{$}", c.requirePermission(maySee, c.serveOverview))
	mux.Handle("GET /failures", c.requirePermission(maySee, c.serveFailures))
	mux.Handle("GET /find", c.requirePermission(maySee, c.serveFind))
	mux.Handle("GET /confirm", c.requirePermission(maySee, c.serveConfirm))
	mux.Handle("POST /change", c.requirePermission(maySee, c.serveChange)) // change checks the action's permission
	mux.Handle("GET /erase", c.requirePermission(mayErase, c.serveEraseForm))
	mux.Handle("POST /erase/dry-run", c.requirePermission(mayErase, c.serveEraseDryRun))
	mux.Handle("POST /erase", c.requirePermission(mayErase, c.serveErase))

	if c.in != nil {
		mux.Handle("GET /inbox/pause", c.requirePermission(mayReplay, c.servePauseForm))
	}

	for _, b := range []*box{c.in, c.out} {
		if b == nil {
			continue
		}

		mux.Handle("GET /"+b.name, c.requirePermission(maySee, c.listHandler(b)))
		mux.Handle("GET /"+b.name+"/{seq}", c.requirePermission(maySee, c.messageHandler(b)))
		mux.Handle("GET /"+b.name+"/{seq}/payload", c.requirePermission(maySeePayloads, c.downloadHandler(b)))
		mux.Handle("GET /"+b.name+"/{seq}/edit", c.requirePermission(maySee, c.editReloadHandler(b)))
		mux.Handle("POST /"+b.name+"/{seq}/edit", c.requirePermission(mayEdit, c.editHandler(b)))
		mux.Handle("POST /"+b.name+"/{seq}/reschedule", c.requirePermission(mayReplay, c.rescheduleHandler(b)))
		mux.Handle("POST /"+b.name+"/pause", c.requirePermission(mayReplay, c.pauseHandler(b)))
		mux.Handle("POST /"+b.name+"/resume", c.requirePermission(mayReplay, c.resumeHandler(b)))
	}

	assets, _ := fs.Sub(embedded, "assets") // cannot fail: the directory is embedded above
	for _, name := range []string{"style.css", "script.js", "robots.txt"} {
		mux.HandleFunc("GET /"+name, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Cache-Control", "no-cache")
			http.ServeFileFS(w, r, assets, name)
		})
	}

	mux.Handle("GET /", c.requirePermission(maySee, func(w http.ResponseWriter, r *http.Request, a Access) {
		c.writeError(w, r, a, http.StatusNotFound, "Page not found", "")
	}))
	return urllimit.Handler(withProtections(http.NewCrossOriginProtection().Handler(mux)))
}

// maxForm limits the size of a request body. It leaves room for an edited payload and the other
// form fields.
const maxForm = 4 << 20

// withProtections sets the security headers, disables caching and limits the request body. It also
// normalizes the path that remains after http.StripPrefix.
func withProtections(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		header := w.Header()
		header.Set("Content-Security-Policy", "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self' data:; form-action 'self'; base-uri 'none'; frame-ancestors 'none'")
		header.Set("X-Content-Type-Options", "nosniff")
		header.Set("Referrer-Policy", "same-origin")
		header.Set("Cache-Control", "no-store")

		// Relative links resolve correctly only if the URL of the overview ends with a slash.
		requestedPath, _, _ := strings.Cut(r.RequestURI, "?")
		if r.URL.Path == "" && !strings.HasSuffix(requestedPath, "/") {
			header.Set("Location", path.Base(requestedPath)+"/")
			w.WriteHeader(http.StatusTemporaryRedirect)
			return
		}

		if !strings.HasPrefix(r.URL.Path, "/") { // the slash was stripped with the prefix
			r = r.Clone(r.Context())
			r.URL.Path = "/" + r.URL.Path
			r.URL.RawPath = ""
		}

		r.Body = http.MaxBytesReader(w, r.Body, maxForm)
		next.ServeHTTP(w, r)
	})
}
