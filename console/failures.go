package console

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// A failure group is the set of dead and retrying messages of one consumer or outbox topic whose errors differ
// only in details such as numbers and IDs. The stores build the groups from a limited number of rows, the read
// limit.

// failureGroups holds the failure groups of the inbox and the outbox. On the Failures page, Replay,
// Requeue and Discard apply to a group's dead messages, and "Retry now" applies to its retrying
// messages.
type failureGroups struct {
	inbox, outbox inbox.Failures
	readAt        time.Time // set by the sampler, so that the report can show the age of the groups
}

// all returns the groups of the inbox and the outbox in one list, largest first.
func (f failureGroups) all() inbox.Failures { return fingerprint.Join(f.inbox, f.outbox) }

// readFailures reads the failure groups of the inbox and the outbox concurrently. Sequential reads are too slow when
// each has a million failures.
//
// The counts can be too low. The outbox reads unpublished messages up to the read limit, once for those with an
// ordering key and once for those without. Pending and scheduled messages use up that limit too, although they have
// not failed. A filter applies only after the rows are read.
func (c *console) readFailures(ctx context.Context, f filter) (found failureGroups, err error) {
	if f.Range.IsSet() {
		return c.readFailuresInRange(ctx, f)
	}

	// The goroutine writes only found.outbox, and this function reads that field only after it has received the result.
	outboxDone := runInBackground(func() (err error) {
		// Outbox messages have no consumer, so a filter by consumer excludes them all.
		if c.outbox != nil && f.Consumer == "" {
			found.outbox, err = c.cfg.Outbox.FailureGroups(ctx, outboxstore.Filter{Topic: f.Topic})
		}
		return err
	})

	if c.inbox != nil {
		found.inbox, err = c.cfg.Inbox.FailureGroups(ctx, inboxstore.DeadFilter{Consumer: f.Consumer, Topic: f.Topic})
	}

	outboxErr := <-outboxDone
	if err := errors.Join(err, outboxErr); err != nil {
		return failureGroups{}, err // a partial result would look complete
	}

	return found, nil
}

// serveFailures serves the Failures page, which lists the groups of dead and retrying messages.
func (c *console) serveFailures(w http.ResponseWriter, r *http.Request, a Access) {
	f, pageNumber, err := parseFailuresQuery(r.URL.Query())
	if err != nil {
		c.writeInvalidFilter(w, r, a, err)
		return
	}

	ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
	defer cancel()

	found, err := c.readFailures(ctx, f)
	if err != nil {
		c.writeQueryError(ctx, w, r, a, err)
		return
	}

	// If nothing matches, try without surrounding spaces, which may have been pasted with the consumer or topic.
	if len(found.all().Groups) == 0 && f != f.withTrimmedNames() {
		f = f.withTrimmedNames()
		found, err = c.readFailures(ctx, f)
		if err != nil {
			c.writeQueryError(ctx, w, r, a, err)
			return
		}
	}

	all := found.all()
	p := groupPageOf(pageNumber, len(all.Groups))
	all.Groups = all.Groups[p.First-1 : p.Last]

	// The overview shares the template for the groups, and sets "Late" after a timeout. On this page, a timeout has
	// already led to an error page.
	c.writePage(w, r, a, "failures", "Failures", map[string]any{"Filter": f, "Failures": all, "Late": false, "Page": p})
}

// parseFailuresQuery returns the filter and the page number that the URL of the Failures page selects.
func parseFailuresQuery(v url.Values) (f filter, pageNumber int, err error) {
	f, err = parseFilter(v, time.Now())
	if err != nil {
		return f, 0, err
	}

	// The page is not a tab. This value only names the filters that it supports, so that any other is rejected.
	if err := f.checkSupportedBy(tab{Label: "Failures", filters: "consumer topic from to"}); err != nil {
		return f, 0, err
	}

	pageNumber, err = parsePageNumber(v.Get("page"))
	return f, pageNumber, err
}
