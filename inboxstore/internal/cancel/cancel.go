package cancel

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/failures"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/hookrecord"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/wakeup"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Canceler cancels and reschedules stored messages.
type Canceler struct {
	db        *sqlrun.Runner
	locks     *inboxtx.LockLimiter
	records   *record.Table
	dedup     *dedup.Table
	facts     *facts.Reader
	hooks     *hookrecord.Table
	failures  *failures.Table
	listeners *wakeup.Listeners
}

// Parts are the components on which a [Canceler] builds.
type Parts struct {
	Locks     *inboxtx.LockLimiter
	Records   *record.Table
	Dedup     *dedup.Table
	Facts     *facts.Reader
	Hooks     *hookrecord.Table
	Failures  *failures.Table
	Listeners *wakeup.Listeners
}

// New returns a [Canceler] that loads its statements from files.
func New(files *sqlrun.Loader, parts Parts) *Canceler {
	db := files.Load("inbox_cancel.sql")
	return &Canceler{
		db:        db,
		locks:     parts.Locks,
		records:   parts.Records,
		dedup:     parts.Dedup,
		facts:     parts.Facts,
		hooks:     parts.Hooks,
		failures:  parts.Failures,
		listeners: parts.Listeners,
	}
}

// Cancel implements inboxstore.Store.Cancel.
func (s *Canceler) Cancel(ctx context.Context, consumer, id string) (inbox.ChangeResult, error) {
	r := changeRequest{consumer: consumer, id: id, cancel: true}
	if err := r.validate(); err != nil {
		return inbox.ChangeResult{}, err
	}
	return s.cancelOrReschedule(ctx, r)
}

// Reschedule reschedules a message, and then its copies. A copy is a further retrying row for the same
// message, stored under an ID of the form "ID#DIGEST" because it could not share the message's row.
func (s *Canceler) Reschedule(ctx context.Context, consumer, id string, due time.Time) (inbox.ChangeResult, error) {
	r := changeRequest{consumer: consumer, id: id, due: due}
	if err := r.validate(); err != nil {
		return inbox.ChangeResult{}, err
	}

	result, err := s.cancelOrReschedule(ctx, r)
	if err != nil {
		return result, err
	}
	if !result.InTime {
		return result, nil
	}

	var ids []string
	err = s.db.Do(ctx, func(ctx context.Context) (err error) {
		ids, err = s.records.CopyIDs(ctx, r.consumer, r.id)
		return err
	})
	if err != nil {
		return result, err
	}

	// A copy would otherwise run at its old due time. The result describes only the message itself, so a copy that can
	// no longer be changed is ignored.
	for _, id := range ids {
		if _, err := s.cancelOrReschedule(ctx, changeRequest{consumer: r.consumer, id: id, due: r.due}); err != nil {
			return result, err
		}
	}

	return result, nil
}

// changeRequest holds the arguments of Cancel or Reschedule.
type changeRequest struct {
	consumer, id string
	cancel       bool
	due          time.Time
}

func (r changeRequest) validate() error {
	var errs []error
	if problem := rowformat.ConsumerProblem(r.consumer); problem != "" {
		errs = append(errs, fmt.Errorf("inboxstore: the consumer name %s; use the name from the handler's plan in the log", problem))
	}

	if r.id == "" {
		errs = append(errs, errors.New("inboxstore: the message ID is empty; pass the ID of a stored message"))
	} else if problem := inbox.TextFault(r.id, inbox.MaxID); problem != "" {
		errs = append(errs, fmt.Errorf("inboxstore: the message ID %s", problem))
	}

	switch year := r.due.UTC().Year(); {
	case r.cancel: // a cancellation has no due time
	case r.due.IsZero():
		errs = append(errs, errors.New("inboxstore: the due time is zero; pass time.Now() to make the message due immediately"))
	case year < 1 || year > 9999:
		errs = append(errs, fmt.Errorf("inboxstore: the due time must be in the years 1 to 9999, got year %d", year))
	}

	return errors.Join(errs...)
}

// unchangedResult returns the result for a message that needs no write, or cannot be changed. Canceling a canceled
// message is in time again.
func (r changeRequest) unchangedResult(state inbox.State) inbox.ChangeResult {
	return inbox.ChangeResult{InTime: r.cancel && state == inbox.StateCanceled, State: state}
}

// changedResult returns the result for a message that was changed while in the given state.
func (r changeRequest) changedResult(state inbox.State) inbox.ChangeResult {
	if r.cancel {
		state = inbox.StateCanceled
	}
	return inbox.ChangeResult{InTime: true, State: state}
}

