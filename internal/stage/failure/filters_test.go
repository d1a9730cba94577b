package failure_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

func TestA12_PolicyByError(t *testing.T) {
	for _, test := range []struct {
		err         error
		retry, dead bool
	}{
		{err: stagetest.ErrPlanned, retry: true, dead: true},
		{err: context.DeadlineExceeded, retry: true, dead: true},
		{err: inbox.ErrNoMessageID, retry: true, dead: true}, // returned by the handler for an outgoing message
		{err: inbox.ErrInFlight, retry: false, dead: false},
		{err: inbox.ErrInterrupted, retry: false, dead: false},
		{err: inbox.ErrStore, retry: false, dead: false},
		{err: inbox.ErrPhantom, retry: false, dead: false},
		// An interruption takes precedence over other errors, so the message is redelivered.
		{err: errors.Join(inbox.ErrInterrupted, inbox.ErrNoMessageID), retry: false, dead: false},
	} {
		err := fmt.Errorf("somewhere: %w", test.err)
		require.Equal(t, test.retry, middleware.ShouldRetry(wm.RetryParams{Err: err}), "retry %v", err)
		require.Equal(t, test.dead, middleware.ShouldDeadLetter(err), "dead-letter %v", err)
	}
}

func TestD6_ShortErrorsFitIntoAHeader(t *testing.T) {
	t.Run("a long error is shortened and cleaned", func(t *testing.T) {
		long := fmt.Errorf("%s\x00\xff %w", strings.Repeat("\u20ac", 2000), stagetest.ErrPlanned)

		err := stagetest.Call(t, failure.ShortErrors(stagetest.Returning(long)), "m")

		require.LessOrEqual(t, len(err.Error()), 1024+len("…"))
		require.True(t, utf8.ValidString(err.Error()))
		require.NotContains(t, err.Error(), "\x00")
		require.ErrorIs(t, err, stagetest.ErrPlanned)
	})

	t.Run("other results are unchanged", func(t *testing.T) {
		require.NoError(t, stagetest.Call(t, failure.ShortErrors(stagetest.Returning(nil)), "m"))
		require.EqualError(t, stagetest.Call(t, failure.ShortErrors(stagetest.Returning(stagetest.ErrPlanned)), "m"), stagetest.ErrPlanned.Error())
	})
}
