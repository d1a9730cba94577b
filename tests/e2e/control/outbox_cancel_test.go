package control_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
)

func TestF3_OutboxCancel(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		o := newOutboxRig(t, s)
		ctx := t.Context()
		lane := outboxKeyed("order-1", "timeout", "next")
		lane[0].DueAt = time.Now().Add(time.Hour)
		lane[0].Tenant = "acme"
		lane[0].IdempotencyKey = "key"
		seq := o.add(lane...)

		o.claim()
		require.Equal(t, outboxCanceled, o.cancel(ctx, "timeout"))
		require.Equal(t, outboxCanceled, o.cancel(ctx, "timeout"))
		require.Equal(t, inbox.ChangeResult{State: inbox.StateCanceled}, o.reschedule(ctx, "timeout", time.Now()))
		require.Zero(t, o.cancel(ctx, "unknown"))

		o.claim("next")

		require.Equal(t, inbox.StateCanceled, o.find("timeout")[0].State)

		row := o.read(seq)
		require.Equal(t, []any{outboxstore.Forwarded, true, false}, []any{row.State, row.Canceled, row.Erased})

		rows, err := o.List(ctx, outboxstore.Filter{})
		require.NoError(t, err)
		require.Equal(t, []bool{true, false}, []bool{rows[0].Canceled, rows[1].Canceled})

		sameKey := message.NewMessage("other", []byte("payload"))
		outboxstore.SetIdempotencyKey(sameKey, "acme", "key")

		for _, msg := range []*message.Message{lane[0].Message, sameKey} {
			err := s.work.Do(ctx, func(ctx context.Context) error { return o.Stage(ctx, "orders", msg) })
			require.ErrorIs(t, err, outboxstore.ErrConflict)
			require.ErrorContains(t, err, "was canceled; use a new ID")
		}

		results, err := o.AppendOwn(ctx, lane[0], lane[1], lane[0])
		require.ErrorIs(t, err, outboxstore.ErrConflict)
		require.Equal(t, []bool{true, false, true}, []bool{results[0].Conflict, results[1].Conflict, results[2].Conflict})
	})
}

func TestF3_OutboxTooLateOnceTried(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		o := newOutboxRig(t, s)
		ctx := t.Context()
		o.published(outboxEnvelope("published"))
		o.running(outboxEnvelope("running"))
		o.rejected(outboxEnvelope("retrying"), "timeout", 5)
		o.rejected(outboxEnvelope("dead"), "timeout", 1)

		// A forwarder of an earlier release does not say whether it has tried to publish a row.
		_, err := o.Release(ctx, []outboxstore.Release{{Lease: o.running(outboxEnvelope("released")), Delay: time.Hour}})
		require.NoError(t, err)
		_, err = o.Requeue(ctx, o.rejected(outboxEnvelope("requeued"), "timeout", 1))
		require.NoError(t, err)

		before := outboxDump(t, s)

		for id, state := range map[string]inbox.State{
			"published": inbox.StatePublished, "running": inbox.StatePublishing, "retrying": inbox.StateStaged,
			"dead": inbox.StateDead, "released": inbox.StateStaged, "requeued": inbox.StateStaged,
		} {
			require.Equal(t, inbox.ChangeResult{State: state}, o.cancel(ctx, id), id)
			require.Equal(t, inbox.ChangeResult{State: state}, o.reschedule(ctx, id, time.Now()), id)
		}

		require.ElementsMatch(t, before, outboxDump(t, s))
	})
}

func TestF3_OutboxReleasedWithoutPublishStaysCancelable(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		o := newOutboxRig(t, s)
		ctx := t.Context()
		o.add(append(outboxKeyed("order-1", "tried", "behind"), outboxEnvelope("delayed"))...)
		broker := &outboxBroker{answer: func(string, int) error { return outboxstore.Busy(errors.New("the queue is full")) }}
		f, err := outboxstore.NewForwarder(o.outboxOps, broker, outboxstore.ForwarderConfig{})
		require.NoError(t, err)

		_, _ = f.RunOnce(ctx)
		require.Equal(t, map[string]int{"tried": 1}, broker.reached)
		require.False(t, o.cancel(ctx, "tried").InTime)
		require.Equal(t, outboxCanceled, o.cancel(ctx, "behind"))
		require.Equal(t, outboxCanceled, o.cancel(ctx, "delayed"))
	})
}

