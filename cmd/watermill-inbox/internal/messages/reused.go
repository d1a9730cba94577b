package messages

import (
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
)

// This file warns about "reused-" rows. If a payload arrives with the ID of another message, the inbox stores it as a
// dead row under a new ID that starts with "reused-". The payload may be a duplicate after all, so its replay may
// repeat the other message's effect. Package operator therefore replays such a row only if the user gives its number.

// reportSkippedReused tells the user about the "reused-" rows that a selection by filter has left out.
func reportSkippedReused(app *cli.App, reused stateTally) {
	if reused.total > 0 {
		app.Notef("Skipping %s with a reused- ID. %s Check each row, and then discard it or replay it by number.",
			reused.describe(), msgstate.ReusedRisk)
	}
}

// warnOfReused warns about the "reused-" rows that the user has named by number for a replay.
func warnOfReused(app *cli.App, reused stateTally) {
	if reused.total > 0 {
		app.Notef("WARNING: this replays %s with a reused- ID. %s", reused.describe(), msgstate.ReusedRisk)
	}
}
