package accept

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// This file chooses the idempotency key under which an intake's message is stored for its target, and appends it.

// An intakeMessage is an envelope with the delivery header that is stored with it.
type intakeMessage struct {
	envelope outboxstore.Envelope
	origin   rowformat.Origin
}

// insert appends m to the target's queue. It can change the tenant and idempotency key of m, and records that in its
// header.
func (q IntakeQueue) insert(ctx context.Context, m *intakeMessage) (outboxstore.Result, error) {
	in := m.origin.Intake
	keepsKey := in.IdempotencyKey != "" && m.envelope.IdempotencyKey == in.IdempotencyKey
	if keepsKey && m.envelope.Tenant != in.Tenant {
		return q.insertUnderOtherTenant(ctx, m)
	}

	result, err := q.appendWithHeader(ctx, m)
	if err != nil {
		return outboxstore.Result{}, err
	}

	// An intake that changes the tenant shares its keys with no other intake, so its reservation is no original.
	isReserved := result.Outcome != outboxstore.Enqueued && rowformat.IsReservation(result.Envelope.Message.UUID)
	if keepsKey && isReserved {
		q.scopeKey(m)
		return q.appendWithHeader(ctx, m)
	}

	return result, nil
}

// insertUnderOtherTenant implements insert if the application has changed the tenant, but not the idempotency key. A key
// is unique only within its tenant, so it could now match an unrelated message. m therefore gets a scoped key, and the
// original key is reserved.
func (q IntakeQueue) insertUnderOtherTenant(ctx context.Context, m *intakeMessage) (outboxstore.Result, error) {
	in := m.origin.Intake
	in.Reserve(q.opts.Target, m.envelope.Tenant)

	reservations, taken, err := q.intakes.ReserveKeys(ctx, in)
	if err != nil {
		return outboxstore.Result{}, inboxtx.Wrap("reserve the idempotency key", err)
	}

	// The target has a message with the original key. Only an append under that key finds it.
	if taken != nil {
		in.Reserved = nil
		m.envelope.Tenant = taken.Tenant
		return q.appendWithHeader(ctx, m)
	}

	q.scopeKey(m)
	result, err := q.appendWithHeader(ctx, m)
	if err != nil {
		return outboxstore.Result{}, err
	}
	if result.Outcome == outboxstore.Enqueued {
		return result, nil
	}

	// No stored message refers to the new reservations, so no death would release them.
	return result, inboxtx.Wrap("accept", q.intakes.ReleaseKeys(ctx, reservations))
}

func (q IntakeQueue) scopeKey(m *intakeMessage) {
	m.envelope.IdempotencyKey = q.opts.ScopedKey
	m.origin.Intake.Scoped = true
}

// appendWithHeader appends m as it is.
func (q IntakeQueue) appendWithHeader(ctx context.Context, m *intakeMessage) (outboxstore.Result, error) {
	msg := m.envelope.Message
	encoded := withMetadata(m.envelope, rowformat.EncodeMap(q.opts.Target, msg.UUID, msg, m.origin))

	results, err := q.Queue.Append(ctx, q.opts.Target, []outboxstore.Envelope{encoded})
	if err != nil {
		return outboxstore.Result{}, err
	}

	result := results[0]
	if result.Outcome == outboxstore.Enqueued {
		result.Envelope.Message = msg // the caller's message, instead of the copy with the header
	}
	return result, nil
}
