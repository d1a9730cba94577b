package payments

import (
	"context"
	"database/sql"
	"errors"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

var (
	errUnavailable = errors.New("the provider is unavailable")
	errUnrecorded  = errors.New("the order cannot be updated")
	errDeclined    = middleware.Permanent(errors.New("the card was declined"))
)

// Fill stores the samples in empty tables. It needs a release that retries the handler after a failed completion.
func Fill(t require.TestingT, db *sql.DB, d dialect.Dialect) {
	s := newService(context.Background(), t, db, d)
	s.result = func(ctx context.Context, id string) error {
		switch id {
		case retrying, dead:
			return errUnavailable
		case succeeded:
			return middleware.OnComplete(ctx, func(context.Context) error { return errUnrecorded })
		case compensated:
			return errDeclined
		}
		return nil
	}

	s.run(func() {
		s.sendAll(processed, retrying, succeeded, dead, compensated)
		s.await(inbox.StateHandled, processed)
		s.await(inbox.StateWaiting, retrying, succeeded)
		s.await(inbox.StateDead, compensated)
		s.change(s.store.GiveUp, inbox.StateWaiting, dead)
	})
	require.ElementsMatch(t, calls(compensated), s.hooks)

	// No router is running, so these jobs do not start.
	s.sendAll(waiting, scheduled, canceled)
	result, err := s.job.Cancel(s.ctx, canceled)
	require.NoError(t, err)
	require.True(t, result.InTime)

	var successes int
	require.NoError(t, db.QueryRow(`SELECT count(*) FROM inbox_failures WHERE had_success`).Scan(&successes))
	require.Len(t, samples(succeeded), successes)
}
