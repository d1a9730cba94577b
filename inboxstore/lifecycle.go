package inboxstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// This file implements the state transitions of unprocessed messages. memory_lifecycle.go mirrors
// it for Memory. A transition updates the message's row in inbox_stored, or creates it:
//
//	Postpone  delivered -> retrying
//	Behind    delivered -> blocked behind an earlier message with the same ordering key
//	Bury      delivered -> dead
//	giveUp    retrying or blocked -> dead
//	replay    dead -> pending, last in its ordering key
//
// A message that Accept stored stays in its consumer's queue. Its inbox row (the deduplication
// record) reserves its ID and idempotency key until the message is dead. A message from a broker is
// stored in the retry queue and has no inbox row. It is deduplicated on delivery, exactly like a
// redelivery.
//
// The state columns hold these values. In the retry queue, the consumer column has the suffix
// " (waits for its next try)".
//
//	message                                   inbox_messages  inbox_stored
//	accepted: pending, scheduled or retrying  a               accepted
//	accepted: running                         a               leased
//	accepted: processed                       p               processed
//	broker: running in leased mode            l               no row
//	broker: in the retry queue                no row          accepted, or leased while it runs
//	broker: processed                         p               no row
//	dead                                      no row          dead
//
// A delivery from the inbox can change its row only while it holds the lease. If a delivery of the
// same message from the broker fails, that lease is revoked.
//
// A retry becomes redundant when another delivery processes the message, or when a concurrent
// Accept takes its ID. A redundant retry is not listed, does not block its ordering key, and is
// deleted when it is due.

// transitions are the steps that depend on lifecycle.sql and retry.sql. New chooses the implementation:
// [inPlace], or [byCopy] if the dialect lacks those files.
type transitions interface {
	findRetryingOrDead(context.Context, *record) (seq int64, dead bool, err error)
	compare(context.Context, *record, textFunc) (ident.Verdict, error)
	isNew(context.Context, *record) (bool, error)
	isExcused(ctx context.Context, f inbox.Failure, opts callOptions, record func(increment int) (int, error)) (bool, error)

	enqueue(ctx context.Context, r *record, text textFunc, statement string, args ...any) error
	keepRemainder(ctx context.Context, r *record, wait time.Duration) error
	reschedule(ctx context.Context, held *claim, failed *record, wait time.Duration, text textFunc) error
	buryFromBroker(ctx context.Context, held *claim, failed *record, text textFunc) error
	buryRejected(context.Context, outboxstore.Rejection) error
	giveUp(ctx context.Context, seq int64, text textFunc) (consumer string, err error)
	replay(ctx context.Context, seqs []int64) (consumers []string, err error)
}

// inPlace implements [transitions] by updating a message's row.
type inPlace struct{ *Store }

// Postpone schedules a delayed retry of a failed message. In the same transaction, it counts the
// failure as [Store.Fail] does. It returns the number of failed deliveries and the delay until the
// retry.
//
// The backoff function returns the delay for a given number of failed deliveries. If it returns 0,
// the failure is counted but no retry is scheduled.
//
// After a retry is scheduled, the caller can ack the delivery: a [Subscriber] of the consumer
// delivers the message when it is due. An accepted message keeps its row and gets a new due time. A
// message from a broker is copied to the consumer's retry queue. If the broker redelivers it and
// that delivery succeeds, the retry is skipped as a duplicate.
//
// Postpone returns [inbox.ErrInFlight] if the delivery has lost its lease, and
// [errors.ErrUnsupported] if the dialect has no retry.sql.
func (s *Store) Postpone(ctx context.Context, p inbox.Postponed, backoff func(attempts int) time.Duration) (attempts int, wait time.Duration, err error) {
	if err := s.Validate(); err != nil {
		return 0, 0, err
	}
	if !s.has("postpone") {
		return 0, 0, errors.ErrUnsupported
	}
	if err := p.Key.Validate(); err != nil {
		return 0, 0, err
	}
	held := heldBy(ctx, p.Key)
	if held != nil && !sameRows(held.store, s) {
		return held.store.lifecycle().Postpone(ctx, p, backoff)
	}
	opts := optionsOf(ctx)
	r := newRecord(p, opts)
	err = s.write(ctx, func(ctx context.Context, text textFunc) (err error) {
		if attempts, err = s.countPostponed(ctx, p, opts, text); err != nil {
			return err
		}
		r.fail(p.Error, attempts)
		if wait = backoff(attempts); wait <= 0 {
			if held == nil { // the count may belong to another message
				known, err := s.readKnown(ctx, r)
				if _, taken := r.compare(known); err != nil || taken != nil {
					return cmp.Or(err, taken)
				}
			}
			return s.recordAttempt(ctx, p.Key, p.Error, attempts, opts, text)
		}
		if held != nil {
			err = s.transitions.reschedule(ctx, held, r, wait, text)
		} else {
			if state, err := s.inboxState(ctx, p.Key.Consumer, p.Key.MessageID); err != nil || handled(state) {
				return err // a message that is now processed or accepted needs no retry
			}
			err = s.insert(ctx, r, wait, text)
		}
		if err != nil || opts.Uncounted {
			return err
		}
		return s.addAttempt(ctx, p.Key, text(r.lastError.String), attempts, nil)
	})
	if err != nil {
		return 0, 0, fmt.Errorf("inboxstore: schedule retry: %w", err)
	}
	if wait > 0 {
		scheduled(s, held, r, wait)
	}
	return attempts, wait, nil
}

