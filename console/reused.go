package console

import (
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgstate"
)

// The replay of a "reused-" row may repeat the effect of another message. A replay of all matching
// messages therefore skips such rows, and a replay by number asks for confirmation.
//
// A "reused-" row is a dead inbox message whose payload arrived with the ID of another message. The inbox stores
// it under a generated ID with that prefix. It may be a separate event, or only a producer's retry, and the
// library cannot tell which.

// Reused reports whether r is a dead inbox message with a "reused-" ID. Only an inbox row has a Queue.
func (r row) Reused() bool {
	return r.Queue != "" && r.State == "dead" && rowformat.IsReused(r.MessageID)
}

// countReused returns the number of "reused-" rows among rows if the action is Replay, and 0 for any other action.
func (a action) countReused(rows ...row) int {
	_, n := a.withoutReused(rows)
	return n
}

// withoutReused returns the rows to which an action on all matching messages applies, and the number of "reused-"
// rows that it skips. Only Replay skips them, because only a replay can repeat an effect. rows is not modified.
func (a action) withoutReused(rows []row) (rest []row, skipped int) {
	if a.Name != "replay" {
		return rows, 0
	}
	rest = slices.DeleteFunc(slices.Clone(rows), row.Reused)
	return rest, len(rows) - len(rest)
}

// withReusedWarning sets a warning on Replay if one of rows is a "reused-" row. An action with a warning asks for
// confirmation even for a single message. It modifies actions in place, and returns them.
func withReusedWarning(actions []action, rows ...row) []action {
	for i, a := range actions {
		if a.countReused(rows...) > 0 {
			actions[i].Warning = msgstate.ReusedRisk
		}
	}
	return actions
}
