package msgstate

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// ReusedRisk tells an operator why a "reused-" row is replayed only on request. If a message arrives with the ID of
// another message but a different payload, the inbox can keep it as a dead message under a generated ID that starts
// with "reused-". The library cannot tell whether it is a new message or a duplicate.
const ReusedRisk = "A reused- row holds a payload that arrived with the ID of another message. " +
	"It may be a duplicate, so its replay may repeat that message's effect, such as a charge. " +
	"A dead message whose ID a different message has taken counts as such a row."

// ReplayMayRepeatEffect reports whether a dead inbox message shares its ID with another message, so that its replay
// may repeat that message's effect. A replay of all matching messages skips it, and only a replay by number runs it.
// displaced is the result of [Reader.Displaced] for its row.
func ReplayMayRepeatEffect(messageID string, displaced bool) bool {
	return rowformat.IsReused(messageID) || displaced
}

// DisplacedRetry tells an operator why a displaced message in a retry queue cannot be canceled or rescheduled. The store
// does that by ID, and would change the other message.
const DisplacedRetry = "a different message has taken its ID, so it will not run; give it up, and then discard or replay it"

// Displaced returns those of the inbox's rows seqs that are dead or retrying, and whose ID a different message has taken.
func (r *Reader) Displaced(ctx context.Context, seqs []int64) (map[int64]bool, error) {
	displaced := map[int64]bool{}
	if len(seqs) == 0 {
		return displaced, nil
	}

	found, err := sqlrun.Query(ctx, r.statements, "inbox_displaced", []any{sqlrun.JSON(seqs)}, sqlrun.Column[int64])
	if err != nil {
		return nil, fmt.Errorf("read reused IDs: %w", err)
	}

	for _, seq := range found {
		displaced[seq] = true
	}
	return displaced, nil
}
