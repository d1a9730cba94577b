package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/base/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// serveOverview serves the overview: the summary, the failure groups and the consumers. The page ends with a
// list of the routers.
func (c *console) serveOverview(w http.ResponseWriter, r *http.Request, a Access) {
	span, ok := parseActivityRange(r.URL.Query().Get("range"))
	if !ok {
		c.writeError(w, r, a, http.StatusBadRequest, "Invalid range", "The range must be 1h or 24h.")
		return
	}

	ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
	defer cancel()

	found, err := c.readReport(ctx, span)
	if err != nil {
		c.writeQueryError(ctx, w, r, a, err)
		return
	}

	lines := lineChartsOf(found.sample)
	var since *time.Time // nil until there is a chart
	for _, line := range lines {
		if since == nil || line.Since.Before(*since) {
			since = &line.Since
		}
	}

	newest, groups := found.newestFailures()
	c.writePage(w, r, a, "now", "Overview", map[string]any{
		"Summary":         found.summary(),
		"Failures":        newest,
		"Groups":          groups,
		"Filter":          filter{},
		"Late":            found.failuresUnread,
		"Age":             found.age(),
		"Retrying":        found.hasRetrying(),
		"Rows":            found.rows,
		"Activity":        found.activity,
		"Charts":          lines,
		"Since":           since,
		"PausedConsumers": found.pausedConsumers,
		"PausedTopics":    found.pausedTopics,
		"Routers":         found.routers,
	})
}

// lineChartsOf returns the charts by consumer name.
func lineChartsOf(s sample) map[string]lineCharts {
	all := map[string]lineCharts{}
	for name, points := range s.history {
		if len(points) == 0 {
			continue
		}

		lines := lineCharts{
			Depth:  polylinePoints(points, s.at, depthOf),
			Oldest: polylinePoints(points, s.at, oldestOf),
			Since:  points[0].at,
		}
		for _, p := range points {
			lines.MaxDepth = max(lines.MaxDepth, p.depth)
			lines.MaxAge = max(lines.MaxAge, p.oldest)
		}
		all[name] = lines
	}

	return all
}

type lineCharts struct {
	Depth, Oldest string // SVG polyline points
	MaxDepth      int64
	MaxAge        time.Duration
	Since         time.Time
}

// runInBackground runs fn in a goroutine. It converts a panic, for example in a driver, to an error, because
// net/http recovers only panics in the handler's goroutine.
func runInBackground(fn func() error) <-chan error {
	result := make(chan error, 1)
	go func() {
		var err error
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("panic: %v", p)
			}
			result <- err
		}()
		err = fn()
	}()

	return result
}

// failureGroups holds the failure groups of the inbox and the outbox. On the Failures page, Replay,
// Requeue and Discard apply to a group's dead messages, and "Retry now" applies to its retrying
// messages.
type failureGroups struct {
	in, out inbox.Failures
	readAt  time.Time // set by the sampler
}

func (f failureGroups) all() inbox.Failures { return fingerprint.Join(f.in, f.out) }

// readFailures reads the failure groups of the inbox and the outbox concurrently. Sequential reads are too
// slow when each has a million failures. In the outbox, the read limit applies separately to
// unpublished messages with and without an ordering key. It includes pending and scheduled ones, so
// the retrying count can be too low. A filter applies after the rows are read.
func (c *console) readFailures(ctx context.Context, f filter) (found failureGroups, err error) {
	if f.period.isSet() {
		return c.readFailuresInRange(ctx, f)
	}

	outbox := runInBackground(func() (err error) {
		if c.out != nil && f.Consumer == "" {
			found.out, err = c.cfg.Outbox.FailureGroups(ctx, outboxstore.Filter{Topic: f.Topic})
		}
		return err
	})

	if c.in != nil {
		found.in, err = c.cfg.Inbox.FailureGroups(ctx, inboxstore.DeadFilter{Consumer: f.Consumer, Topic: f.Topic})
	}

	outboxErr := <-outbox
	if err := errors.Join(err, outboxErr); err != nil {
		return failureGroups{}, err // a partial result would look complete
	}

	return found, nil
}