// insert puts a broker's message in the retry queue, or reschedules it if it is already there.
func (s *Store) insert(ctx context.Context, r *record, wait time.Duration, text textFunc) error {
	if _, err := s.transitions.compare(ctx, r, text); err != nil {
		return err
	}
	return s.transitions.enqueue(ctx, r, text, "postpone", text(r.lastError.String), r.attempts,
		r.key.Tenant, nullable(r.key.IdempotencyKey), nullable(r.orderingKey), wait.Microseconds(), nil, nil, nil)
}

// enqueue runs a statement that adds a message from a broker to the retry queue. The message
// replaces earlier copies with the same ID, because its producer may have corrected it:
//   - A copy in the retry queue keeps its position but gets the new content, unless an operator has
//     edited it.
//   - A dead copy is deleted.
func (s inPlace) enqueue(ctx context.Context, r *record, text textFunc, statement string, args ...any) error {
	content := r.content(text)
	replace := func(confirmed bool) error {
		_, err := s.runner().Exec(ctx, "replace_message", append(content, r.key.Tenant, nullable(r.key.IdempotencyKey), confirmed)...)
		return err
	}
	_, state, err := s.findRecord(ctx, r.queue, r.key.MessageID)
	if err == nil && state != "" { // lock the row so that it cannot be marked dead with its old payload
		err = replace(r.origin.KeyConfirmed)
	}
	if err == nil {
		_, err = s.runner().Exec(ctx, statement, slices.Concat(content, args)...)
	}
	if err == nil && state == "" { // a replay may have added the row since the lookup
		err = replace(false)
	}
	if err != nil {
		return err
	}
	// Delete the message's dead row only after the insert. The insert may have waited for a
	// concurrent transaction that created that dead row.
	return s.deleteSuperseded(ctx, r)
}

// content returns the first arguments of the statements that store a message in the retry queue.
func (r *record) content(text textFunc) []any {
	return []any{r.queue, r.key.MessageID, text(r.topic), r.payload(), text(r.metadata())}
}

// keyColumns returns the last arguments of the statement behind.
func (r *record) keyColumns() []any {
	return []any{r.key.Tenant, nullable(r.key.IdempotencyKey), nullable(r.orderingKey)}
}

// deleteSuperseded deletes the dead row of a message that also has a row in the retry queue.
func (s *Store) deleteSuperseded(ctx context.Context, r *record) error {
	dead, state, err := s.findRecord(ctx, r.key.Consumer, r.key.MessageID)
	if err != nil || state != recordDead {
		return err
	}
	// Check that the message still has a row in the retry queue. That row may be unlocked, so a
	// concurrent transaction may have turned it into the dead row found above. Deleting the dead
	// row would then lose the message.
	if _, state, err = s.findRecord(ctx, r.queue, r.key.MessageID); err != nil || state == "" {
		return err
	}
	_, err = s.consumers(ctx, "discard_dead", seqList(dead))
	return err
}

// reschedule ends the lease of a failed delivery and makes its row due after wait.
func (s inPlace) reschedule(ctx context.Context, held *claim, failed *record, wait time.Duration, text textFunc) error {
	if !held.retry {
		return s.postponeAgain(ctx, held, failed, wait, text)
	}
	r, err := s.lockFailed(ctx, held, failed)
	if err != nil {
		return err
	}
	r.state = recordPending
	return s.update(ctx, r, wait, text)
}

// postponeAgain is like reschedule, but does not refine the row's key.
func (s *Store) postponeAgain(ctx context.Context, held *claim, failed *record, wait time.Duration, text textFunc) error {
	return s.fenced(ctx, "postpone_again", held.lease.Seq, held.lease.Receipt, text(failed.lastError.String), failed.attempts, wait.Microseconds())
}

