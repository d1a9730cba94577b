package outboxstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/lostcontext"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/output"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file adapts the outbox to Watermill's Publisher interface. Publish has no context parameter, so each message's
// context decides where the message is written.
//
// A context is lost if code inside a handler or a Do callback publishes a message without that context. Committing
// such a message separately would break atomicity, so Publish fails, and so does that handler or callback. The exception
// is a dry run ([uow.DryRun]), in which an application looks for such mistakes: Publish logs the call, and commits the
// message separately.

// PublisherConfig configures the publisher returned by [Store.Publisher].
type PublisherConfig struct {
	// Describe is an optional function that can change a message's envelope before it is stored,
	// for example to set an ordering key from the metadata. The envelope already contains the
	// fields set with [SetDetails]. Describe must be safe for concurrent use.
	Describe func(e *Envelope)
	// AutoCommit makes Publish insert its messages in one new transaction if none of their contexts
	// has a transaction. In a handler or a Do callback, a message without that context still fails
	// with [uow.ErrNoTransaction], except in a dry run. See
	// docs/behavior/outgoing-messages.md#publishing-with-or-without-a-transaction.
	AutoCommit bool
	// SeparateInDryRun makes Publish commit every message in a separate transaction while the pool has an
	// ambient database with [uow.DryRun]. By default, Publish does that only after the handler has written to that
	// database, and only if it has not used its transaction. The field has no effect without a dry run. Do not
	// set it if the messages describe writes in the handler's transaction, such as those of [uow.Tx], or come
	// from a dead hook. See docs/repositories.md#dry-run.
	SeparateInDryRun bool
}

// Publisher returns a message.Publisher that inserts messages into the outbox instead of sending
// them to a broker. Each message is inserted in the unit of work (the transaction) carried by that
// message's context, so Watermill's cqrs buses work unchanged. The rules of [Store.Append] apply.
//
// If a message's context has no unit of work, Publish returns [uow.ErrNoTransaction], unless the
// context is that of a handler in leased mode, which runs outside a transaction. Publish then
// buffers the message until the handler has succeeded. See also
// [PublisherConfig.AutoCommit].
//
// If a message lacks the context of its handler or Do callback, Publish fails and logs the event
// context_lost with the call site. The same applies if the context's transaction has ended or belongs to
// another unit of work. The handler or callback then fails too, even if it ignores the error. If the store's
// pool has an ambient database with [uow.DryRun], Publish commits such a message separately instead of failing.
//
// Publish returns [ErrConflict] as [Store.Append] does, and has then stored its other messages. It also
// returns ErrConflict if one run of a handler, or one Do callback, repeats a topic and ID with other
// metadata, another due time or another ordering key, unless the idempotency keys match. A leased
// handler's conflict fails its delivery instead, when the buffered messages are inserted.
//
// A handler with an inbox cannot publish the ID of its message to its own topic, because the inbox
// would not deliver it. Publish then fails with the event message_republished, and stores nothing.
//
// Publish skips a duplicate without an error.
// During a dry run, it logs the event dry_run_duplicate_skipped once per call site. Likewise, it logs
// dry_run_message_invalid if it rejects a message, such as one above [MaxPayload].
//
// Concurrent calls are safe if their messages belong to different units of work. Close does
// nothing.
func (s *Store) Publisher(cfg ...PublisherConfig) message.Publisher {
	return newPublisher(s, cfg)
}

