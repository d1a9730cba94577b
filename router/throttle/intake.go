package throttle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/base/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/base/unwrap"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router/internal/throttled"
)

// Intake returns a handler that stores a broker's messages for a throttled consumer. The two need
// different consumer names. If the intake replaces an existing handler, it must keep that handler's name.
// store must be the router's inbox, in a SQL database.
//
// The envelope has a copy of the message, with the ID, tenant and idempotency key by which the router has
// deduplicated it. describe, which may be nil, can change the envelope. Its error fails the delivery. It must
// give the copies of a message the same ID, tenant and key. If it changes only the tenant, the key keeps
// its original scope.
//
// A message reserves its ID and key until it is dead, and can then pass the intake again. A handler may wrap the
// intake, and may call several intakes, always in the same order. If that handler has output or uses its transaction,
// or if describe writes, the ID and key stay reserved after a death, so that those effects do not repeat.
//
// Messages keep their order only if describe sets an ordering key, which may be binary, and the handler's
// subscriber delivers that key in order.
//
// A message becomes dead in the intake if its envelope is invalid. It becomes dead without the dead hook if it
// collides with a different message of the consumer; see docs/throttling.md#share-a-limit.
func Intake(store inboxstore.Acceptor, consumer string, describe func(*outboxstore.Envelope) error) message.NoPublishHandlerFunc {
	var warned sync.Map // the handlers that have logged logOrderNotKept

	return func(msg *message.Message) error {
		t := newTransfer(store, consumer, msg)
		// Accept would skip the message as a duplicate of itself.
		if in := &t.opts.Intake; in.HasRow() && in.Consumer == consumer {
			return fmt.Errorf("throttle: the intake handler and its target are both the consumer %q; give the handler another consumer name", consumer)
		}

		ctx := txmark.Unobserved(msg.Context()) // the intake's own statements are not among the handler's other effects
		if err := t.apply(ctx, describe, delivery.Of(msg)); err != nil {
			return err
		}

		if t.ordered && t.envelope.OrderingKey == "" {
			if _, logged := warned.LoadOrStore(t.opts.Intake.Consumer, true); !logged {
				logOrderNotKept.Log(t.logger, t.fields())
			}
		}

		return t.commit(ctx)
	}
}

// A transfer moves one message from an intake to its target.
type transfer struct {
	store    inboxstore.Acceptor
	envelope outboxstore.Envelope
	opts     delivery.IntakeOptions
	effects  *delivery.Effects // of the handler's run; nil without a delivery
	ordered  bool              // the intake receives its broker's messages in order
	earlier  int               // the number of messages that the delivery has already passed to the same target
	service  string            // router.Config.Service
	logger   watermill.LoggerAdapter
}

// newTransfer returns a transfer whose envelope has a copy of msg, with the identity that the router has given it.
func newTransfer(store inboxstore.Acceptor, consumer string, msg *message.Message) *transfer {
	ctx := msg.Context()
	in := identify(msg)
	stored := delivery.StoredOf(msg)

	e := outboxstore.FromMessage(message.SubscribeTopicFromCtx(ctx), msg) // an accepted message keeps its ordering key
	e.Message = msg.CopyWithContext()
	e.Tenant = in.Tenant
	e.IdempotencyKey = in.IdempotencyKey
	e.Message.UUID = cmp.Or(in.MessageID, msg.UUID)

	t := &transfer{
		store:    store,
		envelope: e,
		opts: delivery.IntakeOptions{
			Target:        consumer,
			Intake:        in,
			KafkaValues:   introspect.SaveKafkaValues(ctx),
			MayBeHooked:   true, // only a router's handler can rule that out
			KeepIdentical: keepsIdentical(msg),
		},
	}

	if handler, ok := delivery.RouteIn(ctx).Handler.(throttled.Handler); ok {
		fromBroker := stored == nil || stored.Broker
		t.logger = handler.Logger()
		t.ordered = handler.KeepsOrder() && fromBroker
		t.service = handler.Service()
		t.opts.MayBeHooked = stored != nil || handler.DeadHook() != nil
	}

	if d := delivery.Of(msg); d != nil {
		t.effects = d.Effects()
		t.opts.Reuse = d.Reuse
	}

	t.logger = logline.OrDefault(t.logger)
	return t
}

