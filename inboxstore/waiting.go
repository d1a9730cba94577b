package inboxstore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/ascii"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Postpone counts a failed delivery, as [Store.Fail] does, and in the same transaction keeps the message until its next try. The
// pause is what the function gives for so many failed deliveries; with 0 the message is counted and not kept. The delivery can
// be acknowledged then: a [Subscriber] of the consumer, such as the router has for each of its handlers, delivers the message when
// it is due. Meanwhile a new delivery of it is handled as if there were no copy, and once one has succeeded the copy is skipped.
//
// An accepted message with an ordering key waits where it is, and the later ones of its key behind it. With a dialect
// that was written for an earlier release the error is errors.ErrUnsupported, and nothing is counted.
func (s *Store) Postpone(ctx context.Context, p inbox.Postponed, pause func(attempts int) time.Duration) (attempts int, wait time.Duration, err error) {
	if err := s.Validate(); err != nil {
		return 0, 0, err
	}
	if !s.has("postpone") {
		return 0, 0, errors.ErrUnsupported
	}
	if err := p.Key.Validate(); err != nil {
		return 0, 0, err
	}
	held, own := heldBy(ctx, s, p.Key)
	row := outboxstore.Envelope{Topic: p.Topic}
	if held != nil {
		row = held.row
	}
	metadata, err := json.Marshal(keepDelivered(p, held != nil && held.accepted))
	if err != nil {
		return 0, 0, fmt.Errorf("inboxstore: postpone: metadata: %w", err)
	}
	stays := false
	err = ascii.Retry(func(text func(string) string) error {
		return s.own(ctx, func(ctx context.Context) (err error) {
			reason := text(inbox.Clean(p.Error, MaxErrorLength))
			failure := inbox.Failure{Consumer: p.Key.Consumer, MessageID: p.Key.MessageID, Topic: p.Topic, Error: p.Error, Counted: p.Counted}
			if attempts, err = s.fail(ctx, failure, text); err != nil {
				return err
			}
			if wait = pause(attempts); wait <= 0 {
				return nil
			}
			if held != nil {
				if stays, err = s.putBack(ctx, held, own, reason, attempts, wait); stays || err != nil {
					return err
				}
			}
			_, err = s.exec(ctx, "postpone", append([]any{
				rowformat.RetryQueue(p.Key.Consumer), p.Key.MessageID, text(inbox.Clean(row.Topic, inbox.MaxID)), payloadOf(p.Payload),
				text(string(metadata)), reason, attempts, p.Key.Tenant, nullable(p.Key.IdempotencyKey), nullable(p.OrderingKey), wait.Microseconds(),
			}, described(row)...)...)
			return err
		})
	})
	if err != nil {
		return 0, 0, fmt.Errorf("inboxstore: postpone: %w", err)
	}
	if wait > 0 {
		if own || stays {
			held.postpone()
		}
		s.wakeWhenDue(p.Key.Consumer, wait)
	}
	return attempts, wait, nil
}

// putBack makes a message that the inbox itself has delivered wait again under its lease, or takes it out of the accepted ones:
// its id must be free while it waits. Where the lease is lost another delivery has the message, and decides. The receipt tells whether a
// store on another unit of work has the same rows.
func (s *Store) putBack(ctx context.Context, held *claim, own bool, reason string, attempts int, wait time.Duration) (stays bool, err error) {
	var seq int64
	if held.waited || held.ordered {
		found, err := s.row(ctx, "postpone_again", []any{held.lease.Seq, held.lease.Receipt, reason, attempts, wait.Microseconds()}, &seq)
		if err == nil && !found && own {
			err = inbox.ErrInFlight
		}
		return found || own, err
	}
	args := []any{held.lease.Seq, held.lease.Receipt, reason, attempts}
	found, err := s.row(ctx, "fence_bury", args, &seq)
	switch {
	case err != nil:
		return false, err
	case !found:
		return false, inbox.ErrInFlight
	}
	if err := s.second(ctx, "fence_bury_ledger", args...); err != nil {
		return false, err
	}
	_, err = s.consumers(ctx, "discard_dead", fmt.Sprintf("[%d]", seq))
	return false, err
}

// Behind keeps a message that was delivered while an earlier one of its ordering key waits for its next try, and reports
// whether one does: the delivery can be acknowledged then, and the message is delivered after that one. waits says that a copy of the
// message itself is the first: once the delivery has succeeded, [Store.Retire] lets the key go on.
func (s *Store) Behind(ctx context.Context, p inbox.Postponed) (kept, waits bool, err error) {
	if held, _ := heldBy(ctx, s, p.Key); held != nil || !s.has("postponed") {
		return false, false, s.Validate()
	}
	var id string
	if rows, err := s.work.Look(ctx, s.sql["postponed"], rowformat.RetryQueue(p.Key.Consumer), p.OrderingKey); err == nil {
		if found, err := first(rows, &id); err == nil && !found {
			return false, false, nil // as nearly always, and in one round trip
		}
	}
	metadata, err := json.Marshal(keepDelivered(p, false))
	if err != nil {
		return false, false, fmt.Errorf("inboxstore: behind: metadata: %w", err)
	}
	queue := rowformat.RetryQueue(p.Key.Consumer)
	err = ascii.Retry(func(text func(string) string) error {
		return s.own(ctx, func(ctx context.Context) error {
			first, err := s.firstWaiting(ctx, p)
			kept, waits = first != "" && first != p.Key.MessageID, first == p.Key.MessageID
			if err != nil || !kept {
				return err
			}
			_, err = s.exec(ctx, "behind", queue, p.Key.MessageID, text(inbox.Clean(p.Topic, inbox.MaxID)), payloadOf(p.Payload),
				text(string(metadata)), p.Key.Tenant, nullable(p.Key.IdempotencyKey), p.OrderingKey)
			return err
		})
	})
	if err != nil {
		return false, false, fmt.Errorf("inboxstore: behind: %w", err)
	}
	return kept, waits, nil
}

// firstWaiting gives the id of the first message of an ordering key that waits, or "". Copies of messages that another delivery has
// handled go.
func (s *Store) firstWaiting(ctx context.Context, p inbox.Postponed) (id string, err error) {
	queue := rowformat.RetryQueue(p.Key.Consumer)
	for {
		var first, state string
		if found, err := s.row(ctx, "postponed", []any{queue, p.OrderingKey}, &first); err != nil || !found {
			return "", err
		}
		if found, err := s.row(ctx, "exists", []any{p.Key.Consumer, first}, &state); err != nil || !found || state != stateProcessed {
			return first, err
		}
		if _, err := s.exec(ctx, "unpostpone", queue, first); err != nil {
			return "", err
		}
	}
}

// Retire deletes the copy of a message that waits, now that another delivery of it was handled.
func (s *Store) Retire(ctx context.Context, key inbox.Key) error {
	if !s.has("unpostpone") {
		return s.Validate()
	}
	err := s.own(ctx, func(ctx context.Context) error {
		_, err := s.exec(ctx, "unpostpone", rowformat.RetryQueue(key.Consumer), key.MessageID)
		return err
	})
	if err != nil {
		return fmt.Errorf("inboxstore: retire: %w", err)
	}
	s.wakeStored(rowformat.RetryQueue(key.Consumer))
	return nil
}

func payloadOf(payload []byte) []byte {
	if payload == nil {
		return []byte{} // an empty payload is a payload; NULL is for rows without one
	}
	return payload
}
