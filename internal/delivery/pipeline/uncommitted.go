package pipeline

import (
	"context"
	"errors"
	"regexp"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// MarkIfUncommitted returns err, the result of a step between a handler's success and the end of its commit. If the
// transaction was already aborted or unusable, the result has [delivery.DoubtUncommitted]. An error that rejects the
// handler's work, such as a deferred constraint or an invalid outgoing message, is returned unchanged.
//
// The distinction matters if the message becomes dead. After that doubt, its dead hook does not run, because
// the handler has reported a success that a compensation could undo.
func MarkIfUncommitted(err error) error {
	if err == nil || !showsUnusableTx(err) {
		return err
	}
	return delivery.DoubtUncommitted.Attach(err)
}

// showsUnusableTx reports whether err shows that the transaction was aborted, had ended, or had lost its connection.
func showsUnusableTx(err error) bool {
	// These are the codes with which PostgreSQL ends a session.
	const (
		idleTimeout        = "25P03"
		transactionTimeout = "25P04"
		terminated         = "57P01"
	)
	switch introspect.CodeOf(err).SQLState {
	case idleTimeout, transactionTimeout, terminated:
		return true
	}

	// MySQL's driver cancels a statement by closing its connection. If the handler ignores that error, the driver
	// returns it again from the commit, so a context's error there shows a lost connection.
	var op *uow.OpError
	if errors.As(err, &op) && op.Op == "commit" {
		if errors.Is(op.Err, context.Canceled) || errors.Is(op.Err, context.DeadlineExceeded) {
			return true
		}
	}

	return txmark.IsUnusable(err) ||
		dberror.Aborted(err) ||
		dialect.Connection(err) ||
		unusableText.MatchString(err.Error()) ||
		txmark.FailedCommit.MatchString(err.Error()) ||
		errors.Is(err, uow.ErrEnded) ||
		errors.Is(err, uow.ErrRollbackOnly)
}

// unusableText matches the errors with which lib/pq, pgx and SQLite report a connection that is busy, closed or out of
// step, or a transaction that has ended. These errors have no code, so only their text identifies them.
var unusableText = regexp.MustCompile(`unexpected transaction status|already a query being processed|` +
	`pq: unexpected \w+ response|conn busy|conn closed|no transaction is active`)