// identify returns the identity by which the router has deduplicated msg, if any.
func identify(msg *message.Message) rowformat.Intake {
	in := rowformat.Intake{Consumer: message.HandlerNameFromCtx(msg.Context())}

	// Only the first part of a split message has the delivery's key.
	if d := delivery.Of(msg); d != nil && d.Parts() == nil {
		if key, ok := d.Confirmed(); ok {
			in = rowformat.Intake{
				Consumer:       key.Consumer,
				MessageID:      key.MessageID,
				Tenant:         key.Tenant,
				IdempotencyKey: key.IdempotencyKey,
				Digest:         rowformat.PayloadDigest(d.Original.Payload),
			}
		}
	}

	if msg.UUID != in.MessageID {
		in.UUID = []byte(msg.UUID)
	}

	return in
}

// keepsIdentical reports whether msg may be a redelivery from a subscriber that orders by key.
func keepsIdentical(msg *message.Message) bool {
	d := delivery.Of(msg)
	if d == nil {
		return false
	}
	return d.KeepIdentical || (d.Stored != nil && d.Stored.AheadOfOffset)
}

// apply lets describe change the envelope. describe and d may be nil.
func (t *transfer) apply(ctx context.Context, describe func(*outboxstore.Envelope) error, d *delivery.Delivery) error {
	e := &t.envelope
	in := &t.opts.Intake
	topic := t.envelope.Topic

	if describe != nil {
		if err := t.watchWrites(ctx, func() error { return describe(e) }); err != nil {
			return err
		}
	}

	if e.Topic != topic {
		in.Topic = topic
	}

	e.OrderingKey = rowformat.StorableKey(e.OrderingKey)
	if e.Message != nil {
		t.earlier, in.Sibling = d.NoteTransfer(t.opts.Target, e.Message.UUID)
	}

	return nil
}

func (t *transfer) fields() watermill.LogFields {
	in := t.opts.Intake
	return watermill.LogFields{
		"consumer":     in.Consumer,
		"target":       t.opts.Target,
		"topic":        t.envelope.Topic,
		"message_uuid": cmp.Or(in.MessageID, string(in.UUID)),
	}
}

// commit stores the message in the transaction that marks it as processed by the intake. Otherwise the message
// could become dead before the intake has the inbox row that its death must delete.
func (t *transfer) commit(ctx context.Context) error {
	run := delivery.HandlingIn(ctx)
	work := t.store.UnitOfWork()

	if optional.InTransaction(ctx, work) {
		t.opts.HoldsRow = run.Mode != delivery.InLease
		return classify(t.accept(ctx))
	}

	// A leased handler gets that transaction only after it has returned, so the message is stored then.
	if run.Mode == delivery.InLease && run.Work == work {
		t.opts.HoldsRow = run.Defer(func(ctx context.Context) error {
			return pipeline.Blame(classify(t.accept(ctx)))
		})
		if t.opts.HoldsRow { // otherwise the run has already ended
			return nil
		}
	}

	return classify(t.accept(ctx))
}

// classify marks an error of the store for the stages. Only an invalid envelope shows that the target has not processed
// the message. Other failures become a [delivery.IntakeError], which keeps the intake's dead hook from running.
func classify(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, delivery.ErrReturning):
		return earlyError{error: err}
	case errors.Is(err, outboxstore.ErrInvalid), errors.Is(err, inbox.ErrNoMessageID), errors.Is(err, inbox.ErrInvalidMessageID):
		return middleware.Permanent(err)
	case errors.Is(err, outboxstore.ErrConflict):
		err = middleware.Permanent(err)
	}

	return delivery.IntakeError{Err: err}
}

// earlyError repeats a delivery after a backoff, without counting an attempt, as a handler's nack does.
type earlyError struct{ error }

func (e earlyError) Unwrap() []error { return []error{e.error, pipeline.ErrNacked} }

