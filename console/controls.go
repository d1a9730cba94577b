package console

import (
	"context"
	"errors"
	"net/http"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// This file has what the handlers that change something share: access to either store, the audit log, and the
// result and error pages.

// controlStore is the set of operations that the inbox and outbox stores have in common, so that one handler serves
// both. name is a consumer in the inbox, and a topic in the outbox.
type controlStore interface {
	Pause(ctx context.Context, p inbox.Pause) (bool, error)
	Resume(ctx context.Context, name string) (bool, error)
	Pauses(ctx context.Context) ([]inbox.Pause, error)
}

// storeOf returns the store of b.
func (c *console) storeOf(b *box) controlStore {
	if b == c.inbox {
		return c.cfg.Inbox
	}
	return c.cfg.Outbox
}

// auditAndInvalidate writes the audit log line of a change, which may have failed with err. It also invalidates the
// cached counts, failure groups and pauses, so that the next page shows the change. It does so after an error too,
// because a part of the change may have been committed.
func (c *console) auditAndInvalidate(a Access, action string, b *box, fields watermill.LogFields, err error) {
	c.sampler.invalidate()
	fields = fields.Add(watermill.LogFields{"user": a.User, "action": action, "box": b.name})
	if err != nil {
		logChangeFailed.Log(c.cfg.Logger, err, fields)
	} else {
		logChanged.Log(c.cfg.Logger, fields)
	}
}

// auditOneAndInvalidate is like auditAndInvalidate, for a change of one message or one pause. It adds the counts
// "asked" and "changed" to fields, in place, so that the line has the same form as that of an action on many messages.
func (c *console) auditOneAndInvalidate(
	a Access, action string, b *box, fields watermill.LogFields, changed bool, err error,
) {
	fields["asked"] = 1
	fields["changed"] = 0
	if changed {
		fields["changed"] = 1
	}
	c.auditAndInvalidate(a, action, b, fields, err)
}

// describeChangeError returns the HTTP status and the explanation for a change that failed with err. It never shows the
// text of err, which could quote message data.
func (c *console) describeChangeError(err error) (status int, why string) {
	switch {
	case c.isSetupError(err):
		return http.StatusServiceUnavailable, setupRemedy
	case errors.Is(err, inbox.ErrInFlight):
		return http.StatusConflict, "Running handlers or other transactions lock some of the messages. Repeat the action when they have finished."
	}
	return http.StatusServiceUnavailable, "A database error stopped the action. Changes made before the error remain in effect. See the log for the error."
}

// rejectionTitle returns the title of a page that shows a form again with this status. After a database error, the
// console cannot know that nothing was changed, because a failed commit may have taken effect.
func rejectionTitle(status int) string {
	if status >= http.StatusInternalServerError {
		return "Database error"
	}
	return "Nothing was changed."
}

// outcomeView is the result page of a change of one message or one pause.
type outcomeView struct {
	Result, Note string
	Back, Label  string // the relative URL and the text of the link
}

// writeOutcome responds with the result of a change.
func (c *console) writeOutcome(w http.ResponseWriter, r *http.Request, a Access, title string, result outcomeView) {
	c.writePage(w, r, a, "outcome", title, map[string]any{"Outcome": result})
}
