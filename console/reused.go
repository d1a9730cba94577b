package console

import (
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgstate"
)

// The replay of a "reused-" row may repeat the effect of another message. A replay of all matching
// messages therefore skips such rows, and a replay by number asks for confirmation.

// Reused reports whether r is a dead inbox message with a "reused-" ID.
func (r row) Reused() bool {
	return r.Queue != "" && r.State == "dead" && rowformat.IsReused(r.MessageID)
}

// reusedIn returns the number of "reused-" rows that the action would replay.
func (a action) reusedIn(rows ...row) int {
	_, n := a.withoutReused(rows)
	return n
}

// withoutReused returns the rows to which an action on all matching messages applies, and the
// number of skipped rows.
func (a action) withoutReused(rows []row) (rest []row, skipped int) {
	if a.Name != "replay" {
		return rows, 0
	}
	rest = slices.DeleteFunc(slices.Clone(rows), row.Reused)
	return rest, len(rows) - len(rest)
}

// withReusedWarning makes Replay ask for confirmation if the page shows a "reused-" row.
func withReusedWarning(actions []action, rows ...row) []action {
	for i, a := range actions {
		if a.reusedIn(rows...) > 0 {
			actions[i].Warning = msgstate.ReusedRisk
		}
	}
	return actions
}
