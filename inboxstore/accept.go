package inboxstore

import (
	"context"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Accept writes messages into the inbox, in the unit of work of ctx, and returns one result for each,
// in the order given. Without a unit of work it returns uow.ErrNoTransaction. They are handled later,
// by a [Subscriber] or by the router's handler of that consumer.
//
// A message that the consumer has already, by id or by tenant and idempotency key, is no error, and
// at Read Committed leaves the transaction usable; above it, one that was committed after the
// transaction's snapshot is a serialization failure. A later envelope that repeats an earlier one
// reports the earlier one. Everything is checked before anything is written; see
// outboxstore.ErrInvalid. Any number of envelopes may be given. Of two transactions that accept the
// same message at a time, the second one waits for the end of the first, at most [LockWait].
func (s *Store) Accept(ctx context.Context, envelopes ...Envelope) ([]Result, error) {
	if _, err := s.conn(ctx); err != nil {
		return nil, err
	}
	return accept(ctx, s, envelopes)
}

// AcceptTx is [Store.Accept] in a transaction that the caller owns, such as a *sql.Tx. It is never
// committed here; when it fails, only its own rows are taken back. A subscriber of this process is
// not woken by the caller's commit, it finds the messages at its next poll.
func (s *Store) AcceptTx(ctx context.Context, tx any, envelopes ...Envelope) (results []Result, err error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}
	err = s.work.Join(ctx, tx, func(ctx context.Context) error {
		results, err = s.Accept(ctx, envelopes...)
		return err
	})
	return results, err
}

// AcceptOwn is [Store.Accept] in a transaction of its own, whatever ctx carries: the messages are
// committed when it returns nil. It runs anew after a serialization failure or a deadlock.
func (s *Store) AcceptOwn(ctx context.Context, envelopes ...Envelope) (results []Result, err error) {
	err = s.own(ctx, func(ctx context.Context) error {
		results, err = s.Accept(ctx, envelopes...)
		return err
	})
	if err != nil {
		return nil, err
	}
	return results, nil
}

// Acceptor is an inbox that accepts messages: *Store or *Memory.
type Acceptor interface {
	Accept(ctx context.Context, envelopes ...Envelope) ([]Result, error)
	AcceptOwn(ctx context.Context, envelopes ...Envelope) ([]Result, error)
	Validate() error
	UnitOfWork() *uow.UnitOfWork
	acceptor
}

// checkStore reports the faults of the store that a subscriber, publisher or webhook is to work on.
func checkStore(store Acceptor, whose string) error {
	if store == nil {
		return fmt.Errorf("inboxstore: the %s's store is nil; pass inboxstore.New(work)", whose)
	}
	return store.Validate()
}

// acceptor has the accepted messages of one consumer.
type acceptor interface {
	origin() any // what tells its rows from another store's
	checkStored(envelopes []outboxstore.Envelope) error
	appendStored(ctx context.Context, consumer string, envelopes []outboxstore.Envelope) ([]outboxstore.Result, error)
	openQueue(consumer string) outboxstore.Source
	openRetries(consumer, topic string) retryQueue // nil if the dialect has no retry queue
	stats(ctx context.Context, queue string) (outboxstore.Stats, error)
	countRetrying(ctx context.Context, consumer string) (int64, error)
	completeUnhandled(ctx context.Context, held *claim) error
	wakeAccepted(consumer string)
	listeners() *listeners
	lifecycle() lifecycle
}

// lifecycle has the exported transitions. They are not part of acceptor, which would add them to Acceptor.
type lifecycle interface {
	Postpone(ctx context.Context, p inbox.Postponed, pause func(attempts int) time.Duration) (int, time.Duration, error)
	Bury(ctx context.Context, d inbox.Dead) error
	Forget(ctx context.Context, consumer, messageID string) error
}

func (s *Store) lifecycle() lifecycle  { return s }
func (m *Memory) lifecycle() lifecycle { return m }

func accept(ctx context.Context, to acceptor, envelopes []Envelope) ([]Result, error) {
	if err := checkConsumers(envelopes); err != nil {
		return nil, err
	}
	plain := make([]outboxstore.Envelope, len(envelopes))
	for i, e := range envelopes {
		plain[i] = e.Envelope
		if e.Topic == "" {
			plain[i].Topic = e.Consumer
		}
	}
	if err := to.checkStored(plain); err != nil || len(envelopes) == 0 {
		return nil, err
	}
	for i, e := range envelopes {
		if key := rowformat.ReservedEntry(e.Consumer, e.Message); key != "" {
			return nil, fmt.Errorf("inboxstore: envelope %d: %w: metadata key %q is reserved; remove it", i, outboxstore.ErrInvalid, key)
		}
	}
	results := make([]Result, len(envelopes))
	consumers, slots := byConsumer(envelopes)
	for _, consumer := range consumers {
		group := make([]outboxstore.Envelope, len(slots[consumer]))
		for n, i := range slots[consumer] {
			group[n] = plain[i]
		}
		stored, err := to.appendStored(ctx, consumer, group)
		if err != nil {
			return nil, err
		}
		for n, i := range slots[consumer] {
			results[i] = result(consumer, stored[n])
		}
	}
	return results, nil
}

func result(consumer string, r outboxstore.Result) Result {
	outcome := Accepted
	if r.Outcome != outboxstore.Enqueued {
		outcome = AlreadyAccepted
		msg := r.Envelope.Message.Copy() // it can be the caller's message
		rowformat.Decode(consumer, msg)
		msg.UUID, r.Envelope.Message = r.Envelope.Message.UUID, msg
	}
	return Result{Outcome: outcome, Envelope: Envelope{Consumer: consumer, Envelope: r.Envelope}, Seq: r.Seq, Conflict: r.Conflict}
}

// identityOnly is the result for a duplicate whose payload is not stored.
func identityOnly(key inbox.Key) outboxstore.Result {
	return outboxstore.Result{Outcome: outboxstore.AlreadyEnqueued, Envelope: outboxstore.Envelope{
		Message: message.NewMessage(key.MessageID, nil), Tenant: key.Tenant, IdempotencyKey: key.IdempotencyKey,
	}}
}
