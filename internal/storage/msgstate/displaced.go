package msgstate

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// DisplacedRetry tells an operator why a displaced message in a retry queue cannot be canceled or rescheduled. The store
// does that by ID, and would change the other message.
const DisplacedRetry = "a different message has taken its ID, so it will not run; give it up, and then discard or replay it"

// Displaced returns those of the inbox's rows seqs that are dead or retrying, and whose ID a different message has taken.
func (r *Reader) Displaced(ctx context.Context, seqs []int64) (map[int64]bool, error) {
	displaced := map[int64]bool{}
	if len(seqs) == 0 {
		return displaced, nil
	}

	found, err := sqlrun.Query(ctx, r.statements, "list_inbox_displaced", []any{sqlrun.JSON(seqs)}, sqlrun.Column[int64])
	if err != nil {
		return nil, fmt.Errorf("read reused IDs: %w", err)
	}

	for _, seq := range found {
		displaced[seq] = true
	}
	return displaced, nil
}
