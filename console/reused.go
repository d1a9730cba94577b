package console

import (
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
)

// withReusedWarning sets a warning on each action that may repeat the effect of another message for one of rows; see
// [operator.Row.Reused]. An action with a warning asks for confirmation even for a single message. It modifies actions
// in place, and returns them.
func withReusedWarning(actions []action, rows ...row) []action {
	for i, a := range actions {
		if slices.ContainsFunc(rows, func(r row) bool { return a.operation().MayRepeatEffect(r.Row) }) {
			actions[i].Warning = msgstate.ReusedRisk
		}
	}
	return actions
}
