package messages

import (
	"context"
	"io"
	"net/http"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/console"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/summary"
)

// readSummary returns the summary of the console's overview, for the given consumers or, if there are none, for all.
//
// It reads the summary through a web console that serves no requests, so that stats and the console's
// overview report the same things. The http.Handler that console.New returns is always a *summary.Console. That
// internal type gives this program the summary without an exported function in package console.
func readSummary(ctx context.Context, db *database.DB, consumers []string) ([]summary.Item, error) {
	handler, err := console.New(console.Config{
		Inbox:  db.Inbox,
		Outbox: db.Outbox,
		Logger: watermill.NopLogger{},
		Access: func(*http.Request) console.Access { return console.ReadOnly },
	})
	if err != nil {
		return nil, err
	}

	return handler.(*summary.Console).Summary(ctx, consumers)
}

// writeSummary prints each item with its details, and a note about the broker's backlog. A final empty line separates
// the summary from the counts that stats prints next.
func writeSummary(w io.Writer, items []summary.Item) {
	for _, item := range items {
		if where := item.Where(); where != "" {
			item.Text += ": " + where
		}

		render.Row(w, item.Text)
		if item.Detail != "" {
			render.Row(w, "  "+item.Detail)
		}
	}

	if len(items) == 0 {
		render.Row(w, "Nothing needs attention.")
	}

	render.Row(w, "The broker's backlog is not counted.")
	render.Row(w)
}