// Stage inserts messages into the outbox in the unit of work of ctx, ignoring any unit of work in
// the messages' contexts. It treats duplicates as [Store.Publisher] does. In a dry run, it can commit the
// messages separately; see [uow.DryRun].
func (s *Store) Stage(ctx context.Context, topic string, messages ...*message.Message) error {
	if err := s.Validate(); err != nil {
		return err
	}

	var noDescribeFuncs []func(*Envelope)
	envelopes := envelopesOf(topic, messages, noDescribeFuncs)

	if lostcontext.FollowsDryRunWrites(ctx, s.UnitOfWork()) {
		return stageSeparately(ctx, s, envelopes)
	}

	// In a shared transaction, the handlers of several messages run in one transaction, and the library passes an
	// [output.Context]. If that context names this outbox, buffer the messages, so that those of all handlers are
	// inserted together before the commit. openBuffer creates the buffer on first use, and returns nil if buffering is
	// not possible.
	sharedCtx, isShared := ctx.(*output.Context)
	namesThisOutbox := isShared && sharedCtx.Shared.Outbox == any(s)
	if namesThisOutbox {
		if buffer := s.dedup.openBuffer(sharedCtx); buffer != nil {
			return buffer.add(ctx, envelopes)
		}
	}

	return appendLoggingSkipped(ctx, s, envelopes, siteOfStage(ctx, s.UnitOfWork(), envelopes))
}

// publisher is the result of [Store.Publisher]. Its fields merge all of its [PublisherConfig] values.
type publisher struct {
	store            *Store
	describe         []func(*Envelope)
	autoCommit       bool
	separateInDryRun bool
}

// newPublisher merges cfg. A flag is on if any element sets it, and all Describe functions run, in order.
func newPublisher(store *Store, cfg []PublisherConfig) publisher {
	p := publisher{store: store}
	for _, c := range cfg {
		p.autoCommit = p.autoCommit || c.AutoCommit
		p.separateInDryRun = p.separateInDryRun || c.SeparateInDryRun
		if c.Describe != nil {
			p.describe = append(p.describe, c.Describe)
		}
	}

	return p
}

// Publish inserts messages into the outbox. Before it writes any, it checks that each is valid and
// has a transaction, or a buffer from [collect], in its context. Consecutive messages of the
// same transaction are appended in one call.
//
// There are two exceptions, in which all messages commit in one new transaction: AutoCommit if no message has a
// transaction or buffer, and SeparateInDryRun during a dry run.
func (p publisher) Publish(topic string, messages ...*message.Message) error {
	// A command handler that fails may publish a reply with its error. That reply must be sent although the handler's
	// writes are rolled back. If the reply's context has a buffer for such replies, CollectErrorReply moves the reply
	// there, and it is dropped from this call. The middleware that owns the buffer inserts the reply after discarding
	// the handler's writes.
	if slices.ContainsFunc(messages, delivery.IsErrorReply) {
		messages = slices.DeleteFunc(slices.Clone(messages), func(msg *message.Message) bool {
			collected := delivery.CollectErrorReply(topic, msg)
			return collected
		})
	}

	// Copy each message's delay into its metadata now, because the message may be inserted later, with another context.
	// Publish has no context that could supply a delay for all messages, so pass an empty one.
	envelopes := withDelays(context.Background(), envelopesOf(topic, messages, p.describe))
	if err := p.store.checkEnvelopes(envelopes...); err != nil {
		return err
	}

	// Append checks this too, but it may be called for only some of the messages, or after the handler has returned.
	for _, e := range envelopes {
		if err := delivery.CheckPublished(e.Message.Context(), e.Topic, e.Message); err != nil {
			return wrap("publish", err)
		}
	}

	if p.autoCommit && len(envelopes) > 0 && !slices.ContainsFunc(envelopes, p.hasTransactionOrCollector) {
		return p.commitUnlessContextLost(topic, envelopes)
	}

	to, err := p.destinations(topic, envelopes)
	if err != nil {
		return err
	}

	// This case follows the call of destinations, so that a lost context is still logged.
	if p.separateInDryRun && len(envelopes) > 0 && backend.Of(p.store.UnitOfWork()).InDryRun() {
		return p.commitForDryRun(envelopes)
	}

	// Write each sequence of consecutive messages with the same destination in one call, which preserves their order.
	var conflict error
	for from := 0; from < len(envelopes); {
		end := from + 1
		for end < len(envelopes) && to[end] == to[from] {
			end++
		}

		err := p.write(to[from], envelopes[from:end])
		if errors.Is(err, ErrConflict) {
			conflict = cmp.Or(conflict, err) // the later messages are still stored
		} else if err != nil {
			return err
		}

		from = end
	}

	return conflict
}