// Bury marks a message as dead and resets its failure count, in a separate transaction. It replaces
// any dead message with the same consumer and ID.
//
// Bury changes nothing and returns [inbox.ErrInFlight] if the message is already processed or a
// concurrent delivery is handling it. A message that [Store.Accept] stored can be marked as dead
// only with the context of its delivery by a [Subscriber]; with any other context, Bury also
// returns ErrInFlight.
func (s *Store) Bury(ctx context.Context, d inbox.Dead) error {
	opts := optionsOf(ctx)
	failed := newDeadRecord(d, opts)
	if err := errors.Join(failed.key.Validate(), s.Validate()); err != nil {
		return err
	}
	held := heldBy(ctx, failed.key)
	if held != nil && !sameRows(held.store, s) {
		return errors.Join(held.store.lifecycle().Bury(ctx, d), s.Forget(ctx, d.Consumer, d.MessageID))
	}
	hook := newDeadHook(opts.DeadHook(ctx), d, failed, opts)
	var hookErr error
	err := s.writeShared(hook.limited(ctx), func(ctx context.Context, text textFunc, restore func() error) error {
		hook.ran = false
		if _, err := s.runner().Exec(ctx, "forget", d.Consumer, d.MessageID); err != nil {
			return err
		}
		if err := s.deleteMoved(ctx, d.Consumer, failed.movedFrom); err != nil {
			return err
		}
		if err := hook.checkProvisional(ctx, s.requireFree); err != nil {
			return err
		}
		if err := s.bury(ctx, held, failed, text); err != nil {
			return err
		}
		if id := hook.key.MessageID; id != d.MessageID { // the row is a second copy of that message
			if err := s.requireUnhandled(ctx, &record{key: inbox.Key{Consumer: d.Consumer, MessageID: id}}); err != nil {
				return err
			}
		}
		if hook.fn != nil && failed.ids != delivery.IDsChanged {
			copies, err := s.hookedCopies(ctx, d.Consumer, hook.key.MessageID)
			if hook.formerIDs = append(hook.formerIDs, copies...); err != nil {
				return err
			}
		}
		if err := s.recordDeath(ctx, failed, text); err != nil || hook.fn == nil { // before the hook, which might commit
			return err
		}
		if err := restore(); err != nil {
			return err
		}
		if hookErr = hook.run(ctx, s.beginDeadHook(d.Consumer)); hookErr != nil || !hook.ran {
			return hookErr
		}
		return s.requireDeadHookRow(ctx, hook.key)
	}, hook.options(ctx)...)
	if err != nil && (!hook.ran || !s.deadHookCommitted(ctx, hook.key)) {
		return fmt.Errorf("inboxstore: mark message as dead: %w", hook.blame(err))
	}
	buried(s, held, failed)
	if hookErr != nil {
		return delivery.DeadHookError{Text: inbox.Clean(hookErr.Error(), MaxErrorLength), Committed: true}
	}
	return nil
}

func (s *Store) bury(ctx context.Context, held *claim, failed *record, text textFunc) error {
	switch {
	case held != nil && !held.retry:
		args := []any{held.lease.Seq, held.lease.Receipt, text(failed.lastError.String), failed.attempts}
		if err := s.fenced(ctx, "fence_bury", args...); err != nil {
			return err
		}
		if err := s.execIfDefined(ctx, "fence_bury_ledger", args...); err != nil {
			return err
		}
		return s.deleteRetry(ctx, held.key)
	case held == nil && !failed.origin.Broker:
		return s.insertDead(ctx, failed, text)
	}
	return s.transitions.buryFromBroker(ctx, held, failed, text)
}

// buryFromBroker marks a broker's message as dead. held is nil unless the retry queue has delivered it.
func (s inPlace) buryFromBroker(ctx context.Context, held *claim, failed *record, text textFunc) error {
	if held != nil {
		r, err := s.lockFailed(ctx, held, failed)
		if err != nil {
			return err
		}
		return s.markDead(ctx, r, text)
	}
	// The message came directly from a broker, but an earlier failure may have left a row in the
	// retry queue. Insert or update that row and then mark it as dead, so that only one row
	// remains.
	if err := s.insert(ctx, failed, 0, text); err != nil {
		return err
	}
	seq, _, err := s.findRecord(ctx, failed.queue, failed.key.MessageID)
	if err != nil {
		return err
	}
	r, err := s.lock(ctx, outboxstore.Lease{Seq: seq})
	if err != nil {
		return err
	}
	return s.markDead(ctx, r, text)
}

