package attempts

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
)

// timedHook gives a dead hook its whole timeout. [storeWriter.writeWithRetries] cancels the write of a dead message
// after failure.WriteTimeout, which includes the wait for a connection. Without timedHook, that wait would shorten the
// hook's time.
type timedHook struct {
	hook     delivery.DeadHook
	txTimer  *time.Timer // cancels the hook's transaction
	deadline time.Time   // also applies to a rerun after a conflict
}

// call runs the hook with its deadline. The first call starts that deadline, and extends the transaction's timer
// beyond it, so that the commit has time too.
func (h *timedHook) call(ctx context.Context, dead inbox.Dead) error {
	const commitTime = 5 * time.Second
	if h.deadline.IsZero() {
		h.deadline = time.Now().Add(failure.WriteTimeout)
		h.txTimer.Reset(failure.WriteTimeout + commitTime)
	}

	// cancel is not deferred, because the hook's commit callbacks may still use limited after this function has
	// returned. It runs when ctx is canceled instead.
	limited, cancel := context.WithDeadline(ctx, h.deadline)
	context.AfterFunc(ctx, cancel)

	if err := h.hook(limited, dead); err != nil {
		return err
	}

	return limited.Err() // a hook that has timed out fails, even if it returns nil
}
