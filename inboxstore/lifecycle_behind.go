package inboxstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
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
	details, _ := delivery.DetailsIn(ctx)
	how := details.Queueing
	if how.Blocked != nil {
		*how.Blocked = func(ctx context.Context) bool {
			head, _ := s.peekHead(ctx, p)
			return head != ""
		}
	}
	head, known := s.peekHead(ctx, p)
	if known && head == "" && !how.Force && !how.KeepStored && !how.KeepIdentical {
		return false, false, nil // the usual case takes one round trip
	}
	r := newRecord(ctx, p)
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
		if kept, err := s.storesIdentical(ctx, r); err != nil || kept {
			return kept, false, err
		}
	}
	head, err := s.head(ctx, r)
	if err != nil || head == "" && !how.Force {
		return false, false, err
	}
	switch state, err := s.inboxState(ctx, r.key.Consumer, r.key.MessageID); {
	case err != nil, state == stateProcessed:
		return false, false, err
	case state == stateAccepted:
		return true, false, nil
	case how.Refuse:
		return false, false, delivery.ErrBlocked
	}
	args := []any{r.key.Tenant, nullable(r.key.IdempotencyKey), nullable(r.orderingKey)}
	if how.SharedID && s.hasLifecycle() {
		insert := func() error {
			_, err := s.exec(ctx, "behind", slices.Concat(r.content(text), args)...)
			return err
		}
		err := s.requireOwnID(ctx, r, insert)
		if errors.Is(err, delivery.ErrIDTaken) {
			// ErrIDTaken can also mean that a concurrent delivery has processed this message, or
			// that Accept has stored it. Check the inbox row for those cases.
			if state, err := s.inboxState(ctx, r.key.Consumer, r.key.MessageID); err != nil || handled(state) {
				return state == stateAccepted, false, err
			}
		}
		if err != nil {
			return false, false, err
		}
	}
	if head == r.key.MessageID && !how.KeepFirst && !how.Force {
		return false, true, nil
	}
	return true, false, s.enqueue(ctx, r, text, "behind", args...)
}

// findRetryingOrDead returns the sequence number of the retrying or dead row that has the message
// ID of r, or 0 if there is none.
func (s *Store) findRetryingOrDead(ctx context.Context, r *record) (seq int64, dead bool, err error) {
	if !s.hasLifecycle() {
		return 0, false, nil
	}
	seq, state, err := s.findRecord(ctx, r.queue, r.key.MessageID)
	if err != nil || state != "" {
		return seq, false, err
	}
	if seq, state, err = s.findRecord(ctx, r.key.Consumer, r.key.MessageID); state != recordDead {
		return 0, false, err
	}
	return seq, true, nil
}

// storesIdentical reports whether r is retrying or dead; see [delivery.Queueing.KeepIdentical].
func (s *Store) storesIdentical(ctx context.Context, r *record) (bool, error) {
	for range 2 { // a retrying row can become dead between the two statements
		seq, dead, err := s.findRetryingOrDead(ctx, r)
		if err != nil || seq == 0 {
			return false, err
		}
		if known, err := s.readContent(ctx, r, seq, dead); err != nil || known != nil {
			return err == nil && known.isIdentical(r), err
		}
	}
	return false, nil
}

// requireOwnID returns [delivery.ErrIDTaken] if a retrying or dead row has the message ID of r but
// may hold a different message. If no row has that ID, it calls insert and then checks the row that
// exists, because a concurrent transaction may have inserted the ID first.
func (s *Store) requireOwnID(ctx context.Context, r *record, insert func() error) error {
	const tries = 4 // a concurrent transaction can replace the row between two statements
	for range tries {
		seq, dead, err := s.findRetryingOrDead(ctx, r)
		var known *record
		switch {
		case err != nil:
		case seq == 0:
			err = insert()
		default:
			known, err = s.readContent(ctx, r, seq, dead)
		}
		switch {
		case err != nil:
			return err
		case known == nil:
		case known.isSameMessage(r):
			return nil
		default:
			return delivery.ErrIDTaken
		}
	}
	return delivery.ErrIDTaken
}

// readContent returns the message and origin in row seq, which is the retrying or dead row with the
// ID of r. It returns nil if that row is no longer listed.
func (s *Store) readContent(ctx context.Context, r *record, seq int64, dead bool) (known *record, err error) {
	queue, statement, args := r.key.Consumer, "list_dead", []any{"", "", "", int64(0), seq - 1, 1, true} // one row, with its payload
	if !dead {
		queue, statement, args = r.queue, "list_postponed", append([]any{rowformat.RetrySuffix}, args...)
	}
	err = s.each(ctx, statement, args, func(scan func(...any) error) error {
		var (
			listed   int64
			payload  []byte
			metadata string
			x        any // both statements have these three columns in the same places
		)
		err := scan(&listed, &x, &x, &x, &x, &x, &x, &payload, &metadata, &x, &x, &x, &x, &x, &x)
		if err == nil && listed == seq {
			known = &record{}
			known.message, known.origin = rowformat.Parse(queue, r.key.MessageID, payload, metadata)
		}
		return err
	})
	return known, err
}

// isSameMessage reports whether a delivered message with the ID of the stored record r is the same
// message. Its content may differ if the stored ID is known to be final, or if an operator has
// edited the stored message.
func (r *record) isSameMessage(delivered *record) bool {
	return r.origin.KeyConfirmed || !r.origin.Broker || r.isIdentical(delivered)
}

// isIdentical reports whether the stored record r has the content of a delivered message. It assumes
// so if an operator has edited r.
func (r *record) isIdentical(delivered *record) bool {
	a, b := r.message, delivered.message
	return r.origin.Edited ||
		bytes.Equal(a.Payload, b.Payload) && maps.Equal(transport.StableMetadata(a.Metadata), transport.StableMetadata(b.Metadata))
}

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
