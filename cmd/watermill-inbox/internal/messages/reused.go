package messages

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
)

// This file handles "reused-" rows. If a payload arrives with the ID of another message, the inbox stores it as a
// dead row under a new ID that starts with "reused-". The payload may be a duplicate after all, so its replay may
// repeat the other message's effect. Replay therefore applies to such a row only if the user gives its number.
// The same goes for a displaced dead row, whose ID a different message has taken.

// reportSkippedReused tells the user about the "reused-" rows that a selection by filter has left out.
func reportSkippedReused(app *cli.App, reused []rowStatus) {
	if len(reused) > 0 {
		app.Notef("Skipping %s with a reused- ID. %s Check each row, and then discard it or replay it by number.",
			describeRows(reused), msgstate.ReusedRisk)
	}
}

// warnOfReused warns if o is a replay and rows, which the user has named by number, include "reused-" rows.
func (o operation) warnOfReused(app *cli.App, rows []rowStatus) {
	reused := slices.DeleteFunc(slices.Clone(rows), func(row rowStatus) bool { return !row.reused })
	if o.requiresNumberForReused && len(reused) > 0 {
		app.Notef("WARNING: this replays %s with a reused- ID. %s", describeRows(reused), msgstate.ReusedRisk)
	}
}

// displacedAmong returns those of the inbox's rows seqs that are dead or retrying, and whose ID a different message has
// taken.
func displacedAmong(ctx context.Context, db *database.DB, seqs ...int64) (map[int64]bool, error) {
	return msgstate.NewReader(db.UnitOfWork, storage.Inbox).Displaced(ctx, seqs)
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
