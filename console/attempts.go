package console

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// attemptsView is the section of the message page that lists the errors of the last attempts.
type attemptsView struct {
	List   []attemptView
	Unread bool // the query failed or timed out.
}

// attemptView is one attempt in that section.
type attemptView struct {
	inbox.Attempt

	HasLastError bool // the page already shows this error at the top
}

// readAttempts returns the errors of a message's last attempts.
func (c *console) readAttempts(ctx context.Context, b *box, d messageDetail) ([]inbox.Attempt, error) {
	switch {
	// An edit saves the former content as a separate row, the original, under the same message ID. The errors
	// that are stored for that ID belong to the edited message.
	case d.IsOriginal():
		return nil, nil
	case b == c.inbox:
		return c.cfg.Inbox.Attempts(ctx, d.Consumer(), d.MessageID)
	}
	return c.cfg.Outbox.Attempts(ctx, d.Topic, d.MessageID)
}

// newAttemptsView returns the section for list and err, the results of readAttempts. It returns nil if there is nothing
// to show. A failed read does not fail the page: the section reports it, and a database error is also logged.
func (c *console) newAttemptsView(ctx context.Context, d messageDetail, list []inbox.Attempt, err error) *attemptsView {
	// If the message has never failed, a failed read hides nothing, so err is not reported.
	if len(list) == 0 && (err == nil || d.Attempts == 0) {
		return nil
	}

	if err != nil {
		c.logQueryError(ctx, err)
	}

	view := &attemptsView{Unread: err != nil}
	for _, attempt := range list {
		hasLastError := d.LastError != "" && attempt.Error == d.LastError
		view.List = append(view.List, attemptView{Attempt: attempt, HasLastError: hasLastError})
	}

	return view
}
