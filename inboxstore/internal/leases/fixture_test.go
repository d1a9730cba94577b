package leases_test

import (
	"context"
	"crypto/rand"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxfixture"
)

// fixture is an inbox whose tables a test can read and change. Its methods fail the test on an error.
type fixture struct {
	*inboxfixture.Inbox
	t *testing.T
}

func newFixture(t *testing.T) fixture { return fixture{Inbox: inboxfixture.New(t), t: t} }

const consumer = inboxfixture.Consumer

// order is a message without an idempotency key.
var order = inboxfixture.Message{ID: "a", Payload: "order"}

// payment is a message with a tenant and an idempotency key.
var payment = inboxfixture.Message{ID: "a", Payload: "payment", Tenant: "acme", IdempotencyKey: "k"}

// resent is a duplicate of payment under another ID.
var resent = inboxfixture.Message{ID: "b", Payload: "payment", Tenant: "acme", IdempotencyKey: "k"}

// column returns the only column of a query.
func (f fixture) column(query string, args ...any) (values []string) {
	f.t.Helper()

	rows, err := f.DB.QueryContext(f.t.Context(), query, args...)
	require.NoError(f.t, err)
	defer rows.Close()

	for rows.Next() {
		var value string
		require.NoError(f.t, rows.Scan(&value))
		values = append(values, value)
	}
	require.NoError(f.t, rows.Err())
	return values
}

// inboxRows returns the IDs of a consumer's inbox rows.
func (f fixture) inboxRows(name string) []string {
	f.t.Helper()
	return f.column(`SELECT message_id FROM inbox_messages WHERE consumer = ? ORDER BY message_id`, name)
}

// deliver leases the stored row of m as a subscriber does, also if another delivery has leased it. It prefers the main
// queue, and returns the context and the claim of the delivery. The key of the delivery is claim.Stored.Key.
func (f fixture) deliver(m inboxfixture.Message) (context.Context, *rowclaim.Claim) {
	f.t.Helper()

	claim := &rowclaim.Claim{Store: f.Protocol.Inbox, Key: m.Key()}
	claim.Lease.Receipt = rand.Text()

	var queue, metadata string
	err := f.DB.QueryRowContext(f.t.Context(), `
		UPDATE inbox_stored SET state = 'leased', lease_owner = 'test', lease_token = ?, lease_until = ?
		WHERE seq = (SELECT seq FROM inbox_stored WHERE message_id = ? AND finished_at IS NULL ORDER BY consumer)
		RETURNING seq, consumer, metadata, rejections > 0, ordering_key IS NOT NULL`,
		claim.Lease.Receipt, time.Now().Add(time.Hour).UnixMicro(), m.ID,
	).Scan(&claim.Lease.Seq, &queue, &metadata, &claim.FailedBefore, &claim.HasOrderingKey)
	require.NoError(f.t, err)

	claim.InRetryQueue = rowformat.IsRetryQueue(queue)
	claim.Stored.Claim = claim
	claim.Stored.Key = claim.Key
	if !claim.InRetryQueue {
		claim.Stored.Key.Claim = claim
	}
	_, claim.Stored.Origin = rowformat.Parse(queue, m.ID, nil, metadata)

	return &delivery.Delivery{Context: f.t.Context(), Stored: &claim.Stored}, claim
}

// lease takes the lease of a new message for an hour, as a handler in leased mode does.
func (f fixture) lease(m inboxfixture.Message) (lease delivery.Lease) {
	f.t.Helper()

	err := f.DB.Work.Do(f.t.Context(), func(ctx context.Context) (err error) {
		_, lease, err = f.Protocol.TakeLease(ctx, m.Key(), time.Hour)
		return err
	})
	require.NoError(f.t, err)
	require.NotEmpty(f.t, lease.Receipt)
	return lease
}

// compensate stores the broker's message m as dead with a dead hook, and reports whether that hook ran.
func (f fixture) compensate(m inboxfixture.Message) (ran bool) {
	f.t.Helper()

	dead, details := m.Dead()
	details.Hook = func(context.Context, inbox.Dead) error {
		ran = true
		return nil
	}
	require.NoError(f.t, f.Protocol.Inbox.Bury(f.t.Context(), dead, details))
	return ran
}
