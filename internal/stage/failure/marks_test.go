package failure_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

func TestPermanentKeepsTheTextAndTheCause(t *testing.T) {
	err := fmt.Errorf("outer: %w", failure.Permanent(stagetest.ErrPlanned))

	require.True(t, failure.IsPermanent(err))
	require.ErrorIs(t, err, stagetest.ErrPlanned)
	require.EqualError(t, err, "outer: planned failure")
	require.False(t, failure.IsPermanent(stagetest.ErrPlanned))
	require.NoError(t, failure.Permanent(nil))
}

// Watermill's Retry would return only the error inside a backoff.PermanentError, and so drop the mark.
func TestPermanentHidesTheMarkOfPackageBackoff(t *testing.T) {
	foreign := backoff.Permanent(middleware.RetryIn(time.Minute, stagetest.ErrPlanned))

	err := failure.Permanent(foreign)

	require.True(t, failure.IsPermanent(foreign))
	require.NotErrorAs(t, err, new(*backoff.PermanentError))
	require.ErrorIs(t, err, stagetest.ErrPlanned)
	require.Equal(t, time.Minute, failure.RetryAfter(err))
}

func TestMarksDecideAboutRetriesAndDeadLetters(t *testing.T) {
	for name, c := range map[string]struct {
		err                       error
		retry, blamed, deadLetter bool
	}{
		"ordinary":            {err: stagetest.ErrPlanned, retry: true, blamed: true, deadLetter: true},
		"permanent":           {err: failure.Permanent(stagetest.ErrPlanned), blamed: true, deadLetter: true},
		"invalid key":         {err: failure.InvalidKey(inbox.ErrNoMessageID), blamed: true, deadLetter: true},
		"missed ack deadline": {err: delivery.ErrAckDeadline},
		"bare cancellation":   {err: context.Canceled, retry: true, blamed: true},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, c.retry, failure.ShouldRetry(c.err), "ShouldRetry")
			require.Equal(t, c.blamed, failure.BlamesMessage(c.err), "BlamesMessage")
			require.Equal(t, c.deadLetter, failure.ShouldDeadLetter(c.err), "ShouldDeadLetter")
		})
	}
}

func TestInterruptedRunIsNotIgnored(t *testing.T) {
	require.True(t, failure.IsIgnored(failure.ErrNotDispatched))
	require.False(t, failure.IsIgnored(errors.Join(failure.ErrNotDispatched, inbox.ErrInterrupted)))
	require.False(t, failure.IsIgnored(nil))
}

func TestUnusableTxKeepsItsCause(t *testing.T) {
	err := failure.UnusableTx(inbox.ErrInterrupted)

	require.True(t, failure.IsUnusableTx(err))
	require.ErrorIs(t, err, inbox.ErrInterrupted)
	require.False(t, failure.IsUnusableTx(inbox.ErrInterrupted))
}

func TestIDsForgetAMessageThatSucceeds(t *testing.T) {
	const failed = true
	var ids failure.IDs

	ids.Update("fails", failed)
	ids.Update("recovers", failed)
	ids.Update("recovers", !failed)
	ids.Update("", failed)

	require.True(t, ids.Has("fails"))
	require.False(t, ids.Has("recovers"))
	require.False(t, ids.Has(""), "an empty ID identifies no message")
}
