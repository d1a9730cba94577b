package inboxstore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// textFunc adapts text to the encoding of the database.
type textFunc = func(string) string

// write runs fn in a separate transaction. If the database's encoding cannot represent a character,
// write runs fn again with a textFunc that escapes the text.
func (s *Store) write(ctx context.Context, fn func(ctx context.Context, text textFunc) error, opts ...uow.Option) error {
	return s.writeShared(ctx, func(ctx context.Context, text textFunc, _ func() error) error { return fn(ctx, text) }, opts...)
}

// writeShared is like write, for a transaction in which the application's code runs too. fn must call
// restore before that code, to restore the planner settings.
func (s *Store) writeShared(ctx context.Context, fn func(ctx context.Context, text textFunc, restore func() error) error, opts ...uow.Option) error {
	return storage.RetryEscaped(func(text textFunc) error {
		return s.runner().OwnPlain(ctx, func(ctx context.Context) error {
			restore, err := s.db.UseIndexes(ctx)
			if err != nil {
				return err
			}
			return fn(ctx, text, restore)
		}, opts...)
	})
}

// writeNested is like write, but runs fn in a savepoint of the transaction of ctx.
func (s *Store) writeNested(ctx context.Context, fn func(ctx context.Context, text textFunc) error) error {
	return storage.RetryEscaped(func(text textFunc) error {
		return s.work.Do(ctx, func(ctx context.Context) error {
			restore, err := s.db.UseIndexes(ctx)
			if err == nil {
				err = fn(ctx, text)
			}
			if err != nil {
				return err
			}
			return restore()
		})
	})
}

func (s *Store) findRecord(ctx context.Context, queue, id string) (seq int64, state string, err error) {
	_, err = s.runner().Row(ctx, "find_record", []any{queue, id}, &seq, &state)
	return seq, state, err
}

// lock locks and loads the stored message in row lease.Seq. If lease has a token, the row's token
// must match it. If it has none, the row must not have an unexpired lease. lock returns
// [inbox.ErrInFlight] if that condition fails or the row does not exist.
func (s *Store) lock(ctx context.Context, lease outboxstore.Lease) (*record, error) {
	r := &record{seq: lease.Seq}
	found, err := s.runner().Row(ctx, "lock_record", []any{lease.Seq, lease.Receipt}, r.lockedColumns()...)
	if err != nil || !found {
		return nil, cmp.Or(err, inbox.ErrInFlight)
	}
	r.decode()
	return r, nil
}

// lockedColumns returns the scan destinations for a row of lock_record. Call decode after the scan.
func (r *record) lockedColumns() []any {
	return []any{&r.queue, &r.key.MessageID, &r.state, &r.key.Tenant, &r.key.IdempotencyKey, &r.stored, &r.lastError, &r.attempts}
}

// decode sets the fields that derive from the scanned columns.
func (r *record) decode() {
	r.key.Consumer = rowformat.Consumer(r.queue)
	r.message, r.origin = rowformat.Parse(r.queue, r.key.MessageID, []byte{}, r.stored)
	if json.Unmarshal([]byte(r.stored), new(map[string]string)) != nil {
		r.undecodable = r.stored
	}
}

func (s *Store) neverFailed(ctx context.Context, held *claim) (never bool, err error) {
	if !s.has("lock_record") {
		return false, nil
	}
	err = s.runner().Own(ctx, func(ctx context.Context) error {
		r, err := s.lock(ctx, held.lease)
		never = err == nil && !r.lastError.Valid
		return err
	})
	if errors.Is(err, inbox.ErrInFlight) { // the lease is lost, or the row is finished
		return false, nil
	}
	return never, err
}

// lockFailed locks and loads the row that a subscriber has leased. The returned record gets the
// error and attempt count of the failed argument and, for a message from a broker, its tenant and
// idempotency key. Nothing is written.
func (s *Store) lockFailed(ctx context.Context, held *claim, failed *record) (*record, error) {
	r, err := s.lock(ctx, held.lease)
	if err != nil {
		return nil, err
	}
	r.lastError, r.attempts = failed.lastError, failed.attempts
	r.refineKey(failed)
	return r, nil
}

// update saves r to its row, which the caller has locked, and ends the row's lease.
func (s *Store) update(ctx context.Context, r *record, delay time.Duration, text textFunc) error {
	_, err := s.runner().Exec(ctx, "update_record", r.seq, r.queue, r.state, r.key.Tenant, nullable(r.key.IdempotencyKey),
		text(r.metadata()), text(r.lastError.String), r.attempts, delay.Microseconds())
	return err
}

// fenced runs a statement that changes a row only if its lease token matches. It returns
// [inbox.ErrInFlight] if the lease is lost.
func (s *Store) fenced(ctx context.Context, statement string, args ...any) error {
	var seq int64
	if found, err := s.runner().Row(ctx, statement, args, &seq); err != nil || !found {
		return cmp.Or(err, inbox.ErrInFlight)
	}
	return nil
}

// requireUnhandled returns an error if the message is already processed or accepted, or is being
// handled. To find out, it inserts the message's inbox row and deletes it again. If it returns nil,
// concurrent deliveries of the message block until the transaction of ctx ends.
func (s *Store) requireUnhandled(ctx context.Context, r *record) error {
	outcome, _, err := s.deduplicate(ctx, r.confirmedKey(), delivery.BeginOptions{})
	if err = unlessFresh(outcome, err); err == nil {
		_, err = s.runner().Exec(ctx, "unstage", r.key.Consumer, r.key.MessageID)
	}
	return err
}

// peekHead returns the ID of the first unfinished message of an ordering key, or "", without using
// a transaction. known is false if the query fails or the driver does not support it.
func (s *Store) peekHead(ctx context.Context, p inbox.Postponed) (id string, known bool) {
	rows, err := s.work.Look(ctx, s.db.Text("postponed"), rowformat.RetryQueue(p.Key.Consumer), p.OrderingKey)
	if err == nil {
		_, err = sqlrows.First(rows, &id)
	}
	return id, err == nil
}

// deleteRetry deletes the row of a message in the retry queue, if there is one.
func (s *Store) deleteRetry(ctx context.Context, key inbox.Key) (err error) {
	if s.has("unpostpone") {
		_, err = s.runner().Exec(ctx, "unpostpone", rowformat.RetryQueue(key.Consumer), key.MessageID)
	}
	return err
}

// inboxState returns the state of a message's inbox row, or "" if there is no row.
func (s *Store) inboxState(ctx context.Context, consumer, id string) (state string, err error) {
	_, err = s.runner().Row(ctx, "exists", []any{consumer, id}, &state)
	return state, err
}

// seqList returns row numbers as a JSON array.
func seqList(seqs ...int64) string {
	list, _ := json.Marshal(seqs) // cannot fail for integers
	return string(list)
}

// insertDead stores a message as dead in a new row, and deletes its row in the retry queue, if any.
// It is used for dialects without lifecycle.sql and, on any dialect, when the application calls
// Bury itself rather than through the middlewares.
func (s *Store) insertDead(ctx context.Context, r *record, text textFunc) error {
	if err := s.requireUnhandled(ctx, r); err != nil {
		return err
	}
	key := r.key
	r.origin.Invalid = ""
	_, err := s.runner().Exec(ctx, "bury", key.Consumer, key.MessageID, text(r.topic), r.payload(),
		text(rowformat.Encode(key.Consumer, key.MessageID, r.message, r.origin)), text(r.lastError.String), r.attempts, key.Tenant, nullable(key.IdempotencyKey))
	if err != nil {
		return err
	}
	return s.deleteRetry(ctx, key)
}
