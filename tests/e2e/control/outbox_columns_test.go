//go:build extended

package control_test

import (
	"database/sql"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// outboxColumns is what a query of outbox_messages shows about a message.
type outboxColumns struct {
	state, outageError string
	erased             bool
}

// readOutboxColumns also checks that the three outage columns are set and cleared together.
func readOutboxColumns(t *testing.T, s stores, id string) (c outboxColumns) {
	t.Helper()

	var outageError sql.NullString
	var hasSince, hasSeenAt bool
	err := s.db.QueryRow(`SELECT state, erased_at IS NOT NULL, outage_error, outage_since IS NOT NULL, outage_seen_at IS NOT NULL
		FROM outbox_messages WHERE message_id = '`+id+`'`).Scan(&c.state, &c.erased, &outageError, &hasSince, &hasSeenAt)
	require.NoError(t, err)
	require.Equal(t, outageError.Valid, hasSince)
	require.Equal(t, outageError.Valid, hasSeenAt)

	c.outageError = outageError.String
	return c
}

// publishOnce runs a new forwarder until it has passed the message "m" to a broker that responds with answer.
func publishOnce(t *testing.T, s stores, answer func() error) {
	t.Helper()

	broker := &outboxBroker{answer: func(string, int) error { return answer() }}
	config := outboxstore.ForwarderConfig{MinRetry: time.Millisecond, MaxRetry: time.Millisecond}
	forwarder, err := outboxstore.NewForwarder(outboxstore.New(s.work), broker, config)
	require.NoError(t, err)

	testutil.Eventually(t, "a publish", func() bool {
		_, _ = forwarder.RunOnce(t.Context()) // it reports the outage
		return broker.count("m") > 0
	})
}

func unavailableWith(text string) func() error {
	return func() error { return outboxstore.Unavailable(errors.New(text)) }
}

func TestF3_F5_OutboxColumnsShowCancellationsAndErasures(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		o := newOutboxRig(t, s)
		o.published(outboxEnvelope("published"))
		o.rejected(outboxEnvelope("dead"), "rejected", 1)
		o.running(outboxEnvelope("running"))
		o.add(outboxEnvelope("pending"))
		canceled := o.add(outboxEnvelope("canceled"))

		o.cancel(t.Context(), "canceled")
		require.Equal(t, outboxColumns{state: "canceled"}, readOutboxColumns(t, s, "canceled"))
		canceledAt := o.read(canceled).FinishedAt

		for id, state := range map[string]string{
			"published": "forwarded", "dead": "canceled", "running": "canceled", "pending": "canceled", "canceled": "canceled",
		} {
			o.erase(inbox.Erasure{MessageID: id})
			require.Equal(t, outboxColumns{state: state, erased: true}, readOutboxColumns(t, s, id), id)
		}
		require.Equal(t, canceledAt, o.read(canceled).FinishedAt, "an erasure keeps the time of the cancellation")
	})
}

func TestF3_OutboxListsCanceledRowsAsForwarded(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		o := newOutboxRig(t, s)
		o.published(outboxEnvelope("first"))
		o.add(outboxEnvelope("canceled"))
		o.cancel(t.Context(), "canceled")
		o.published(outboxEnvelope("last"))
		o.add(outboxEnvelope("pending"))

		for _, topic := range []string{"", "orders"} {
			rows, err := o.List(t.Context(), outboxstore.Filter{State: outboxstore.Forwarded, Topic: topic})
			require.NoError(t, err)

			var canceled []bool
			for _, row := range rows {
				require.Equal(t, outboxstore.Forwarded, row.State)
				canceled = append(canceled, row.Canceled)
			}
			require.Equal(t, []bool{false, true, false}, canceled)
		}
	})
}

func TestC6_OutageErrorIsStoredInTheRow(t *testing.T) {
	inOutage := func(t *testing.T, s stores) outboxRig {
		o := newOutboxRig(t, s)
		o.add(outboxEnvelope("m"))
		publishOnce(t, s, unavailableWith("no broker"))
		require.Equal(t, outboxColumns{state: "pending", outageError: "no broker"}, readOutboxColumns(t, s, "m"))
		return o
	}

	t.Run("a later error keeps the start", func(t *testing.T) {
		onSQL(t, func(t *testing.T, s stores) {
			inOutage(t, s)
			historyAge(t, s, "outbox_messages", 1, "outage_since", "outage_seen_at")
			publishOnce(t, s, unavailableWith("no route"))

			found, err := outboxstore.New(s.work).FailureGroups(t.Context(), outboxstore.Filter{})
			require.NoError(t, err)
			require.Len(t, found.Groups, 1)

			group := found.Groups[0]
			require.Equal(t, "no route", group.Error)
			require.Equal(t, 1, group.Uncounted)
			require.GreaterOrEqual(t, group.Last.Sub(group.First).Hours(), 23.0)
		})
	})

	t.Run("a release without an error keeps it", func(t *testing.T) {
		onSQL(t, func(t *testing.T, s stores) {
			inOutage(t, s)
			o := outboxRig{outboxstore.New(s.work), t}
			_, err := o.Release(t.Context(), []outboxstore.Release{{Lease: o.claim("m")[0].Lease}})
			require.NoError(t, err)
			require.Equal(t, outboxColumns{state: "pending", outageError: "no broker"}, readOutboxColumns(t, s, "m"))
		})
	})

	t.Run("a publish clears it", func(t *testing.T) {
		onSQL(t, func(t *testing.T, s stores) {
			inOutage(t, s)
			publishOnce(t, s, func() error { return nil })
			require.Equal(t, outboxColumns{state: "forwarded"}, readOutboxColumns(t, s, "m"))
		})
	})

	t.Run("a rejection replaces it", func(t *testing.T) {
		onSQL(t, func(t *testing.T, s stores) {
			inOutage(t, s)
			publishOnce(t, s, isTooLarge)
			require.Equal(t, outboxColumns{state: "pending"}, readOutboxColumns(t, s, "m"))

			publishOnce(t, s, unavailableWith("no route"))
			require.Equal(t, outboxColumns{state: "pending"}, readOutboxColumns(t, s, "m"))
		})
	})

	t.Run("an erasure during a publish leaves no text", func(t *testing.T) {
		onSQL(t, func(t *testing.T, s stores) {
			o := inOutage(t, s)

			var eraseErr error
			publishOnce(t, s, func() error {
				_, eraseErr = o.Erase(t.Context(), inbox.Erasure{MessageID: "m"})
				return outboxstore.Unavailable(errors.New("no broker"))
			})

			require.NoError(t, eraseErr)
			require.Equal(t, outboxColumns{state: "canceled", erased: true}, readOutboxColumns(t, s, "m"))
			require.Empty(t, outboxLinesWith(outboxDump(t, s), "no broker"))
		})
	})
}

func TestF5_OutboxEraseChangesNothingWithoutTheHistory(t *testing.T) {
	t.Parallel()

	s := storesOf(databases.Fresh(t, "sqlite"))
	o := newOutboxRig(t, s)
	o.add(outboxEnvelope("m"))
	outboxExec(t, s.db, "DROP TABLE inbox_schema_attempts")

	_, err := o.Erase(t.Context(), inbox.Erasure{MessageID: "m"})
	require.ErrorContains(t, err, "inbox_schema_attempts")
	require.Equal(t, outboxColumns{state: "pending"}, readOutboxColumns(t, s, "m"))
}