// accept stores the envelope. If describe has changed the tenant but not the idempotency key, it first makes sure
// that the key keeps its original scope.
func (t *transfer) accept(ctx context.Context) error {
	e := t.envelope
	in := &t.opts.Intake
	in.Retained = in.HasRow() && t.effects.Found()

	keepsKey := in.IdempotencyKey != "" && e.IdempotencyKey == in.IdempotencyKey
	movesKey := keepsKey && e.Tenant != in.Tenant
	if !movesKey {
		return t.insert(ctx, e)
	}

	// The target may have received the key under its original tenant. With a new ID, only the key can match.
	byKey := inbox.Key{
		Consumer:       t.opts.Target,
		MessageID:      watermill.NewULID(),
		Tenant:         in.Tenant,
		IdempotencyKey: in.IdempotencyKey,
	}
	duplicate, err := isDuplicate(ctx, t.store, byKey)
	if err != nil {
		return err
	}

	if duplicate {
		// Under the original tenant, the store finds the earlier message, and compares the two.
		e.Tenant = in.Tenant
		in.Scoped = false
	} else {
		e.IdempotencyKey = in.ScopedKey(t.service, t.earlier)
		in.Scoped = true
	}

	return t.insert(ctx, e)
}

// insert passes e to the target's Accept, in the transaction of ctx if there is one. It fails if e collides with
// a different message.
func (t *transfer) insert(ctx context.Context, e outboxstore.Envelope) error {
	accept := t.store.Accept
	if !optional.InTransaction(ctx, t.store.UnitOfWork()) {
		accept = t.store.AcceptOwn
	}

	call := delivery.WithStoreOptions(ctx, t.opts)
	envelope := inboxstore.Envelope{Consumer: t.opts.Target, Envelope: e}

	results, err := accept(call, envelope)
	if err != nil {
		return err
	}

	// Without a sequence number, the message was skipped as a duplicate of one that is not stored. That is final only if
	// the original is processed, and not if the target has merely leased it from a broker.
	if results[0].Seq == 0 {
		key := inbox.Key{
			Consumer:       t.opts.Target,
			MessageID:      e.Message.UUID,
			Tenant:         e.Tenant,
			IdempotencyKey: e.IdempotencyKey,
		}
		duplicate, err := isDuplicate(ctx, t.store, key)
		if err != nil {
			return err
		}

		if !duplicate { // the lease may have ended in the meantime
			results, err = accept(call, envelope)
			if err != nil {
				return err
			}
		}
	}

	result := results[0]
	if result.Conflict && result.Envelope.Message.UUID == e.Message.UUID {
		return delivery.CollisionError{Target: t.opts.Target, Original: e.Message.UUID, Kind: outboxstore.ErrConflict}
	}
	if result.Conflict || result.Seq == 0 {
		fields := t.fields().Add(watermill.LogFields{"first_message_uuid": result.Envelope.Message.UUID})
		logSkippedUnverified.Log(t.logger, fields)
	}

	return t.retainRowAfterEffects(ctx, e.Message.UUID, result.Outcome)
}

// isDuplicate reports whether the key's consumer has processed or accepted the message. It returns
// [inbox.ErrInFlight] if the consumer has leased the message directly from a broker. That delivery may have
// crashed, so an ack would lose the message.
func isDuplicate(ctx context.Context, store inboxstore.Acceptor, key inbox.Key) (bool, error) {
	dedup, ok := unwrap.As[middleware.InboxStore](store)
	if !ok {
		return false, errors.New("throttle: the intake's store has no TryBegin method; pass the router's inbox")
	}

	// TryBegin inserts an inbox row for a new key, so the check always rolls back.
	var outcome inbox.Outcome
	rollBack := errors.New("roll back")
	err := store.UnitOfWork().Do(ctx, func(ctx context.Context) (err error) {
		outcome, err = dedup.TryBegin(ctx, key)
		if err != nil {
			return err
		}
		return rollBack
	})
	if !errors.Is(err, rollBack) {
		return false, err
	}

	if outcome == inbox.InFlight {
		return false, fmt.Errorf("throttle: consumer %q has a lease on the message: %w", key.Consumer, inbox.ErrInFlight)
	}

	return outcome == inbox.Duplicate, nil
}