func TestF3_OutboxChangesFollowTheTransaction(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		o := newOutboxRig(t, s)
		later := time.Now().Add(time.Hour)
		o.add(outboxEnvelope("a"), outboxEnvelope("b"))

		require.ErrorIs(t, s.work.Do(t.Context(), func(ctx context.Context) error {
			require.Equal(t, outboxCanceled, o.cancel(ctx, "a"))
			require.Equal(t, outboxRescheduled, o.reschedule(ctx, "b", later))
			return errOutboxRollback
		}), errOutboxRollback)

		require.NoError(t, s.work.Do(t.Context(), func(ctx context.Context) error {
			_, err := o.Append(ctx, outboxEnvelope("canceled"), outboxEnvelope("kept"))
			require.NoError(t, err)
			require.Equal(t, outboxCanceled, o.cancel(ctx, "canceled"))
			require.Equal(t, outboxCanceled, o.cancel(ctx, "canceled"))
			require.ErrorIs(t, o.Stage(ctx, "orders", outboxEnvelope("canceled").Message), outboxstore.ErrConflict)
			require.Equal(t, outboxRescheduled, o.reschedule(ctx, "kept", later))
			require.Equal(t, outboxRescheduled, o.reschedule(ctx, "kept", time.Now().Add(-time.Hour)))

			require.ErrorIs(t, s.work.Do(ctx, func(ctx context.Context) error {
				require.Equal(t, outboxCanceled, o.cancel(ctx, "kept"))
				return errOutboxRollback
			}), errOutboxRollback)

			return nil
		}))

		o.claim("a", "b", "kept")
	})
}

func TestF3_OutboxBufferedMessages(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		o := newOutboxRig(t, s)
		later := time.Now().Add(time.Hour).Truncate(time.Second)
		o.published(outboxEnvelope("published"))
		o.add(outboxEnvelope("stored"))

		ctx, collected := storeapi.OutboxOf(o).Collect(t.Context())
		for _, id := range []string{"canceled", "later", "kept", "published", "stored"} {
			require.NoError(t, o.Publisher().Publish("orders", message.NewMessageWithContext(ctx, id, []byte("payload"))))
		}

		for _, id := range []string{"canceled", "canceled", "stored"} {
			require.Equal(t, outboxCanceled, o.cancel(ctx, id))
		}

		require.False(t, o.reschedule(ctx, "canceled", later).InTime)
		require.Equal(t, outboxRescheduled, o.reschedule(ctx, "later", later))
		require.Equal(t, inbox.ChangeResult{State: inbox.StatePublished}, o.cancel(ctx, "published"))

		require.ErrorIs(t, s.work.Do(ctx, func(ctx context.Context) error {
			require.Equal(t, outboxCanceled, o.cancel(ctx, "kept"))
			return errOutboxRollback
		}), errOutboxRollback)

		require.NoError(t, s.work.Do(ctx, collected.Insert))
		o.claim("kept")
		require.Equal(t, inbox.StateCanceled, o.find("canceled")[0].State)
		require.WithinDuration(t, later, o.find("later")[0].At, 0)

		ctx, collected = storeapi.OutboxOf(o).Collect(t.Context())
		require.NoError(t, o.Publisher().Publish("orders", message.NewMessageWithContext(ctx, "raced", []byte("payload"))))
		require.Equal(t, outboxCanceled, o.cancel(ctx, "raced"))

		o.published(outboxEnvelope("raced"))
		require.ErrorContains(t, s.work.Do(ctx, collected.Insert), "its state is already published")
	})
}

