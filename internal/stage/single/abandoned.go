package single

import (
	"errors"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// MySQL's driver cancels a statement by closing its connection. Unless package mysqluow can end that session, the
// server finishes the abandoned statement, and its transaction keeps the message's inbox row locked until then.
// The message's immediate retries and the write that marks it as dead then find it "in flight".
//
// Such a lock wait normally means that another delivery is running, and counts no attempt. This file keeps the
// wait from hiding the handler's failure, which must count.

// trackAbandonedStatement returns the result of a call of [Transactions.Run] that has failed with err. If the handler
// has abandoned a statement, it records that in the delivery. If this call has only waited for such a statement, it
// returns the error of the earlier run instead of err, so that the attempt counts.
func (r *txRunner) trackAbandonedStatement(err error) error {
	isMySQL := backend.Of(r.work.Dialect()).Stepwise // only the built-in dialect of MySQL and MariaDB, and its copies, are stepwise
	if !r.runsHandler || !isMySQL {
		return err
	}

	d := delivery.OfMessage(r.msg)
	if r.reachedHandler {
		// This call has run the handler, so the record of an earlier run is obsolete. attempts.Retry and the writer of
		// the attempts stage read the new record, and repeat a step that has only waited for the statement's locks.
		d.SetAbandonedBy(nil)
		if r.hasAbandonedStatement(err) {
			d.SetAbandonedBy(&delivery.AbandonedError{Err: err})
		}
		return err
	}

	// This call has not reached the handler. If an earlier run has abandoned a statement, a transient error is taken
	// for a wait for that statement's locks.
	earlier := d.AbandonedBy()
	if earlier == nil || !inbox.Transient(err) {
		return err
	}

	// No failed run counts as an attempt if the delivery is interrupted, for example by a shutdown, or if the database
	// does not answer a ping. Those cases therefore return the transient error. A missed ack deadline cancels the
	// delivery too, but does count as an attempt.
	interrupted := r.isClosing() || (d.Interrupted() && !d.MissedAckDeadline())
	if interrupted || !r.respondsPromptly() {
		return err
	}
	return earlier
}

// isClosing reports whether the application has begun its shutdown, by closing [TxConfig.Closing].
func (r *txRunner) isClosing() bool {
	select {
	case <-r.cfg.Closing:
		return true
	default:
		return false
	}
}

// hasAbandonedStatement reports whether err is a failure of the handler in which a timeout has closed the transaction's
// connection. The closed connection shows as a failure to end the transaction of r.work.
func (r *txRunner) hasAbandonedStatement(err error) bool {
	if inbox.Transient(err) || !wasCanceled(err) {
		return false
	}

	var op *uow.OpError
	if !errors.As(err, &op) || op.Work != r.work {
		return false
	}

	// The commit fails instead of the rollback if the handler has ignored the statement's error.
	return op.Op == "rollback" || op.Op == "commit"
}
