package messages

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgstate"
)

// This file handles "reused-" rows. If a payload arrives with the ID of another message, the inbox stores it as a
// dead row under a new ID that starts with "reused-". The payload may be a duplicate after all, so its replay may
// repeat the other message's effect. Replay therefore applies to such a row only if the user gives its number.

// reusedRows returns the "reused-" rows among rows, which it leaves unchanged. It returns nil unless o is a replay,
// the only operation with requiresNumberForReused, because only a replay can repeat an effect.
func (o operation) reusedRows(rows []rowStatus) []rowStatus {
	if !o.requiresNumberForReused {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(rows), func(row rowStatus) bool { return !isReused(row) })
}

// skipReused removes the "reused-" rows from a selection by filter, and reports them.
//
// It returns the other rows and the number of removed ones, and modifies the slice rows.
func (o operation) skipReused(app *cli.App, rows []rowStatus) (rest []rowStatus, skipped int) {
	reused := o.reusedRows(rows)
	if len(reused) == 0 {
		return rows, 0
	}
	app.Notef("Skipping %s with a reused- ID. %s Check each row, and then discard it or replay it by number.",
		describeRows(reused), msgstate.ReusedRisk)
	return slices.DeleteFunc(rows, isReused), len(reused)
}

// warnOfReused warns if rows, which the user has named by number to replay or edit, include "reused-" rows.
func (o operation) warnOfReused(app *cli.App, rows []rowStatus) {
	if reused := o.reusedRows(rows); len(reused) > 0 {
		app.Notef("WARNING: this replays %s with a reused- ID. %s", describeRows(reused), msgstate.ReusedRisk)
	}
}

// findWithoutReused looks up a message ID. Find also returns the "reused-" rows of payloads that arrived with that
// ID, and a caller could mistake such a dead row for the message itself, so those rows are omitted. A "reused-" row
// stays in the result if the lookup names its own ID.
func findWithoutReused(ctx context.Context, store controlStore, l inbox.Lookup) ([]inbox.Finding, error) {
	found, err := store.Find(ctx, l)
	found = slices.DeleteFunc(found, func(f inbox.Finding) bool {
		return f.MessageID != l.MessageID && rowformat.IsReused(f.MessageID)
	})
	return found, err
}
