package hookrecord_test

import (
	"context"
	"crypto/rand"
	"strconv"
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

// conflict is a different message with the ID "a".
var conflict = inboxfixture.Message{ID: "a", Payload: "refund"}

// payment is a message with a tenant and an idempotency key.
var payment = inboxfixture.Message{ID: "a", Payload: "payment", Tenant: "acme", IdempotencyKey: "k"}

// resent is a duplicate of payment under another ID.
var resent = inboxfixture.Message{ID: "b", Payload: "payment", Tenant: "acme", IdempotencyKey: "k"}

func (f fixture) exec(query string, args ...any) {
	f.t.Helper()

	_, err := f.DB.ExecContext(f.t.Context(), query, args...)
	require.NoError(f.t, err)
}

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

// stored describes each stored row, as in "a dead", or "retry a accepted" for one in the retry queue.
func (f fixture) stored() []string {
	f.t.Helper()
	return f.column(`SELECT iif(consumer = ?, '', 'retry ') || message_id || ' ' || state FROM inbox_stored ORDER BY seq`, consumer)
}

// seqs returns the numbers of all stored rows.
func (f fixture) seqs() (seqs []int64) {
	f.t.Helper()

	for _, text := range f.column(`SELECT seq FROM inbox_stored ORDER BY seq`) {
		seq, err := strconv.ParseInt(text, 10, 64)
		require.NoError(f.t, err)
		seqs = append(seqs, seq)
	}
	return seqs
}

// discard discards every dead row.
func (f fixture) discard() {
	f.t.Helper()

	_, err := f.Store.DiscardDead(f.t.Context(), f.seqs()...)
	require.NoError(f.t, err)
}

// giveUp gives up every stored row that allows it.
func (f fixture) giveUp() {
	f.t.Helper()

	_, err := f.Store.GiveUp(f.t.Context(), f.seqs()...)
	require.NoError(f.t, err)
}

// anHour is a constant backoff.
func anHour(int) time.Duration { return time.Hour }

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

// acceptFromIntake leaves the rows of a message that an intake has stored, except for its reservations.
func (f fixture) acceptFromIntake(m inboxfixture.Message, from rowformat.Intake) {
	f.t.Helper()

	f.Accept(m)
	metadata := rowformat.Encode(consumer, m.ID, m.Envelope().Message, rowformat.Origin{Intake: &from})
	f.exec(`UPDATE inbox_stored SET metadata = ? WHERE message_id = ?`, metadata, m.ID)
	f.exec(`INSERT INTO inbox_messages (consumer, message_id, tenant_id, idempotency_key) VALUES (?, ?, ?, nullif(?, ''))`,
		from.Consumer, from.MessageID, from.Tenant, from.IdempotencyKey)
}

// rename gives all rows to the name former, and records the rename as an earlier release did. It reports whether inbox
// rows of that name may remain.
func (f fixture) rename(former string) bool {
	f.t.Helper()

	f.exec(`UPDATE inbox_messages SET consumer = replace(consumer, ?, ?), recorded_at = 1`, consumer, former)
	f.exec(`UPDATE inbox_stored SET consumer = replace(consumer, ?, ?)`, consumer, former)
	f.exec(`INSERT INTO inbox_messages (consumer, message_id) VALUES (?, ?)`, consumer, rowformat.RenameMarker)

	rowsMayRemain, err := f.Protocol.LinkFormerName(f.t.Context(), consumer, former)
	require.NoError(f.t, err)
	return rowsMayRemain
}

// acceptAsIntake calls Accept as an intake does.
func (f fixture) acceptAsIntake(m inboxfixture.Message, opts delivery.IntakeOptions) {
	f.t.Helper()

	opts.Target = consumer
	require.NoError(f.t, f.DB.Work.Do(f.t.Context(), func(ctx context.Context) error {
		_, err := f.Store.Accept(delivery.WithIntake(ctx, opts), m.Envelope())
		return err
	}))
}