// wrap adds the name of the operation, "cancel" or "reschedule", to err.
func (r changeRequest) wrap(err error) error {
	if r.cancel {
		return inboxtx.Wrap("cancel", err)
	}
	return inboxtx.Wrap("reschedule", err)
}

// isChangeable reports whether a message in this state can be canceled or rescheduled.
func isChangeable(state inbox.State) bool {
	return state == inbox.StateAccepted || state == inbox.StateWaiting
}

// tooLateError rolls back a cancellation that has found another delivery of its message.
type tooLateError inbox.State

func (e tooLateError) Error() string { return "the message is " + string(e) }

// cancelOrReschedule implements Cancel and Reschedule for one message ID, in the transaction of ctx or in a new one. It
// reads the message's rows without locks, and locks and changes them only if their state allows that. If the rows
// change in between, a step returns ErrRowsChanged, and RetryIfRowsChanged starts again. A new transaction uses Read
// Committed, so that the second read under the locks sees such a change.
func (s *Canceler) cancelOrReschedule(ctx context.Context, r changeRequest) (result inbox.ChangeResult, err error) {
	// A lock timeout often means that a handler has started the message, which is a result and not an error. After
	// one, the function sets lockTimeoutErr and calls try once more, only to read the state. That call reports the
	// state if the message is no longer changeable, and otherwise returns lockTimeoutErr.
	var lockTimeoutErr error
	var stateBefore inbox.State
	try := func() error {
		return s.db.Do(ctx, func(ctx context.Context) error {
			c, err := s.facts.ReadMessage(ctx, r.consumer, r.id)
			if err != nil {
				return err
			}

			state := c.State()
			result = r.unchangedResult(state)

			// A claimed message can still be changed until its delivery starts. Treat it as pending for now;
			// the statement release_unstarted_claim then finds out whether it has started.
			if state == inbox.StateRunning && lockTimeoutErr == nil {
				everyRow := func(facts.Row) bool { return true }
				state = c.StateIfUnclaimed(everyRow)
			}

			// The consumer has been renamed since the message was stored, and the message has no inbox row. Its
			// redeliveries are not deduplicated under the new name, so a handler may be processing one. It is
			// therefore left unchanged.
			storedBeforeRename := c.InboxRow == nil && !c.RenamedAt().IsZero()
			if !isChangeable(state) || storedBeforeRename {
				return nil
			}
			if lockTimeoutErr != nil {
				return lockTimeoutErr
			}

			stateBefore = state
			result = r.changedResult(state)
			return s.locks.Do(ctx, s.locks.Wait, func() error { return s.applyChange(ctx, r, c) })
		}, uow.At(sql.LevelReadCommitted))
	}

	err = RetryIfRowsChanged(try)
	if s.db.Work().Class(err) == dialect.LockTimeout {
		// A handler may have claimed and locked the row, so read the state again. This try writes nothing.
		lockTimeoutErr = err
		err = try()
	}

	if errors.Is(err, delivery.ErrHadSuccess) {
		return inbox.ChangeResult{State: stateBefore, Succeeded: true}, nil
	}

	if late, ok := errors.AsType[tooLateError](err); ok {
		return r.unchangedResult(inbox.State(late)), nil
	}

	if err != nil {
		return inbox.ChangeResult{}, r.wrap(err)
	}

	return result, nil
}

// applyChange locks the rows in c, and cancels or reschedules their message.
func (s *Canceler) applyChange(ctx context.Context, r changeRequest, c *facts.Message) error {
	// Either change can make a message claimable: this one, or the next with its ordering key.
	s.listeners.WakeAfterCommit(ctx, r.consumer)
	if r.cancel {
		return s.cancelPending(ctx, c)
	}

	if err := s.lockQueued(ctx, c); err != nil {
		return err
	}

	due := timeutil.DueMicros(r.due)
	now := c.Now.UnixMicro()
	for _, row := range c.QueuedRows() {
		// Only a pending row has a due time that matters. lockQueued has made the claimed rows pending where it
		// could.
		if row.RowState != record.Pending {
			continue
		}

		// The statement sets the row's due time.
		if _, err := s.db.Exec(ctx, "reschedule_stored_row", row.Seq, max(due, now)); err != nil {
			return err
		}
	}

	// The messages that a pause has stored share a generated ordering key. A message that is due in the future loses
	// that key, or it would block all the others.
	if due > now {
		return s.records.ClearBacklogKey(ctx, r.consumer, r.id)
	}

	return nil
}