// serveFailures serves the Failures page, which lists the groups of dead and retrying messages.
func (c *console) serveFailures(w http.ResponseWriter, r *http.Request, a Access) {
	f, pageNumber, err := parseFailuresQuery(r.URL.Query())
	if err != nil {
		c.writeError(w, r, a, http.StatusBadRequest, "Invalid filter", err.Error())
		return
	}

	ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
	defer cancel()

	found, err := c.readFailures(ctx, f)
	if err != nil {
		c.writeQueryError(ctx, w, r, a, err)
		return
	}

	// The consumer or topic may have been pasted with surrounding spaces.
	if len(found.all().Groups) == 0 && f != f.trimmed() {
		f = f.trimmed()
		found, err = c.readFailures(ctx, f)
		if err != nil {
			c.writeQueryError(ctx, w, r, a, err)
			return
		}
	}

	all := found.all()
	p := groupPageOf(pageNumber, len(all.Groups))
	all.Groups = all.Groups[p.First-1 : p.Last]

	c.writePage(w, r, a, "failures", "Failures", map[string]any{"Filter": f, "Failures": all, "Late": false, "Page": p})
}

// parseFailuresQuery returns the filter and the page number that the URL of the Failures page selects.
func parseFailuresQuery(v url.Values) (f filter, pageNumber int, err error) {
	f, err = parseFilter(v, time.Now())
	if err != nil {
		return f, 0, err
	}
	if err := f.checkSupportedBy(tab{Label: "Failures", filters: "consumer topic from to"}); err != nil {
		return f, 0, err
	}

	pageNumber, err = parsePageNumber(v.Get("page"))
	return f, pageNumber, err
}

// maxKeySearch limits a search by idempotency key. If no deduplication record has the key, the search
// scans at most this many dead messages and this many retrying messages, so it can miss a match.
// The limit applies only without the indexes of migration 5, and not to the CLI's find.
const maxKeySearch = 10_000

// serveFind serves the search by message ID or idempotency key.
func (c *console) serveFind(w http.ResponseWriter, r *http.Request, a Access) {
	v := r.URL.Query()
	l := inbox.Lookup{
		MessageID:      v.Get("id"),
		IdempotencyKey: v.Get("key"),
		Tenant:         v.Get("tenant"),
		Consumer:       v.Get("consumer"),
		Latest:         maxKeySearch,
	}

	asked := l.MessageID != "" || l.IdempotencyKey != ""
	data := map[string]any{"Self": "", "Lookup": l, "Asked": asked}
	if !asked {
		c.writePage(w, r, a, "find", "Find a message", data)
		return
	}

	ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
	defer cancel()

	found, l, err := c.findTyped(ctx, l)

	// Text that is not a valid ID can still be in a payload, so the error page has the offers too.
	knownID := len(found) > 0 && l.MessageID != ""
	data["Offers"] = searchOffers(cmp.Or(l.MessageID, l.IdempotencyKey), knownID, a)

	// The stores reject an invalid lookup too, but their error would be reported as a failed query.
	if invalid := l.Validate(); invalid != nil {
		data["Why"] = invalid.Error()
		c.render(w, r, a, http.StatusBadRequest, "refused", "Invalid search", data)
		return
	}
	if err != nil {
		c.writeQueryError(ctx, w, r, a, err)
		return
	}

	data["Findings"] = found
	data["Named"] = l.MessageID == "" // after a search by key, each result names its message ID
	data["Lookup"] = l
	c.writePage(w, r, a, "find", "Find a message", data)
}

// findTyped runs a lookup that a user has typed. If its message ID is not found, it tries other
// readings of that text. It also returns the lookup that the page should show.
func (c *console) findTyped(ctx context.Context, l inbox.Lookup) ([]inbox.Finding, inbox.Lookup, error) {
	found, err := c.readFindings(ctx, l)
	if err != nil {
		return found, l, err
	}
	if len(found) > 0 || l.MessageID == "" {
		return found, l, nil
	}

	// The ID may have been pasted with surrounding spaces.
	if trimmed := strings.TrimSpace(l.MessageID); trimmed != "" && trimmed != l.MessageID {
		l.MessageID = trimmed
		found, err = c.readFindings(ctx, l)
		if err != nil {
			return found, l, err
		}
		if len(found) > 0 {
			return found, l, nil
		}
	}

	// The search box in the page header also accepts an idempotency key.
	byKey := l
	byKey.MessageID = ""
	byKey.IdempotencyKey = l.MessageID
	found, err = c.readFindings(ctx, byKey)
	if len(found) > 0 {
		l = byKey
	}

	return found, l, err
}

func (c *console) readFindings(ctx context.Context, l inbox.Lookup) ([]inbox.Finding, error) {
	var in, out []inbox.Finding
	err := c.eachBox(ctx, func(ctx context.Context, b *box) (err error) {
		if b == c.in {
			in, err = c.cfg.Inbox.Find(ctx, l)
		} else if l.Consumer == "" {
			out, err = c.cfg.Outbox.Find(ctx, l)
		}
		return err
	})
	return append(in, out...), err
}
