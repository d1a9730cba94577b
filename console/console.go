package console

import (
	"cmp"
	"context"
	"embed"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/summary"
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

// validateAndSetDefaults fills in the defaults, and returns all problems of the configuration joined in one error.
func (cfg *Config) validateAndSetDefaults() error {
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
	inbox        *box           // nil without an inbox
	outbox       *box           // nil without an outbox
	intervals    cacheIntervals // how long each kind of query result is cached
	sampler      *sampler       // caches the message counts and failure groups, and records the charts' history
	pauses       *pausesCache
	outboxAlerts *outboxAlertQueries // nil without an outbox

	rowSecurity *rowSecurityCache
}

//go:embed assets
var assetFiles embed.FS

// New returns the console's HTTP handler. It does not query the database before the first request.
//
// Changes are POST requests, and [http.CrossOriginProtection] rejects those from other origins.
// Message contents are always rendered as text, and a content security policy allows only scripts
// from the console's own origin. No keyboard shortcut runs an action.
//
// If a table or privilege is missing, the pages that need it fail, and name the remedy. Every action
// first checks the schema version, and changes nothing if the tables belong to another release.
func New(cfg Config) (http.Handler, error) {
	err := cfg.validateAndSetDefaults()
	if err != nil {
		return nil, err
	}

	c := &console{cfg: cfg, pauses: newPausesCache(), rowSecurity: newRowSecurityCache()}

	if cfg.Inbox != nil {
		c.inbox, err = newBox("inbox", operator.NewInbox(cfg.Inbox), cfg.Inbox.UnitOfWork())
		if err != nil {
			return nil, err
		}
	}

	if cfg.Outbox != nil {
		c.outbox, err = newBox("outbox", operator.NewOutbox(cfg.Outbox), cfg.Outbox.UnitOfWork())
		if err != nil {
			return nil, err
		}
		c.outboxAlerts = newOutboxAlertQueries(cfg.Outbox.UnitOfWork())
	}

	c.intervals = cacheIntervalsFor(c.inbox, c.outbox)

	// The sampler caches the failure groups for all pages, so it reads them without a filter.
	groupAll := func(ctx context.Context) (failureGroups, error) { return c.readFailures(ctx, filter{}) }
	c.sampler = newSampler(c.intervals, c.readCounts, groupAll)

	// summary.Console is an http.Handler that also carries the function for the overview's summary. Other packages of
	// the library can reach that function through the internal type, so this package need not export it.
	return &summary.Console{Handler: c.routes(), Summary: c.summarize}, nil
}
