package inboxstore

import (
	"cmp"
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/identity"
)

// Behind keeps a message from a broker from overtaking an earlier message with the same ordering
// key. Call it before handling the message. If the inbox stores such an earlier message that is
// neither processed nor dead, Behind queues the new message after it.
//
// The results tell the caller what to do:
//   - kept is true: the inbox has stored the message and will deliver it in order. Ack the delivery
//     without running the handler.
//   - waits is true: the message is a redelivery, and its own delayed retry is first in line. Run
//     the handler, and call [Store.Retire] on success to delete that retry.
//   - Both are false: run the handler.
func (s *Store) Behind(ctx context.Context, p inbox.Postponed) (kept, waits bool, err error) {
	if heldBy(ctx, p.Key) != nil || !s.has("postponed") {
		return false, false, s.Validate()
	}
	opts := optionsOf(ctx)
	how := opts.Queueing
	if how.Blocked != nil {
		*how.Blocked = func(ctx context.Context) bool {
			head, _ := s.peekHead(ctx, p)
			return head != ""
		}
	}
	head, err := s.findLane(ctx, &p, opts.Details)
	if err != nil {
		return false, false, fmt.Errorf("inboxstore: check the ordering key: %w", err)
	}
	if head == "" && !how.Force && !how.KeepStored && !how.KeepIdentical {
		return false, false, nil // the usual case takes one round trip
	}
	if how.Check && head != "" && head != p.Key.MessageID && opts.IDs != delivery.IDsChanged { // saves a transaction
		return false, false, delivery.ErrBlocked
	}
	r := newRecord(p, opts)
	err = s.write(ctx, func(ctx context.Context, text textFunc) (err error) {
		kept, waits, err = s.block(ctx, r, how, text)
		return err
	})
	if err != nil {
		return false, false, fmt.Errorf("inboxstore: check the ordering key: %w", err)
	}
	for _, l := range s.subscribed.of(p.Key.Consumer) {
		l.drained.Store(false)
	}
	// If the earlier message with this ordering key finished while the new one was being stored,
	// the subscribers were woken too early. Wake them again, so that the new message does not wait
	// for the next poll.
	if now, known := s.peekHead(ctx, p); !known || now != head || how.Force {
		wakeConsumer(s, p.Key.Consumer)
	}
	return kept, waits, nil
}

func (s *Store) block(ctx context.Context, r *record, how delivery.Queueing, text textFunc) (kept, waits bool, err error) {
	if how.KeepStored {
		if seq, _, err := s.findRetryingOrDead(ctx, r); err != nil || seq != 0 {
			return err == nil, false, err
		}
	}
	if how.KeepIdentical {
		if known, err := s.readKnown(ctx, r); err != nil || r.isUnchanged(known) {
			return err == nil, false, err
		}
	}
	head, err := s.head(ctx, r)
	if err != nil || head == "" && !how.Force {
		return false, false, err
	}
	if how.Check && s.hasLifecycle() {
		if known, err := s.readKnown(ctx, r); err != nil || !r.isUnchanged(known) {
			return false, false, cmp.Or(err, delivery.ErrBlocked)
		}
	}
	switch state, err := s.inboxState(ctx, r.key.Consumer, r.key.MessageID); {
	case err != nil, state == stateProcessed:
		return false, false, err
	case state == stateAccepted:
		return true, false, nil
	case how.Refuse:
		return false, false, delivery.ErrBlocked
	}
	verdict, err := s.compare(ctx, r, text)
	if err != nil {
		return false, false, err
	}
	if head == r.key.MessageID && !how.KeepFirst && !how.Force {
		if known, err := s.readKnown(ctx, r); err != nil || yieldsToRedelivery(known) {
			return false, err == nil, err
		}
	}
	if verdict == ident.Keep {
		return true, false, s.deleteSuperseded(ctx, r)
	}
	return true, false, s.enqueue(ctx, r, text, "behind", r.keyColumns()...)
}

// yieldsToRedelivery reports whether a redelivery may run instead of the stored message, which may be
// nil. A message that has never failed is waiting for its due time, not for a retry.
func yieldsToRedelivery(known *record) bool { return known == nil || known.attempts > 0 }

// head returns the ID of the first unprocessed message with the ordering key of r, or "". It
// deletes any earlier retries whose messages are already processed.
func (s *Store) head(ctx context.Context, r *record) (id string, err error) {
	for previous := ""; ; previous = id {
		if found, err := s.row(ctx, "postponed", []any{r.queue, r.orderingKey}, &id); err != nil || !found {
			return "", err
		}
		if state, err := s.inboxState(ctx, r.key.Consumer, id); err != nil || state != stateProcessed || id == previous {
			return id, err
		}
		if _, err := s.exec(ctx, "unpostpone", r.queue, id); err != nil {
			return "", err
		}
	}
}

// Retire deletes a message from the retry queue after another delivery has processed it.
func (s *Store) Retire(ctx context.Context, key inbox.Key) error {
	if err := s.Validate(); err != nil {
		return err
	}
	if err := s.own(ctx, func(ctx context.Context) error { return s.deleteRetry(ctx, key) }); err != nil {
		return fmt.Errorf("inboxstore: delete retry: %w", err)
	}
	wakeConsumer(s, key.Consumer)
	return nil
}
