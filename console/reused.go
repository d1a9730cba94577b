package console

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgstate"
)

// The replay of a "reused-" row may repeat the effect of another message. A replay of all matching
// messages therefore skips such rows, and a replay by number asks for confirmation.
//
// A "reused-" row is a dead inbox message whose payload arrived with the ID of another message. The inbox stores
// it under a generated ID with that prefix. It may be a separate event, or only a producer's retry, and the
// library cannot tell which. A displaced dead message, whose ID a different message has taken, is treated alike.

// Reused reports whether r is a dead inbox message with a "reused-" ID, or a displaced one. Only an inbox row has a
// Queue.
func (r row) Reused() bool {
	return r.Queue != "" && r.State == "dead" && (rowformat.IsReused(r.MessageID) || r.displaced)
}

// markDisplaced sets the field displaced in the dead rows of the inbox.
func (b *box) markDisplaced(ctx context.Context, rows []row) error {
	var dead []int64
	for _, r := range rows {
		if r.Queue != "" && r.State == "dead" {
			dead = append(dead, r.Seq)
		}
	}

	displaced, err := b.stateReader.Displaced(b.statements.DetachUnlessShared(ctx), dead)
	for i, r := range rows {
		rows[i].displaced = displaced[r.Seq]
	}
	return err
}

// isDisplaced reports whether r is a dead or retrying inbox message whose ID a different message has taken.
func (b *box) isDisplaced(ctx context.Context, r row) (bool, error) {
	isDeadOrRetrying := r.Queue != "" && (r.State == "dead" || rowformat.IsRetryQueue(r.Queue))
	if !isDeadOrRetrying {
		return false, nil
	}

	displaced, err := b.stateReader.Displaced(b.statements.DetachUnlessShared(ctx), []int64{r.Seq})
	return displaced[r.Seq], err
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
