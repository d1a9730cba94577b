package cancel_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

func reschedule(t *testing.T, in *inboxfixture.Inbox, id string, due time.Time) inbox.ChangeResult {
	t.Helper()

	result, err := in.Store.Reschedule(t.Context(), inboxfixture.Consumer, id, due)
	require.NoError(t, err)
	return result
}

func TestF3_RescheduleSetsTheDueTime(t *testing.T) {
	in := inboxfixture.New(t)
	in.Accept(inboxfixture.Message{ID: "pending"})
	in.Accept(inboxfixture.Message{ID: "claimed"})
	lease(t, in, "claimed", claimed)
	in.Postpone(inboxfixture.Message{ID: "retrying"}, time.Minute)
	due := time.Date(2100, time.January, 1, 0, 0, 0, 0, time.UTC)

	for id, state := range map[string]inbox.State{
		"pending":  inbox.StateAccepted,
		"claimed":  inbox.StateAccepted,
		"retrying": inbox.StateWaiting,
	} {
		t.Run(id, func(t *testing.T) {
			require.Equal(t, inbox.ChangeResult{InTime: true, State: state}, reschedule(t, in, id, due))

			found := in.Find(id)[0]
			require.Equal(t, state, found.State)
			require.Equal(t, due, found.At)
		})
	}
}

func TestF3_DueTimeInThePastMeansNow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := inboxfixture.New(t)
		in.Postpone(inboxfixture.Message{ID: "m"}, time.Hour)

		reschedule(t, in, "m", time.Now().Add(-time.Hour))

		require.WithinDuration(t, time.Now(), in.Find("m")[0].At, time.Second)
	})
}

func TestF3_CanceledMessageCannotBeRescheduled(t *testing.T) {
	in := inboxfixture.New(t)
	in.Accept(inboxfixture.Message{ID: "m"})
	cancel(t, in, "m")

	require.Equal(t, inbox.ChangeResult{State: inbox.StateCanceled}, reschedule(t, in, "m", time.Now()))
}

func TestF3_RescheduleMovesTheCopiesOfAMessageOnlyIfItIsInTime(t *testing.T) {
	const suffix = "#0123456789ABCDEFGHIJKLMNOP"
	in := inboxfixture.New(t)
	in.Postpone(inboxfixture.Message{ID: "retrying"}, time.Hour)
	in.Bury(inboxfixture.Message{ID: "dead"})
	due := time.Date(2100, time.January, 1, 0, 0, 0, 0, time.UTC)

	for id, moves := range map[string]bool{"retrying": true, "dead": false} {
		postponeWithOrigin(t, in, inboxfixture.Message{ID: id + suffix}, rowformat.Origin{Broker: true, GeneratedID: true, DeliveredID: id})

		reschedule(t, in, id, due)

		require.Equal(t, moves, in.Find(id + suffix)[0].At.Equal(due), id)
	}
}

// The messages of a paused backlog share an ordering key, so one that is due later would block the others.
func TestF3_PostponedMessageLeavesThePausedBacklog(t *testing.T) {
	in := inboxfixture.New(t)
	in.Accept(inboxfixture.Message{ID: "m"})
	exec(t, in, `UPDATE inbox_stored SET consumer = ?, ordering_key = ?`,
		rowformat.RetryQueue(inboxfixture.Consumer), rowformat.BacklogKey(inboxfixture.Topic))
	exec(t, in, `DELETE FROM inbox_messages`)

	reschedule(t, in, "m", time.Now().Add(-time.Hour))
	require.Equal(t, 1, count(t, in, "inbox_stored WHERE ordering_key IS NOT NULL"))

	reschedule(t, in, "m", time.Now().Add(time.Hour))
	require.Zero(t, count(t, in, "inbox_stored WHERE ordering_key IS NOT NULL"))
}

func TestF3_InvalidArgumentsAreRejected(t *testing.T) {
	store := inboxfixture.New(t).Store
	now := time.Now()

	for problem, args := range map[string]struct {
		consumer, id string
		due          time.Time
	}{
		"the consumer name":       {id: "m", due: now},
		"the message ID is empty": {consumer: "billing", due: now},
		"the message ID":          {consumer: "billing", id: strings.Repeat("x", inbox.MaxID+1), due: now},
		"the due time is zero":    {consumer: "billing", id: "m"},
		"got year 10000":          {consumer: "billing", id: "m", due: time.Date(10000, time.January, 1, 0, 0, 0, 0, time.UTC)},
		"got year 0":              {consumer: "billing", id: "m", due: time.Date(0, time.January, 1, 0, 0, 0, 0, time.UTC)},
	} {
		_, err := store.Reschedule(t.Context(), args.consumer, args.id, args.due)
		assert.ErrorContains(t, err, problem)
	}

	_, err := store.Cancel(t.Context(), "billing", "")
	assert.ErrorContains(t, err, "the message ID is empty")
}