// cancelPending cancels a message that was pending, scheduled or retrying when c was read.
func (s *Canceler) cancelPending(ctx context.Context, c *facts.Message) error {
	// The failure count is deleted first, because Postpone and Bury also lock the count
	// first, and the same order prevents deadlocks. It is skipped if there is no count, because deleting a missing
	// row would lock a gap at Repeatable Read on MySQL and MariaDB.
	if c.Failure != nil {
		// An earlier release has stored successes in the failure count.
		if err := s.requireNoSuccess(ctx, inbox.Key{Consumer: c.Consumer, MessageID: c.ID}); err != nil {
			return err
		}
		if err := s.failures.DeleteCount(ctx, c.Consumer, c.ID); err != nil {
			return err
		}
	}

	if err := s.lockQueued(ctx, c); err != nil {
		return err
	}

	if c.Failure == nil {
		// The message may have failed after c was read, and then has a count. Deleting that count now would lock it
		// after the queued rows, in the wrong order, so start again.
		rows, err := s.facts.Read(ctx, c.ID)
		if err != nil {
			return err
		}
		var noRenames facts.Renames
		if rows.OfConsumer(c.Consumer, c.ID, noRenames).Failure != nil {
			return ErrRowsChanged
		}
	}

	// The inbox row gets the message's digest, so that a different message with the ID is not skipped.
	row := c.CurrentRow()
	if row.Digest == 0 {
		digest, err := s.records.StoreMissingDigest(ctx, row.Seq)
		if err != nil {
			return err
		}
		row.Digest = digest
	}

	if c.InboxRow == nil {
		// A message in the retry queue has no inbox row, so its broker may be delivering it again. Inserting the
		// inbox rows detects such a delivery, and makes later ones duplicates.
		reserveKey := func(key inbox.Key) error { return s.reserveKey(ctx, c.ID, key) }
		if err := reserveAllKeys(c, row, reserveKey); err != nil {
			return err
		}
	}

	// A run stores its success before it releases the message, so the locks make this check final.
	key := inbox.Key{
		Consumer:       c.Consumer,
		MessageID:      ident.MessageIDOfRow(c.ID, row.Origin),
		Tenant:         row.Tenant,
		IdempotencyKey: row.IdempotencyKey,
	}
	if err := s.requireNoSuccess(ctx, key); err != nil {
		return err
	}

	return s.MarkCanceled(ctx, c, row.Seq, row.Digest)
}

// requireNoSuccess returns [delivery.ErrHadSuccess] if the leased handler of a message has succeeded. A cancellation
// would hide the effect of its remote call.
func (s *Canceler) requireNoSuccess(ctx context.Context, key inbox.Key) error {
	succeeded, err := s.hooks.HasSucceeded(ctx, key)
	if err != nil {
		return err
	}
	if succeeded {
		return delivery.ErrHadSuccess
	}
	return nil
}

// reserveKey inserts an inbox row for key, which is one of the keys under which the message id is deduplicated. That
// message is being canceled. reserveKey returns a tooLateError if another delivery has the key and cannot be stopped.
// It also cancels an accepted duplicate, which would otherwise run instead of the message.
func (s *Canceler) reserveKey(ctx context.Context, id string, key inbox.Key) error {
	// If an inbox row already has the ID or the idempotency key, the result is that row.
	first, err := s.dedup.InsertOrRead(ctx, key)
	state := first.State
	firstID := first.Key.MessageID

	// A running handler either locks the inbox row or has leased it.
	if s.db.Work().Class(err) == dialect.LockTimeout || state == dedup.Leased {
		return tooLateError(inbox.StateRunning)
	}
	if err != nil {
		return err
	}

	switch {
	case state == dedup.Inserted:
		return nil

	// A different message has the ID under which an "ID#DIGEST" row would run. That row then never could.
	case firstID != id && record.Conflicts(first.Key, key):
		return nil

	// The conflicting row belongs to another message, which is canceled too. If that row has the ID of key, nothing
	// remains to reserve. Otherwise it has only the idempotency key, and the ID still needs a row.
	case firstID != "" && firstID != id:
		cancel := changeRequest{consumer: key.Consumer, id: firstID, cancel: true}
		if err := requireInTime(s.cancelOrReschedule(ctx, cancel)); err != nil {
			return err
		}
		if firstID == key.MessageID {
			return nil
		}

		key.IdempotencyKey = "" // the duplicate's inbox row has the key
		return s.reserveKey(ctx, id, key)

	case state == dedup.Processed:
		return tooLateError(inbox.StateHandled)

	case state == dedup.Accepted:
		return tooLateError(inbox.StateAccepted)

	default: // the conflicting row has disappeared
		return ErrRowsChanged
	}
}