// giveUp marks a message as dead and returns its consumer. The message must be retrying or be in
// the retry queue, and must not be running. Otherwise giveUp returns [inbox.ErrInFlight].
func (s inPlace) giveUp(ctx context.Context, seq int64, text textFunc) (consumer string, err error) {
	r, err := s.lock(ctx, outboxstore.Lease{Seq: seq})
	if err != nil {
		return "", err
	}
	if !r.canGiveUp() {
		return "", inbox.ErrInFlight
	}
	r.lastError.String = cmp.Or(r.lastError.String, blockedErrorText)
	if err := s.markDead(ctx, r, text); err != nil {
		return "", err
	}
	_, err = s.runner().Exec(ctx, "forget", r.key.Consumer, r.key.MessageID)
	return r.key.Consumer, err
}

// markDead marks a stored message as dead. The caller has locked its row. Afterward, the message's
// ID and idempotency key no longer make other messages duplicates, and it no longer blocks later
// messages with its ordering key.
func (s *Store) markDead(ctx context.Context, r *record, text textFunc) (err error) {
	other := r.key.Consumer
	if rowformat.IsRetryQueue(r.queue) {
		err = s.requireUnhandled(ctx, r)
	} else {
		other = rowformat.RetryQueue(other)
		_, err = s.runner().Exec(ctx, "unstage", r.key.Consumer, r.key.MessageID)
	}
	if err != nil {
		return err
	}
	// The same message ID can have a row in both the consumer's main queue and its retry queue.
	// Keep only the row that is being marked as dead.
	if _, err := s.runner().Exec(ctx, "unpostpone", other, r.key.MessageID); err != nil {
		return err
	}
	r.queue, r.state, r.origin.Invalid = r.key.Consumer, recordDead, ""
	return s.update(ctx, r, 0, text)
}

// replay replays dead messages in the order of seqs, which is ascending. It returns the consumer of
// each replayed message.
func (s inPlace) replay(ctx context.Context, seqs []int64) (consumers []string, err error) {
	if s.hasBulk(len(seqs)) {
		return s.replayMany(ctx, seqs)
	}
	return s.replayEach(ctx, seqs)
}

// replayEach implements replay with statements for single rows.
func (s inPlace) replayEach(ctx context.Context, seqs []int64) (consumers []string, err error) {
	var accepted []int64 // consecutive accepted messages are replayed together
	flush := func() error {
		replayed, err := s.replayAccepted(ctx, accepted...)
		consumers, accepted = append(consumers, replayed...), nil
		return err
	}
	for _, seq := range seqs {
		r, err := s.lock(ctx, outboxstore.Lease{Seq: seq})
		switch {
		case errors.Is(err, inbox.ErrInFlight), err == nil && r.state != recordDead:
			continue
		case err != nil:
			return nil, err
		case !r.origin.Broker:
			accepted = append(accepted, seq)
			continue
		}
		if err := flush(); err != nil {
			return nil, err
		}
		if requeued, err := s.replayFromBroker(ctx, r); err != nil {
			return nil, err
		} else if requeued {
			consumers = append(consumers, r.key.Consumer)
		}
	}
	err = flush()
	return consumers, err
}

// replayAccepted replays dead messages as accepted messages. A message stays dead if another inbox
// row now holds its ID or idempotency key.
func (s *Store) replayAccepted(ctx context.Context, seqs ...int64) (consumers []string, err error) {
	if len(seqs) == 0 {
		return nil, nil
	}
	list := seqList(seqs...)
	if _, err := s.runner().Exec(ctx, "replay_ledger", list, lockTimeout(s.lockWait)); err != nil {
		return nil, err
	}
	if _, err := s.runner().Exec(ctx, "replay_failures", list); err != nil {
		return nil, err
	}
	return s.consumers(ctx, "replay", list)
}

// replayFromBroker replays a dead message that came from a broker, by moving its locked row to the
// retry queue. The message stays dead if one with the same ID or idempotency key is already
// processed or accepted. Concurrent deliveries need no check here, because the replayed message is
// deduplicated when it is delivered.
func (s *Store) replayFromBroker(ctx context.Context, r *record) (requeued bool, err error) {
	if state, _, err := s.find(ctx, r.confirmedKey()); err != nil || handled(state) {
		return false, err
	}
	if n, err := s.runner().Exec(ctx, "requeue_record", rowformat.RetryQueue(r.key.Consumer), r.key.MessageID, r.seq); err != nil || n == 0 {
		return false, err
	}
	_, err = s.runner().Exec(ctx, "forget", r.key.Consumer, r.key.MessageID)
	return true, err
}
