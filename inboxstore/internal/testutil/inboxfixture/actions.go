package inboxfixture

import (
	"context"
	"crypto/rand"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file does to a message what a subscriber, a stage or an operator does.

// Replay replays every dead row by its number.
func (in *Inbox) Replay() {
	in.t.Helper()

	_, err := in.Store.ReplayDead(in.t.Context(), in.Seqs()...)
	require.NoError(in.t, err)
}

// Discard discards every dead row.
func (in *Inbox) Discard() {
	in.t.Helper()

	_, err := in.Store.DiscardDead(in.t.Context(), in.Seqs()...)
	require.NoError(in.t, err)
}

// Deliver leases the stored row of m as a subscriber does, also if another delivery has leased it. It prefers the main
// queue, and returns the context and the claim of the delivery. The key of the delivery is claim.Stored.Key.
func (in *Inbox) Deliver(m Message) (context.Context, *rowclaim.Claim) {
	in.t.Helper()

	claim := &rowclaim.Claim{Store: in.Protocol.Inbox, Key: m.Key()}
	claim.Lease.Receipt = rand.Text()

	var queue, metadata string
	err := in.DB.QueryRowContext(in.t.Context(), `
		UPDATE inbox_stored SET state = 'leased', lease_owner = 'test', lease_token = ?, lease_until = ?
		WHERE seq = (SELECT seq FROM inbox_stored WHERE message_id = ? AND finished_at IS NULL ORDER BY consumer)
		RETURNING seq, consumer, metadata, rejections > 0, ordering_key IS NOT NULL`,
		claim.Lease.Receipt, time.Now().Add(time.Hour).UnixMicro(), m.ID,
	).Scan(&claim.Lease.Seq, &queue, &metadata, &claim.FailedBefore, &claim.HasOrderingKey)
	require.NoError(in.t, err)

	claim.InRetryQueue = rowformat.IsRetryQueue(queue)
	claim.Stored.Claim = claim
	claim.Stored.Key = claim.Key
	if !claim.InRetryQueue {
		claim.Stored.Key.Claim = claim
	}
	_, claim.Stored.Origin = rowformat.Parse(queue, m.ID, nil, metadata)

	return &delivery.Delivery{Context: in.t.Context(), Stored: &claim.Stored}, claim
}

// Lease takes the lease of a new message for an hour, as a handler in leased mode does.
func (in *Inbox) Lease(m Message) (lease delivery.Lease) {
	in.t.Helper()

	err := in.DB.Work.Do(in.t.Context(), func(ctx context.Context) (err error) {
		_, lease, err = in.Protocol.TakeLease(ctx, m.Key(), time.Hour)
		return err
	})
	require.NoError(in.t, err)
	require.NotEmpty(in.t, lease.Receipt)
	return lease
}

// Compensate stores the broker's message m as dead with a dead hook, and reports whether that hook ran.
func (in *Inbox) Compensate(m Message) (ran bool) {
	in.t.Helper()

	dead, details := m.Dead()
	details.Hook = func(context.Context, inbox.Dead) error {
		ran = true
		return nil
	}
	require.NoError(in.t, in.Protocol.Inbox.Bury(in.t.Context(), dead, details))
	return ran
}

// Rename gives all rows to the name former, and records the rename as an earlier release did. It reports whether inbox
// rows of that name may remain.
func (in *Inbox) Rename(former string) bool {
	in.t.Helper()

	in.Exec(`UPDATE inbox_messages SET consumer = replace(consumer, ?, ?), recorded_at = 1`, Consumer, former)
	in.Exec(`UPDATE inbox_stored SET consumer = replace(consumer, ?, ?)`, Consumer, former)
	in.Exec(`INSERT INTO inbox_messages (consumer, message_id) VALUES (?, ?)`, Consumer, rowformat.RenameMarker)

	rowsMayRemain, err := in.Protocol.LinkFormerName(in.t.Context(), Consumer, former)
	require.NoError(in.t, err)
	return rowsMayRemain
}

// Erase erases the message with the given ID.
func (in *Inbox) Erase(id string) {
	in.t.Helper()

	_, err := in.Store.Erase(in.t.Context(), inbox.Erasure{Consumer: Consumer, MessageID: id})
	require.NoError(in.t, err)
}

// Fail counts a failure of m, and returns its attempt number.
func (in *Inbox) Fail(ctx context.Context, m Message, details delivery.Details) int {
	in.t.Helper()

	attempts, err := in.Protocol.Inbox.Fail(ctx, FailureOf(m), details)
	require.NoError(in.t, err)
	return attempts
}

// FailureOf returns m as an argument of Fail, with the error "failed".
func FailureOf(m Message) delivery.Failure {
	return delivery.Failure{Consumer: Consumer, MessageID: m.ID, Topic: Topic, Error: "failed"}
}

// AnHour is a constant backoff.
func AnHour(int) time.Duration { return time.Hour }

// GiveUp gives up every stored row that allows it.
func (in *Inbox) GiveUp() {
	in.t.Helper()

	_, err := in.Store.GiveUp(in.t.Context(), in.Seqs()...)
	require.NoError(in.t, err)
}

// AcceptFromIntake leaves the rows of a message that an intake has stored, except for its reservations.
func (in *Inbox) AcceptFromIntake(m Message, from rowformat.Intake) {
	in.t.Helper()

	in.Accept(m)
	metadata := rowformat.Encode(Consumer, m.ID, m.Envelope().Message, rowformat.Origin{Intake: &from})
	in.Exec(`UPDATE inbox_stored SET metadata = ? WHERE message_id = ?`, metadata, m.ID)
	in.Exec(`INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key) VALUES (?, ?, ?, nullif(?, ''))`,
		from.Consumer, from.MessageID, from.Tenant, from.IdempotencyKey)
}

// AcceptAsIntake calls Accept as an intake does.
func (in *Inbox) AcceptAsIntake(m Message, opts delivery.IntakeOptions) {
	in.t.Helper()

	opts.Target = Consumer
	require.NoError(in.t, in.DB.Work.Do(in.t.Context(), func(ctx context.Context) error {
		_, err := in.Store.Accept(delivery.WithIntake(ctx, opts), m.Envelope())
		return err
	}))
}

// Subscribe starts a subscriber that polls rarely, and waits until it is idle. It needs a synctest bubble.
func (in *Inbox) Subscribe(ctx context.Context) <-chan *message.Message {
	in.t.Helper()

	subscriber, err := inboxstore.NewSubscriber(in.Store, inboxstore.SubscriberConfig{Poll: time.Hour, Logger: watermill.NopLogger{}})
	require.NoError(in.t, err)
	in.t.Cleanup(func() { require.NoError(in.t, subscriber.Close()) })

	messages, err := subscriber.Subscribe(ctx, Consumer)
	require.NoError(in.t, err)
	synctest.Wait()
	return messages
}