// destination is the transaction or the buffer of a message. The zero value stands for the separate
// transaction of a dry run.
type destination struct {
	conn      uow.Conn
	collector *collector
}

// destinations returns the destination of each message. If a message has none, destinations fails, and logs
// context_lost if the cause is a lost context. In a dry run, a lost context is logged but is no error, and the message
// gets the zero destination. Only the first such message is logged.
func (p publisher) destinations(topic string, envelopes []Envelope) ([]destination, error) {
	to := make([]destination, len(envelopes))
	dryRun := false // a lost context has been logged, and a dry run tolerates it
	for i, e := range envelopes {
		ctx := e.Message.Context()

		var err error
		to[i], err = p.destinationOf(ctx)
		if err == nil {
			continue
		}
		if dryRun {
			continue
		}

		// If any message of this call has a transaction or buffer, even an unusable one, the caller is in a unit of
		// work, and this message has lost its context. Otherwise the caller may be outside any handler, so
		// lostcontext.RejectIfLost checks the call stack first. Both calls log context_lost, and return true only if they
		// have done so in a dry run.
		err = fmt.Errorf("outboxstore: publish to %q: %w", topic, err)
		if inUnit := slices.IndexFunc(envelopes, p.hasTransactionOrCollector); inUnit >= 0 {
			dryRun = backend.Of(p.store.UnitOfWork()).RejectLostPublish(envelopes[inUnit].Message.Context(), err)
		} else {
			dryRun = lostcontext.RejectIfLost(ctx, p.store.UnitOfWork(), err)
		}
		if !dryRun {
			return nil, err
		}
	}

	return to, nil
}

// destinationOf returns the transaction in ctx or, if there is none, the buffer that [collect] put
// there. With an error, it returns the zero destination.
func (p publisher) destinationOf(ctx context.Context) (destination, error) {
	conn, err := p.store.UnitOfWork().Conn(ctx)
	if !errors.Is(err, uow.ErrNoTransaction) {
		return destination{conn: conn}, err
	}

	buffer := collectorOf(ctx, p.store.UnitOfWork())
	if buffer == nil {
		return destination{}, fmt.Errorf("the message's context has no transaction; create the message with message.NewMessageWithContext, passing the context of the Do callback or of the handler's message: %w", err)
	}

	if err := buffer.checkOpen(); err != nil {
		return destination{}, err
	}

	return destination{collector: buffer}, nil
}

// write inserts or buffers messages that have the same destination. For the zero destination, and after the
// writes of a dry run, it commits them in a separate transaction.
func (p publisher) write(to destination, group []Envelope) error {
	ctx := group[0].Message.Context()
	var err error
	switch {
	case to.collector != nil:
		// A middleware tracks whether the handler has had any effect, by observing its use of the database. Buffering
		// does not use the database, so it must be reported explicitly.
		txmark.NoteEffect(ctx)
		delivery.HandlingIn(ctx).Output.Note()
		err = to.collector.add(group, siteOfCaller(p.store.UnitOfWork()))
	case to.conn != nil && !lostcontext.FollowsDryRunWrites(ctx, p.store.UnitOfWork()):
		err = appendLoggingSkipped(groupContext(group[0]), p.store, group, siteOfCaller(p.store.UnitOfWork()))
	default:
		return p.commitForDryRun(group)
	}
	if err == nil {
		return nil
	}

	// Another goroutine of the handler may be calling Publish. If the handler returns after destinations has run, the
	// transaction or buffer ends, and the write above fails. RejectIfLost treats that as a lost context, and ignores
	// unrelated errors. A dry run then commits the messages separately.
	if dryRun := lostcontext.RejectIfLost(ctx, p.store.UnitOfWork(), err); dryRun {
		return p.commitForDryRun(group)
	}

	return err
}

