package outboxstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Cancel withdraws a pending or scheduled message. If the result is InTime, the message has never
// reached the broker and never will. Canceling a canceled message returns the same result again.
//
// Cancel is too late, and changes nothing, once a forwarder may have passed the message to the
// broker's publisher. That includes retrying, dead and requeued messages, because a broker can
// accept a message although the publisher returns an error.
//
// It is also too late if the message's lease has expired, or if [Store.Erase] canceled it after a
// possible publish. The result's State can therefore be that of a pending or canceled message. A
// message that a forwarder released without publishing it can still be canceled. That happens at
// shutdown, on a paused, busy or throttled topic, and after an earlier message of its key failed.
//
// A canceled message no longer blocks its ordering key. Its row is retained like a published row.
// Until that row is purged, publishing its ID or idempotency key again returns [ErrConflict].
//
// Cancel writes in the transaction of ctx, if there is one, and otherwise in its own. It waits for
// a transaction that is changing the same message, for at most [LockWait]. It also finds messages
// that a handler in leased mode has published with ctx, and that are still buffered.
//
// The message stays locked, and blocks its ordering key, until the transaction ends. At Repeatable
// Read or Serializable on PostgreSQL, a concurrent claim causes a serialization failure, so retry the
// transaction. On MySQL, MariaDB and SQLite, the connection's lock timeout replaces LockWait.
//
// Cancel sees the messages that were added earlier in the same transaction. A rollback undoes the
// cancellation.
func (s *Store) Cancel(ctx context.Context, topic, messageID string) (inbox.ChangeResult, error) {
	return s.amend(ctx, amendment{topic: topic, messageID: messageID, cancel: true})
}

// Reschedule sets the due time of a pending or scheduled message. A time in the past means now. The
// message keeps its position in its ordering key, but a postponed message loses a derived key. If it
// was delayed with Watermill's delay package, that metadata is updated too.
//
// Reschedule is in time under the same conditions as [Store.Cancel], except for a canceled message.
// It uses the transaction of ctx in the same way. The due time must not be zero, and must be in the
// years 1 to 9999.
func (s *Store) Reschedule(ctx context.Context, topic, messageID string, due time.Time) (inbox.ChangeResult, error) {
	return s.amend(ctx, amendment{topic: topic, messageID: messageID, due: due})
}

// amendment is a request to cancel or reschedule a message.
type amendment struct {
	topic, messageID string
	cancel           bool
	due              time.Time // used unless cancel is set
}

// op returns the name of the operation.
func (a amendment) op() string {
	if a.cancel {
		return "cancel"
	}
	return "reschedule"
}

func (a amendment) validate() error {
	var errs []error
	checkText := func(field, text string) {
		if text == "" {
			errs = append(errs, fmt.Errorf("the %s is empty; pass the one that the message was published with", field))
		} else if problem := inbox.TextFault(text, MaxText); problem != "" {
			errs = append(errs, fmt.Errorf("the %s %s", field, problem))
		}
	}
	checkText("topic", a.topic)
	checkText("message ID", a.messageID)

	if !a.cancel {
		year := a.due.UTC().Year()
		switch {
		case a.due.IsZero():
			errs = append(errs, errors.New("the due time is zero; pass time.Now() to publish the message immediately"))
		case year < 1 || year > 9999:
			errs = append(errs, fmt.Errorf("the due time must be in the years 1 to 9999, got year %d", year))
		}
	}

	return errors.Join(errs...)
}

// keyToRemove returns key if a rescheduled row must lose that ordering key, and otherwise "". With a derived key, the
// row would block all later output of its handler until it is due.
func (a amendment) keyToRemove(key string) string {
	if isDerivedOrderingKey(key) && a.due.After(time.Now()) {
		return key
	}
	return ""
}

// inTimeResult returns the result of a successful amendment.
func (a amendment) inTimeResult() inbox.ChangeResult {
	if a.cancel {
		return inbox.ChangeResult{InTime: true, State: inbox.StateCanceled}
	}
	return inbox.ChangeResult{InTime: true, State: inbox.StateStaged}
}

// resultIfUnchangeable returns the result for a message that can no longer be changed, and true. It returns false if
// the message can be changed: it is pending and untried, which means that it was never passed to a publisher.
func (a amendment) resultIfUnchangeable(state State, untried bool) (inbox.ChangeResult, bool) {
	// Repeating a Cancel is in time again, but a canceled message cannot be rescheduled. Erase also cancels messages
	// that may have reached the broker, so the row must be untried too.
	if state == stateCanceled {
		return inbox.ChangeResult{InTime: a.cancel && untried, State: inbox.StateCanceled}, true
	}

	exportedState, _ := findingState(state, time.Time{}, time.Time{}) // only the exported state is needed, not its time
	changeable := state == Pending && untried
	return inbox.ChangeResult{State: exportedState}, !changeable
}

// amend implements Cancel and Reschedule. It applies a to the stored message, or else to the message that [collect] has
// buffered in ctx.
func (s *Store) amend(ctx context.Context, a amendment) (result inbox.ChangeResult, err error) {
	if err := s.Validate(); err != nil {
		return result, err
	}
	if err := a.validate(); err != nil {
		return inbox.ChangeResult{}, wrap(a.op(), err)
	}

	// A shared transaction buffers its handlers' messages and inserts them later. If this message is in such a buffer,
	// the amendment misses it. invalidateBuffersContaining makes that insert fail, so that the message is not stored
	// unchanged.
	invalidateBuffersContaining(a)

	result, err = s.operator.amend(ctx, a)
	if err != nil {
		return inbox.ChangeResult{}, wrap(a.op(), err)
	}

	if c := collectorOf(ctx, s.UnitOfWork()); c != nil {
		// A change to the buffer takes effect when the handler's work commits, without using the database now. Report
		// it to the middleware that tracks whether the handler has had any effect.
		txmark.NoteEffect(ctx)
		result = c.amend(ctx, a, result)
	}

	return result, nil
}

