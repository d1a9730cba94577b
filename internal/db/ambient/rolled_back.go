package ambient

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// Some failures make SQLite roll back the whole transaction, such as RAISE(ROLLBACK) in a trigger. Each
// further statement would then commit separately. The error's code does not reveal the rollback.

// recordSQLiteError stores the error of a call if it comes from SQLite, so that failIfSQLiteRolledBack tests the
// transaction before the next statement.
func (s *Session) recordSQLiteError(err error) {
	if cause := introspect.CodeOf(err).SQLiteError; cause != nil {
		s.uncheckedSQLiteErr.Store(&cause)
	}
}

// failIfSQLiteRolledBack tests whether SQLite has rolled back after the error that recordSQLiteError stored, and clears
// that error. If so, it makes all further calls and the commit fail. The caller has exclusive use of the connection, on
// which no rows are open.
func (s Scope) failIfSQLiteRolledBack(ctx context.Context) error {
	cause := s.Session.uncheckedSQLiteErr.Swap(nil)
	if cause == nil || !s.Tx.OnSQLite() {
		return nil
	}

	// SQLite rejects BEGIN inside a transaction, so an error means that the transaction is intact. A canceled ctx would
	// cause an error too, and is therefore ignored. If BEGIN succeeds, SQLite had rolled back. The unit of work then
	// fails, and its own rollback ends the transaction that this BEGIN has opened. The built-in adapter notices the
	// rollback itself, and rejects the statement as one of an aborted transaction.
	beginErr := s.Tx.Exec(context.WithoutCancel(ctx), "BEGIN")
	stillOpen := beginErr != nil && !dberror.Aborted(beginErr)
	if stillOpen {
		return nil
	}

	err := fmt.Errorf("uow: the transaction cannot continue, because SQLite rolled it back after an error (%s); return that error", (*cause).Error())
	return s.Session.failPermanently(err)
}