// groupContext returns the context for inserting a group of messages: that of the first message, without its delay and
// its inherited tenant. Append applies those two values of its context to every message that lacks its own, so they
// would spread from the first message to the others. The first message still gets them from its own context.
func groupContext(first Envelope) context.Context {
	return delivery.WithoutTenant(output.WithoutDelay(first.Message.Context()))
}

// Close does nothing, because the store holds no resources.
func (publisher) Close() error { return nil }

// envelopesOf returns an envelope for each message, with the message's attached fields and the changes
// of the describe functions.
func envelopesOf(topic string, messages []*message.Message, describe []func(*Envelope)) []Envelope {
	envelopes := make([]Envelope, len(messages))
	for i, msg := range messages {
		if msg == nil {
			envelopes[i] = Envelope{Topic: topic} // validation reports the nil message
			continue
		}

		envelopes[i] = FromMessage(topic, msg)

		// If a handler publishes the message that it has received, the message can still carry its idempotency key from
		// the inbox. That key is unique only within one consumer. In the outbox, it could make an unrelated message
		// look like a duplicate.
		if delivery.OptionsOf(msg).KeyInherited {
			envelopes[i].IdempotencyKey = ""
		}

		for _, fn := range describe {
			fn(&envelopes[i])
		}

		envelopes[i].Message = msg // a describe function cannot replace the message
	}

	return envelopes
}

// hasTransactionOrCollector reports whether the message's context has a buffer from [collect] or a
// transaction, even one that has ended or belongs to another unit of work.
func (p publisher) hasTransactionOrCollector(e Envelope) bool {
	ctx := e.Message.Context()
	return backend.Of(p.store.UnitOfWork()).HasAnyTransaction(ctx) || collectorOf(ctx, p.store.UnitOfWork()) != nil
}

// commitUnlessContextLost inserts messages whose contexts have no transaction, in one new transaction. It fails if the
// caller runs in a handler or a Do callback and has only lost its context, except in a dry run.
func (p publisher) commitUnlessContextLost(topic string, envelopes []Envelope) error {
	// A context without a transaction looks the same whether it was lost or comes from outside any handler.
	// GoroutineInUnitOfWork tells the two apart by the call stack. A context from uow.Detach is deliberate, and does
	// not count as lost.
	mayBeLost := func(e Envelope) bool { return lostcontext.MayBeLost(e.Message.Context()) }
	contextLost := slices.ContainsFunc(envelopes, mayBeLost) && lostcontext.GoroutineInUnitOfWork()
	if !contextLost {
		return p.commitInNewTransaction(groupContext(envelopes[0]), envelopes)
	}

	err := fmt.Errorf("outboxstore: publish to %q: Publish was called in a handler or a Do callback, but the message does not have its context; "+
		"set that context on the message, or uow.Detach of it to commit the message separately: %w", topic, uow.ErrNoTransaction)
	if dryRun := backend.Of(p.store.UnitOfWork()).RejectLostPublish(envelopes[0].Message.Context(), err); dryRun {
		return p.commitForDryRun(envelopes)
	}

	return err
}

// commitForDryRun commits messages in a new transaction during a dry run, whichever transaction their contexts carry.
// It ignores the cancellation of those contexts, because the handler may already have returned.
func (p publisher) commitForDryRun(envelopes []Envelope) error {
	ctx, cancel := lostcontext.ForSeparateCommit(groupContext(envelopes[0]))
	defer cancel()
	return p.commitInNewTransaction(ctx, envelopes)
}

// commitInNewTransaction inserts the messages in one transaction, which it begins with ctx.
func (p publisher) commitInNewTransaction(ctx context.Context, envelopes []Envelope) error {
	return commitPublished(ctx, p.store, envelopes, siteOfCaller(p.store.UnitOfWork()))
}