// amend applies a in a savepoint of the transaction of ctx, or in a new transaction. If it is too late for the change,
// amend rolls back to release any row lock, and returns the result without an error.
//
// A new transaction uses Read Committed, where tryAmend can read the row again after a concurrent claim. A savepoint
// has the isolation level of the caller's transaction.
func (o *sqlOperator) amend(ctx context.Context, a amendment) (result inbox.ChangeResult, err error) {
	err = o.cancelSQL.Do(ctx, func(ctx context.Context) error {
		result, err = o.tryAmend(ctx, a)
		if err != nil {
			return err
		}
		if !result.InTime {
			return errTooLate
		}

		return nil
	}, uow.At(sql.LevelReadCommitted))
	if err == errTooLate { //nolint:errorlint // a wrapped error means that the rollback failed
		return result, nil
	}

	return result, err
}

// errTooLate rolls back a change that lost the race with a claim. PostgreSQL would otherwise keep
// the row locked, and the forwarder would wait for the caller's transaction.
var errTooLate = errors.New("too late")

// tryAmend cancels or reschedules the row if it is pending and untried. It returns the zero result if there is no row.
//
// It first reads the row without a lock, so that it does not lock a row that a forwarder is already publishing. A claim
// can lease the row between that read and the update, which then changes nothing. The forwarder can also release the
// row untried, so tryAmend reads it again, and gives up only after several rounds.
func (o *sqlOperator) tryAmend(ctx context.Context, a amendment) (inbox.ChangeResult, error) {
	const tries = 5
	for try := range tries {
		var (
			seq           int64
			state         string
			untried       bool
			key, metadata *string // the ordering key, or nil; the metadata, or nil unless it may contain a delay
		)

		statement := "read_outbox_state" // reads the row with this topic and message ID

		// Twice the row looked changeable but the update missed it. The transaction probably reads an old snapshot,
		// and would get the same answer again, so read the newest version of the row.
		if try > 1 {
			statement = o.findLatest
		}

		found, err := o.cancelSQL.Row(ctx, statement, []any{a.topic, a.messageID}, &seq, &state, &untried, &key, &metadata)
		if err != nil {
			return inbox.ChangeResult{}, err
		}
		if !found {
			return inbox.ChangeResult{}, nil
		}

		if result, unchangeable := a.resultIfUnchangeable(State(state), untried); unchangeable {
			return result, nil
		}

		changed, err := o.updateIfUntried(ctx, a, seq, emptyIfNil(key), emptyIfNil(metadata))
		if err != nil {
			return inbox.ChangeResult{}, err
		}
		if changed {
			return a.inTimeResult(), o.announceAmendment(ctx, a, key)
		}
	}

	return inbox.ChangeResult{State: inbox.StatePublishing}, nil // forwarders keep claiming the row
}

// updateIfUntried cancels or reschedules row seq, unless a forwarder has claimed it since it was read. The statement
// "cancel_untried" finishes the row, and "reschedule_untried" sets its due time and metadata. key is the row's ordering
// key. metadata is its stored metadata if that may contain a delay, and otherwise "".
func (o *sqlOperator) updateIfUntried(ctx context.Context, a amendment, seq int64, key, metadata string) (changed bool, err error) {
	statement := "cancel_untried"
	args := []any{formatLockTimeout(o.table.limits.lockWait), seq}
	if !a.cancel {
		statement = "reschedule_untried"

		// A message from Watermill's delay package repeats its due time in its metadata, so update that too.
		newMetadata := nilIfEmpty(rescheduleEncodedMetadata(metadata, a.due)) // NULL keeps the old metadata
		args = append(args, timeutil.DueMicros(a.due), newMetadata, a.keyToRemove(key))
	}

	// If the statement changes nothing, it returns NULL or no row. Its second column has no meaning here: PostgreSQL
	// uses it to restore the lock timeout.
	var changedSeq *int64
	var ignored string
	if _, err := o.cancelSQL.Row(ctx, statement, args, &changedSeq, &ignored); err != nil {
		return false, err
	}

	return changedSeq != nil, nil
}

// announceAmendment wakes this store's forwarders after the commit, if the change can make a row claimable. key is the
// ordering key of the changed row, or nil.
func (o *sqlOperator) announceAmendment(ctx context.Context, a amendment, key *string) error {
	if key == nil && a.cancel {
		return nil
	}

	leavesKey := a.cancel || a.keyToRemove(emptyIfNil(key)) != ""
	if !leavesKey {
		rescheduled := []Envelope{{Topic: a.topic, OrderingKey: emptyIfNil(key)}}
		return announceRowsAfterCommit(ctx, o.queue, rescheduled, []int64{timeutil.DueMicros(a.due)})
	}

	// The row no longer blocks its ordering key. EnqueueKeys makes the next claim with a topic filter look up that
	// key directly, because such a claim is slow to find it by searching.
	return o.queue.RewindAndWakeAfterCommit(ctx, func() { o.queue.Cursors().EnqueueKeys([]string{*key}) })
}