// requireInTime converts a result that is too late to the error that rolls the cancellation back.
func requireInTime(result inbox.ChangeResult, err error) error {
	if err != nil {
		return err
	}
	if result.Succeeded {
		return delivery.ErrHadSuccess
	}
	if !result.InTime {
		return tooLateError(result.State)
	}
	return nil
}

// MarkCanceled records the cancellation. It sets the inbox row to processed and the stored row seq to
// canceled, and deletes the message's other queued rows. The caller has locked the rows, and has inserted an inbox
// row if c has none. An inbox row without a digest gets digest, which may be 0.
func (s *Canceler) MarkCanceled(ctx context.Context, c *facts.Message, seq, digest int64) error {
	// from is the state in which the update expects the inbox row. A row that the caller has just inserted
	// is already processed, and gets only its time.
	from := dedup.Processed
	if c.InboxRow != nil {
		from = c.InboxRow.RowState
	}

	// The inbox row of a canceled message says that it is processed, so that redeliveries are skipped.
	key := inbox.Key{Consumer: c.Consumer, MessageID: c.ID, Digest: digest}
	updated, err := s.dedup.SetProcessed(ctx, key, from, c.InboxRowTime())
	if err != nil {
		return err
	}
	if !updated && c.InboxRow != nil {
		return ErrRowsChanged
	}

	if err := s.MoveDisplacedDead(ctx, c); err != nil {
		return err
	}
	if err := s.deleteOtherQueuedRows(ctx, c, seq); err != nil {
		return err
	}

	// The statement also ends the row's lease, and moves the row to the main queue, which has the consumer's name,
	// because the statements of the retry queue treat each of its rows as unfinished.
	_, err = s.db.Exec(ctx, "cancel_stored_row", seq, c.Consumer, c.Now.UnixMicro())
	return err
}

// MoveDisplacedDead moves the displaced dead rows of c to their "reused-" IDs, and removes them from c. The main queue
// has one row per ID, and the caller needs that for the message that holds the ID.
func (s *Canceler) MoveDisplacedDead(ctx context.Context, c *facts.Message) error {
	isDisplacedDead := func(f *facts.Row) bool { return f.Displaced && f.RowState == record.Dead }
	for _, row := range c.Stored {
		if !isDisplacedDead(row) {
			continue
		}
		if _, err := s.records.MoveToReusedID(ctx, row.Seq); err != nil {
			return err
		}
	}

	c.Stored = slices.DeleteFunc(c.Stored, isDisplacedDead)
	return nil
}

// deleteOtherQueuedRows deletes the queued rows of c, except row seq.
func (s *Canceler) deleteOtherQueuedRows(ctx context.Context, c *facts.Message, seq int64) (err error) {
	rows := c.QueuedRows()
	for _, other := range rows {
		if other.Seq == seq {
			continue
		}

		sharesQueue := slices.ContainsFunc(rows, func(f *facts.Row) bool { return f.Seq == seq && f.Queue == other.Queue })
		if sharesQueue {
			// delete_stored_row_by_id deletes by queue and ID, so it would delete row seq too. Only a dead row can share
			// the queue (see superseded in dialect/mysql/inbox_retries.sql), and discard_dead deletes such a row by its number.
			_, err = s.records.DeleteDead(ctx, other.Seq)
		} else {
			_, err = s.records.DeleteInQueue(ctx, other.Queue, c.ID)
		}
		if err != nil {
			return err
		}
	}

	return nil
}

// reserveAllKeys calls reserveKey for each key of a message that is being canceled, and stops at the first error. It
// ignores the error that a part is already processed, because the other parts can still be stopped.
func reserveAllKeys(c *facts.Message, row *facts.Row, reserveKey func(inbox.Key) error) error {
	own := c.OwnKeys(row)
	for i, key := range append(own, c.PartKeys(row)...) {
		err := reserveKey(key)
		isPart := i >= len(own)
		if isPart && errors.Is(err, tooLateError(inbox.StateHandled)) {
			continue
		}
		if err != nil {
			return err
		}
	}
	return nil
}
