package console

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/operator"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/msgrow"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
)

// row is a message in a list, with what the templates show of it.
type row struct {
	operator.Row

	Match *matchExcerpt // where a search matched the content
}

// messageDetail is a stored message with all the columns that the message page shows.
type messageDetail struct {
	row
	msgrow.Details
}

// Label returns the state name that a list shows beside the message.
func (r row) Label() string { return r.StateName() }

// Text returns the last error. For the original of an edited message, it also names the editor.
func (r row) Text() string {
	if _, who, text, isOriginal := r.DecodeOriginal(); isOriginal {
		return fmt.Sprintf("edited by %s; last error before the edit: %s", editorName(who), text)
	}
	return msgstate.DisplayError(r.LastError)
}

// markRows calls mark, which sets fields such as Hold, for the messages in rows.
func markRows(ctx context.Context, rows []row, mark func(context.Context, []operator.Row) error) error {
	marked := make([]operator.Row, len(rows))
	for i, r := range rows {
		marked[i] = r.Row
	}

	err := mark(ctx, marked)
	for i := range rows {
		rows[i].Row = marked[i]
	}
	return err
}