func TestF3_OutboxReschedule(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		o := newOutboxRig(t, s)
		ctx := t.Context()
		later := time.Now().Add(2 * time.Hour).Truncate(time.Second)
		delayed := outboxEnvelope("delayed")
		delayed.Message.Metadata.Set("note", "<é>")
		delay.Message(delayed.Message, delay.For(time.Hour))
		seq := o.add(append([]outboxstore.Envelope{delayed}, outboxKeyed("order-1", "first", "second")...)...)

		require.Equal(t, outboxRescheduled, o.reschedule(ctx, "first", later))
		require.Equal(t, outboxRescheduled, o.reschedule(ctx, "delayed", later))
		row := o.read(seq)
		require.WithinDuration(t, later, row.Envelope.DueAt, 0)
		require.Equal(t, later.UTC().Format(time.RFC3339), row.Envelope.Message.Metadata[delay.DelayedUntilKey])
		o.running(outboxEnvelope("moves the scan position"))
		<-storeapi.OutboxOf(o).Wake()

		require.Equal(t, outboxRescheduled, o.reschedule(ctx, "delayed", time.Unix(1, 0)))
		require.Len(t, storeapi.OutboxOf(o).Wake(), 1)
		e := o.claim("delayed")[0].Envelope
		require.WithinDuration(t, time.Now(), e.DueAt, time.Hour/2)
		until, err := time.Parse(time.RFC3339, e.Message.Metadata[delay.DelayedUntilKey])
		require.NoError(t, err)
		require.False(t, until.After(time.Now()))
		require.Equal(t, []string{"0s", "<é>"}, []string{e.Message.Metadata[delay.DelayedForKey], e.Message.Metadata["note"]})

		require.Equal(t, outboxRescheduled, o.reschedule(ctx, "first", time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC)))
		require.Equal(t, outboxRescheduled, o.reschedule(ctx, "first", time.Time{}.Add(time.Hour)))
		o.claim("first", "second")
	})
}

func TestF3_OutboxInvalidArguments(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		o := newOutboxRig(t, s)
		ctx := t.Context()
		_, err := o.Cancel(ctx, "", strings.Repeat("x", 256))
		require.ErrorContains(t, err, "the topic is empty")
		require.ErrorContains(t, err, "the message ID ")

		_, err = o.Reschedule(ctx, "orders", "a", time.Time{})
		require.ErrorContains(t, err, "the due time is zero")

		_, err = o.Reschedule(ctx, "orders", "a", time.Date(10000, 1, 1, 0, 0, 0, 0, time.UTC))
		require.ErrorContains(t, err, "years 1 to 9999")

		_, err = o.Erase(ctx, inbox.Erasure{Topic: "orders"})
		require.ErrorContains(t, err, "neither MessageID nor Tenant")
	})
}

func TestF3_OutboxInTheTestHarness(t *testing.T) {
	t.Parallel()

	h := routertest.New(t)
	h.Router.AddNoPublisherHandler("checkout", "placed", h.Subscriber, func(msg *message.Message) error {
		timeout := message.NewMessage("timeout-"+msg.UUID, nil)
		outboxstore.SetDueAt(timeout, time.Now().Add(time.Hour))
		return h.Outbox.Stage(msg.Context(), "timeouts", timeout)
	})

	h.Router.AddNoPublisherHandler("payment", "paid", h.Subscriber, func(msg *message.Message) error {
		_, err := h.Outbox.Cancel(msg.Context(), "timeouts", "timeout-"+msg.UUID)
		return err
	})

	require.NoError(t, h.Deliver("placed", message.NewMessage("1", nil), message.NewMessage("2", nil)))
	require.NoError(t, h.Deliver("paid", message.NewMessage("1", nil)))
	require.NoError(t, h.Advance(2*time.Hour))
	published := h.Published("timeouts")
	require.Len(t, published, 1)
	require.Equal(t, "timeout-2", published[0].UUID)
}
