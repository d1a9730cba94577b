package failures_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/failures"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

func TestF5_FailureDoesNotBringBackAnErasedMessage(t *testing.T) {
	for name, test := range map[string]struct {
		details delivery.Details
		want    error
	}{
		"accepted message":      {want: inbox.ErrInFlight},
		"final key":             {details: inboxtest.BrokerDetails(), want: inbox.ErrInFlight},
		"generated ID":          {details: delivery.Details{Origin: rowformat.Origin{Broker: true, GeneratedID: true}}, want: inbox.ErrInFlight},
		"ID that may be shared": {details: delivery.Details{Origin: rowformat.Origin{Broker: true}}},
		"count in advance":      {details: delivery.Details{CountsInAdvance: true}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.Accept(order)
			f.Erase(order.ID)

			_, err := f.Protocol.Inbox.Fail(t.Context(), inboxfixture.FailureOf(order), test.details)

			require.ErrorIs(t, err, test.want)
			require.Equal(t, test.want == nil, f.FailureCount(order) == 1)
			require.Empty(t, f.History(order))
		})
	}
}

func TestF5_DeliveryOfAnErasedRowCannotFail(t *testing.T) {
	for _, id := range []string{order.ID, ident.ReusedID(order.Key())} {
		f := newFixture(t)
		m := inboxfixture.Message{ID: id}
		details := delivery.Details{Broker: true}
		f.Postpone(m, time.Hour)
		ctx, _ := f.Deliver(m)
		f.Fail(ctx, m, details)

		f.Exec(`UPDATE inbox_stored SET lease_until = 1`)
		f.Erase(order.ID)
		_, err := f.Protocol.Inbox.Fail(ctx, inboxfixture.FailureOf(m), details)

		require.ErrorIs(t, err, inbox.ErrInFlight, id)
	}
}

func TestF5_ConflictLockLeavesNoCountAndSparesThatOfTheMessage(t *testing.T) {
	f := newFixture(t)
	f.Fail(t.Context(), order, delivery.Details{})
	dead, details := inboxfixture.Message{ID: ident.ReusedID(conflict.Key())}.Dead()
	details.ConflictsWith = order.ID

	require.NoError(t, f.Protocol.Inbox.Bury(t.Context(), dead, details))

	require.Equal(t, []string{consumer}, f.Column(`SELECT consumer FROM inbox_failures`))
}

func TestF5_ConflictLockNameFitsItsColumn(t *testing.T) {
	longest := strings.Repeat("c", inbox.MaxID-len(rowformat.RetrySuffix))

	require.Equal(t, rowformat.RetryQueue(longest), failures.ConflictLockName(longest))
	require.LessOrEqual(t, len(failures.ConflictLockName(longest+"1")), inbox.MaxID)
	require.NotEqual(t, failures.ConflictLockName(longest+"1"), failures.ConflictLockName(longest+"2"))
}

func TestF5_ConflictLockWritesARowEvenIfThereIsNoCount(t *testing.T) {
	f := newFixture(t)
	f.Exec(`CREATE TRIGGER locked BEFORE INSERT ON inbox_failures BEGIN SELECT RAISE(ABORT, 'the row is locked'); END`)
	dead, details := inboxfixture.Message{ID: ident.ReusedID(conflict.Key())}.Dead()
	details.ConflictsWith = order.ID

	require.ErrorContains(t, f.Protocol.Inbox.Bury(t.Context(), dead, details), "the row is locked")
}
