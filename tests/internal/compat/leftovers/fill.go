package leftovers

import (
	"context"
	"database/sql"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Fill creates the throttle's tables, and stores the samples in empty tables.
func Fill(t require.TestingT, db *sql.DB, d dialect.Dialect) {
	s := newService(context.Background(), t, db, d)
	require.NoError(t, migrate.Throttle(s.ctx, db, d))

	s.fillFinished()
	s.fillRefunded()
	s.fillRetained()
	s.fillPauses()

	// From here on, no router runs, so the messages stay pending.
	s.fillBothQueues()
	s.store(pendingAfterCancel, pendingAfterErase)
	s.withdraw(canceled, erased)

	require.ElementsMatch(t, payloads(refunded, refundedAccepted, retainedDead), s.hooks)
}

func (s *service) fillFinished() {
	s.store(finishedAfterCancel, finishedAfterErase)
	s.run([]string{billing}, func() {
		s.awaitRows(0, "inbox_stored WHERE finished_at IS NULL")
		s.awaitRows(0, "outbox_messages WHERE finished_at IS NULL")
	})
}

func (s *service) fillRefunded() {
	s.failure = errDeclined
	s.accept(billing, refundedAccepted)
	s.run([]string{billing}, func() {
		s.send(billing, refunded)
		s.awaitRows(2, "inbox_stored WHERE state = 'dead'")
	})
}

// fillBothQueues makes the store's calls of a race between Accept and a failed delivery. The delivery's transaction
// does not see the inbox row of Accept, so that row is hidden meanwhile.
func (s *service) fillBothQueues() {
	s.accept(billing, inBothQueues)
	s.exec("UPDATE inbox_messages SET message_id = 'uncommitted' WHERE message_id = '" + inBothQueues + "'")

	failed := delivery.Postponed{
		Key:     inbox.Key{Consumer: billing, MessageID: inBothQueues},
		UUID:    inBothQueues,
		Topic:   billing,
		Payload: []byte(payload(inBothQueues)),
		Error:   "the provider is unavailable",
	}
	_, _, err := inboxtest.Protocol(s.in).Postpone(s.ctx, failed, func(int) time.Duration { return time.Hour })
	require.NoError(s.t, err)

	s.exec("UPDATE inbox_messages SET message_id = '" + inBothQueues + "' WHERE message_id = 'uncommitted'")
	s.awaitRows(2, "inbox_stored WHERE finished_at IS NULL AND message_id = '"+inBothQueues+"'")
}

func (s *service) fillRetained() {
	s.failure = errDeclined
	s.run([]string{payments, charge}, func() {
		s.send(payments, retainedDead)
		s.awaitRows(1, "inbox_stored WHERE state = 'dead' AND consumer = '"+charge+"'")
	})

	s.run([]string{payments}, func() {
		s.send(payments, retainedPending)
		s.awaitRows(0, "outbox_messages WHERE finished_at IS NULL")
	})
	s.awaitRows(2, "inbox_stored WHERE consumer = '"+charge+`' AND metadata LIKE '%retained_":true%'`)
}

func (s *service) fillPauses() {
	const shortPause = 5 * time.Second // ends before the time to which backlog.Restore shifts the dump

	s.pause(timedPause, time.Now().Add(pauseLength))
	s.pause(endlessPause, time.Time{})

	s.run([]string{timedPause, endlessPause}, func() {
		s.send(timedPause, timedPause)
		s.send(endlessPause, endlessPause)
	})

	s.pause(endedPause, time.Now().Add(shortPause))
	s.accept(endedPause, endedPause)
	for _, name := range pauseNames {
		s.append(name, name)
	}
}

// pause pauses both the consumer and the outbox topic.
func (s *service) pause(name string, until time.Time) {
	p := inbox.Pause{Name: name, By: operator, Reason: reason, Until: until}

	_, err := s.in.Pause(s.ctx, p)
	require.NoError(s.t, err)

	_, err = s.out.Pause(s.ctx, p)
	require.NoError(s.t, err)
}

// withdraw stores two messages in both boxes, cancels the first and erases the second.
func (s *service) withdraw(canceledID, erasedID string) {
	s.store(canceledID, erasedID)

	_, err := s.in.Cancel(s.ctx, billing, canceledID)
	require.NoError(s.t, err)
	_, err = s.out.Cancel(s.ctx, invoices, canceledID)
	require.NoError(s.t, err)

	_, err = s.in.Erase(s.ctx, inbox.Erasure{MessageID: erasedID})
	require.NoError(s.t, err)
	_, err = s.out.Erase(s.ctx, inbox.Erasure{MessageID: erasedID})
	require.NoError(s.t, err)
}

// store stores the messages in billing and in invoices.
func (s *service) store(ids ...string) {
	s.accept(billing, ids...)
	for _, id := range ids {
		s.append(invoices, id)
	}
}

func (s *service) accept(consumer string, ids ...string) {
	for _, id := range ids {
		e := outboxstore.Envelope{Topic: consumer, Message: newMessage(id)}
		results, err := s.in.AcceptOwn(s.ctx, inboxstore.Envelope{Consumer: consumer, Envelope: e})
		require.NoError(s.t, err)
		require.Equal(s.t, inboxstore.Accepted, results[0].Outcome, id)
	}
}

func (s *service) append(topic, id string) {
	_, err := s.out.AppendOwn(s.ctx, outboxstore.Envelope{Topic: topic, Message: newMessage(id)})
	require.NoError(s.t, err)
}
