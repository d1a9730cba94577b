package middleware_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

func TestA12_PolicyByError(t *testing.T) {
	for _, test := range []struct {
		err         error
		retry, dead bool
	}{
		{errPlanned, true, true},
		{context.DeadlineExceeded, true, true},
		{inbox.ErrNoMessageID, true, true}, // returned by the handler for an outgoing message
		{inbox.ErrInFlight, false, false},
		{inbox.ErrInterrupted, false, false},
		{inbox.ErrStore, false, false},
		{inbox.ErrPhantom, false, false},
		// An interruption takes precedence over other errors, so the message is redelivered.
		{errors.Join(inbox.ErrInterrupted, inbox.ErrNoMessageID), false, false},
	} {
		err := fmt.Errorf("somewhere: %w", test.err)
		require.Equal(t, test.retry, middleware.ShouldRetry(wm.RetryParams{Err: err}), "retry %v", err)
		require.Equal(t, test.dead, middleware.ShouldDeadLetter(err), "dead-letter %v", err)
	}
}

func TestD6_ShortErrorsFitIntoAHeader(t *testing.T) {
	long := fmt.Errorf("%s\x00\xff %w", strings.Repeat("\u20ac", 2000), errPlanned)
	err := call(t, middleware.ShortErrors(nothing(func(*message.Message) error { return long })), "m")
	require.LessOrEqual(t, len(err.Error()), 1024+len("…"))
	require.True(t, utf8.ValidString(err.Error()))
	require.NotContains(t, err.Error(), "\x00")
	require.ErrorIs(t, err, errPlanned)
	require.NoError(t, call(t, middleware.ShortErrors(nothing(func(*message.Message) error { return nil })), "m"))
	require.EqualError(t, call(t, middleware.ShortErrors(nothing(func(*message.Message) error { return errPlanned })), "m"), errPlanned.Error())
}
