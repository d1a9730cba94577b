package control_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// acceptDuplicate stores a retry of the message id, and accepts another message with its idempotency key.
func (f inboxFixture) acceptDuplicate(id string) (duplicate string) {
	f.t.Helper()
	f.postpone(id, "")
	e := f.envelope(id, "", time.Time{})
	e.Message.UUID += " duplicate"
	results, err := f.store.AcceptOwn(f.t.Context(), e)
	require.NoError(f.t, err)
	require.Equal(f.t, inboxstore.Accepted, results[0].Outcome)
	return e.Message.UUID
}

func TestA2_F3_CancelCoversAnAcceptedDuplicate(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		ctx := t.Context()
		duplicate := f.acceptDuplicate("first")
		errRollback := errors.New("planned rollback")
		require.ErrorIs(t, s.work.Do(ctx, func(ctx context.Context) error {
			f.cancel(ctx, "first", true, inbox.StateCanceled)
			return errRollback
		}), errRollback)
		f.finding("first", inbox.StateWaiting)
		f.finding(duplicate, inbox.StateAccepted)

		f.cancel(ctx, "first", true, inbox.StateCanceled)
		f.finding("first", inbox.StateCanceled)
		f.finding(duplicate, inbox.StateCanceled)
		require.Equal(t, inbox.Duplicate, f.redeliver("first"))

		f.cancel(ctx, f.acceptDuplicate("second"), true, inbox.StateCanceled)
		f.cancel(ctx, "second", true, inbox.StateCanceled)

		duplicate = f.acceptDuplicate("late")
		messages, _ := f.subscribe()
		running := f.receive(messages, duplicate)
		f.cancel(ctx, "late", false, inbox.StateRunning)
		outcome, err := f.handle(running, nil)
		require.NoError(t, err)
		require.Equal(t, inbox.Fresh, outcome)
		f.awaitState(duplicate, inbox.StateHandled)
		f.cancel(ctx, "late", false, inbox.StateHandled)
	})
}
